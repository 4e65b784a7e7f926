#include "actors/gateway/zmq/curve_socket_shell.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum {
    HANDSHAKE_MS = 5000, /* for a client that connects and sends nothing */
    LINGER_MS = 250      /* lets the last responses leave when the member stops */
};

/* ---- options ---- */

void curve_socket_set_int(zsock_t *socket, int option, int value)
{
    int rc = zmq_setsockopt(zsock_resolve(socket), option, &value, sizeof value);
    assert(rc == 0);
    (void)rc;
}

/* Assigns the socket to the I/O thread after those that are reserved for peer traffic, if there is one. */
static void set_affinity(zsock_t *socket)
{
    int threads = zmq_ctx_get(zsys_init(), ZMQ_IO_THREADS);
    uint64_t mask = threads > LIMIT_PEER_IO_THREADS ? 1ull << LIMIT_PEER_IO_THREADS : 1;
    int rc = zmq_setsockopt(zsock_resolve(socket), ZMQ_AFFINITY, &mask, sizeof mask);
    assert(rc == 0);
    (void)rc;
}

zsock_t *curve_socket_create(int type, size_t frame_bytes_max, int send_queue)
{
    zsock_t *socket = zsock_new(type);
    if (!socket) {
        return NULL;
    }
    int64_t bytes_max = (int64_t)frame_bytes_max;
    int rc = zmq_setsockopt(zsock_resolve(socket), ZMQ_MAXMSGSIZE, &bytes_max, sizeof bytes_max);
    assert(rc == 0);
    (void)rc;
    curve_socket_set_int(socket, ZMQ_RCVHWM, 0); /* unbounded; curve_socket_shell.h explains why */
    curve_socket_set_int(socket, ZMQ_SNDHWM, send_queue);
    curve_socket_set_int(socket, ZMQ_LINGER, LINGER_MS);
    curve_socket_set_int(socket, ZMQ_HANDSHAKE_IVL, HANDSHAKE_MS);
    set_affinity(socket);
    return socket;
}

/* ---- listening ---- */

static void open_socket(curve_socket_t *self)
{
    self->socket = self->create(self->cfg);
    if (!self->socket) {
        return;
    }
    curve_serve(self->cfg->curve, self->socket);
    zmtp_sockets_watch(self->cfg->loop, (int)zsock_fd(self->socket), &self->is_readable);
    int connections = self->reports_connections ? ZMQ_EVENT_ACCEPTED | ZMQ_EVENT_DISCONNECTED : 0;
    self->monitor = handshakes_watch(self->socket, HANDSHAKES_EVENTS | connections);
    if (self->monitor) {
        zmtp_sockets_watch(self->cfg->loop, (int)zsock_fd(self->monitor),
                           &self->is_monitor_readable);
        self->is_monitor_readable = true;
    }
}

static void close_socket(curve_socket_t *self)
{
    if (!self->socket) {
        return;
    }
    if (self->monitor) {
        zmtp_sockets_forget(self->cfg->loop, (int)zsock_fd(self->monitor));
    }
    zmtp_sockets_forget(self->cfg->loop, (int)zsock_fd(self->socket));
    handshakes_unwatch(self->socket, &self->monitor);
    zsock_destroy(&self->socket);
    self->is_readable = self->is_monitor_readable = false;
}

/* libzmq gets a duplicate of the descriptor, which is already bound: the endpoint only selects the transport. */
static char *bind_listener(curve_socket_t *self, const curve_listener_t *listener)
{
    int fd = fcntl(listener->fd, F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        return xstrdup(strerror(errno));
    }
    const char *endpoint = listener->is_unix ? "ipc://native" : "tcp://127.0.0.1:1";
    curve_socket_set_int(self->socket, ZMQ_USE_FD, fd);
    bool is_bound = zmq_bind(zsock_resolve(self->socket), endpoint) == 0;
    char *error = is_bound ? NULL : xstrdup(zmq_strerror(zmq_errno()));
    curve_socket_set_int(self->socket, ZMQ_USE_FD, -1);
    self->is_readable = true;
    return error;
}

