#include "actors/gateway/zmq/curve_sockets_shell.h"

#include <stdlib.h>

#include "actors/runtime/libc/curve_flow_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum { TURN_INPUT_BYTES = 2 << 20 }; /* of requests, which takes about a millisecond to copy */

/* After a key was revoked, every client must pass ZAP again before another message is processed. */
static void check_revocations(curve_sockets_t *self, zmq_gateway_t *core)
{
    if (curve_take_change(self->cfg.curve) == CURVE_REVOKED) {
        curve_requests_reset(&self->requests, zmq_gateway_sessions(core));
        zmq_gateway_disconnect_subscribers(core, clock_monotonic_us());
    }
}

static void process(curve_sockets_t *self, zmq_gateway_t *core)
{
    size_t bytes = 0;
    for (int i = 0; i < LIMIT_NATIVE_BURST && bytes < TURN_INPUT_BYTES; i++) {
        if (!curve_requests_receive(&self->requests, zmq_gateway_sessions(core), &bytes)) {
            break;
        }
        check_revocations(self, core); /* the next message may come from the revoked key */
    }
}

static size_t queued_bytes(const curve_sockets_t *self, zmq_gateway_t *core)
{
    return self->requests.queue.bytes + *sessions_waiting_bytes(zmq_gateway_sessions(core));
}

void curve_sockets_receive(curve_sockets_t *self, zmq_gateway_t *core)
{
    check_revocations(self, core);
    process(self, core);
    curve_requests_drain(&self->requests);
    curve_flow_drained(queued_bytes(self, core));
    curve_socket_take_handshakes(&self->requests.socket);
    curve_publish_receive(&self->publish, core);
}

bool curve_sockets_pending(curve_sockets_t *self, zmq_gateway_t *core)
{
    curve_flow_end_turn(queued_bytes(self, core), self->requests.queue.bytes < TURN_INPUT_BYTES);
    bool has_requests = curve_requests_pending(&self->requests);
    return curve_socket_pending(&self->publish.socket) || has_requests;
}

curve_sockets_t *curve_sockets_new(const curve_sockets_cfg_t *cfg)
{
    curve_sockets_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    curve_requests_init(&self->requests, &self->cfg);
    curve_publish_init(&self->publish, &self->cfg);
    zmtp_sockets_watch(cfg->loop, curve_change_fd(cfg->curve), &self->have_keys_changed);
    return self;
}

void curve_sockets_destroy(curve_sockets_t **self_p)
{
    curve_sockets_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        curve_requests_deinit(&self->requests);
        curve_publish_deinit(&self->publish);
        zmtp_sockets_forget(self->cfg.loop, curve_change_fd(self->cfg.curve));
        free(self);
    }
}
