/* watchdog: runs a command, and stops its processes (job.h) before a lease can expire, or when this process exits for
 * any reason. It is a process of its own, because this process may be suspended or killed.
 *
 *   quoralctl ── watchdog ── command
 *
 * The command shares quoralctl's process group, so the terminal, Ctrl-C and Ctrl-Z treat both as one job. The watchdog
 * leaves that session, so that they do not reach it.
 *
 * The watchdog exits when the command does. If the command was told to stop or was killed, its other processes are
 * unfinished work: they get SIGTERM, and the watchdog waits for them. */
#pragma once

#include <signal.h>
#include <stdint.h>

#include "cli/commands/leases/job.h"

typedef struct {
    char *const *argv;
    char *const *env;
    char *const *variables; /* added to `env` */
    size_t n_variables;
    const sigset_t *mask; /* the signals that the command blocks */
    bool has_input;       /* the command gets our standard input */
    bool stops;           /* if false, the command outlives the deadline and this process */
    /* The job gets SIGTERM `grace_ms` before `end_ms` (a time of renewer_now_ms), and SIGKILL at `end_ms`. If this
     * process exits, the job gets SIGTERM immediately and SIGKILL `grace_ms` later. */
    int64_t grace_ms, end_ms;
} watchdog_cfg_t;

typedef struct watchdog_shared watchdog_shared_t;

typedef struct {
    pid_t pid;                 /* 0 once it has exited */
    int socket;                /* carries signal numbers to it */
    watchdog_shared_t *shared; /* memory shared with it */
    job_t job;                 /* in case it is killed */
} watchdog_t;

typedef struct {
    char *error;    /* why the command has no status, or NULL; the caller frees it */
    int status;     /* as from waitpid */
    bool has_fired; /* the job was stopped because of the deadline */
} watchdog_result_t;

/* Starts the watchdog and the command. SIGCHLD must be blocked. Returns false and sets errno on failure. */
bool watchdog_start(watchdog_t *self, const watchdog_cfg_t *cfg);
/* Moves the deadline: after a lease renewal, or to 0 after a loss. */
void watchdog_set_deadline(watchdog_t *self, int64_t end_ms);
/* Sends a signal to the job. */
void watchdog_signal(const watchdog_t *self, int number);
/* Returns whether the command has started a process group of its own, as timeout(1) does. */
bool watchdog_command_has_left_group(const watchdog_t *self);
/* Returns whether the lock is still needed. If the watchdog was killed, this kills the job. Call it on SIGCHLD. */
bool watchdog_is_running(watchdog_t *self);
/* Call this once it is not running. */
watchdog_result_t watchdog_end(watchdog_t *self);
