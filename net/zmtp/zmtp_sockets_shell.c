#include "net/zmtp/zmtp_sockets_shell.h"

#include <assert.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/epoll_shell.h"
#include "net/tls/tls_stream_shell.h"

/* The first member of every object that is registered with epoll. It identifies the object's type. */
typedef enum { SOURCE_LISTENER, SOURCE_CONNECTION, SOURCE_OTHER } zmtp_source_t;

typedef struct {
    zmtp_source_t source;
    stream_t stream;
    bool awaits_writable;
    const zmtp_service_t *service;
    zmtp_client_t *client;
    size_t index;
} zmtp_connection_t;

/* A descriptor that was added with zmtp_sockets_watch. */
typedef struct other {
    zmtp_source_t source;
    int fd;
    bool *is_ready;
    struct other *next;
} watched_fd_t;

enum {
    SERVICES_MAX = 2,
    /* These keep one call of zmtp_sockets_send or zmtp_sockets_receive at about a millisecond. */
    WRITE_BYTES = 256 << 10,     /* to one connection */
    TURN_WRITE_BYTES = 2 << 20,  /* to all connections of a service */
    TURN_READ_BYTES = 512 << 10, /* shared equally by the connections that have input */
    READ_BYTES_MIN = 8 << 10
};

struct zmtp_sockets {
    int epoll;
    acceptor_t acceptor;
    const zmtp_service_t *services[SERVICES_MAX];
    size_t service_count;
    zmtp_connection_t **all;
    size_t count, capacity;
    watched_fd_t *others;
    size_t read_bytes; /* from each connection in this turn */
    uint8_t buffer[LIMIT_READ_BYTES];
};

zmtp_sockets_t *zmtp_sockets_new(void)
{
    zmtp_sockets_t *self = xcalloc(1, sizeof *self);
    self->epoll = epoll_open();
    self->acceptor = acceptor(self->epoll);
    return self;
}

void zmtp_sockets_set_timeout(int fd, int timeout_s)
{
    enum { PROBE_INTERVAL_S = 5 };
    int on = 1;
    int interval_s = PROBE_INTERVAL_S;
    int timeout_ms = timeout_s * 1000; /* also replaces the number of probes: see tcp(7) */
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &interval_s, sizeof interval_s);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval_s, sizeof interval_s);
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
}

void zmtp_sockets_listen(zmtp_sockets_t *self, const zmtp_service_t *service, int fd)
{
    size_t i = 0;
    while (i < self->service_count && self->services[i] != service) {
        i++;
    }
    if (i == self->service_count) {
        assert(i < SERVICES_MAX);
        self->services[self->service_count++] = service;
    }
    acceptor_add(&self->acceptor, SOURCE_LISTENER, fd, service);
}

void zmtp_sockets_stop_listening(zmtp_sockets_t *self, const zmtp_service_t *service)
{
    acceptor_remove(&self->acceptor, service);
}

void zmtp_sockets_watch(zmtp_sockets_t *self, int fd, bool *is_ready)
{
    watched_fd_t *other = xcalloc(1, sizeof *other);
    *other = (watched_fd_t){
        .source = SOURCE_OTHER, .fd = fd, .is_ready = is_ready, .next = self->others};
    self->others = other;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, fd, EPOLLIN, other);
}

void zmtp_sockets_forget(zmtp_sockets_t *self, int fd)
{
    watched_fd_t **place = &self->others;
    while (*place && (*place)->fd != fd) {
        place = &(*place)->next;
    }
    if (*place) {
        watched_fd_t *other = *place;
        *place = other->next;
        epoll_watch(self->epoll, EPOLL_CTL_DEL, fd, 0, NULL);
        free(other);
    }
}

/* ---- connections ---- */

static void set_socket_options(int fd, int send_buffer)
{
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on); /* fails harmlessly on Unix sockets */
    if (send_buffer) {
        setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &send_buffer, sizeof send_buffer);
    }
}

static void refuse(const zmtp_service_t *service, int fd)
{
    service->refused(service->context);
    close(fd);
}

static void adopt(zmtp_sockets_t *self, const zmtp_service_t *service, int fd, uint64_t now_us)
{
    zmtp_connection_t *connection = xcalloc(1, sizeof *connection);
    *connection = (zmtp_connection_t){
        .source = SOURCE_CONNECTION, .stream.fd = fd, .service = service, .index = self->count};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    /* the limit of epoll watches is reached */
    if (epoll_ctl(self->epoll, EPOLL_CTL_ADD, fd, &event) < 0) {
        free(connection);
        refuse(service, fd);
        return;
    }
    connection->client = zmtp_server_add(service->server, connection, now_us);
    self->all = xgrow(self->all, &self->capacity, self->count + 1, sizeof *self->all);
    self->all[self->count++] = connection;
    set_socket_options(fd, service->send_buffer);
}

