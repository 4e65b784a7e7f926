/* zmq_gateway_shell: the native gateway's sockets and its loop: a ROUTER for requests, an XPUB for events, the actor's
 * mailbox. The first two are `router` and `subscribers`. Touches sockets and the clock; what is said is the core's
 * business.
 *
 * One turn: messages of both sockets go to the core, the core is stepped, what it has to say is sent. Owned by main
 * until the actor starts, then by the actor's thread, then by main again. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "actors/runtime/actor_shell.h"
#include "actors/gateway/zmq/zmq_gateway.h"

typedef struct zmq_gateway_shell zmq_gateway_shell_t;

typedef struct {
    size_t
        message_bytes_max; /* of one body; what is larger by more than a little closes the connection */
    metrics_t *metrics;
    curve_domain_t *curve; /* NULL = without CURVE */
    void (*log)(void *context, log_level_t level, actor_id_t actor, const char *text,
                const log_field_t *fields);
    void *log_context;
    slow_calls_t slow;
} zmq_gateway_shell_cfg_t;

zmq_gateway_shell_t *zmq_gateway_shell_new(const zmq_gateway_shell_cfg_t *cfg);
/* Where the core's publications go. Nothing is sent while there is no publish socket. */
publisher_sink_t zmq_gateway_shell_sink(zmq_gateway_shell_t *self);
/* Borrowed; before anything is listened on. */
void zmq_gateway_shell_attach(zmq_gateway_shell_t *self, zmq_gateway_t *core);
/* Each takes a listening Unix or TCP socket. Call them before the actor starts. */
void zmq_gateway_shell_requests(zmq_gateway_shell_t *self, int fd);
void zmq_gateway_shell_events(zmq_gateway_shell_t *self, int fd);
/* Makes the loop call `callback` whenever the descriptor is readable. At most once, before the actor starts. The
 * descriptor must stay open until the shell is destroyed. */
void zmq_gateway_shell_watch(zmq_gateway_shell_t *self, int fd, void (*callback)(void *context),
                             void *context);
/* Returns whether CURVE is configured, or a client has opened a session or subscribed since the start. */
bool zmq_gateway_shell_is_used(const zmq_gateway_shell_t *self);
/* Each closes its listening sockets. Call them from that callback, and only while the gateway is unused. */
void zmq_gateway_shell_close_requests(zmq_gateway_shell_t *self);
void zmq_gateway_shell_close_events(zmq_gateway_shell_t *self);
/* For runtime_cfg_t: .loop with the shell as .loop_context. */
void zmq_gateway_shell_loop(runtime_t *runtime, void *shell);
/* After the loop has ended, and before the core is destroyed. Nulls the pointer; accepts NULL. */
void zmq_gateway_shell_destroy(zmq_gateway_shell_t **self_p);
