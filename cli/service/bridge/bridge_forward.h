/* bridge_forward: sends a worker's requests to the program's HTTP or ZeroMQ server. Uses sockets and the clock; the
 * handlers' threads share an instance.
 *
 * A request is written to one connection only. Whether to repeat it is the decision of its pool. */
#pragma once

#include <stdio.h>
#include <sys/types.h>

#include "client/native/workers/quoral_serve_shell.h"

typedef struct bridge_forward bridge_forward_t;

/* Returns NULL and sets *error_p to a static text if the URL is unusable. A concurrency of 0 selects the default. */
bridge_forward_t *bridge_forward_new(const char *url, bool is_proxy, size_t concurrency,
                                     FILE *warnings, const char **error_p);
/* Accepts NULL. No handler may be running. */
void bridge_forward_destroy(bridge_forward_t **self_p);
/* Returns whether callers may choose the method, path and headers, as with --proxy http://. */
bool bridge_forward_takes_heads(const bridge_forward_t *self);
size_t bridge_forward_concurrency(const bridge_forward_t *self);
/* Call it for a secured worker. bridge_forward_check then refuses a program that other hosts can call directly, unless
 * QUORAL_ALLOW_OPEN_PROGRAM is true. */
void bridge_forward_expect_private(bridge_forward_t *self);
/* Returns whether any process listens at the program's address. */
bool bridge_forward_is_taken(const bridge_forward_t *self);
/* Returns whether the program listens, and closes unused connections. Call it about once a second, and after
 * each SIGIO, on one thread. All threads must block that signal. */
bool bridge_forward_check(bridge_forward_t *self, pid_t program);
/* Returns NULL, or the error with which bridge_forward_check has refused the program. */
const char *bridge_forward_failure(const bridge_forward_t *self);
/* Call it when the program gets its signal, so that a successor can start once the program has closed its port. */
void bridge_forward_release_port(bridge_forward_t *self);
/* Handles one request, as a quoral_handler_t does. */
void bridge_forward_handle(bridge_forward_t *self, const client_serve_host_t *host,
                           const quoral_bytes_t *frames, size_t frames_n, quoral_answer_t *answer);
/* From now on, canceled jobs do not wait for the program, so they do not delay its stop. Any thread may call it. */
void bridge_forward_drain(bridge_forward_t *self);
/* Makes all handlers return without waiting, and releases the port. Call it once the program has exited. */
void bridge_forward_cancel(bridge_forward_t *self);
