#include "actors/gateway/web/http1_private.h"

#include "net/http/http1_parse.h"
#include "messages/limits.h"

/* ---- request heads ---- */

/* Returns true if the input contains the empty line that ends a head. Scans only new bytes, so that a head that arrives
 * byte by byte does not cost quadratic time. */
static bool has_whole_head(http1_conn_t *self)
{
    slice_t in = byte_queue_slice(&self->in);
    size_t i = self->in_scanned > 2 ? self->in_scanned - 2 : 0;
    self->in_scanned = in.len;
    const uint8_t *end = NULL; /* the end of a line */
    while (i < in.len && (end = memchr(in.data + i, '\n', in.len - i))) {
        i = (size_t)(end - in.data) + 1;
        bool crlf = i + 1 < in.len && in.data[i] == '\r' && in.data[i + 1] == '\n';
        bool lf = i < in.len && in.data[i] == '\n';
        if (crlf || lf) {
            return true;
        }
    }
    return false;
}

static void take_input(http1_conn_t *self, size_t len)
{
    if (len > 0) {
        byte_queue_take(&self->in, len);
        self->in_scanned = 0;
    }
}

static void on_request(http1_conn_t *self, const http1_request_t *request)
{
    self->minor = request->minor;
    self->keep_alive = request->keep_alive;
    self->body = (http1_body_t){.kind = request->chunked      ? BODY_CHUNKED
                                        : request->body_bytes ? BODY_LENGTH
                                                              : BODY_NONE,
                                .left = request->body_bytes,
                                .due_us = self->now_us + LIMIT_REQUEST_US};
    self->awaits_continue = request->expect_continue && self->body.kind != BODY_NONE;
    self->exchange.client_name = self->conn.common_name;
    self->exchange.owner = self->conn.owner;
    self->exchange.connection = &self->conn;
    self->exchange.is_secure = self->conn.is_secure;
    self->exchange.is_websocket = request->minor && self->body.kind == BODY_NONE &&
                                  slice_equal(request->method, slice_str("GET")) &&
                                  websocket_is_upgrade(&self->exchange.fields);
    exchange_request(&self->exchange, request->method, request->target, request->body_bytes,
                     self->now_us);
    if (self->exchange.is_websocket && self->exchange.route) {
        http1_open_websocket(self);
    }
    if (self->body.kind == BODY_NONE) {
        exchange_feed_end(&self->exchange);
    }
}

/* Rejects the request and closes the connection, because the start of the next request is unknown. */
static void on_malformed(http1_conn_t *self, int status)
{
    self->minor = true;
    self->keep_alive = false;
    metrics_add(self->env->metrics, METRIC_PROTOCOL_ERRORS, 1);
    if (status == 431) {
        /* The client is probably still sending, and would lose the response if the connection closed at once. */
        self->body = (http1_body_t){.kind = BODY_LENGTH, .left = UINT64_MAX};
    }
    exchange_fail(&self->exchange, status, http1_error_text(status));
}

bool http1_take_request(http1_conn_t *self)
{
    bool whole = has_whole_head(self) || http1_is_tls(byte_queue_slice(&self->in));
    if (!whole && byte_queue_len(&self->in) <= LIMIT_HEADER_LIST_BYTES) {
        self->head_since_us = byte_queue_len(&self->in) == 0 ? 0
                              : self->head_since_us          ? self->head_since_us
                                                             : self->now_us;
        return false;
    }
    http1_request_t request;
    size_t used = 0;
    int status = http1_parse(byte_queue_slice(&self->in), &request, &self->exchange.fields, &used);
    self->busy = true;
    self->head_sent = self->chunked = self->awaits_continue = false;
    self->head_since_us = 0;
    if (status == 0) {
        on_request(self, &request);
        take_input(self, used);
    } else {
        on_malformed(self, status == HTTP1_MORE ? 431 : status);
    }
    return true;
}

void http1_end_connection(http1_conn_t *self)
{
    self->closing = true;
    self->is_sending = self->body.kind != BODY_NONE && !self->input_ended;
}

/* ---- bodies ---- */

void http1_fail(http1_conn_t *self, int status, const char *text)
{
    self->keep_alive = false;
    if (!self->busy) {
        http1_end_connection(self);
    } else {
        exchange_fail(&self->exchange, status, text);
    }
}

