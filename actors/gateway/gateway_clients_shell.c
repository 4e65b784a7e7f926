#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/gateway/api/load_estimates.h"
#include "actors/gateway/gateway_private_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"

void gateway_client_address(const void *conn, char text[CLIENT_ADDRESS_BYTES])
{
    const client_t *client = ((const conn_t *)conn)->owner;
    memcpy(text, client->address, CLIENT_ADDRESS_BYTES);
}

/* The kernel is asked too, because the gateway may have stopped reading, or may not have reached the end yet. */
bool gateway_client_has_hung_up(const conn_t *conn)
{
    const client_t *client = conn->owner;
    return client->read_ended || stream_has_hung_up(&client->stream);
}

static void log_close_reason(gateway_t *self, client_t *client)
{
    if (client->conn->close_reason && !client->is_close_logged) {
        client->is_close_logged = true;
        gateway_log_close(self, &client->stream, LEVEL_WARN, client->conn->close_reason);
    }
}

void gateway_forget_client(gateway_t *self, client_t *client)
{
    gateway_bulk_forget(self, client);
    gateway_anonymous_forget(self, client);
    self->provisional_count -= client->provisional_until_us != 0;
    self->large_socket_count -= client->has_large_socket;
    self->clients[client->index] = self->clients[--self->client_count];
    self->clients[client->index]->index = client->index;
    bytes_unref(&client->common_name);
    free(client);
    gateway_count_connections(self);
}

void gateway_end_connection(gateway_t *self, client_t *client)
{
    if (client->conn) {
        log_close_reason(self, client);
        gateway_end_key(self, client);
        calls_clear_dirty(self->cfg.env.calls, client->conn);
        client->conn->ops->destroy(&client->conn);
    }
    if (client->is_assigned) {
        client->is_assigned = false;
        gateway_group_release(self->cfg.group, client->gateway);
    }
}

void gateway_close_client(gateway_t *self, client_t *client)
{
    gateway_end_connection(self, client);
    stream_close(&client->stream, self->read_buffer, sizeof self->read_buffer);
    gateway_forget_client(self, client);
}

void gateway_drain_client(gateway_t *self, client_t *client)
{
    if (!client->conn) {
        gateway_close_client(self, client);
        return;
    }
    client->conn->ops->drain(client->conn);
    calls_mark_dirty(self->cfg.env.calls, client->conn);
}

client_t *gateway_adopt(gateway_t *self, stream_t stream, const listener_config_t *config)
{
    client_t *client = xcalloc(1, sizeof *client);
    client->source = SOURCE_CLIENT;
    client->stream = stream;
    stream_address(&stream, client->address, sizeof client->address);
    client->events = EPOLLIN;
    client->config = config;
    client->index = self->client_count;
    client->sniff_due_us = clock_monotonic_us() + LIMIT_HANDSHAKE_US;
    self->clients =
        xgrow(self->clients, &self->client_capacity, self->client_count + 1, sizeof *self->clients);
    self->clients[self->client_count++] = client;
    epoll_watch(self->epoll, EPOLL_CTL_ADD, stream.fd, client->events, client);
    gateway_scan_by(self, client->sniff_due_us);
    gateway_anonymous_add(self, client);
    self->needs_sweep = true;
    return client;
}

/* ---- reading ---- */

static bytes_t *common_name_of(const client_t *client)
{
    buf_t name = {0};
    bool has_name = client->stream.tls && tls_session_common_name(client->stream.tls, &name);
    bytes_t *found = has_name ? buf_bytes(&name) : NULL;
    buf_deinit(&name);
    return found;
}

/* Detects the protocol from the first bytes, and creates the connection object as soon as it is known. Returns false if
 * the client must be closed. */