static void drop(zmtp_sockets_t *self, zmtp_connection_t *connection)
{
    zmtp_server_remove(connection->service->server, &connection->client);
    stream_close(&connection->stream, self->buffer, sizeof self->buffer);
    self->all[connection->index] = self->all[--self->count];
    self->all[connection->index]->index = connection->index;
    free(connection);
}

static void accept_some(zmtp_sockets_t *self, const listener_t *listener, uint64_t *now_us)
{
    const zmtp_service_t *service = listener->context;
    for (int i = 0; i < LIMIT_ACCEPT_BURST; i++) {
        int fd = acceptor_next(&self->acceptor, listener, *now_us);
        if (fd < 0) {
            return;
        }
        if (service->server->count >= service->clients_max) {
            refuse(service, fd);
        } else {
            *now_us = clock_monotonic_us();
            adopt(self, service, fd, *now_us);
        }
    }
}

void zmtp_sockets_address(const zmtp_client_t *client, char *text, size_t size)
{
    const zmtp_connection_t *connection = client->connection;
    stream_address(&connection->stream, text, size);
}

/* ---- writing ---- */

static size_t read_limit(const zmtp_connection_t *connection)
{
    return zmtp_server_read_limit(connection->service->server, connection->client);
}

/* epoll reports a reset even without EPOLLIN, so a paused connection is then read to its end. */
static void update_events(const zmtp_sockets_t *self, zmtp_connection_t *connection)
{
    uint32_t events = connection->client->is_paused || read_limit(connection) == 0 ? 0 : EPOLLIN;
    events |= connection->awaits_writable ? EPOLLOUT : 0;
    epoll_watch(self->epoll, EPOLL_CTL_MOD, connection->stream.fd, events, connection);
}

void zmtp_sockets_pause(const zmtp_sockets_t *self, zmtp_client_t *client, bool is_paused)
{
    zmtp_server_pause(client, is_paused);
    update_events(self, client->connection);
}

void zmtp_sockets_close(const zmtp_client_t *client)
{
    const zmtp_connection_t *connection = client->connection;
    shutdown(connection->stream.fd, SHUT_RDWR);
}

static void await_writable(const zmtp_sockets_t *self, zmtp_connection_t *connection, bool waits)
{
    if (connection->awaits_writable != waits) {
        connection->awaits_writable = waits;
        update_events(self, connection);
    }
}

/* Shortens the parts to WRITE_BYTES in total, and returns how many remain. */
static size_t limit_parts(slice_t *parts, size_t count)
{
    size_t left = WRITE_BYTES;
    size_t i = 0;
    for (; i < count && left > 0; i++) {
        parts[i].len = parts[i].len < left ? parts[i].len : left;
        left -= parts[i].len;
    }
    return i;
}

/* A failed write does not close the connection, because the kernel may still hold messages that the client sent before
 * it left. The connection stays blocked, and read_from() closes it at the end of its input. Returns the number of
 * bytes written. */
static size_t write_to(const zmtp_sockets_t *self, zmtp_connection_t *connection)
{
    zmtp_server_t *server = connection->service->server;
    slice_t parts[ZMTP_PARTS_MAX];
    size_t taken = 0;
    size_t count = limit_parts(parts, zmtp_server_output(server, connection->client, parts));
    stream_result_t result =
        count ? stream_write_parts(&connection->stream, parts, count, &taken) : STREAM_DONE;
    if (result == STREAM_BROKEN) {
        shutdown(connection->stream.fd, SHUT_RDWR); /* guarantees that the input ends */
    }
    await_writable(self, connection, result == STREAM_BLOCKED);
    zmtp_server_sent(server, connection->client, taken, result != STREAM_DONE);
    return taken;
}

bool zmtp_sockets_send(zmtp_sockets_t *self)
{
    bool more = false;
    for (size_t i = 0; i < self->service_count; i++) {
        zmtp_server_t *server = self->services[i]->server;
        zmtp_client_t *next = NULL;
        size_t bytes = 0;
        for (int k = 0; k < LIMIT_NATIVE_SENDS && bytes < TURN_WRITE_BYTES &&
                        (next = zmtp_server_next(server));
             k++) {
            bytes += write_to(self, next->connection);
        }
        more |= zmtp_server_pending(server);
    }
    return more;
}

/* ---- receiving ---- */

