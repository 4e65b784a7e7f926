/* bridge_forward: sends a worker's requests to the program's HTTP server. Uses sockets and the clock; the handlers'
 * threads share an instance.
 *
 * A request is written to one connection only. Whether to repeat it is the decision of its pool. */
#pragma once

#include <sys/types.h>

#include "client/quoral.h"

typedef struct bridge_forward bridge_forward_t;

/* Returns NULL and sets *error_p to a static text if the URL is unusable. */
bridge_forward_t *bridge_forward_new(const char *url, bool is_proxy, size_t concurrency,
                                     const char **error_p);
/* Accepts NULL. No handler may be running. */
void bridge_forward_destroy(bridge_forward_t **self_p);
/* Returns whether callers may choose the method, path and headers, as with --proxy. */
bool bridge_forward_is_proxy(const bridge_forward_t *self);
/* Returns whether the program listens, and closes unused connections. Call it about once a second, on one thread. */
bool bridge_forward_check(bridge_forward_t *self, pid_t program);
/* Call it after the last job, so that a successor can start as soon as the program has closed its port. */
void bridge_forward_release_port(bridge_forward_t *self);
/* Handles one request, as a quoral_handler_t does. */
void bridge_forward_handle(bridge_forward_t *self, const quoral_bytes_t *frames, size_t frames_n,
                           quoral_answer_t *answer);
/* Call it before signaling the program. A server that reloads drops its idle connections, even with an unread request,
 * so none is reused for a while. */
void bridge_forward_expect_reload(bridge_forward_t *self);
/* From now on, canceled jobs do not wait for the program, so they do not delay its stop. Any thread may call it. */
void bridge_forward_drain(bridge_forward_t *self);
/* Makes all handlers return without waiting, and releases the port. Call it once the program has exited. */
void bridge_forward_cancel(bridge_forward_t *self);
