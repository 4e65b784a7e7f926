/* lock_try: acquires a lock without queuing, for `lock --wait` and `lock --cron`. The functions make calls in a
 * session, and return 0, or print the error and return an exit code. */
#pragma once

#include "cli/commands/leases/session.h"

#define LOCK_LOST "mutex: session is expired"

/* Creates `key`, which is NAME/LEASE, if the lock has no other key. Sets *is_held_p if the session holds the lock. */
int lock_try(cli_session_t *session, const char *key, const char *value, bool *is_held_p)
    __attribute__((warn_unused_result));

/* Keeps the lock that `key` holds busy for at least `window_s`, even if this process exits or dies. A host that starts
 * later then skips the job, however short it was. This queues a second key, whose lease is never renewed or revoked. It
 * therefore needs neither synchronized clocks nor any permission besides the lock's. */
int lock_keep_busy(cli_session_t *session, const char *key, const char *value, int64_t window_s)
    __attribute__((warn_unused_result));
