#include "cli/service/bridge/bridge_calls.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/queue.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/service/bridge/bridge_limits.h"
#include "cli/service/bridge/bridge_proxy.h"
#include "cli/service/bridge/bridge_socket.h"
#include "cli/service/bridge/bridge_timeout.h"
#include "cli/service/bridge/bridge_warnings.h"
#include "client/native/client_thread_shell.h"
#include "client/native/pools/quoral_pool_shell.h"

enum {
    POOLS_MAX = 64,            /* each has a thread */
    CROWDED_IDLE_US = 2000000, /* idle connections are closed only to make room */
    LISTENERS_MAX = BRIDGE_UPSTREAMS_MAX + 1,
    TICK_MS = 500,
    TOKEN_DIGITS = 32,
};

typedef struct {
    int fd;
    char *service, *authority; /* NULL for QUORAL_URL */
    uint32_t timeout_ms;       /* 0 selects the client's */
} call_listener_t;

/* A call that a pool has, as its tag. */
typedef struct pending_call {
    LIST_ENTRY(pending_call) link;
    struct call_connection *connection; /* NULL once it is closed */
    quoral_pool_t *pool;
    size_t bytes;
} pending_call_t;

typedef struct call_connection {
    int fd;
    const call_listener_t *listener;
    byte_queue_t input, output;
    bridge_message_t call;
    pending_call_t *pending; /* NULL unless it waits for a result */
    bool has_left; /* its call was withdrawn, but a half-closed client can still read the result */
    bool
        is_closing; /* input is discarded, because closing with unread input would reset the response */
    size_t held_bytes;
    uint64_t active_us;
} call_connection_t;

typedef struct {
    char *service; /* NULL if the slot is free */
    quoral_pool_t *pool;
    int fd;
    LIST_HEAD(, pending_call) calls;
    uint64_t used_us;
    bridge_warnings_t *warnings; /* NULL until an upstream uses the pool */
} named_pool_t;

struct bridge_calls {
    FILE *warnings;
    bool has_warned_of_user, has_warned_of_protocol;
    char *url;
    char *prefix; /* "/TOKEN/" */
    slice_t token;
    call_listener_t listeners[LISTENERS_MAX];
    size_t listeners_n, next_listener;
    int stop_fd;
    quoral_client_t *client; /* set while the thread runs */
    pid_t program;
    pthread_t thread;
    bool is_out_of_descriptors;
    uint64_t now_us;
    size_t held_bytes;    /* of incomplete requests and unread replies */
    size_t pending_bytes; /* these count only against new requests, so a backlog drops no reply */
    size_t connections_n, connections_max;
    call_connection_t *connections[BRIDGE_CONNECTIONS_MAX];
    named_pool_t pools[POOLS_MAX];
};

/* ---- responses ---- */

static bool is_crowded(const bridge_calls_t *self)
{
    return self->connections_n >= self->connections_max || self->is_out_of_descriptors;
}

static void count_bytes(bridge_calls_t *self, call_connection_t *connection)
{
    self->held_bytes -= connection->held_bytes;
    connection->held_bytes = connection->call.body.len + connection->output.buf.len;
    self->held_bytes += connection->held_bytes;
}

static void respond(bridge_calls_t *self, call_connection_t *connection, bridge_result_t result)
{
    connection->is_closing =
        !connection->call.keep_alive || connection->has_left || is_crowded(self);
    connection->pending = NULL;
    connection->active_us = self->now_us;
    connection->call.keep_alive = !connection->is_closing;
    buf_t *out = byte_queue_end(&connection->output);
    if (result.headers) {
        bridge_proxy_write_response(out, &result, &connection->call, self->url);
    } else {
        bridge_message_write_result(out, &result, &connection->call);
    }
    bridge_message_deinit(&connection->call);
    count_bytes(self, connection);
}

static void refuse(bridge_calls_t *self, call_connection_t *connection, int status, const char *why)
{
    char *text = xasprintf("quoral: not sent: %s", why);
    connection->call.keep_alive = false;
    respond(self, connection,
            (bridge_result_t){
                .code = bridge_message_code(status), .status = status, .body = slice_str(text)});
    free(text);
}