/* Reports the address without its port, so that the log's rate limit applies per host. */
static void report_mismatch(const zmtp_connection_t *connection, zmtp_state_t why, uint64_t now_us)
{
    char address[INET6_ADDRSTRLEN] = "";
    struct sockaddr_storage peer = {0};
    socklen_t size = sizeof peer;
    if (getpeername(connection->stream.fd, (struct sockaddr *)&peer, &size) == 0) {
        getnameinfo((struct sockaddr *)&peer, size, address, sizeof address, NULL, 0,
                    NI_NUMERICHOST);
    }
    connection->service->mismatched(connection->service->context, why, address, now_us);
}

static void read_from(zmtp_sockets_t *self, zmtp_connection_t *connection, uint64_t *now_us)
{
    size_t limit = read_limit(connection);
    limit = limit < self->read_bytes ? limit : self->read_bytes;
    /* A connection that waits for memory is reported only if it was reset. */
    ssize_t got = limit ? recv(connection->stream.fd, self->buffer, limit, MSG_DONTWAIT) : 0;
    if (got <= 0) {
        if (got == 0 || (errno != EAGAIN && errno != EINTR)) {
            drop(self, connection);
        }
        return;
    }
    *now_us = clock_monotonic_us();
    slice_t bytes = slice(self->buffer, (size_t)got);
    switch (zmtp_server_input(connection->service->server, connection->client, bytes, *now_us)) {
    case ZMTP_OK:
        if (read_limit(connection) == 0) {
            update_events(self, connection);
        }
        return;
    case ZMTP_MECHANISM_MISMATCH:
        report_mismatch(connection, ZMTP_MECHANISM_MISMATCH, *now_us);
        write_to(self, connection); /* our greeting shows the client which mechanism we use */
        break;
    case ZMTP_VERSION_MISMATCH:
        report_mismatch(connection, ZMTP_VERSION_MISMATCH, *now_us);
        connection->service->refused(connection->service->context);
        break;
    case ZMTP_BROKEN: connection->service->refused(connection->service->context); break;
    }
    drop(self, connection);
}

static void on_connection(zmtp_sockets_t *self, zmtp_connection_t *connection, uint32_t events,
                          uint64_t *now_us)
{
    if (events & EPOLLOUT) {
        await_writable(self, connection, false);
        zmtp_server_writable(connection->service->server, connection->client);
    }
    if (events & (EPOLLIN | EPOLLERR | EPOLLHUP)) { /* read the remaining input before closing */
        read_from(self, connection, now_us);
    }
}

static void expire(zmtp_sockets_t *self, uint64_t now_us)
{
    for (size_t i = 0; i < self->service_count; i++) {
        zmtp_client_t *expired = NULL;
        while ((expired = zmtp_server_expire(self->services[i]->server, now_us))) {
            drop(self, expired->connection);
        }
        const zmtp_client_t *admitted = NULL;
        while ((admitted = zmtp_server_admit(self->services[i]->server, now_us))) {
            update_events(self, admitted->connection);
        }
    }
}

uint64_t zmtp_sockets_receive(zmtp_sockets_t *self, int timeout_ms, uint64_t *now_us)
{
    struct epoll_event events[LIMIT_EPOLL_EVENTS];
    int count = epoll_wait(self->epoll, events, LIMIT_EPOLL_EVENTS, timeout_ms);
    uint64_t polled_us = clock_monotonic_us();
    *now_us = polled_us;
    size_t share = TURN_READ_BYTES / (size_t)(count > 0 ? count : 1);
    share = share > READ_BYTES_MIN ? share : READ_BYTES_MIN;
    self->read_bytes = share < sizeof self->buffer ? share : sizeof self->buffer;
    for (int i = 0; i < count; i++) {
        void *source = events[i].data.ptr;
        switch (*(const zmtp_source_t *)source) {
        case SOURCE_LISTENER: accept_some(self, source, now_us); break;
        case SOURCE_CONNECTION: on_connection(self, source, events[i].events, now_us); break;
        case SOURCE_OTHER: *((const watched_fd_t *)source)->is_ready = true; break;
        }
    }
    acceptor_tick(&self->acceptor, *now_us);
    expire(self, *now_us);
    return polled_us;
}

uint64_t zmtp_sockets_deadline(const zmtp_sockets_t *self)
{
    uint64_t due_us = self->acceptor.resume_us;
    for (size_t i = 0; i < self->service_count; i++) {
        due_us = earlier(due_us, zmtp_server_deadline(self->services[i]->server));
    }
    return due_us;
}

void zmtp_sockets_destroy(zmtp_sockets_t **self_p)
{
    zmtp_sockets_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    while (zmtp_sockets_send(self)) {
    }
    while (self->count > 0) {
        drop(self, self->all[self->count - 1]);
    }
    while (self->others) {
        zmtp_sockets_forget(self, self->others->fd);
    }
    acceptor_close(&self->acceptor);
    close(self->epoll);
    free(self->all);
    free(self);
}
