/* watchdog: kills a process group before a lease can expire, or when this process exits for any reason. It runs in a
 * process of its own, because this process may be stopped. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

typedef struct watchdog_shared watchdog_shared_t;

typedef struct {
    pid_t group;               /* the group that the supervised program must join */
    watchdog_shared_t *shared; /* memory shared with the watchdog process */
} watchdog_t;

/* Starts the watchdog. The group gets SIGTERM `grace_ms` before `end_ms` (a time of renewer_now_ms), and SIGKILL at
 * `end_ms`. If this process exits, the group gets SIGTERM immediately and SIGKILL `grace_ms` later. Returns false and
 * sets errno on failure. */
bool watchdog_start(watchdog_t *self, int64_t grace_ms, int64_t end_ms);
/* Moves the deadline after a lease renewal. */
void watchdog_extend(watchdog_t *self, int64_t end_ms);
/* Returns whether the watchdog has sent SIGTERM because the deadline is near. */
bool watchdog_has_fired(const watchdog_t *self);
/* Returns whether a process in the group tried to use the terminal. That terminates the group, which is in the
 * background. */
bool watchdog_wants_terminal(const watchdog_t *self);
/* Sends SIGTERM to the group, followed by SIGCONT for stopped processes. */
void watchdog_terminate(const watchdog_t *self);
/* Returns whether the group has a live process other than the watchdog. */
bool watchdog_has_members(const watchdog_t *self);
/* Kills the watchdog and the rest of the group. */
void watchdog_end(watchdog_t *self);
