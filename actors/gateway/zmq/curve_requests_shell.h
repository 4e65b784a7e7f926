/* curve_requests: the request socket with CURVE, which is libzmq's ROUTER. Without CURVE, `router` takes its place.
 * Touches sockets; owned by the gateway's thread. */
#pragma once

#include "actors/gateway/zmq/curve_socket_shell.h"
#include "actors/gateway/zmq/request_queue.h"
#include "actors/gateway/zmq/sessions.h"

typedef struct {
    curve_socket_t socket;
    request_queue_t queue;
    const queued_request_t *current; /* the request that `sessions` is processing */
} curve_requests_t;

void curve_requests_init(curve_requests_t *self, const curve_sockets_cfg_t *cfg);
void curve_requests_deinit(curve_requests_t *self);

/* Passes one request to `sessions` and adds its size to *bytes. Returns false if there is none. */
bool curve_requests_receive(curve_requests_t *self, sessions_t *sessions, size_t *bytes);
/* Call after each burst: empties libzmq's unbounded receive queue into the bounded one. */
void curve_requests_drain(curve_requests_t *self);
/* Call at the end of a turn. Returns true if there is input that no descriptor may signal. */
bool curve_requests_pending(curve_requests_t *self);
/* Returns the address of the client whose request is being processed, or NULL if it is unknown. */
const char *curve_requests_sender(const curve_requests_t *self);
/* Returns the user name of the CURVE key of the client whose request is being processed, or NULL. */
const char *curve_requests_user(const curve_requests_t *self);
/* Sends the message that was last taken from `sessions`, and notifies `sessions` if that fails. */
void curve_requests_send(curve_requests_t *self, sessions_t *sessions, const native_output_t *out);
/* Disconnects all clients, so that each has to authenticate again. */
void curve_requests_reset(curve_requests_t *self, sessions_t *sessions);
