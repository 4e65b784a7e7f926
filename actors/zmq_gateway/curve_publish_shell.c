#include "actors/zmq_gateway/curve_publish_shell.h"

#include "messages/limits.h"

static zsock_t *new_xpub(const curve_sockets_cfg_t *cfg)
{
    (void)cfg;
    zsock_t *socket = curve_socket_create(
        ZMQ_XPUB, LIMIT_NATIVE_SUBSCRIPTION_MESSAGE_BYTES + LIMIT_CURVE_OVERHEAD_BYTES,
        LIMIT_NATIVE_PUBLISH_QUEUE);
    if (socket) {
        /* Report repeated subscriptions too: the first attempt may have been refused. */
        curve_socket_set_int(socket, ZMQ_XPUB_VERBOSE, 1);
    }
    return socket;
}

void curve_publish_init(curve_publish_t *self, const curve_sockets_cfg_t *cfg)
{
    curve_socket_init(&self->socket, cfg, new_xpub);
}

void curve_publish_deinit(curve_publish_t *self)
{
    curve_socket_deinit(&self->socket);
}

void curve_publish_receive(curve_publish_t *self, publisher_t *publisher, uint64_t now_us)
{
    for (int i = 0; i < LIMIT_NATIVE_BURST; i++) {
        zmq_msg_t frame;
        size_t count = curve_socket_receive(&self->socket, &frame, 1);
        if (count == 0) {
            break;
        }
        if (count == 1) { /* a SUB socket never sends several frames */
            publisher_subscription(publisher, curve_frame_slice(&frame), now_us);
        }
        zmq_msg_close(&frame);
    }
    curve_socket_take_handshakes(&self->socket, now_us);
}

void curve_publish_send(curve_publish_t *self, const slice_t *frames, size_t count)
{
    bool is_sent = self->socket.socket;
    for (size_t i = 0; i < count && is_sent; i++) {
        is_sent = curve_socket_send(&self->socket, frames[i], i + 1 < count ? ZMQ_SNDMORE : 0);
    }
}

void curve_publish_reset(curve_publish_t *self, publisher_t *publisher, uint64_t now_us)
{
    curve_socket_reopen(&self->socket);
    publisher_reset(publisher, now_us);
}
