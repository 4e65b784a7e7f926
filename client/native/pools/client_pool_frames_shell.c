#include "client/native/pools/client_pool_frames_shell.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"

/* Smaller frames are copied. A small received frame would keep libzmq's whole 8 KiB read buffer alive. */
enum { SHARE_BYTES_MIN = 8192 };

/* ---- sending ---- */

static void unref_body(void *data, void *hint)
{
    (void)data;
    bytes_t *body = hint;
    bytes_unref(&body);
}

/* Unless `body` is NULL, the frame lies in it, and libzmq shares a large one. */
static bool send_frame(void *socket, slice_t frame, const bytes_t *body, bool has_more)
{
    zmq_msg_t part;
    bool is_copied = !body || frame.len < SHARE_BYTES_MIN;
    int rc = is_copied ? zmq_msg_init_size(&part, frame.len)
                       : zmq_msg_init_data(&part, (void *)(uintptr_t)frame.data, frame.len,
                                           unref_body, bytes_ref(body));
    assert(rc == 0); /* libquoral aborts when memory is exhausted */
    if (frame.len > 0 && is_copied) {
        memcpy(zmq_msg_data(&part), frame.data, frame.len);
    }
    do {
        rc = zmq_msg_send(&part, socket, ZMQ_DONTWAIT | (has_more ? ZMQ_SNDMORE : 0));
    } while (rc < 0 && errno == EINTR);
    if (rc < 0) {
        zmq_msg_close(&part);
    }
    return rc >= 0;
}

/* libzmq delivers all frames or none, so a request whose last frame was not accepted has not been sent. */
bool client_pool_frames_send(void *socket, slice_t header, const client_pool_request_t *request)
{
    slice_t rest = bytes_slice(request->body);
    bool is_sent =
        send_frame(socket, header, NULL, true) && send_frame(socket, slice(NULL, 0), NULL, true);
    for (size_t i = 0; i < request->frames_n && is_sent; i++) {
        is_sent = send_frame(socket, slice(rest.data, request->sizes[i]), request->body,
                             i + 1 < request->frames_n);
        rest = slice_skip(rest, request->sizes[i]);
    }
    return is_sent;
}

/* ---- receiving ---- */

static bool receive_part(void *socket, zmq_msg_t *part)
{
    int rc = 0;
    zmq_msg_init(part);
    do {
        rc = zmq_msg_recv(part, socket, ZMQ_DONTWAIT);
    } while (rc < 0 && errno == EINTR);
    if (rc < 0) {
        zmq_msg_close(part);
    }
    return rc >= 0;
}

static void close_parts(zmq_msg_t *parts, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        zmq_msg_close(&parts[i]);
    }
}

/* Receives a message into `parts` and `frames`. Returns the number of its frames, or 0 if there is no message. */
static size_t receive(client_pool_frames_t *self, void *socket)
{
    size_t n = 0;
    do {
        self->parts = xgrow(self->parts, &self->parts_capacity, n + 1, sizeof *self->parts);
        if (!receive_part(socket, &self->parts[n])) {
            close_parts(self->parts, n);
            return 0;
        }
    } while (zmq_msg_more(&self->parts[n++]));
    self->frames = xgrow(self->frames, &self->frames_capacity, n, sizeof *self->frames);
    for (size_t i = 0; i < n; i++) {
        self->frames[i] = slice(zmq_msg_data(&self->parts[i]), zmq_msg_size(&self->parts[i]));
    }
    return n;
}

typedef struct {
    zmq_msg_t *parts;
    size_t n;
} kept_reply_t;

static void release_reply(void *owner)
{
    kept_reply_t *reply = owner;
    close_parts(reply->parts, reply->n);
    free(reply->parts);
    free(reply);
}

bool client_pool_frames_read_reply(client_pool_frames_t *self, void *socket, client_pool_t *pool,
                                   client_pool_worker_t *worker, uint64_t now_us)
{
    size_t n = receive(self, socket);
    size_t bytes = 0;
    for (size_t i = 0; i < n; i++) {
        bytes += self->frames[i].len;
    }
    client_body_t memory = {.release = release_reply};
    if (bytes >= SHARE_BYTES_MIN) {
        memory.owner = xmemdup(&(kept_reply_t){self->parts, n}, sizeof(kept_reply_t));
        self->parts = NULL;
        self->parts_capacity = 0;
    }
    if (n > 0) {
        client_pool_reply(pool, worker, self->frames, n, &memory, now_us);
    }
    close_parts(self->parts, memory.owner ? 0 : n);
    return n > 0;
}

uint16_t client_pool_frames_next_event(client_pool_frames_t *self, void *monitor, uint32_t *value)
{
    uint16_t event = 0;
    size_t n = receive(self, monitor);
    if (n > 0) {
        memcpy(&event, self->frames[0].data, sizeof event);
        memcpy(value, self->frames[0].data + sizeof event, sizeof *value);
    }
    close_parts(self->parts, n);
    return event;
}

void client_pool_frames_deinit(client_pool_frames_t *self)
{
    free(self->parts);
    free(self->frames);
}
