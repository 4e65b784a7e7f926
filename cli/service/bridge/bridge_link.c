#include "cli/service/bridge/bridge_link.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "cli/service/bridge/bridge_socket.h"

/* A ROUTER's late reply would reach any connection with the same routing ID, so the IDs are counted. The count starts
 * at random, because the workers behind a broker can outlive this process. */
static _Atomic uint64_t next_id;
static pthread_once_t seeded = PTHREAD_ONCE_INIT;

static void seed_ids(void)
{
    next_id = clock_random_seed();
}

void bridge_link_init(bridge_link_t *self, int fd, bool is_zeromq)
{
    *self = (bridge_link_t){.fd = fd};
    if (is_zeromq) {
        pthread_once(&seeded, seed_ids);
        zmtp_req_init(&self->req, next_id++, &self->output);
    }
}

/* With a connection for each request, TIME_WAIT would exhaust the ports. An immediate reset could fail an HTTP server's
 * last write, and some ZeroMQ libraries report it as an error. With a negative TCP_LINGER2, the server gets a FIN, and
 * the reset only once it has acknowledged that. */
static void close_gently(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_LINGER2, &(int){-1}, sizeof(int));
    close(fd);
}

void bridge_link_deinit(bridge_link_t *self)
{
    if (self->fd >= 0) {
        close_gently(bridge_link_detach(self));
    }
}

/* An unread PING would turn the close into a reset. */
void bridge_link_close_idle(int fd)
{
    byte_queue_t unread = {0};
    (void)bridge_socket_read(fd, &unread);
    byte_queue_deinit(&unread);
    close_gently(fd);
}

int bridge_link_detach(bridge_link_t *self)
{
    int fd = self->fd;
    self->fd = -1;
    byte_queue_deinit(&self->input);
    byte_queue_deinit(&self->output);
    return fd;
}

/* The handshake is far smaller than the socket's buffer, so each write is complete. */
bridge_link_handshake_t bridge_link_handshake(bridge_link_t *self)
{
    ssize_t got = bridge_socket_read(self->fd, &self->input);
    if (got == 0 || (got < 0 && errno != EAGAIN)) {
        return BRIDGE_LINK_CLOSED;
    }
    zmtp_req_event_t event = zmtp_req_read(&self->req, &self->input, &self->output, &(slice_t){0});
    if (self->req.error[0]) {
        return BRIDGE_LINK_UNSUPPORTED;
    }
    bridge_link_send(self);
    self->has_written = false; /* only a request counts */
    return event == ZMTP_REQ_CONNECTED ? BRIDGE_LINK_READY : BRIDGE_LINK_PENDING;
}

bool bridge_link_keep_alive(bridge_link_t *self)
{
    ssize_t got = bridge_socket_read(self->fd, &self->input);
    if (got == 0 || (got < 0 && errno != EAGAIN)) {
        return false;
    }
    (void)zmtp_req_read(&self->req, &self->input, &self->output, &(slice_t){0});
    bridge_link_send(self);
    return !self->req.error[0];
}

bool bridge_link_send(bridge_link_t *self)
{
    slice_t head = byte_queue_slice(&self->output);
    size_t len = head.len + self->body.len;
    if (len == 0 || self->is_write_closed) {
        return false;
    }
    struct iovec parts[] = {{(void *)(uintptr_t)head.data, head.len},
                            {(void *)(uintptr_t)self->body.data, self->body.len}};
    ssize_t sent =
        sendmsg(self->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL);
    if (sent < 0) {
        self->is_write_closed = errno != EAGAIN;
        return !self->is_write_closed;
    }
    size_t of_head = earlier((size_t)sent, head.len);
    byte_queue_take(&self->output, of_head);
    self->body = slice_skip(self->body, (size_t)sent - of_head);
    self->has_written = true;
    return (size_t)sent < len;
}

void bridge_link_half_close(bridge_link_t *self)
{
    (void)shutdown(self->fd, SHUT_WR);
    self->is_write_closed = true;
}