static void ask_for_grant(http1_conn_t *self, intake_t *intake, size_t bytes)
{
    intake_request_t request = {bytes, exchange_token(&self->exchange), self->conn.common_name};
    self->awaits_grant = !intake_grant(intake, self->env->api, &self->conn, request, self->now_us);
    self->body.due_us = self->now_us + LIMIT_REQUEST_US;
    if (!self->awaits_grant) {
        self->granted_bytes = bytes;
        exchange_reserve_body(&self->exchange);
        return;
    }
    api_error_t error = intake_check_wait(intake, &self->conn, bytes, self->now_us);
    if (error) {
        self->keep_alive = false;
        intake_fail_exchange(&self->exchange, error);
        exchange_wake(&self->exchange);
    }
}

void http1_update_grant(http1_conn_t *self)
{
    intake_t *intake = calls_intake(self->env->calls);
    size_t bytes = self->busy ? intake_exchange_bytes(&self->exchange) : 0;
    if (bytes > 0 && self->granted_bytes == 0) {
        ask_for_grant(self, intake, bytes);
    } else if (bytes == 0 && self->granted_bytes > 0) {
        intake_release(intake, &self->conn, self->granted_bytes);
        self->granted_bytes = 0;
    } else if (bytes == 0 && self->awaits_grant) {
        intake_withdraw(intake, &self->conn);
        self->awaits_grant = false;
    }
    size_t held = byte_queue_len(&self->exchange.body) + byte_queue_len(&self->in);
    intake_charge(intake, &self->conn, &self->charged_bytes,
                  held > self->granted_bytes ? held - self->granted_bytes : 0);
}

static void note_progress(http1_conn_t *self, size_t bytes)
{
    self->body.progress_bytes += bytes;
    if (self->body.progress_bytes >= LIMIT_REQUEST_PROGRESS) {
        self->body.progress_bytes = 0;
        self->body.due_us = self->now_us + LIMIT_REQUEST_US;
    }
}

/* The piece is in memory already. Only a body that has outgrown its grant can be refused. */
void http1_feed(http1_conn_t *self, slice_t piece)
{
    note_progress(self, piece.len);
    if (!self->busy || !exchange_wants_body(&self->exchange)) {
        self->body.ignored_bytes += piece.len;
    } else if (intake_admits(calls_intake(self->env->calls), &self->conn, 0)) {
        exchange_feed(&self->exchange, piece);
    } else {
        http1_fail(self, 503, api_error_text(API_TOO_MANY_REQUESTS));
    }
}

static http1_chunks_result_t next_piece(http1_body_t *body, slice_t *in, slice_t *piece)
{
    if (body->kind == BODY_CHUNKED) {
        return http1_chunks_next(&body->chunks, in, piece);
    }
    if (body->left == 0) {
        return CHUNKS_END;
    }
    *piece = slice(in->data, in->len < body->left ? in->len : (size_t)body->left);
    *in = slice_skip(*in, piece->len);
    body->left -= piece->len;
    return piece->len ? CHUNKS_DATA : CHUNKS_MORE;
}

static void end_body(http1_conn_t *self)
{
    self->body.kind = BODY_NONE;
    if (self->busy) {
        exchange_feed_end(&self->exchange);
    }
}

void http1_read_body(http1_conn_t *self)
{
    slice_t in = byte_queue_slice(&self->in);
    size_t before = in.len;
    http1_read_frames(self, &in);
    while (self->body.kind != BODY_NONE && self->body.kind != BODY_FRAMES && !self->closing) {
        slice_t piece = {0};
        http1_chunks_result_t result = next_piece(&self->body, &in, &piece);
        if (result == CHUNKS_MORE) {
            break;
        }
        switch (result) {
        case CHUNKS_DATA: http1_feed(self, piece); break;
        case CHUNKS_END: end_body(self); break;
        default:
            metrics_add(self->env->metrics, METRIC_PROTOCOL_ERRORS, 1);
            self->body.kind = BODY_NONE;
            http1_fail(self, 400, "400 Bad Request");
            break;
        }
        if (self->body.ignored_bytes > LIMIT_HTTP_IGNORED_BYTES) {
            self->keep_alive = false;
            if (!self->busy) {
                http1_end_connection(self);
            }
        }
    }
    take_input(self, before - in.len);
}