static bridge_result_t convert(const bridge_calls_t *self, const quoral_result_t *result)
{
    size_t frames_n = 0;
    const quoral_bytes_t *frames = quoral_result_frames(result, &frames_n);
    bridge_result_t converted = {
        .code = quoral_result_code(result),
        .may_have_happened = frames || quoral_result_may_have_happened(result),
        .instance = quoral_result_instance(result),
        .body = frames ? slice(frames->data, frames->len) : slice_str(quoral_result_text(result))};
    if (frames_n > 1) {
        converted.code = QUORAL_INTERNAL;
        converted.body = slice_str("quoral: the reply has several frames, but HTTP has one body");
    } else if (converted.body.len > BRIDGE_SMALL_BYTES &&
               self->held_bytes + converted.body.len > BRIDGE_HELD_BYTES_MAX) {
        converted.code = QUORAL_RESOURCE_EXHAUSTED;
        converted.body = slice_str("quoral: the reply was dropped, because incomplete requests "
                                   "and unread replies exceed 256 MiB");
    } else {
        converted.status = quoral_result_status(result);
        converted.headers = quoral_result_headers(result, &converted.headers_n);
    }
    return converted;
}

/* ---- pools ---- */

static void close_pool(named_pool_t *slot)
{
    quoral_pool_destroy(&slot->pool);
    pending_call_t *next = NULL;
    for (pending_call_t *pending = LIST_FIRST(&slot->calls); pending; pending = next) {
        next = LIST_NEXT(pending, link);
        free(pending);
    }
    free(slot->service);
    free(slot->warnings);
    *slot = (named_pool_t){0};
}

/* Returns the service's slot, or else frees the one that has been unused for longest. Returns NULL if all are busy. */
static named_pool_t *find_slot(bridge_calls_t *self, const char *service)
{
    named_pool_t *oldest = NULL;
    for (named_pool_t *slot = self->pools; slot < self->pools + POOLS_MAX; slot++) {
        if (slot->service && strcmp(slot->service, service) == 0) {
            return slot;
        }
        if (LIST_EMPTY(&slot->calls) && (!oldest || slot->used_us < oldest->used_us)) {
            oldest = slot;
        }
    }
    if (oldest) {
        close_pool(oldest);
    }
    return oldest;
}

static void send_call(bridge_calls_t *self, call_connection_t *connection)
{
    bridge_message_t *call = &connection->call;
    const call_listener_t *listener = connection->listener;
    if (listener->service) {
        call->service = xstrdup(listener->service);
        bridge_proxy_set_host(call, listener->authority);
    }
    named_pool_t *slot = find_slot(self, call->service);
    if (!slot) {
        refuse(self, connection, 429, "64 other services have unfinished calls");
        return;
    }
    if (!slot->service) {
        slot->pool = client_pool_for_bridge(self->client, call->service);
        slot->fd = quoral_pool_fd(slot->pool);
        if (slot->fd < 0) {
            refuse(self, connection, 503, slot->pool ? strerror(errno) : quoral_error());
            close_pool(slot);
            return;
        }
        slot->service = xstrdup(call->service);
    }
    if (listener->service && !slot->warnings) {
        slot->warnings = xcalloc(1, sizeof *slot->warnings);
        slot->warnings->out = self->warnings;
    }
    slot->used_us = self->now_us;
    bridge_headers_t headers = bridge_proxy_call_headers(call, self->token);
    quoral_head_t head = {call->method, call->target, headers.items, headers.n};
    pending_call_t *pending = xmalloc(sizeof *pending);
    *pending =
        (pending_call_t){.connection = connection, .pool = slot->pool, .bytes = call->body.len};
    quoral_code_t code = quoral_pool_send_http(
        slot->pool, &head, &(quoral_bytes_t){call->body.data, call->body.len}, 1,
        call->timeout_ms ? call->timeout_ms : listener->timeout_ms,
        call->is_idempotent ? QUORAL_IDEMPOTENT : QUORAL_NOT_IDEMPOTENT, pending);
    free(headers.items);
    if (code != QUORAL_OK) {
        free(pending);
        respond(self, connection,
                (bridge_result_t){.code = code, .body = slice_str(quoral_error())});
        return;
    }
    LIST_INSERT_HEAD(&slot->calls, pending, link);
    self->pending_bytes += pending->bytes;
    connection->pending = pending;
    buf_deinit(&call->body);
    http_fields_deinit(&call->fields);
}