static bool begin_connection(gateway_t *self, client_t *client, slice_t bytes)
{
    size_t missing = PREFACE_BYTES - client->first_len;
    size_t taken = bytes.len < missing ? bytes.len : missing;
    memcpy(client->first + client->first_len, bytes.data, taken);
    client->first_len += taken;
    protocol_t protocol = protocol_sniff(slice(client->first, client->first_len));
    bool is_plain_grpc =
        protocol == PROTOCOL_HTTP2 && !client->stream.tls; /* browsers use HTTP/2 only with TLS */
    if (is_plain_grpc && !client->config->has_grpc) {
        protocol = PROTOCOL_HTTP1; /* the HTTP/1 parser then responds with 505 */
    }
    bytes = slice(bytes.data + taken, bytes.len - taken);
    if (protocol == PROTOCOL_UNDECIDED || gateway_handover_begin(self, client, protocol, bytes)) {
        return true;
    }
    bool is_full = gateway_is_full(self);
    if (is_full && gateway_calls_api(client, protocol, bytes) &&
        !gateway_admit_provisionally(self, client)) {
        return false;
    }
    if (protocol == PROTOCOL_HTTP2) {
        client->conn = h2_conn_new(&self->cfg.env, client->config->site, self->now_us);
        gateway_budget_begin(client, self->now_us);
    } else if (client->config->site) {
        client->conn = http1_conn_new(&self->cfg.env, client->config->site, self->now_us);
    } else {
        return false;
    }
    client->conn->owner = client;
    client->conn->is_secure = client->stream.tls != NULL;
    api_load_on_connection(self->cfg.env.api, client->conn->id, client->conn->is_secure);
    if (api_has_secret(self->cfg.env.api)) {
        gateway_begin_key(self, client);
    } else if (self->cfg.names_users) {
        client->conn->common_name = client->common_name = common_name_of(client);
    }
    calls_mark_dirty(self->cfg.env.calls, client->conn);
    if (self->stopping) {
        gateway_stop_client(self, client);
    }
    slice_t first = slice(client->first, client->first_len);
    bool is_ok = client->conn->ops->input(client->conn, first, self->now_us) == 0;
    if (is_ok && bytes.len > 0) {
        is_ok = client->conn->ops->input(client->conn, bytes, self->now_us) == 0;
    }
    client->read_ended = !is_ok;
    /* A health check gets its response, but does not keep the connection. */
    if (is_full && !client->provisional_until_us) {
        client->conn->ops->drain(client->conn);
    }
    return true;
}

/* Passes plaintext to the connection. Returns false if the client must be closed. */
static bool take_plaintext(gateway_t *self, client_t *client, slice_t bytes)
{
    if (client->is_leaving || gateway_handover_back(self, client, bytes)) {
        buf_append(&client->early_text, bytes.data, bytes.len);
        return true;
    }
    self->now_us = clock_monotonic_us(); /* the bytes may have arrived after the poll */
    gateway_catch_up(self);
    if (!client->conn) {
        return begin_connection(self, client, bytes);
    }
    calls_mark_dirty(self->cfg.env.calls, client->conn);
    /* After a protocol error, the connection stays open until its remaining output is written. */
    client->read_ended = client->conn->ops->input(client->conn, bytes, self->now_us) != 0;
    return true;
}

/* Handles the end of the client's input. Returns false if the protocol does not support half-closed connections. */
static bool end_reading(gateway_t *self, client_t *client)
{
    if (!client->conn || !client->conn->ops->end_input) {
        return false;
    }
    client->read_ended = true;
    client->conn->ops->end_input(client->conn);
    calls_mark_dirty(self->cfg.env.calls, client->conn);
    return true;
}

/* ---- TLS ---- */

/* Handles a TLS close_notify or a TLS error. Returns false if the client must be closed. */
static bool handle_tls_close(gateway_t *self, client_t *client)
{
    tls_state_t state = client->stream.tls ? tls_session_state(client->stream.tls) : TLS_OPEN;
    return state == TLS_OPEN || (state == TLS_ENDED && end_reading(self, client));
}

static void set_events(const gateway_t *self, client_t *client, uint32_t events)
{
    if (events != client->events) {
        client->events = events;
        epoll_watch(self->epoll, EPOLL_CTL_MOD, client->stream.fd, events, client);
    }
}

/* Flushes TLS output while there is no connection object yet. Returns false if the client must be closed. */
static bool flush_tls(const gateway_t *self, client_t *client)
{
    stream_result_t result = stream_flush(&client->stream);
    set_events(self, client, EPOLLIN | (result == STREAM_BLOCKED ? EPOLLOUT : 0u));
    return result != STREAM_BROKEN && !stream_has_too_much_output(&client->stream);
}

