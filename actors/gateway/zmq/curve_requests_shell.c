#include "actors/gateway/zmq/curve_requests_shell.h"

#include <assert.h>
#include <errno.h>

#include "actors/runtime/libc/curve_flow_shell.h"
#include "base/time/clock_shell.h"
#include "messages/limits.h"

enum {
    PARTS_MAX = 1 + NATIVE_FRAMES_MAX, /* the routing id comes first */
    SLACK = 1 << 20,       /* so that a slightly oversized body gets an error response */
    COPIED_BYTES_MAX = 512 /* smaller bodies are copied, because a reference costs as much */
};

static zsock_t *new_router(const curve_sockets_cfg_t *cfg)
{
    zsock_t *socket =
        curve_socket_create(ZMQ_ROUTER, cfg->message_bytes_max + SLACK, LIMIT_NATIVE_SEND_QUEUE);
    if (socket) {
        curve_socket_set_int(socket, ZMQ_ROUTER_MANDATORY, 1);
    }
    return socket;
}

void curve_requests_init(curve_requests_t *self, const curve_sockets_cfg_t *cfg)
{
    curve_flow_begin(cfg->memory, cfg->message_bytes_max + SLACK);
    curve_socket_init(&self->socket, cfg, new_router);
    request_queue_init(&self->queue, LIMIT_NATIVE_RECEIVE_QUEUE, cfg->memory);
}

void curve_requests_deinit(curve_requests_t *self)
{
    curve_socket_deinit(&self->socket);
    request_queue_clear(&self->queue);
}

void curve_requests_reset(curve_requests_t *self, sessions_t *sessions)
{
    curve_socket_reopen(&self->socket);
    request_queue_clear(&self->queue);
    sessions_reset(sessions);
}

/* ---- connections ---- */

/* Clients may choose their routing id, so one may take over the id of a connection that has closed, and libzmq does not
 * say which connection a route leads to. A connection is therefore identified by its descriptor and its socket's inode:
 * libzmq closes the descriptor before it releases the routing id. */
static bool is_open(uint64_t connection)
{
    return connection != CURVE_FLOW_CLOSED &&
           curve_flow_id((int)(uint32_t)connection) == connection;
}

/* ---- receiving ---- */

/* A message in libzmq's memory. */
typedef struct {
    zmq_msg_t parts[PARTS_MAX];
    size_t kept;
    queued_request_t request;
} received_t;

static const char *property(const zmq_msg_t *frame, const char *name)
{
    const char *value = zmq_msg_gets(frame, name);
    return value ? value : "";
}

static bool is_hello(const queued_request_t *request)
{
    native_message_t message;
    return native_decode(NATIVE_FROM_CLIENT, request->frames, request->count, &message) ==
               NATIVE_OK &&
           message.header.command == NATIVE_HELLO;
}

static bool receive(curve_requests_t *self, received_t *out)
{
    size_t count = curve_socket_receive(&self->socket, out->parts, PARTS_MAX);
    if (count == 0) {
        return false;
    }
    out->kept = count < PARTS_MAX ? count : PARTS_MAX;
    const zmq_msg_t *last = &out->parts[out->kept - 1];
    queued_request_t *request = &out->request;
    *request = (queued_request_t){.route = curve_frame_slice(&out->parts[0]),
                                  .key = property(last, "User-Id"),
                                  .user = "",
                                  .address = "",
                                  .count = count - 1};
    for (size_t i = 1; i < out->kept; i++) {
        request->frames[i - 1] = curve_frame_slice(&out->parts[i]);
    }
    if (is_hello(request)) { /* a session reads these only when it begins */
        request->user = property(last, "Name");
        request->address = property(last, "Peer-Address");
        request->connection = curve_flow_id(zmq_msg_get(last, ZMQ_SRCFD));
    }
    return true;
}

static void release(received_t *received)
{
    for (size_t i = 0; i < received->kept; i++) {
        zmq_msg_close(&received->parts[i]);
    }
}

static void deliver(curve_requests_t *self, const queued_request_t *request, sessions_t *sessions,
                    size_t *bytes)
{
    for (size_t i = 0; i < NATIVE_FRAMES_MAX; i++) {
        *bytes += request->frames[i].len;
    }
    self->current = request;
    if (request->is_overflow) {
        sessions_left(sessions, request->route);
    } else if (request->is_closed) {
        sessions_disconnected(sessions, request->route);
    } else {
        sessions_input(sessions, request->route, request->frames, request->count,
                       clock_monotonic_us());
    }
    self->current = NULL;
}

