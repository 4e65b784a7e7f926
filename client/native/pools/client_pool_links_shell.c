#include "client/native/pools/client_pool_links_shell.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "client/native/connection/client_lookup_shell.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/sockets/client_context_shell.h"
#include "client/native/sockets/client_pool_address.h"

enum {
    /* Smaller frames are copied. A small received frame would keep libzmq's whole 8 KiB read buffer alive. */
    SHARE_BYTES_MIN = 8192,
    READ_BURST = LIMIT_POOL_IN_FLIGHT + 1, /* messages of one link, before the others have a turn */
    NEVER_MS = 1000000000,
    HEARTBEATS_PER_TIMEOUT = 3,
    ZAP_DENIED = 400,
};

static const char no_descriptors[] = "the process is out of file descriptors";
static const char denied[] = "permission denied";

struct client_pool_link {
    client_pool_worker_t *worker;
    size_t slot;
    uint64_t number; /* unique within the pool, and congruent to `slot` */
    /* libzmq would resolve names on its I/O thread, where a slow lookup stalls all connections. */
    client_lookup_t *lookup;
    struct addrinfo *addresses;
    const struct addrinfo *next; /* the address to try if this one refuses */
    void *socket;
    void *monitor;
    bool is_established;
    bool is_unread;      /* the socket may have messages */
    bool is_deferred;    /* it may have messages too, but the pool expects none */
    bool has_events;     /* the monitor or the lookup may have news */
    const char *problem; /* the connection has ended, and the pool must be told why */
};

/* ---- descriptors ---- */