char *curve_socket_listen(curve_socket_t *self, int fd, bool is_unix)
{
    if (!self->socket) {
        open_socket(self);
    }
    if (!self->socket) {
        close(fd);
        return xstrdup("too many open files");
    }
    self->listeners =
        xgrow(self->listeners, &self->capacity, self->count + 1, sizeof *self->listeners);
    self->listeners[self->count++] = (curve_listener_t){.fd = fd, .is_unix = is_unix};
    return bind_listener(self, &self->listeners[self->count - 1]);
}

void curve_socket_reopen(curve_socket_t *self)
{
    char *error = NULL;
    if (!self->socket) {
        return;
    }
    zsock_set_linger(self->socket, 0);
    close_socket(self);
    open_socket(self);
    for (size_t i = 0; i < self->count && self->socket && !error; i++) {
        error = bind_listener(self, &self->listeners[i]);
    }
    if (error || !self->socket || (self->reports_connections && !self->monitor)) {
        self->cfg->log(self->cfg->log_context, LEVEL_FATAL, ACTOR_ZMQ_GATEWAY,
                       "cannot listen again after keys or permissions changed: too many open files",
                       NULL);
        abort(); /* running out of descriptors is treated like running out of memory */
    }
}

/* ---- messages ---- */

size_t curve_socket_receive(curve_socket_t *self, zmq_msg_t *frames, size_t capacity)
{
    size_t count = 0;
    bool more = self->is_readable;
    while (more) {
        zmq_msg_t excess;
        zmq_msg_t *frame = count < capacity ? &frames[count] : &excess;
        zmq_msg_init(frame);
        if (zmq_msg_recv(frame, zsock_resolve(self->socket), ZMQ_DONTWAIT) < 0) {
            zmq_msg_close(frame);
            break; /* happens only before the first frame, because messages arrive whole */
        }
        more = zmq_msg_more(frame);
        if (frame == &excess) {
            zmq_msg_close(frame);
        }
        count++;
    }
    self->is_readable = count > 0;
    return count;
}

bool curve_socket_send(curve_socket_t *self, slice_t bytes, int flags)
{
    zmq_msg_t frame;
    int rc = zmq_msg_init_size(&frame, bytes.len);
    assert(rc == 0);
    if (bytes.len) {
        memcpy(zmq_msg_data(&frame), bytes.data, bytes.len);
    }
    self->is_readable = true; /* sending may consume the signal for incoming messages */
    rc = zmq_msg_send(&frame, zsock_resolve(self->socket), flags | ZMQ_DONTWAIT);
    if (rc < 0) {
        zmq_msg_close(&frame);
    }
    return rc >= 0;
}

void curve_socket_take_handshakes(curve_socket_t *self)
{
    handshakes_news_t news = {0}; /* only connecting sockets use this */
    if (self->is_monitor_readable) {
        self->is_monitor_readable = handshakes_take(self->cfg->handshakes, self->monitor,
                                                    HANDSHAKES_SERVER, clock_monotonic_us(), &news);
    }
}

bool curve_socket_pending(curve_socket_t *self)
{
    if (self->is_readable) {
        self->is_readable = zsock_events(self->socket) & ZMQ_POLLIN;
    }
    return self->is_readable || self->is_monitor_readable;
}

/* ---- lifecycle ---- */

void curve_socket_init(curve_socket_t *self, const curve_sockets_cfg_t *cfg,
                       zsock_t *(*create)(const curve_sockets_cfg_t *cfg))
{
    *self = (curve_socket_t){.cfg = cfg, .create = create};
}

void curve_socket_deinit(curve_socket_t *self)
{
    close_socket(self);
    for (size_t i = 0; i < self->count; i++) {
        close(self->listeners[i].fd);
    }
    free(self->listeners);
}
