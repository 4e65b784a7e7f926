/* curve_sockets: the gateway's two sockets with CURVE. Both are reset when a key is revoked. Touches sockets; owned by
 * the gateway's thread, which waits for them through its zmtp_sockets. */
#pragma once

#include "actors/gateway/zmq/curve_publish_shell.h"
#include "actors/gateway/zmq/curve_requests_shell.h"
#include "actors/gateway/zmq/zmq_gateway.h"

typedef struct {
    curve_sockets_cfg_t cfg;
    curve_requests_t requests;
    curve_publish_t publish;
    bool have_keys_changed; /* only wakes the loop: every turn checks the keys */
} curve_sockets_t;

curve_sockets_t *curve_sockets_new(const curve_sockets_cfg_t *cfg);
/* Nulls the pointer; accepts NULL. */
void curve_sockets_destroy(curve_sockets_t **self_p);

/* Passes a burst of requests and subscriptions to the core. */
void curve_sockets_receive(curve_sockets_t *self, zmq_gateway_t *core);
/* Call at the end of a turn. Returns true if there is input that no descriptor may signal. */
bool curve_sockets_pending(curve_sockets_t *self, zmq_gateway_t *core);