static void respond_with(bridge_calls_t *self, call_connection_t *connection,
                         const quoral_result_t *result)
{
    bridge_result_t converted = convert(self, result);
    char *text = bridge_timeout_explain(result, connection->call.timeout_ms
                                                    ? "Quoral-Timeout-Ms"
                                                    : "the caller's --command-timeout");
    if (!text && connection->has_left && converted.code == QUORAL_CANCELLED) {
        text = xasprintf("%s (the client closed or half-closed its connection)",
                         quoral_result_text(result));
    }
    converted.body = text ? slice_str(text) : converted.body;
    respond(self, connection, converted);
    free(text);
}

static void receive_results(bridge_calls_t *self, named_pool_t *slot)
{
    void *tag = NULL;
    for (quoral_result_t *result; (result = quoral_pool_receive(slot->pool, 0, &tag));) {
        pending_call_t *pending = tag;
        const char *error = quoral_result_text(result);
        /* Other errors are a worker's own replies. */
        if (slot->warnings && slice_starts_with(slice_str(error), slice_str("quoral: "))) {
            bridge_warnings_print(slot->warnings, slot->service, "a request failed: ", error,
                                  self->now_us);
        }
        if (pending->connection) {
            respond_with(self, pending->connection, result);
        }
        self->pending_bytes -= pending->bytes;
        LIST_REMOVE(pending, link);
        free(pending);
        quoral_result_destroy(&result);
    }
}

/* ---- connections ---- */

static void warn_once(const bridge_calls_t *self, const call_listener_t *listener, bool *has_warned,
                      const char *why)
{
    if (!*has_warned) {
        *has_warned = true;
        (void)fprintf(self->warnings, "Warning: a connection to %s was refused: %s\n",
                      listener->service ? listener->authority : "QUORAL_URL", why);
    }
}

static void read_call(bridge_calls_t *self, call_connection_t *connection)
{
    bridge_message_t *call = &connection->call;
    const char *prefix = connection->listener->service ? NULL : self->prefix;
    bridge_progress_t progress = bridge_message_read_call(call, prefix, &connection->input);
    count_bytes(self, connection);
    if (progress == BRIDGE_INVALID) {
        if (call->status >= 500) { /* clients of other protocols do not show the response's body */
            warn_once(self, connection->listener, &self->has_warned_of_protocol, call->error);
        }
        refuse(self, connection, call->status, call->error);
    } else if (call->body.len > BRIDGE_SMALL_BYTES &&
               self->held_bytes + self->pending_bytes > BRIDGE_HELD_BYTES_MAX) {
        refuse(self, connection, 429, "unfinished requests and unread replies exceed 256 MiB");
    } else if (progress == BRIDGE_COMPLETE) {
        send_call(self, connection);
    } else if (call->expects_continue) {
        call->expects_continue = false;
        buf_text(byte_queue_end(&connection->output), "HTTP/1.1 100 Continue\r\n\r\n");
    }
}

/* Returns as send(2) does. */
static ssize_t send_output(call_connection_t *connection)
{
    slice_t output = byte_queue_slice(&connection->output);
    ssize_t sent = send(connection->fd, output.data, output.len, MSG_NOSIGNAL);
    if (sent == (ssize_t)output.len) {
        byte_queue_deinit(&connection->output);
        if (connection->is_closing) {
            (void)shutdown(connection->fd, SHUT_WR);
        }
    } else if (sent > 0) {
        byte_queue_take(&connection->output, (size_t)sent);
    }
    return sent;
}

static bool has_output(const call_connection_t *connection)
{
    return byte_queue_len(&connection->output) > 0;
}

/* Reads the next call only after the last response has been sent. Returns false if the connection has ended. */
static bool transfer(bridge_calls_t *self, call_connection_t *connection)
{
    ssize_t moved = has_output(connection) ? send_output(connection)
                                           : bridge_socket_read(connection->fd, &connection->input);
    if (moved <= 0) {
        return moved < 0 && errno == EAGAIN;
    }
    connection->active_us = self->now_us;
    if (!connection->is_closing && !has_output(connection)) {
        read_call(self, connection);
    }
    if (connection->is_closing || byte_queue_len(&connection->input) == 0) {
        byte_queue_deinit(&connection->input);
    }
    count_bytes(self, connection);
    return true;
}

