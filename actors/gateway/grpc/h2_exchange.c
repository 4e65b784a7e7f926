/* HTTP/2 requests that are not gRPC. Each such stream gets an exchange. Routes run while nghttp2 parses input, or from
 * output(). nghttp2 pulls their response bodies through a data provider, as it does gRPC messages. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdlib.h>

#include "net/http/exchange_transport.h"
#include "net/http/http1_parse.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

struct h2_exchange {
    exchange_t exchange; /* must be first, because on_wake casts it */
    h2_conn_t *conn;
    h2_stream_t *stream;
    LIST_ENTRY(h2_exchange) link;
    bool awaits_continue;  /* the client waits for 100 Continue */
    size_t charged_bytes;  /* headers and body, charged with intake_charge */
    size_t progress_bytes; /* body bytes since the timeout was last extended */
};

static void on_wake(exchange_t *x)
{
    const h2_exchange_t *self = (const h2_exchange_t *)x;
    calls_mark_dirty(self->conn->env->calls, &self->conn->conn);
}

/* ---- header fields ---- */

void h2_exchange_header(h2_conn_t *conn, slice_t name, slice_t value)
{
    size_t at = 0;
    slice_t host;
    if (slice_equal(name, slice_str(":authority"))) {
        name = slice_str("host");
    }
    bool is_known =
        slice_equal(name, slice_str("host")) && http_fields_find(&conn->fields, &at, "host", &host);
    if (name.len > 0 && name.data[0] != ':' && !is_known) {
        http_fields_add(&conn->fields, name, value);
    }
}

/* Browsers may send each cookie in a field of its own (RFC 9113 section 8.2.3). */
static void join_cookies(http_fields_t *fields)
{
    http_fields_t joined = {0};
    buf_t cookies = {0};
    slice_t name;
    slice_t value;
    for (size_t at = 0; http_fields_next(fields, &at, &name, &value);) {
        if (http_is_word(name, "cookie")) {
            buf_text(&cookies, cookies.len ? "; " : "");
            buf_append(&cookies, value.data, value.len);
        } else {
            http_fields_add(&joined, name, value);
        }
    }
    if (cookies.len) {
        http_fields_add(&joined, slice_str("cookie"), buf_slice(&cookies));
        http_fields_t old = *fields;
        *fields = joined;
        joined = old;
    }
    buf_deinit(&cookies);
    http_fields_deinit(&joined);
}

static uint64_t announced_length(const exchange_t *x)
{
    uint64_t length = 0;
    return http_length(exchange_header(x, "content-length"), &length) ? length : 0;
}

/* ---- the response ---- */

/* The fields point into the exchange. nghttp2 copies them and converts the names to lower case. */
static size_t make_fields(const exchange_t *x, char status[4], nghttp2_nv *fields, size_t max)
{
    slice_t name;
    slice_t value;
    size_t count = 1;
    for (unsigned i = 0, left = (unsigned)x->status; i < 3; i++, left /= 10) {
        status[2 - i] = (char)('0' + left % 10);
    }
    fields[0] = (nghttp2_nv){.name = (uint8_t *)(uintptr_t) ":status",
                             .value = (uint8_t *)status,
                             .namelen = 7,
                             .valuelen = 3};
    for (size_t at = 0; count < max && http_fields_next(&x->response_fields, &at, &name, &value);) {
        fields[count++] = (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name.data,
                                       .value = (uint8_t *)(uintptr_t)value.data,
                                       .namelen = name.len,
                                       .valuelen = value.len};
    }
    return count;
}

/* Returns the size of the next DATA frame. h2_exchange_copy copies the bytes later. */
static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *buf, size_t len,
                             uint32_t *flags, nghttp2_data_source *source, void *user_data)
{
    (void)session;
    (void)id;
    (void)buf;
    h2_stream_t *stream = source->ptr;
    const exchange_t *x = &stream->exchange->exchange;
    size_t left = byte_queue_len(&x->out);
    if (left == 0 && !x->ended) {
        stream->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t taken = left < len ? left : len;
    if (!h2_turn_take(user_data, stream, left, taken, len)) {
        return NGHTTP2_ERR_DEFERRED;
    }
    if (left > 0) {
        *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    }
    if (left <= len && x->ended) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)taken;
}