static bool watch(const client_pool_links_t *self, const client_pool_link_t *link, int fd,
                  bool is_socket)
{
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = link->number * 2 + is_socket};
    return epoll_ctl(self->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

void client_pool_links_wait(const client_pool_links_t *self, int timeout_ms,
                            client_pool_events_t *events)
{
    events->n = epoll_wait(self->epoll_fd, events->items,
                           sizeof events->items / sizeof *events->items, timeout_ms);
}

void client_pool_links_mark(client_pool_links_t *self, const client_pool_events_t *events)
{
    for (int i = 0; i < events->n; i++) {
        uint64_t number = events->items[i].data.u64 / 2;
        bool is_socket = events->items[i].data.u64 % 2;
        client_pool_link_t *link = self->slots[number % LIMIT_POOL_CONNECTIONS];
        if (link && link->number == number) {
            *(is_socket ? &link->is_unread : &link->has_events) = true;
            self->is_unread = true;
        }
    }
}

void client_pool_links_mark_deferred(client_pool_links_t *self)
{
    for (size_t i = 0; i < self->slots_n; i++) {
        if (self->slots[i] && self->slots[i]->is_deferred) {
            self->slots[i]->is_unread = true;
            self->is_unread = true;
        }
    }
}

/* ---- connecting ---- */

static void set_int(void *socket, int option, int value)
{
    int rc = zmq_setsockopt(socket, option, &value, sizeof value);
    assert(rc == 0);
}

static bool is_secured(const client_pool_links_t *self, const client_pool_link_t *link)
{
    return link->worker->curve_key[0] && !self->keys.server[0];
}

static void set_options(const client_pool_links_t *self, const client_pool_link_t *link)
{
    void *socket = link->socket;
    const char *server_key = is_secured(self, link) ? link->worker->curve_key : self->keys.server;
    set_int(socket, ZMQ_LINGER, 0);
    /* With ZMQ_IMMEDIATE, or with reconnecting turned off, libzmq discards the unread replies of a connection that
     * ends. So reconnecting is only put off, and the socket is closed after its replies have been read. */
    set_int(socket, ZMQ_RECONNECT_IVL, NEVER_MS);
    /* `in_flight` bounds both queues. libzmq 4.3.4 can abort if a heartbeat meets a full receive queue. */
    set_int(socket, ZMQ_SNDHWM, 0);
    set_int(socket, ZMQ_RCVHWM, 0);
    set_int(socket, ZMQ_HANDSHAKE_IVL, 0); /* the pool has its own limit */
    set_int(socket, ZMQ_HEARTBEAT_IVL, self->heartbeat_timeout_ms / HEARTBEATS_PER_TIMEOUT);
    set_int(socket, ZMQ_HEARTBEAT_TIMEOUT, self->heartbeat_timeout_ms);
    /* The heartbeat timeout does not start while the ping waits behind a request that the worker does not read. */
    set_int(socket, ZMQ_TCP_MAXRT, self->heartbeat_timeout_ms);
    int64_t frame_max = LIMIT_POOL_BYTES + (server_key[0] ? CLIENT_CURVE_OVERHEAD : 0);
    int rc = zmq_setsockopt(socket, ZMQ_MAXMSGSIZE, &frame_max, sizeof frame_max);
    if (server_key[0]) {
        rc |= zmq_setsockopt(socket, ZMQ_CURVE_SERVERKEY, server_key, CURVE_KEY_TEXT);
        rc |= zmq_setsockopt(socket, ZMQ_CURVE_PUBLICKEY, self->keys.public, CURVE_KEY_TEXT);
        rc |= zmq_setsockopt(socket, ZMQ_CURVE_SECRETKEY, self->keys.secret, CURVE_KEY_TEXT);
    }
    assert(rc == 0); /* quoral_pool_new and `start` have checked the keys */
}

static void close_socket(const client_pool_links_t *self, void **socket_p)
{
    if (*socket_p) {
        epoll_ctl(self->epoll_fd, EPOLL_CTL_DEL, client_borrowed_get(*socket_p, ZMQ_FD), NULL);
        zmq_close(*socket_p);
        *socket_p = NULL;
    }
}

static void close_sockets(const client_pool_links_t *self, client_pool_link_t *link)
{
    if (link->socket) {
        /* libzmq's I/O thread would block on an event that has no reader. */
        zmq_socket_monitor(link->socket, NULL, 0);
    }
    close_socket(self, &link->socket);
    close_socket(self, &link->monitor);
}

/* Returns NULL, or why the connection cannot be attempted. */
static const char *dial(client_pool_links_t *self, client_pool_link_t *link, const char *url,
                        bool is_ipv6)
{
    const int events = ZMQ_EVENT_HANDSHAKE_SUCCEEDED | ZMQ_EVENT_HANDSHAKE_FAILED_AUTH |
                       ZMQ_EVENT_DISCONNECTED | ZMQ_EVENT_CLOSED | ZMQ_EVENT_CONNECT_RETRIED;
    char name[48];
    snprintf(name, sizeof name, "inproc://monitor-%llu", (unsigned long long)self->next_number++);
    link->socket = zmq_socket(self->context, ZMQ_DEALER);
    link->monitor = zmq_socket(self->context, ZMQ_PAIR);
    if (!link->socket || !link->monitor) {
        return no_descriptors;
    }
    set_options(self, link);
    set_int(link->socket, ZMQ_IPV6, is_ipv6);
    set_int(link->monitor, ZMQ_LINGER, 0);
    if (zmq_socket_monitor(link->socket, name, events) != 0 ||
        !client_borrowed_call(zmq_connect, link->monitor, name) ||
        !watch(self, link, client_borrowed_get(link->socket, ZMQ_FD), true) ||
        !watch(self, link, client_borrowed_get(link->monitor, ZMQ_FD), false)) {
        return no_descriptors;
    }
    link->is_unread = true;
    link->has_events = true;
    self->is_unread = true;
    return client_borrowed_call(zmq_connect, link->socket, url) ? NULL
                                                                : "libzmq rejects this address";
}

static const char *dial_next(client_pool_links_t *self, client_pool_link_t *link)
{
    const struct addrinfo *address = link->next;
    char host[CLIENT_POOL_HOST_BYTES];
    char port[CLIENT_POOL_PORT_BYTES];
    if (!address || getnameinfo(address->ai_addr, address->ai_addrlen, host, sizeof host, port,
                                sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
        return "cannot resolve the host name";
    }
    link->next = address->ai_next;
    bool is_ipv6 = address->ai_family == AF_INET6;
    char *url = xasprintf(is_ipv6 ? "tcp://[%s]:%s" : "tcp://%s:%s", host, port);
    const char *problem = dial(self, link, url, is_ipv6);
    free(url);
    return problem;
}

static const char *start(client_pool_links_t *self, client_pool_link_t *link)
{
    client_pool_address_t address;
    if (!client_pool_address_parse(link->worker->address, &address)) {
        return "the address is not tcp://HOST:PORT, HOST:PORT or ipc://PATH";
    }
    uint8_t key[CURVE_KEY_BYTES];
    if (is_secured(self, link) && !curve_key_decode(slice_str(link->worker->curve_key), key)) {
        return "its curve_key is not 40 characters of Z85";
    }
    if (is_secured(self, link) && !self->keys.secret[0]) {
        return "it is a secured worker, and this client has no credentials";
    }
    if (address.is_ipc) {
        return dial(self, link, link->worker->address, false);
    }
    link->lookup = client_lookup_new(address.host, address.port, &link->addresses);
    if (link->lookup) {
        return watch(self, link, client_lookup_fd(link->lookup), false) ? NULL : no_descriptors;
    }
    link->next = link->addresses;
    return link->addresses ? dial_next(self, link)
                           : "no thread or file descriptor is available to resolve the host name";
}

static void end_lookup(const client_pool_links_t *self, client_pool_link_t *link)
{
    if (link->lookup) {
        epoll_ctl(self->epoll_fd, EPOLL_CTL_DEL, client_lookup_fd(link->lookup), NULL);
        client_lookup_destroy(&link->lookup);
    }
}

static void *open_link(void *arg, client_pool_worker_t *worker)
{
    client_pool_links_t *self = arg;
    client_pool_link_t *link = xcalloc(1, sizeof *link);
    while (self->slots[link->slot]) {
        link->slot++;
        assert(link->slot < LIMIT_POOL_CONNECTIONS);
    }
    self->slots[link->slot] = link;
    self->slots_n = link->slot < self->slots_n ? self->slots_n : link->slot + 1;
    link->worker = worker;
    link->number = ++self->next_number * LIMIT_POOL_CONNECTIONS + link->slot;
    link->problem = start(self, link);
    self->is_unread = true;
    return link;
}

static void close_link(void *arg, void *link_arg)
{
    client_pool_links_t *self = arg;
    client_pool_link_t *link = link_arg;
    close_sockets(self, link);
    end_lookup(self, link);
    if (link->addresses) {
        freeaddrinfo(link->addresses);
    }
    self->slots[link->slot] = NULL;
    free(link);
}

/* ---- sending ---- */

static void unref_body(void *data, void *hint)
{
    (void)data;
    bytes_t *body = hint;
    bytes_unref(&body);
}

/* A large frame lies in `body`, which libzmq then shares. */
static bool send_frame(void *socket, slice_t frame, const bytes_t *body, bool has_more)
{
    zmq_msg_t part;
    int rc = frame.len < SHARE_BYTES_MIN
                 ? zmq_msg_init_size(&part, frame.len)
                 : zmq_msg_init_data(&part, (void *)(uintptr_t)frame.data, frame.len, unref_body,
                                     bytes_ref(body));
    assert(rc == 0); /* libquoral aborts when memory is exhausted */
    if (frame.len > 0 && frame.len < SHARE_BYTES_MIN) {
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
static bool send_request(void *arg, void *link_arg, slice_t header,
                         const client_pool_request_t *request)
{
    client_pool_links_t *self = arg;
    client_pool_link_t *link = link_arg;
    slice_t rest = bytes_slice(request->body);
    bool is_sent = send_frame(link->socket, header, NULL, true) &&
                   send_frame(link->socket, slice(NULL, 0), NULL, true);
    for (size_t i = 0; i < request->frames_n && is_sent; i++) {
        is_sent = send_frame(link->socket, slice(rest.data, request->sizes[i]), request->body,
                             i + 1 < request->frames_n);
        rest = slice_skip(rest, request->sizes[i]);
    }
    link->problem = is_sent ? link->problem : "the connection was lost";
    link->is_unread = true; /* sending may have consumed the signal of ZMQ_FD */
    self->is_unread = true;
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
static size_t receive(client_pool_links_t *self, void *socket)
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

/* Passes one reply to the pool. Returns false if there is none. */
static bool read_reply(client_pool_links_t *self, const client_pool_link_t *link,
                       client_pool_t *pool, uint64_t now_us)
{
    size_t n = receive(self, link->socket);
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
        client_pool_reply(pool, link->worker, self->frames, n, &memory, now_us);
    }
    close_parts(self->parts, memory.owner ? 0 : n);
    return n > 0;
}

/* Returns the monitor's next event and sets its *value, or returns 0. */
static uint16_t next_event(client_pool_links_t *self, const client_pool_link_t *link,
                           uint32_t *value)
{
    uint16_t event = 0;
    size_t n = receive(self, link->monitor);
    if (n > 0) {
        memcpy(&event, self->frames[0].data, sizeof event);
        memcpy(value, self->frames[0].data + sizeof event, sizeof *value);
    }
    close_parts(self->parts, n);
    return event;
}

static const char *problem_of(const client_pool_links_t *self, const client_pool_link_t *link,
                              uint16_t event, uint32_t value)
{
    if (link->is_established) {
        return "the connection was lost";
    }
    if (is_secured(self, link) && event == ZMQ_EVENT_HANDSHAKE_FAILED_AUTH) {
        return value == ZAP_DENIED
                   ? denied
                   : "the worker does not know this caller, and cannot ask the cluster";
    }
    if (is_secured(self, link) && event == ZMQ_EVENT_DISCONNECTED) {
        return "CURVE handshake failed: another process has the worker's address";
    }
    switch (event) {
    case ZMQ_EVENT_CLOSED: return "connection refused, or host unreachable";
    case ZMQ_EVENT_CONNECT_RETRIED: return no_descriptors; /* there was no socket to close */
    case ZMQ_EVENT_HANDSHAKE_FAILED_AUTH: return "the worker rejects this caller's key";
    default:
        return self->keys.server[0]
                   ? "CURVE handshake failed: check that server_key is the worker's public key, "
                     "and that the worker is a REP or ROUTER socket with CURVE"
                   : "handshake failed: the worker requires CURVE keys, or is not a REP or ROUTER "
                     "socket";
    }
}

static void read_events(client_pool_links_t *self, client_pool_link_t *link, client_pool_t *pool)
{
    if (link->lookup) {
        link->addresses = client_lookup_take(link->lookup);
        link->next = link->addresses;
        end_lookup(self, link);
        link->problem = dial_next(self, link);
    }
    uint16_t event = 0;
    uint32_t value = 0;
    while (!link->problem && (event = next_event(self, link, &value))) {
        if (event == ZMQ_EVENT_HANDSHAKE_SUCCEEDED) {
            link->is_established = true;
            client_pool_workers_connected(&pool->workers, link->worker);
        } else if (event == ZMQ_EVENT_CLOSED && link->next) {
            close_sockets(self, link);
            link->problem = dial_next(self, link);
        } else {
            link->problem = problem_of(self, link, event, value);
        }
    }
    link->has_events = false;
}

static void read_link(client_pool_links_t *self, client_pool_link_t *link, client_pool_t *pool,
                      uint64_t now_us)
{
    if (link->has_events) {
        read_events(self, link, pool);
    }
    if (link->problem) {
        /* Replies that arrived before the connection ended still count. */
        while (link->is_established && read_reply(self, link, pool, now_us)) {
        }
        client_pool_worker_t *denying = link->problem == denied ? link->worker : NULL;
        client_pool_lost(pool, link->worker, link->problem, now_us);
        if (denying) {
            client_pool_workers_denied(&pool->workers, denying);
        }
        return;
    }
    for (int i = 0; i < READ_BURST && link->is_unread; i++) {
        bool was_busy = link->worker->outstanding > 0;
        link->is_unread = read_reply(self, link, pool, now_us);
        /* Finding the socket empty costs system calls. An idle worker's next request makes it unread anyway. */
        link->is_deferred = was_busy && link->worker->outstanding == 0 && link->worker->window > 0;
        link->is_unread = link->is_unread && !link->is_deferred;
    }
    self->is_unread = self->is_unread || link->is_unread;
}

void client_pool_links_read(client_pool_links_t *self, client_pool_t *pool, uint64_t now_us)
{
    if (!self->is_unread) {
        return;
    }
    self->is_unread = false;
    for (size_t i = 0; i < self->slots_n; i++) {
        if (self->slots[i]) {
            read_link(self, self->slots[i], pool, now_us);
        }
    }
}

/* ---- life cycle ---- */

int client_pool_links_init(client_pool_links_t *self, const quoral_pool_options_t *options)
{
    *self = (client_pool_links_t){.epoll_fd = epoll_create1(EPOLL_CLOEXEC),
                                  .heartbeat_timeout_ms = (int)options->heartbeat_timeout_ms};
    if (options->server_key) {
        memcpy(self->keys.server, options->server_key, CURVE_KEY_TEXT);
    }
    if (options->secret_key) {
        memcpy(self->keys.public, options->public_key, CURVE_KEY_TEXT);
        memcpy(self->keys.secret, options->secret_key, CURVE_KEY_TEXT);
    }
    self->context = self->epoll_fd < 0 ? NULL : client_context_new();
    return self->context ? 0 : -1;
}

void client_pool_links_deinit(client_pool_links_t *self)
{
    while (self->context && zmq_ctx_term(self->context) != 0 && errno == EINTR) {
    }
    if (self->epoll_fd >= 0) {
        close(self->epoll_fd);
    }
    free(self->parts);
    free(self->frames);
    explicit_bzero(self, sizeof *self);
}

client_pool_io_t client_pool_links_io(client_pool_links_t *self)
{
    return (client_pool_io_t){
        .open = open_link, .close = close_link, .send = send_request, .arg = self};
}