static bool has_expired(const bridge_calls_t *self, const call_connection_t *connection)
{
    if (connection->pending) {
        return connection->has_left && is_crowded(self);
    }
    uint64_t quiet_us = self->now_us - connection->active_us;
    bool is_idle = !connection->call.has_head && !has_output(connection);
    return is_idle ? is_crowded(self) && quiet_us > CROWDED_IDLE_US : quiet_us > BRIDGE_STALL_US;
}

static void close_connection(bridge_calls_t *self, size_t index)
{
    call_connection_t *connection = self->connections[index];
    self->connections[index] = self->connections[--self->connections_n];
    self->held_bytes -= connection->held_bytes;
    if (connection->pending) {
        connection->pending->connection = NULL;
    }
    close(connection->fd);
    byte_queue_deinit(&connection->input);
    byte_queue_deinit(&connection->output);
    bridge_message_deinit(&connection->call);
    free(connection);
}

static void accept_connection(bridge_calls_t *self, const call_listener_t *listener)
{
    int fd = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        self->is_out_of_descriptors = errno != EAGAIN && errno != ECONNABORTED;
        return;
    }
    call_connection_t *connection = xmalloc(sizeof *connection);
    *connection = (call_connection_t){.fd = fd, .listener = listener, .active_us = self->now_us};
    self->connections[self->connections_n++] = connection;
    const char *refusal = bridge_socket_check_user(fd, self->program);
    if (refusal) {
        /* Another user must not occupy a connection, so it is closed at once, although that can lose the response. */
        refuse(self, connection, 403, refusal);
        (void)send_output(connection);
        close_connection(self, self->connections_n - 1);
    }
    if (refusal && refusal[0]) {
        warn_once(self, listener, &self->has_warned_of_user, refusal);
    }
}

/* ---- the thread ---- */

/* A waiting connection is not read, so only its end is of interest. Callers of QUORAL_URL need not wait. */
static struct pollfd to_poll_item(const call_connection_t *connection)
{
    if (connection->pending) {
        bool may_withdraw = connection->listener->service && !connection->has_left;
        return (struct pollfd){.fd = may_withdraw ? connection->fd : -1, .events = POLLRDHUP};
    }
    return (struct pollfd){.fd = connection->fd,
                           .events = has_output(connection) ? POLLOUT : POLLIN};
}

/* Returns false if the connection has ended. */
static bool serve(bridge_calls_t *self, call_connection_t *connection, bool has_event)
{
    if (has_event && connection->pending) {
        connection->has_left = true;
        client_pool_withdraw(connection->pending->pool, connection->pending);
        return true;
    }
    return has_event ? transfer(self, connection) : !has_expired(self, connection);
}

/* Returns false when the thread must stop. */
static bool take_turn(bridge_calls_t *self)
{
    struct pollfd fds[1 + LISTENERS_MAX + POOLS_MAX + BRIDGE_CONNECTIONS_MAX];
    named_pool_t *busy[POOLS_MAX];
    size_t busy_n = 0;
    size_t count = self->connections_n;
    size_t listeners_n = is_crowded(self) ? 0 : self->listeners_n;
    struct pollfd *listeners = fds + 1;
    struct pollfd *connections = listeners + listeners_n;
    struct pollfd *pools = connections + count;
    fds[0] = (struct pollfd){.fd = self->stop_fd, .events = POLLIN};
    for (size_t i = 0; i < listeners_n; i++) {
        listeners[i] = (struct pollfd){.fd = self->listeners[i].fd, .events = POLLIN};
    }
    for (size_t i = 0; i < count; i++) {
        connections[i] = to_poll_item(self->connections[i]);
    }
    for (named_pool_t *slot = self->pools; slot < self->pools + POOLS_MAX; slot++) {
        if (!LIST_EMPTY(&slot->calls)) {
            pools[busy_n] = (struct pollfd){.fd = slot->fd, .events = POLLIN};
            busy[busy_n++] = slot;
        }
    }
    if (poll(fds, (nfds_t)(pools + busy_n - fds), count || is_crowded(self) ? TICK_MS : -1) < 0) {
        (void)poll(fds, 1, TICK_MS);
    }
    self->now_us = clock_monotonic_us();
    /* Connections come first, because a reply makes its pool send a request whose client may have left. */
    for (size_t i = count; i-- > 0;) {
        if (!serve(self, self->connections[i], connections[i].revents != 0)) {
            close_connection(self, i);
        }
    }
    for (size_t i = 0; i < busy_n; i++) {
        if (pools[i].revents) {
            receive_results(self, busy[i]);
        }
        if (busy[i]->warnings) {
            bridge_warnings_check_pool(busy[i]->warnings, busy[i]->service, busy[i]->pool,
                                       self->now_us);
        }
    }
    self->is_out_of_descriptors = false;
    /* The listeners take turns, so that a busy one does not get every connection that becomes free. */
    for (size_t i = 0, first = self->next_listener; i < listeners_n && !is_crowded(self); i++) {
        size_t at = (first + i) % listeners_n;
        if (listeners[at].revents) {
            accept_connection(self, &self->listeners[at]);
            self->next_listener = at + 1;
        }
    }
    return !fds[0].revents;
}