/* Decrypts input and passes it to the connection. Returns false if the client must be closed. */
static bool take_encrypted(gateway_t *self, client_t *client, slice_t bytes)
{
    tls_session_t *tls = client->stream.tls;
    bool is_ok = true;
    size_t len = 0;
    tls_session_receive(tls, bytes);
    do {
        len = gateway_tls_read(tls, self->text, LIMIT_READ_BYTES);
        if (len > 0 && is_ok && !client->read_ended) {
            is_ok = take_plaintext(self, client, slice(self->text, len));
        }
    } while (len == LIMIT_READ_BYTES);
    if (client->is_leaving) {
        return true; /* its gateway deals with the rest */
    }
    if (client->conn) {
        calls_mark_dirty(self->cfg.env.calls, client->conn); /* TLS may have output of its own */
    } else {
        is_ok = is_ok && flush_tls(self, client);
    }
    return is_ok && handle_tls_close(self, client);
}

void gateway_begin_client(gateway_t *self, client_t *client, slice_t text)
{
    bool is_ok = text.len == 0 || take_plaintext(self, client, text);
    if (client->is_leaving) {
        gateway_handover_finish(self, client);
    } else if (!is_ok || !handle_tls_close(self, client) ||
               (!client->conn && !flush_tls(self, client))) {
        gateway_close_client(self, client);
    } else if (self->stopping && !client->conn) {
        gateway_stop_client(self, client);
    }
}

/* ---- the socket ---- */

static bool take_bytes(gateway_t *self, client_t *client, slice_t bytes)
{
    return client->stream.tls ? take_encrypted(self, client, bytes)
                              : take_plaintext(self, client, bytes);
}

