/* service_probe: the built-in HTTP and TCP health checks of `service run`. Each check runs on a thread of its own,
 * which never blocks beyond the check's timeout. One owner, which must block or ignore SIGCHLD. */
#pragma once

#include "net/http/http_probe.h"

typedef struct service_probe service_probe_t;

/* Takes ownership of the target. Without `is_http`, a check passes as soon as it has connected. On failure, returns
 * NULL and sets *error_p, which the caller frees. */
service_probe_t *service_probe_new(http_probe_target_t *target, bool is_http, int64_t timeout_ms,
                                   char **error_p);
/* Cancels a running check. Accepts NULL. */
void service_probe_destroy(service_probe_t **self_p);
/* Starts a check, which sends SIGCHLD to this process when it has finished. Take its result before starting another. */
void service_probe_start(service_probe_t *self);
/* Takes the result of a finished check: "" if it passed, or else the reason, which is valid until the next check
 * starts. Returns NULL if there is no result to take. */
const char *service_probe_take_result(service_probe_t *self);
/* After a result has been taken, returns the HTTP status of that check's last response, or 0 if there was none. */
int service_probe_status(const service_probe_t *self);
