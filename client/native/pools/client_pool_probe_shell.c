#include "client/native/pools/client_pool_probe_shell.h"

#include <errno.h>
#include <linux/tcp.h> /* the C library's struct tcp_info lacks the byte counters */
#include <netinet/in.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/connect_shell.h"
#include "net/zmtp/zmtp.h"

struct client_pool_probe {
    int fd; /* negative if connecting has failed at once */
    int epoll_fd;
    bool has_sent_version, has_sent_ready;
    uint8_t input[ZMTP_GREETING_BYTES + ZMTP_HEAD_BYTES_MAX + UINT8_MAX];
    size_t input_len;
};

bool client_pool_peer_of_ipc(const char *url, client_pool_peer_t *peer)
{
    const char *path = url + strlen("ipc://");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) {
        return false;
    }
    memcpy(address.sun_path, path, strlen(path));
    if (path[0] == '@') { /* the abstract namespace */
        address.sun_path[0] = '\0';
    }
    memcpy(&peer->address, &address, sizeof address);
    peer->size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
    return true;
}

client_pool_probe_t *client_pool_probe_new(const client_pool_peer_t *peer, int epoll_fd,
                                           uint64_t tag)
{
    int fd = connect_begin((const struct sockaddr *)&peer->address, peer->size);
    if (fd == CONNECT_NO_SOCKET && errno != EAFNOSUPPORT) {
        return NULL;
    }
    client_pool_probe_t *self = xcalloc(1, sizeof *self);
    self->fd = fd;
    self->epoll_fd = epoll_fd;
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.u64 = tag};
    if (fd >= 0 && epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &event) != 0) {
        client_pool_probe_destroy(&self);
    }
    return self;
}

void client_pool_probe_destroy(client_pool_probe_t **self_p)
{
    client_pool_probe_t *self = *self_p;
    *self_p = NULL;
    if (self && self->fd >= 0) {
        epoll_ctl(self->epoll_fd, EPOLL_CTL_DEL, self->fd, NULL);
        close(self->fd);
    }
    free(self);
}

/* Reads what has arrived. Returns whether more can follow. */
static bool read_input(client_pool_probe_t *self)
{
    while (self->input_len < sizeof self->input) {
        ssize_t got =
            recv(self->fd, self->input + self->input_len, sizeof self->input - self->input_len, 0);
        if (got <= 0) {
            return got < 0 && errno == EAGAIN;
        }
        self->input_len += (size_t)got;
    }
    return false;
}

/* Returns whether the handshake is over. go-zeromq/zmq4 logs an error for each one that is not completed. */
static bool finish_handshake(client_pool_probe_t *self, slice_t input)
{
    if (!self->has_sent_ready) {
        slice_t rest = slice_skip(zmtp_greeting(), ZMTP_VERSION_BYTES);
        buf_t output = {0};
        buf_append(&output, rest.data, rest.len);
        zmtp_write_ready(&output, "DEALER");
        (void)send(self->fd, output.data, output.len, MSG_NOSIGNAL); /* reading shows a failure */
        buf_deinit(&output);
        self->has_sent_ready = true;
    }
    zmtp_frame_t ready;
    return zmtp_read_frame(slice_skip(input, ZMTP_GREETING_BYTES), UINT8_MAX, &ready) !=
           ZMTP_PARTIAL;
}

client_pool_probe_result_t client_pool_probe_advance(client_pool_probe_t *self)
{
    if (self->fd < 0) {
        return CLIENT_POOL_PROBE_UNREACHABLE;
    }
    /* ZMTP 2.0 would take the rest of the greeting for a huge frame. */
    if (!self->has_sent_version &&
        send(self->fd, zmtp_greeting().data, ZMTP_VERSION_BYTES, MSG_NOSIGNAL) < 0) {
        if (errno == EAGAIN) {
            return CLIENT_POOL_PROBE_PENDING;
        }
        if (errno != ECONNRESET && errno != EPIPE) {
            return CLIENT_POOL_PROBE_UNREACHABLE;
        }
    }
    if (!self->has_sent_version && connect_finish(self->fd) == ECONNREFUSED) {
        return CLIENT_POOL_PROBE_UNREACHABLE;
    }
    self->has_sent_version = true;
    bool is_open = read_input(self);
    slice_t input = slice(self->input, self->input_len);
    if (zmtp_is_old_greeting(input)) {
        return CLIENT_POOL_PROBE_ZMTP_2;
    }
    uint8_t minor = 0;
    int rc = zmtp_read_greeting(input, &minor);
    if (rc != 0 || minor > 0) {
        return rc == ZMTP_PARTIAL && is_open ? CLIENT_POOL_PROBE_PENDING : CLIENT_POOL_PROBE_OTHER;
    }
    return is_open && !finish_handshake(self, input) ? CLIENT_POOL_PROBE_PENDING
                                                     : CLIENT_POOL_PROBE_ZMTP_3_0;
}

client_pool_traffic_t client_pool_traffic(int fd)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size); /* a failure leaves the zeros */
    return (client_pool_traffic_t){.received = info.tcpi_bytes_received,
                                   .acknowledged = info.tcpi_bytes_acked,
                                   .has_backlog = info.tcpi_notsent_bytes > 0,
                                   .is_retransmitting = info.tcpi_retransmits > 0,
                                   .round_trip_us = info.tcpi_rtt};
}
