#include "actors/zmq_gateway/curve_requests_shell.h"

#include <assert.h>

#include "messages/limits.h"

enum {
    PARTS_MAX = 1 + NATIVE_FRAMES_MAX, /* the routing id comes first */
    COPIED_BYTES_MAX = 512 /* smaller bodies are copied, because a reference costs as much */
};

static zsock_t *new_router(const curve_sockets_cfg_t *cfg)
{
    enum { SLACK = 1 << 20 }; /* so that a slightly oversized body gets an error response */
    zsock_t *socket =
        curve_socket_create(ZMQ_ROUTER, cfg->message_bytes_max + SLACK, LIMIT_NATIVE_SEND_QUEUE);
    if (socket) {
        curve_socket_set_int(socket, ZMQ_RCVHWM, LIMIT_NATIVE_RECEIVE_QUEUE);
        curve_socket_set_int(socket, ZMQ_ROUTER_MANDATORY, 1);
    }
    return socket;
}

void curve_requests_init(curve_requests_t *self, const curve_sockets_cfg_t *cfg)
{
    curve_socket_init(&self->socket, cfg, new_router);
}

void curve_requests_deinit(curve_requests_t *self)
{
    curve_socket_deinit(&self->socket);
}

void curve_requests_reset(curve_requests_t *self, sessions_t *sessions)
{
    curve_socket_reopen(&self->socket);
    sessions_reset(sessions);
}

/* ---- receiving ---- */

bool curve_requests_receive(curve_requests_t *self, sessions_t *sessions, uint64_t now_us,
                            size_t *bytes)
{
    zmq_msg_t parts[PARTS_MAX];
    size_t count = curve_socket_receive(&self->socket, parts, PARTS_MAX);
    if (count == 0) {
        return false;
    }
    size_t kept = count < PARTS_MAX ? count : PARTS_MAX;
    slice_t frames[NATIVE_FRAMES_MAX + 1] = {{0}};
    for (size_t i = 1; i < kept; i++) {
        frames[i - 1] = curve_frame_slice(&parts[i]);
        *bytes += frames[i - 1].len;
    }
    self->current = &parts[kept - 1];
    sessions_input(sessions, curve_frame_slice(&parts[0]), frames, count - 1, now_us);
    for (size_t i = 0; i < kept; i++) {
        zmq_msg_close(&parts[i]);
    }
    return true;
}

const char *curve_requests_sender(const curve_requests_t *self)
{
    return zmq_msg_gets(self->current, "Peer-Address");
}

const char *curve_requests_user(const curve_requests_t *self)
{
    return zmq_msg_gets(self->current, "Name");
}

/* ---- sending ---- */

static void give_back(void *data, void *hint)
{
    (void)data;
    bytes_t *bytes = hint;
    bytes_unref(&bytes);
}

/* Large ones are not copied: ZeroMQ gets a reference. */
static bool send_body(curve_socket_t *socket, const bytes_t *bytes)
{
    slice_t content = bytes_slice(bytes);
    if (content.len <= COPIED_BYTES_MAX) {
        return curve_socket_send(socket, content, 0);
    }
    zmq_msg_t part;
    int rc = zmq_msg_init_data(&part, (uint8_t *)(uintptr_t)content.data, content.len, give_back,
                               bytes_ref(bytes));
    assert(rc == 0);
    rc = zmq_msg_send(&part, zsock_resolve(socket->socket), ZMQ_DONTWAIT);
    if (rc < 0) {
        zmq_msg_close(&part);
    }
    return rc >= 0;
}

/* Only the first frame can fail, because libzmq checks the route and the queue there. */
bool curve_requests_send(curve_requests_t *self, const native_output_t *out)
{
    slice_t header = slice(out->header, sizeof out->header);
    return curve_socket_send(&self->socket, out->route, ZMQ_SNDMORE) &&
           curve_socket_send(&self->socket, header, out->body ? ZMQ_SNDMORE : 0) &&
           (!out->body || send_body(&self->socket, out->body));
}
