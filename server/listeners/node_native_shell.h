/* node_native: the ports of the ZeroMQ gateway, and the handover of a derived port to another member on this host
 * (port_handover_shell.h). Touches sockets. Owned by the main thread; handovers run on the gateway's thread. */
#pragma once

#include "actors/gateway/zmq/zmq_gateway_shell.h"
#include "server/listeners/node_listeners_shell.h"
#include "server/listeners/port_handover_shell.h"

typedef struct {
    /* Set by the caller, and borrowed. */
    const options_t *options;
    log_t *log;
    zmq_gateway_shell_t *shell;
    zmq_gateway_t *core;
    api_t *const *grpc_apis; /* report the request port to gRPC clients; ends with NULL */

    port_handover_t *handover;                      /* NULL = none */
    const url_t *derived_request, *derived_publish; /* NULL = not derived, or not open */
} node_native_t;

/* Attaches the core and gives the gateway its listening sockets. Call it before the actors start. Returns NULL, or an
 * error that the caller frees. */
char *node_native_listen(node_native_t *self, node_listeners_t *listeners)
    __attribute__((warn_unused_result));
/* Call it after the shell has been destroyed. Accepts a zeroed struct. */
void node_native_deinit(node_native_t *self);