static void submit_head(h2_conn_t *conn, h2_stream_t *stream)
{
    exchange_t *x = &stream->exchange->exchange;
    char status[4];
    nghttp2_nv fields[LIMIT_HEADERS];
    nghttp2_data_provider provider = {.source.ptr = stream, .read_callback = read_response};
    bool is_whole = exchange_finish_headers(x);
    bool has_body = !exchange_has_no_body(x) && !(is_whole && byte_queue_len(&x->out) == 0);
    size_t count = make_fields(x, status, fields, LIMIT_HEADERS);
    int rc = nghttp2_submit_response(conn->session, stream->id, fields, count,
                                     has_body ? &provider : NULL);
    stream->submitted = true;
    if (rc != 0) {
        h2_reset(conn, stream->id, NGHTTP2_INTERNAL_ERROR);
    }
}

/* Sends 100 Continue if the client is waiting for it and the route wants the body. */
static void send_continue(h2_conn_t *conn, const h2_stream_t *stream)
{
    static const char status[] = "100";
    h2_exchange_t *self = stream->exchange;
    if (!self->awaits_continue || self->exchange.status || !exchange_wants_body(&self->exchange)) {
        return;
    }
    nghttp2_nv field = {.name = (uint8_t *)(uintptr_t) ":status",
                        .value = (uint8_t *)(uintptr_t)status,
                        .namelen = 7,
                        .valuelen = 3};
    self->awaits_continue = false;
    int rc =
        nghttp2_submit_headers(conn->session, NGHTTP2_FLAG_NONE, stream->id, NULL, &field, 1, NULL);
    if (rc != 0) {
        h2_reset(conn, stream->id, NGHTTP2_INTERNAL_ERROR);
    }
}

/* ---- accounting ---- */

/* The stall timer runs while the stream has unsent bytes, and restarts whenever some are sent. */
static void count_unsent(h2_conn_t *conn, h2_stream_t *stream)
{
    size_t unsent = byte_queue_len(&stream->exchange->exchange.out);
    bool has_progress = unsent < stream->unsent_bytes;
    h2_backlog_set(conn, stream, unsent);
    if (unsent == 0 || has_progress) {
        h2_list_remove(stream, LINK_SENDING);
    }
    if (unsent > 0 && !stream->links[LINK_SENDING].list) {
        h2_list_append(&conn->sending_stream, stream, conn->now_us + LIMIT_STREAM_STALL_US);
    }
}

/* Returns how many bytes of the body, with `more` added, its grant does not cover. */
static size_t ungranted_bytes(const h2_stream_t *stream, size_t more)
{
    size_t granted = h2_upload_is_waiting(stream) ? 0 : stream->grant_bytes;
    size_t bytes = byte_queue_len(&stream->exchange->exchange.body) + more;
    return bytes > granted ? bytes - granted : 0;
}

static void recharge(h2_exchange_t *self)
{
    intake_charge(calls_intake(self->conn->env->calls), &self->conn->conn, &self->charged_bytes,
                  sizeof *self + self->exchange.fields.text.len + ungranted_bytes(self->stream, 0));
}

slice_t h2_exchange_token(const h2_stream_t *stream)
{
    return exchange_token(&stream->exchange->exchange);
}

/* A stream that has a grant always has a timeout, so that it cannot keep the grant. */
static void update_grant(h2_conn_t *conn, h2_stream_t *stream)
{
    const exchange_t *x = &stream->exchange->exchange;
    size_t bytes = intake_exchange_bytes(x);
    if (bytes > 0 && stream->grant_bytes == 0) {
        (void)h2_upload_begin(conn, stream, bytes);
    } else if (bytes == 0 && stream->grant_bytes > 0) {
        h2_upload_end(conn, stream);
        if (x->status) {
            h2_list_remove(stream, LINK_REQUEST);
        }
        /* A request may complete while it waits. Then nothing else would pass on its END_STREAM. */
        if (stream->remote_closed && !x->has_whole_body) {
            exchange_feed_end(&stream->exchange->exchange);
            calls_mark_dirty(conn->env->calls, &conn->conn);
        }
    }
    if (bytes > 0 && !h2_upload_is_waiting(stream)) {
        exchange_reserve_body(&stream->exchange->exchange);
    }
    if (bytes > 0 && !stream->links[LINK_REQUEST].list) {
        h2_upload_restart_timer(conn, stream);
    }
}

/* ---- lifecycle ---- */

/* Handles a complete response to a client that is still sending. Some clients read only after they have finished
 * sending, so the stream is not reset until it has used up one full window or times out. */