void gateway_read_client(gateway_t *self, client_t *client)
{
    conn_t *conn = client->conn;
    if (client->read_ended) {
        return;
    }
    if (conn && !conn->ops->want_input(conn)) { /* its flush will update the socket's events */
        calls_mark_dirty(self->cfg.env.calls, conn);
        return;
    }
    ssize_t len = read(client->stream.fd, self->read_buffer,
                       intake_read_bytes(calls_intake(self->cfg.env.calls), conn));
    gateway_bulk_note(client, BULK_READ, len > 0 ? (size_t)len : 0);
    if (len < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    bool is_open = len > 0 ? take_bytes(self, client, slice(self->read_buffer, (size_t)len))
                           : len == 0 && end_reading(self, client);
    if (client->is_leaving) {
        gateway_handover_finish(self, client);
    } else if (!is_open) {
        gateway_close_client(self, client);
    }
}

/* ---- writing ---- */

static void register_interest(const gateway_t *self, client_t *client, bool blocked)
{
    bool wants = !client->read_ended && !stream_has_too_much_output(&client->stream) &&
                 client->conn->ops->want_input(client->conn);
    set_events(self, client, (wants ? EPOLLIN : 0u) | (blocked ? EPOLLOUT : 0u));
}

/* Writes one output of the connection. *taken_p stays 0 if there is none. */
static stream_result_t write_round(gateway_t *self, client_t *client, size_t *taken_p)
{
    conn_t *conn = client->conn;
    conn->output_budget = gateway_budget_output(client, self->cfg.env.memory);
    slice_t bytes = conn->ops->output(conn, self->now_us);
    if (conn->close_reason) { /* now, because a socket that has been reset has no address */
        log_close_reason(self, client);
    }
    stream_result_t result =
        bytes.len ? stream_write(&client->stream, bytes, taken_p) : stream_flush(&client->stream);
    if (*taken_p > 0) {
        conn->ops->written(conn, *taken_p);
    }
    if (result != STREAM_BLOCKED) {
        client->blocked_us = 0;
        return result;
    }
    client->blocked_us = client->blocked_us ? client->blocked_us : self->now_us;
    if (bytes.len == 0 && !client->linger_due_us && conn->ops->finished(conn)) {
        client->linger_due_us = self->now_us + (conn->close_reason ? 0 : LIMIT_SOCKET_STALL_US);
    }
    return result;
}

/* Sets *more_p if the connection has more output than one turn may write. */
static stream_result_t write_output(gateway_t *self, client_t *client, bool *more_p)
{
    stream_result_t result = STREAM_DONE;
    size_t written_bytes = 0;
    /* An HTTP/2 client may be waiting for a small call, which is read only after these writes. */
    size_t bytes_max = client->budget_bytes ? LIMIT_OUTPUT_BYTES : SIZE_MAX;
    *more_p = true;
    for (int round = 0; round < LIMIT_WRITE_ROUNDS && *more_p && written_bytes < bytes_max;
         round++) {
        size_t taken = 0;
        result = write_round(self, client, &taken);
        written_bytes += taken;
        *more_p = result == STREAM_DONE && taken > 0;
    }
    gateway_bulk_note(client, BULK_WRITE, written_bytes);
    gateway_budget_written(client, written_bytes, self->now_us);
    return result;
}

static void flush_client(gateway_t *self, client_t *client)
{
    bool has_more = false;
    calls_clear_dirty(self->cfg.env.calls, client->conn);
    stream_result_t result = write_output(self, client, &has_more);
    if (result == STREAM_BROKEN ||
        (result == STREAM_DONE && !has_more && client->conn->ops->finished(client->conn))) {
        gateway_close_client(self, client);
        return;
    }
    if (has_more) {
        calls_mark_dirty(self->cfg.env.calls, client->conn);
    }
    self->needs_sweep = true;
    gateway_size_socket(self, client);
    gateway_anonymous_measure(self, client);
    if (memory_is_tight(self->cfg.env.memory)) {
        (void)client->conn->ops->trim(client->conn);
    }
    register_interest(self, client, result == STREAM_BLOCKED);
    gateway_scan_by(self, gateway_client_deadline(client));
}

bool gateway_flush_dirty(gateway_t *self)
{
    calls_t *calls = self->cfg.env.calls;
    conn_t *conn = NULL;
    for (size_t left = calls_dirty(calls); left > 0 && (conn = calls_take_dirty(calls)); left--) {
        if (!gateway_bulk_defer(self, conn->owner, BULK_WRITE)) {
            flush_client(self, conn->owner);
        }
    }
    gateway_bulk_serve(self, BULK_WRITE, flush_client);
    return calls_dirty(calls) > 0 || !TAILQ_EMPTY(&self->bulk[BULK_WRITE]) ||
           calls_take_touched(calls);
}

void gateway_serve_client(gateway_t *self, client_t *client, uint32_t events)
{
    if (events & (EPOLLERR | EPOLLHUP)) { /* both directions are closed */
        gateway_close_client(self, client);
        return;
    }
    if ((events & EPOLLOUT) && client->conn) {
        if (!client->bulk[BULK_WRITE].is_queued) { /* epoll repeats the event until the flush */
            gateway_budget_writable(client, self->now_us);
        }
        calls_mark_dirty(self->cfg.env.calls, client->conn);
    } else if ((events & EPOLLOUT) && !flush_tls(self, client)) {
        gateway_close_client(self, client);
        return;
    }
    if ((events & EPOLLIN) && !gateway_bulk_defer(self, client, BULK_READ)) {
        gateway_read_client(self, client);
    }
}

/* ---- timeouts ---- */

uint64_t gateway_client_deadline(const client_t *client)
{
    if (!client->conn) {
        return client->sniff_due_us;
    }
    if (client->linger_due_us) {
        return client->linger_due_us;
    }
    uint64_t due_us = client->conn->ops->deadline(client->conn);
    return client->key_due_us ? earlier(due_us, client->key_due_us) : due_us;
}

void gateway_expire_client(gateway_t *self, client_t *client)
{
    conn_t *conn = client->conn;
    if (!conn) { /* no warning: browsers and health checkers open connections that they never use */
        gateway_log_close(self, &client->stream, LEVEL_INFO, "the client sent no request in time");
        gateway_close_client(self, client);
        return;
    }
    if (!client->linger_due_us) {
        conn->ops->timeout(conn, self->now_us);
        if (client->key_due_us) {
            gateway_review_key(self, client);
        }
        calls_mark_dirty(self->cfg.env.calls, conn);
    }
    bool is_stuck = client->blocked_us && client->blocked_us + LIMIT_UNARY_STALL_US <= self->now_us;
    if (is_stuck && conn->ops->finished(conn) && !conn->close_reason) {
        conn->close_reason = CONN_REASON_NOT_READING;
    }
    if (client->linger_due_us) {
        gateway_close_client(self, client);
    }
}
