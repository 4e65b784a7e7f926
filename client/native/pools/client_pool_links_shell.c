#include "client/native/pools/client_pool_links_shell.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/text/host_port.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "client/native/connection/client_lookup_shell.h"
#include "client/native/pools/client_pool_probe_shell.h"
#include "client/native/pools/quoral_pool_shell.h"
#include "client/native/sockets/client_address.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/sockets/client_context_shell.h"
#include "client/native/sockets/client_pool_address.h"

enum {
    READ_BURST = LIMIT_POOL_IN_FLIGHT + 1, /* messages of one link, before the others have a turn */
    NEVER_MS = 1000000000,
    LOG_PAUSE_US = 60 * 1000 * 1000,
    LINK_DESCRIPTORS = 4,
    ZAP_DENIED = 400,
};

static const char no_descriptors[] = "the process is out of file descriptors";
static const char no_credentials[] = "it is a secured worker, and this client has no credentials";
static const char denied[] = "permission denied";
static const char unreachable[] = "connection refused, or host unreachable";
static const char bad_address[] = "libzmq rejects this address";
static const char old_version[] =
    "it speaks ZMTP 2.0, and needs a ZeroMQ library with ZMTP 3, such as libzmq 4";

struct client_pool_link {
    client_pool_worker_t *worker;
    size_t slot;
    uint64_t number; /* unique within the pool, and congruent to `slot` */
    /* libzmq would resolve names on its I/O thread, where a slow lookup stalls all connections. */
    client_lookup_t *lookup;
    struct addrinfo *addresses;
    const struct addrinfo *next; /* the address to try if this one refuses */
    char *url;                   /* the current address, for libzmq */
    client_pool_peer_t peer;     /* the same, for probes */
    client_pool_probe_t *probe;
    void *socket; /* NULL until the first probe has ended */
    void *monitor;
    int fd; /* libzmq's descriptor of the established connection */
    client_pool_liveness_t liveness;
    bool is_established;
    bool is_unread;      /* the socket may have messages */
    bool is_deferred;    /* it may have messages too, but the pool expects none */
    bool has_events;     /* the monitor, the lookup or the probe may have news */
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
        client_pool_link_t *link = self->slots[number % CLIENT_POOL_LINKS_MAX];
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

/* A quarter of the limit stays free for the application. */
static size_t spare_links(void *arg)
{
    (void)arg;
    struct rlimit limit;
    DIR *directory = getrlimit(RLIMIT_NOFILE, &limit) == 0 ? opendir("/proc/self/fd") : NULL;
    if (!directory) {
        return 0;
    }
    size_t spare = limit.rlim_cur - limit.rlim_cur / 4;
    while (spare > 0 && readdir(directory)) {
        spare--;
    }
    closedir(directory);
    return spare / LINK_DESCRIPTORS;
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

static bool is_ipc(const client_pool_link_t *link)
{
    return link->peer.address.ss_family == AF_UNIX;
}

static void set_liveness_options(const client_pool_links_t *self, const client_pool_link_t *link)
{
    int interval_ms = self->heartbeat_timeout_ms / CLIENT_POOL_PINGS_PER_TIMEOUT;
    if (link->liveness.is_pinged) {
        set_int(link->socket, ZMQ_HEARTBEAT_IVL, interval_ms);
        /* A Unix socket has no counters, but no slow frames either, so libzmq's own timeout is right for it. */
        set_int(link->socket, ZMQ_HEARTBEAT_TIMEOUT, is_ipc(link) ? self->heartbeat_timeout_ms : 0);
        /* This also limits how long a worker may read nothing, so it must outlast a secured worker's extra time. */
        int timeouts = link->liveness.is_secured ? 2 + CLIENT_POOL_EXTRA_TIMEOUTS_MAX : 1;
        set_int(link->socket, ZMQ_TCP_MAXRT, timeouts * self->heartbeat_timeout_ms);
        return;
    }
    /* This finds a vanished host while the connection is idle. ZMQ_TCP_MAXRT would also end the connection of a worker
     * that reads no requests during a long job. */
    int interval_s = (interval_ms + MS_PER_S - 1) / MS_PER_S;
    set_int(link->socket, ZMQ_TCP_KEEPALIVE, 1);
    set_int(link->socket, ZMQ_TCP_KEEPALIVE_IDLE, interval_s);
    set_int(link->socket, ZMQ_TCP_KEEPALIVE_INTVL, interval_s);
    set_int(link->socket, ZMQ_TCP_KEEPALIVE_CNT, CLIENT_POOL_PINGS_PER_TIMEOUT);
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
    set_int(socket, ZMQ_IPV6, link->peer.address.ss_family == AF_INET6);
    set_liveness_options(self, link);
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
static const char *dial(client_pool_links_t *self, client_pool_link_t *link, bool is_pinged)
{
    const int events = ZMQ_EVENT_CONNECTED | ZMQ_EVENT_HANDSHAKE_SUCCEEDED |
                       ZMQ_EVENT_HANDSHAKE_FAILED_AUTH | ZMQ_EVENT_DISCONNECTED | ZMQ_EVENT_CLOSED |
                       ZMQ_EVENT_CONNECT_RETRIED;
    char name[48];
    snprintf(name, sizeof name, "inproc://monitor-%llu", (unsigned long long)self->next_number++);
    link->socket = zmq_socket(self->context, ZMQ_DEALER);
    link->monitor = zmq_socket(self->context, ZMQ_PAIR);
    if (!link->socket || !link->monitor) {
        return no_descriptors;
    }
    link->liveness.is_pinged = is_pinged;
    link->liveness.is_secured = is_pinged && (link->worker->curve_key[0] || self->keys.server[0]);
    set_options(self, link);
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
    return client_borrowed_call(zmq_connect, link->socket, link->url) ? NULL : bad_address;
}

static bool start_probe(client_pool_links_t *self, client_pool_link_t *link)
{
    client_pool_probe_destroy(&link->probe);
    link->probe = client_pool_probe_new(&link->peer, self->epoll_fd, link->number * 2);
    link->has_events = true;
    self->is_unread = true;
    return link->probe;
}

/* Takes ownership of `url`. A secured worker needs no probe: it has CURVE, and must answer PINGs. */
static const char *connect_to(client_pool_links_t *self, client_pool_link_t *link, char *url)
{
    free(link->url);
    link->url = url;
    if (is_secured(self, link)) {
        return dial(self, link, true);
    }
    return start_probe(self, link) ? NULL : no_descriptors;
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
    memcpy(&link->peer.address, address->ai_addr, address->ai_addrlen);
    link->peer.size = address->ai_addrlen;
    return connect_to(self, link, host_port_join("tcp", host, port));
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
        return no_credentials;
    }
    if (address.is_ipc) {
        return client_pool_peer_of_ipc(link->worker->address, &link->peer)
                   ? connect_to(self, link, xstrdup(link->worker->address))
                   : bad_address;
    }
    link->lookup = client_lookup_new(address.host, address.port, &link->addresses);
    if (link->lookup) {
        return watch(self, link, client_lookup_fd(link->lookup), false) ? NULL : no_descriptors;
    }
    link->next = link->addresses;
    return link->addresses ? dial_next(self, link) : no_descriptors;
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
        assert(link->slot < CLIENT_POOL_LINKS_MAX);
    }
    self->slots[link->slot] = link;
    self->slots_n = link->slot < self->slots_n ? self->slots_n : link->slot + 1;
    link->worker = worker;
    link->number = ++self->next_number * CLIENT_POOL_LINKS_MAX + link->slot;
    link->problem = start(self, link);
    self->is_unread = true;
    return link;
}

static void close_link(void *arg, void *link_arg)
{
    client_pool_links_t *self = arg;
    client_pool_link_t *link = link_arg;
    close_sockets(self, link);
    client_pool_probe_destroy(&link->probe);
    free(link->url);
    end_lookup(self, link);
    free(link->addresses);
    self->slots[link->slot] = NULL;
    while (self->slots_n > 0 && !self->slots[self->slots_n - 1]) {
        self->slots_n--;
    }
    free(link);
}

/* ---- sending ---- */

static bool send_request(void *arg, void *link_arg, slice_t header,
                         const client_pool_request_t *request)
{
    client_pool_links_t *self = arg;
    client_pool_link_t *link = link_arg;
    bool is_sent = client_pool_frames_send(link->socket, header, request);
    link->problem = is_sent ? link->problem : "the connection was lost";
    link->is_unread = true; /* sending may have consumed the signal of ZMQ_FD */
    self->is_unread = true;
    return is_sent;
}

/* ---- receiving ---- */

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
    case ZMQ_EVENT_CLOSED: return unreachable;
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

static void read_probe(client_pool_links_t *self, client_pool_link_t *link)
{
    client_pool_probe_result_t result = client_pool_probe_advance(link->probe);
    if (result == CLIENT_POOL_PROBE_PENDING) {
        return;
    }
    client_pool_probe_destroy(&link->probe);
    if (link->is_established) {
        link->liveness.is_probe_over = true;
    } else if (result == CLIENT_POOL_PROBE_UNREACHABLE) {
        link->problem = link->next ? dial_next(self, link) : unreachable;
    } else if (result == CLIENT_POOL_PROBE_ZMTP_2) {
        link->problem = old_version;
    } else {
        link->problem = dial(self, link, result != CLIENT_POOL_PROBE_ZMTP_3_0);
    }
}

static void read_events(client_pool_links_t *self, client_pool_link_t *link, client_pool_t *pool)
{
    link->has_events = false;
    if (link->lookup) {
        link->addresses = client_lookup_take(link->lookup);
        link->next = link->addresses;
        end_lookup(self, link);
        link->problem = dial_next(self, link);
    }
    if (link->probe) {
        read_probe(self, link);
    }
    uint16_t event = 0;
    uint32_t value = 0;
    while (!link->problem && link->monitor &&
           (event = client_pool_frames_next_event(&self->frames, link->monitor, &value))) {
        if (event == ZMQ_EVENT_CONNECTED) {
            link->fd = (int)value;
            link->worker->round_trip_us = client_pool_traffic(link->fd).round_trip_us;
        } else if (event == ZMQ_EVENT_HANDSHAKE_SUCCEEDED) {
            link->is_established = true;
            client_pool_workers_connected(&pool->workers, link->worker);
        } else if (event == ZMQ_EVENT_CLOSED && link->next) {
            close_sockets(self, link);
            link->problem = dial_next(self, link);
        } else {
            link->worker->needs_no_report |= event == ZMQ_EVENT_HANDSHAKE_FAILED_AUTH;
            link->problem = problem_of(self, link, event, value);
        }
    }
}

static void read_link(client_pool_links_t *self, client_pool_link_t *link, client_pool_t *pool,
                      uint64_t now_us)
{
    if (link->has_events) {
        read_events(self, link, pool);
    }
    if (link->problem == old_version && now_us >= self->log_us) {
        self->log_us = now_us + LOG_PAUSE_US;
        client_borrowed_log(self->client, "the pool for %s cannot use the worker at %s: %s",
                            pool->workers.cfg.service, link->worker->address, old_version);
    }
    if (link->problem) {
        /* Replies that arrived before the connection ended still count. */
        while (link->is_established && client_pool_frames_read_reply(&self->frames, link->socket,
                                                                     pool, link->worker, now_us)) {
        }
        link->worker->needs_no_report |=
            link->problem == old_version || link->problem == no_credentials;
        client_pool_worker_t *denying = link->problem == denied ? link->worker : NULL;
        client_pool_lost(pool, link->worker, link->problem, now_us);
        if (denying) {
            client_pool_workers_denied(&pool->workers, denying);
        }
        return;
    }
    link->is_unread = link->is_unread && link->socket;
    for (int i = 0; i < READ_BURST && link->is_unread; i++) {
        bool was_busy = link->worker->outstanding > 0;
        link->is_unread =
            client_pool_frames_read_reply(&self->frames, link->socket, pool, link->worker, now_us);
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

/* ---- liveness ---- */

void client_pool_links_log_unreached(const client_pool_links_t *self,
                                     client_pool_workers_t *workers)
{
    for (const client_pool_worker_t *worker;
         (worker = client_pool_workers_next_unreached(workers));) {
        char *address = client_address_printable(worker->address);
        client_borrowed_log(self->client,
                            "the pool for %s has tried for %d s to reach the ready worker at %s: "
                            "%s. " CLIENT_POOL_ADDRESS_HINT,
                            workers->cfg.service, CLIENT_POOL_UNREACHED_S, address,
                            worker->problem ? worker->problem : "no connection");
        free(address);
    }
}

static void check_link(client_pool_links_t *self, client_pool_link_t *link)
{
    bool is_busy = link->worker->outstanding > 0;
    link->liveness.outstanding_mib = link->worker->outstanding_mib;
    switch (client_pool_liveness_check(&link->liveness, client_pool_traffic(link->fd), is_busy)) {
    case CLIENT_POOL_WAIT: break;
    case CLIENT_POOL_PROBE: link->liveness.is_probe_over = !start_probe(self, link); break;
    case CLIENT_POOL_LOST:
        link->problem = "the connection was lost: no answer to heartbeats";
        self->is_unread = true;
        break;
    }
}

void client_pool_links_check(client_pool_links_t *self, client_pool_t *pool, uint64_t now_us)
{
    self->check_us =
        now_us + (uint64_t)self->heartbeat_timeout_ms * US_PER_MS / CLIENT_POOL_CHECKS_PER_TIMEOUT;
    for (size_t i = 0; i < self->slots_n; i++) {
        client_pool_link_t *link = self->slots[i];
        if (link && link->is_established && !(is_ipc(link) && link->liveness.is_pinged)) {
            check_link(self, link);
        }
    }
    client_pool_links_read(self, pool, now_us);
}

/* ---- the client's credential ---- */

static void copy_credential(client_pool_links_t *self)
{
    const client_rotation_t *rotation = &self->client->rotation;
    pthread_mutex_lock(&self->client->lock);
    memcpy(self->keys.public, rotation->current.public, sizeof self->keys.public);
    memcpy(self->keys.secret, rotation->current.secret, sizeof self->keys.secret);
    self->key_changes = rotation->changes;
    pthread_mutex_unlock(&self->client->lock);
}

bool client_pool_links_follow_credential(client_pool_links_t *self, client_pool_workers_t *workers)
{
    if (workers->has_new_denial) { /* a worker may learn of a revocation before the client does */
        workers->has_new_denial = false;
        pthread_mutex_lock(&self->client->lock);
        client_rotation_read(self->client);
        pthread_mutex_unlock(&self->client->lock);
    }
    if (self->keys.server[0] || self->key_changes == self->client->rotation.changes) {
        return false;
    }
    copy_credential(self);
    client_pool_workers_retire_secured(workers);
    return workers->all_n > 0;
}

/* ---- life cycle ---- */

int client_pool_links_init(client_pool_links_t *self, quoral_client_t *client,
                           const quoral_pool_options_t *options)
{
    *self = (client_pool_links_t){.client = client,
                                  .epoll_fd = epoll_create1(EPOLL_CLOEXEC),
                                  .heartbeat_timeout_ms = (int)options->heartbeat_timeout_ms};
    if (options->server_key) {
        memcpy(self->keys.server, options->server_key, CURVE_KEY_TEXT);
        memcpy(self->keys.public, options->public_key, CURVE_KEY_TEXT);
        memcpy(self->keys.secret, options->secret_key, CURVE_KEY_TEXT);
    } else {
        copy_credential(self);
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
    client_pool_frames_deinit(&self->frames);
    explicit_bzero(self, sizeof *self);
}

client_pool_io_t client_pool_links_io(client_pool_links_t *self)
{
    return (client_pool_io_t){.open = open_link,
                              .close = close_link,
                              .send = send_request,
                              .spare_links = spare_links,
                              .arg = self};
}