static void *run(void *arg)
{
    while (take_turn(arg)) {
    }
    return NULL;
}

/* ---- the owner's side ---- */

bool bridge_calls_is_url(const char *url)
{
    int start = 0;
    int end = 0;
    (void)sscanf(url, "http://127.0.0.1:%*[0-9]/%n%*[0-9a-f]%n", &start, &end);
    return end - start == TOKEN_DIGITS && url[end] == '\0';
}

bridge_calls_t *bridge_calls_new(FILE *warnings)
{
    bridge_calls_t *self = xcalloc(1, sizeof *self);
    self->warnings = warnings;
    self->stop_fd = -1;
    return self;
}

bool bridge_calls_add_url(bridge_calls_t *self)
{
    uint16_t port = 0;
    uint64_t token[2];
    unsetenv("QUORAL_URL"); /* an inherited one has other credentials */
    int fd = getrandom(token, sizeof token, 0) == sizeof token ? bridge_socket_listen(&port) : -1;
    if (fd < 0) {
        return false;
    }
    self->listeners[self->listeners_n++] = (call_listener_t){.fd = fd};
    self->prefix = xasprintf("/%016" PRIx64 "%016" PRIx64 "/", token[0], token[1]);
    self->token = slice(self->prefix + 1, TOKEN_DIGITS);
    self->url =
        xasprintf("http://127.0.0.1:%u%.*s", port, (int)strlen(self->prefix) - 1, self->prefix);
    return setenv("QUORAL_URL", self->url, 1) == 0;
}

const char *bridge_calls_add_upstream(bridge_calls_t *self, const char *service,
                                      const http_probe_target_t *url, uint32_t timeout_ms)
{
    assert(self->listeners_n < BRIDGE_UPSTREAMS_MAX);
    bridge_address_t address;
    const char *error = bridge_address_init(&address, url->host, url->port);
    if (!error && !bridge_path_is_loopback(slice_str(url->authority))) {
        error = "the address must look like http://127.0.0.1:9001";
    }
    int fd = error ? -1 : bridge_socket_listen_on(&address, &error);
    if (fd < 0) {
        return error;
    }
    self->listeners[self->listeners_n++] = (call_listener_t){.fd = fd,
                                                             .service = xstrdup(service),
                                                             .authority = xstrdup(url->authority),
                                                             .timeout_ms = timeout_ms};
    return NULL;
}

int bridge_calls_start(bridge_calls_t *self, quoral_client_t *client, pid_t program)
{
    if (self->listeners_n == 0) {
        return 0;
    }
    self->stop_fd = eventfd(0, EFD_CLOEXEC);
    if (self->stop_fd < 0) {
        return errno;
    }
    self->connections_max = bridge_socket_connections_max();
    self->program = program;
    self->client = client;
    int rc = client_thread_start(&self->thread, run, self);
    if (rc != 0) {
        self->client = NULL;
    }
    return rc;
}

void bridge_calls_destroy(bridge_calls_t **self_p)
{
    bridge_calls_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    if (self->client) {
        (void)eventfd_write(self->stop_fd, 1);
        pthread_join(self->thread, NULL);
    }
    while (self->connections_n > 0) {
        close_connection(self, 0);
    }
    for (size_t i = 0; i < POOLS_MAX; i++) {
        close_pool(&self->pools[i]);
    }
    for (size_t i = 0; i < self->listeners_n; i++) {
        close(self->listeners[i].fd);
        free(self->listeners[i].service);
        free(self->listeners[i].authority);
    }
    if (self->stop_fd >= 0) {
        close(self->stop_fd);
    }
    free(self->url);
    free(self->prefix);
    free(self);
}
