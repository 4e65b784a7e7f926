#include "client/native/connection/client_zmq_shell.h"

#include <errno.h>
#include <stdlib.h>

int client_zmq_open(client_zmq_t *self, void *context, int type)
{
    *self = (client_zmq_t){.socket = zmq_socket(context, type), .is_unread = true};
    size_t size = sizeof self->fd;
    if (self->socket && zmq_getsockopt(self->socket, ZMQ_FD, &self->fd, &size) != 0) {
        client_zmq_close(self);
    }
    return self->socket ? 0 : -1;
}

void client_zmq_close(client_zmq_t *self)
{
    for (size_t i = 0; i < self->out_n; i++) {
        zmq_msg_close(&self->out[i]);
    }
    if (self->socket) {
        zmq_close(self->socket);
    }
    *self = (client_zmq_t){0};
}

/* ---- input ---- */

bool client_zmq_receive(client_zmq_t *self, client_received_t *out)
{
    out->count = 0;
    out->all = 0;
    int more = 1;
    while (more) {
        zmq_msg_t part;
        zmq_msg_init(&part);
        if (zmq_msg_recv(&part, self->socket, ZMQ_DONTWAIT) < 0) {
            zmq_msg_close(&part);
            self->is_unread = errno == EINTR;
            return false; /* multipart messages arrive atomically */
        }
        more = zmq_msg_more(&part);
        out->all++;
        if (out->count < NATIVE_FRAMES_MAX) {
            zmq_msg_t *kept = &out->parts[out->count];
            zmq_msg_init(kept);
            zmq_msg_move(kept, &part);
            out->frames[out->count++] = slice(zmq_msg_data(kept), zmq_msg_size(kept));
        }
        zmq_msg_close(&part);
    }
    return true;
}

void client_received_clear(client_received_t *received)
{
    for (size_t i = 0; i < received->count; i++) {
        zmq_msg_close(&received->parts[i]);
    }
}

/* ---- output ---- */

static void fill(zmq_msg_t *part, slice_t frame)
{
    zmq_msg_init_size(part, frame.len);
    if (frame.len > 0) {
        memcpy(zmq_msg_data(part), frame.data, frame.len);
    }
}

int client_zmq_send(client_zmq_t *self, const slice_t *frames, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        fill(&self->out[i], frames[i]);
    }
    self->out_n = count;
    return client_zmq_flush(self);
}

int client_zmq_flush(client_zmq_t *self)
{
    size_t sent = 0;
    int rc = 0;
    while (sent < self->out_n && rc >= 0) {
        bool is_last = sent + 1 == self->out_n;
        rc = zmq_msg_send(&self->out[sent], self->socket,
                          ZMQ_DONTWAIT | (is_last ? 0 : ZMQ_SNDMORE));
        if (rc >= 0) {
            sent++;
        } else if (errno == EINTR) {
            rc = 0;
        }
    }
    self->is_unread = true; /* sending may have consumed the descriptor's read event */
    if (rc < 0 && sent == 0 && errno == EAGAIN) {
        return 1;
    }
    for (size_t i = sent; i < self->out_n; i++) {
        zmq_msg_close(&self->out[i]);
    }
    self->out_n = 0;
    return rc < 0 ? -1 : 0;
}

bool client_zmq_is_idle(client_zmq_t *self)
{
    if (!self->socket || !self->is_unread) {
        return true;
    }
    int events = 0;
    size_t size = sizeof events;
    if (zmq_getsockopt(self->socket, ZMQ_EVENTS, &events, &size) != 0) {
        return false;
    }
    self->is_unread = events & ZMQ_POLLIN;
    return !self->is_unread && !(self->out_n > 0 && events & ZMQ_POLLOUT);
}