static void await_end(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->answered && !stream->remote_closed && !stream->links[LINK_REQUEST].list) {
        h2_list_append(&conn->requests, stream, conn->now_us + LIMIT_REQUEST_US);
        int rc = nghttp2_session_set_local_window_size(conn->session, NGHTTP2_FLAG_NONE, stream->id,
                                                       LIMIT_STREAM_WINDOW_BYTES);
        conn->aborted = conn->aborted || rc != 0;
    }
}

static void drop_data(h2_conn_t *conn, const h2_stream_t *stream)
{
    int32_t used = nghttp2_session_get_stream_effective_recv_data_length(conn->session, stream->id);
    if (stream->answered && used >= (int32_t)LIMIT_STREAM_WINDOW_BYTES) {
        h2_reset(conn, stream->id, NGHTTP2_NO_ERROR);
    }
}

static void run_exchange(h2_conn_t *conn, h2_stream_t *stream)
{
    exchange_t *x = &stream->exchange->exchange;
    if (stream->answered) {
        return;
    }
    x->is_memory_tight = memory_is_tight(conn->env->memory);
    if (exchange_run(x, conn->now_us)) {
        calls_touch(conn->env->calls);
    }
    send_continue(conn, stream);
    if (x->status && !stream->submitted && !x->broken) {
        h2_list_remove(stream, LINK_REQUEST);
        submit_head(conn, stream);
    }
    update_grant(conn, stream);
    recharge(stream->exchange);
    stream->answered = x->ended || x->broken;
    await_end(conn, stream);
    count_unsent(conn, stream);
    if (x->broken) {
        h2_reset(conn, stream->id, NGHTTP2_INTERNAL_ERROR);
    } else if (stream->deferred && (stream->unsent_bytes > 0 || x->ended)) {
        stream->deferred = false;
        int rc = nghttp2_session_resume_data(conn->session, stream->id);
        assert(rc == 0 || rc == NGHTTP2_ERR_INVALID_ARGUMENT); /* the stream is being closed */
        (void)rc;
    }
}

static h2_exchange_t *add_exchange(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_exchange_t *self = xcalloc(1, sizeof *self);
    exchange_init(&self->exchange, conn->site, on_wake);
    self->conn = conn;
    self->stream = stream;
    self->exchange.fields = conn->fields;
    conn->fields = (http_fields_t){0};
    join_cookies(&self->exchange.fields);
    LIST_INSERT_HEAD(&conn->exchanges, self, link);
    conn->exchange_count++;
    return self;
}

void h2_exchange_begin(h2_conn_t *conn, h2_stream_t *stream, bool ended)
{
    size_t bytes = sizeof(h2_exchange_t) + conn->fields.text.len;
    if (conn->exchange_count >= LIMIT_HTTP_EXCHANGES || conn->is_backlogged ||
        !intake_admits(calls_intake(conn->env->calls), &conn->conn, bytes)) {
        stream->answered = true;
        h2_reset(conn, stream->id, NGHTTP2_REFUSED_STREAM); /* clients retry a refused stream */
        return;
    }
    h2_exchange_t *self = add_exchange(conn, stream);
    exchange_t *x = &self->exchange;
    stream->exchange = self;
    self->awaits_continue = !ended && http_is_word(exchange_header(x, "expect"), "100-continue");
    x->client_name = conn->conn.common_name;
    x->owner = conn->conn.owner;
    x->connection = &conn->conn;
    x->is_secure = conn->conn.is_secure;
    slice_t method = h2_text(conn->headers.method);
    if (conn->headers.is_oversized) {
        x->is_head = slice_equal(method, slice_str("HEAD"));
        exchange_fail(x, 431, http1_error_text(431));
    } else {
        exchange_request(x, method, h2_text(conn->headers.path), announced_length(x), conn->now_us);
    }
    if (ended) {
        exchange_feed_end(x);
    } else if (exchange_wants_body(x)) {
        h2_list_append(&conn->requests, stream, conn->now_us + LIMIT_REQUEST_US);
    }
    run_exchange(conn, stream);
}

