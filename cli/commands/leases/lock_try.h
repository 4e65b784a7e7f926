/* lock_try: acquires a lock without queuing, for `lock --wait` and `lock --cron`. The functions make calls in a
 * session, and return 0, or print the error and return an exit code. */
#pragma once

#include "cli/commands/leases/cron_rule.h"
#include "cli/commands/leases/session.h"

#define LOCK_LOST "mutex: session is expired"

/* Creates `key`, which is NAME/LEASE, if the lock has no other key. Sets *is_held_p if the session holds the lock. */
int lock_try(cli_session_t *session, const char *key, const char *value, bool *is_held_p)
    __attribute__((warn_unused_result));

/* Like lock_try, for a run of a cron job. Success without the lock means that another host has started this run.
 *
 * The start time must outlive this process, so that a later host skips the job, however short it was. It is therefore
 * also queued in a second key, the marker, whose lease is never renewed. That needs only the lock's permissions. */
int lock_try_cron(cli_session_t *session, const char *key, const char *value, cron_run_t run,
                  bool *is_held_p) __attribute__((warn_unused_result));