bool curve_requests_receive(curve_requests_t *self, sessions_t *sessions, size_t *bytes)
{
    const queued_request_t *queued = request_queue_front(&self->queue);
    if (queued) {
        deliver(self, queued, sessions, bytes);
        request_queue_pop(&self->queue);
        return true;
    }
    received_t received;
    if (!receive(self, &received)) {
        return false;
    }
    deliver(self, &received.request, sessions, bytes);
    release(&received);
    return true;
}

/* The loop's bound only guarantees that the turn ends while messages keep arriving. */
void curve_requests_drain(curve_requests_t *self)
{
    received_t received;
    for (int i = 0; i < 4 * LIMIT_NATIVE_RECEIVE_QUEUE && receive(self, &received); i++) {
        request_queue_push(&self->queue, &received.request);
        release(&received);
    }
}

bool curve_requests_pending(curve_requests_t *self)
{
    return curve_socket_pending(&self->socket) || request_queue_front(&self->queue);
}

const char *curve_requests_sender(const curve_requests_t *self)
{
    return self->current->address[0] ? self->current->address : NULL;
}

const char *curve_requests_user(const curve_requests_t *self)
{
    return self->current->user[0] ? self->current->user : NULL;
}

/* ---- sending ---- */

static void release_body(void *data, void *hint)
{
    (void)data;
    bytes_t *bytes = hint;
    bytes_unref(&bytes);
}

/* Large bodies are not copied: libzmq holds a reference until it has sent them. */
static bool send_body(curve_socket_t *socket, const bytes_t *bytes)
{
    slice_t content = bytes_slice(bytes);
    if (content.len <= COPIED_BYTES_MAX) {
        return curve_socket_send(socket, content, 0);
    }
    zmq_msg_t part;
    int rc = zmq_msg_init_data(&part, (uint8_t *)(uintptr_t)content.data, content.len, release_body,
                               bytes_ref(bytes));
    assert(rc == 0);
    rc = zmq_msg_send(&part, zsock_resolve(socket->socket), ZMQ_DONTWAIT);
    if (rc < 0) {
        zmq_msg_close(&part);
    }
    return rc >= 0;
}

/* Completes a message whose route has been sent, with an error in place of another client's response. */
static void send_hello_first(curve_requests_t *self)
{
    uint8_t header[NATIVE_HEADER_BYTES];
    native_header_write(
        header, &(native_header_t){.command = NATIVE_ERROR, .argument = NATIVE_HELLO_FIRST});
    (void)curve_socket_send(&self->socket, slice(header, sizeof header), ZMQ_SNDMORE);
    (void)curve_socket_send(&self->socket, slice_str(native_error_text(NATIVE_HELLO_FIRST)), 0);
}

/* libzmq may still hold requests from the closed connection. The session is abandoned only after they are processed. */
static void note_closed(curve_requests_t *self, sessions_t *sessions, slice_t route)
{
    const queued_request_t marker = {
        .route = route, .key = "", .user = "", .address = "", .is_closed = true};
    sessions_disconnecting(sessions);
    curve_requests_drain(self);
    request_queue_push(&self->queue, &marker);
}

/* Only the first frame can fail: libzmq chooses the connection there, and checks its queue. Checking the session's
 * connection after that frame leaves no moment at which the route could change hands. */
void curve_requests_send(curve_requests_t *self, sessions_t *sessions, const native_output_t *out)
{
    if (!curve_socket_send(&self->socket, out->route, ZMQ_SNDMORE)) {
        if (errno == EHOSTUNREACH) {
            note_closed(self, sessions, out->route);
        } else {
            sessions_undelivered(sessions);
        }
        return;
    }
    if (out->connection && !is_open(out->connection)) {
        send_hello_first(self);
        note_closed(self, sessions, out->route);
        return;
    }
    slice_t header = slice(out->header, sizeof out->header);
    if (!curve_socket_send(&self->socket, header, out->body ? ZMQ_SNDMORE : 0) ||
        (out->body && !send_body(&self->socket, out->body))) {
        sessions_undelivered(sessions);
    }
}