void h2_exchange_data(h2_conn_t *conn, h2_stream_t *stream, slice_t data)
{
    h2_exchange_t *self = stream->exchange;
    if (!exchange_wants_body(&self->exchange)) {
        drop_data(conn, stream);
        return;
    }
    self->awaits_continue = false;
    if (ungranted_bytes(stream, data.len) == 0 ||
        intake_admits(calls_intake(conn->env->calls), &conn->conn, data.len)) {
        exchange_feed(&self->exchange, data);
    } else {
        intake_fail_exchange(&self->exchange, API_TOO_MANY_REQUESTS);
    }
    self->progress_bytes += data.len;
    if (self->progress_bytes >= LIMIT_REQUEST_PROGRESS && stream->links[LINK_REQUEST].list) {
        self->progress_bytes = 0;
        h2_upload_restart_timer(conn, stream);
    }
    run_exchange(conn, stream);
}

void h2_exchange_end(h2_conn_t *conn, h2_stream_t *stream)
{
    if (h2_upload_is_waiting(stream)) {
        return; /* h2_upload_admit() calls this again */
    }
    h2_list_remove(stream, LINK_REQUEST);
    exchange_feed_end(&stream->exchange->exchange);
    run_exchange(conn, stream);
}

void h2_exchange_timeout(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_list_remove(stream, LINK_REQUEST);
    if (stream->answered) {
        h2_reset(conn, stream->id, NGHTTP2_NO_ERROR);
        return;
    }
    exchange_fail(&stream->exchange->exchange, 408, "408 Request Timeout");
    run_exchange(conn, stream);
}

void h2_exchange_refuse(h2_conn_t *conn, h2_stream_t *stream, api_error_t error)
{
    intake_fail_exchange(&stream->exchange->exchange, error);
    run_exchange(conn, stream);
}

void h2_exchange_copy(h2_conn_t *conn, h2_stream_t *stream, uint8_t *out, size_t len)
{
    exchange_t *x = &stream->exchange->exchange;
    size_t before = exchange_unsent(x);
    memcpy(out, byte_queue_slice(&x->out).data, len);
    byte_queue_take(&x->out, len);
    conn->page_bytes += len;
    count_unsent(conn, stream);
    exchange_sent(x, before);
}

void h2_exchange_free(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_exchange_t *self = stream->exchange;
    stream->exchange = NULL;
    conn->next_exchange = conn->next_exchange == self ? LIST_NEXT(self, link) : conn->next_exchange;
    LIST_REMOVE(self, link);
    conn->exchange_count--;
    exchange_deinit(&self->exchange);
    intake_charge(calls_intake(conn->env->calls), &conn->conn, &self->charged_bytes, 0);
    free(self);
}

void h2_exchanges_run(h2_conn_t *conn)
{
    size_t work_bytes = 0;
    for (size_t left = conn->exchange_count; left > 0; left--) {
        if (work_bytes >= LIMIT_OUTPUT_BYTES) {
            calls_mark_dirty(conn->env->calls, &conn->conn);
            return;
        }
        h2_exchange_t *self =
            conn->next_exchange ? conn->next_exchange : LIST_FIRST(&conn->exchanges);
        const exchange_t *x = &self->exchange;
        conn->next_exchange = LIST_NEXT(self, link);
        if (x->woken || x->due_us <= conn->now_us) {
            size_t unsent_bytes = exchange_unsent(x);
            run_exchange(conn, self->stream);
            work_bytes += exchange_unsent(x) > unsent_bytes ? exchange_unsent(x) - unsent_bytes : 0;
            bool has_yielded = x->woken && !self->stream->answered;
            work_bytes += has_yielded ? LIMIT_HTTP_UNSENT_BYTES : 0;
        }
    }
}

uint64_t h2_exchanges_deadline(const h2_conn_t *conn)
{
    uint64_t at = DEADLINE_NONE;
    const h2_exchange_t *self = NULL;
    LIST_FOREACH (self, &conn->exchanges, link) {
        at = earlier(at, self->stream->answered ? DEADLINE_NONE : self->exchange.due_us);
    }
    return at;
}

size_t h2_exchanges_trim(h2_conn_t *conn)
{
    size_t bytes = 0;
    h2_exchange_t *self = NULL;
    LIST_FOREACH (self, &conn->exchanges, link) {
        bytes += self->stream->answered ? 0 : conn_trim_queue(&self->exchange.out);
    }
    return bytes;
}

void h2_exchanges_drain(h2_conn_t *conn)
{
    h2_exchange_t *self = NULL;
    LIST_FOREACH (self, &conn->exchanges, link) {
        exchange_drain(&self->exchange);
    }
}
