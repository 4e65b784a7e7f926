#include "actors/gateway/web/http1_private.h"

#include <stddef.h>
#include <stdlib.h>

#include "net/http/http_status.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- answers ---- */

/* The client has asked whether it may send its body. */
static void ask_for_body(http1_conn_t *self)
{
    if (!self->awaits_continue || self->exchange.status || !exchange_wants_body(&self->exchange)) {
        return;
    }
    self->awaits_continue = false;
    if (byte_queue_len(&self->exchange.body) == 0) {
        buf_text(byte_queue_end(&self->out), "HTTP/1.1 100 Continue\r\n\r\n");
    }
}

/* Can the next request be found behind what is left of the body? */
static bool can_go_on(const http1_conn_t *self)
{
    bool is_long = self->body.kind == BODY_LENGTH && self->body.left > LIMIT_HTTP_IGNORED_BYTES;
    return self->keep_alive && !self->draining && !self->is_stopping && !self->awaits_continue &&
           !is_long;
}

void http1_write_fields(buf_t *out, const http_fields_t *fields)
{
    slice_t name;
    slice_t value;
    for (size_t at = 0; http_fields_next(fields, &at, &name, &value);) {
        buf_append(out, name.data, name.len);
        buf_text(out, ": ");
        buf_append(out, value.data, value.len);
        buf_text(out, "\r\n");
    }
}

static void write_head(http1_conn_t *self)
{
    exchange_t *x = &self->exchange;
    buf_t *out = byte_queue_end(&self->out);
    bool is_whole = exchange_finish_headers(x) || exchange_has_no_body(x);
    self->chunked = !is_whole && self->minor;
    self->keep_alive = can_go_on(self) && (is_whole || self->chunked);
    if (x->status == 200) { /* which needs no printf */
        buf_text(out, "HTTP/1.1 200 OK\r\n");
    } else {
        buf_printf(out, "HTTP/1.1 %d %s\r\n", x->status, http_status_text(x->status));
    }
    http1_write_fields(out, &x->response_fields);
    if (self->chunked) {
        buf_text(out, "Transfer-Encoding: chunked\r\n");
    }
    if (!self->keep_alive) {
        buf_text(out, "Connection: close\r\n");
    } else if (!self->minor) {
        buf_text(out, "Connection: keep-alive\r\n");
    }
    buf_text(out, "\r\n");
    self->head_sent = true;
}

static void write_chunks(buf_t *out, slice_t text, bool by_line)
{
    while (text.len > 0) {
        const uint8_t *end = by_line ? memchr(text.data, '\n', text.len) : NULL;
        slice_t piece = slice(text.data, end ? (size_t)(end - text.data) + 1 : text.len);
        buf_printf(out, "%zx\r\n", piece.len);
        buf_append(out, piece.data, piece.len);
        buf_text(out, "\r\n");
        text = slice_skip(text, piece.len);
    }
}

/* Writes the part of `text` that belongs to an announced line, and returns the rest. */
static slice_t write_announced_chunk(buf_t *out, slice_t text, exchange_t *x)
{
    size_t len = text.len < x->line_bytes ? text.len : x->line_bytes;
    if (len == 0) {
        return text;
    }
    if (!x->is_line_begun) {
        x->is_line_begun = true;
        buf_printf(out, "%zx\r\n", x->line_bytes);
    }
    buf_append(out, text.data, len);
    x->line_bytes -= len;
    buf_text(out, x->line_bytes ? "" : "\r\n");
    return slice_skip(text, len);
}

static void write_answer(http1_conn_t *self)
{
    exchange_t *x = &self->exchange;
    if (!x->status) {
        return;
    }
    if (!self->head_sent) {
        write_head(self);
    }
    slice_t piece = byte_queue_slice(&x->out);
    buf_t *out = byte_queue_end(&self->out);
    if (self->is_websocket) {
        http1_write_frames(self, piece);
    } else if (self->chunked) {
        write_chunks(out, write_announced_chunk(out, piece, x), x->chunks_lines);
    } else {
        buf_append(out, piece.data, piece.len);
    }
    if (x->ended && self->chunked) {
        buf_text(out, "0\r\n\r\n");
    }
    byte_queue_clear(&x->out);
    x->buffered_bytes = byte_queue_len(&self->out);
}

static void end_exchange(http1_conn_t *self)
{
    if (self->exchange.broken || !self->keep_alive) {
        http1_end_connection(self);
    }
    self->busy = false;
    self->body.due_us = self->now_us + LIMIT_REQUEST_US;
    exchange_close(&self->exchange);
    http1_update_grant(self);
}

static void go_on(http1_conn_t *self)
{
    self->exchange.is_memory_tight = memory_is_tight(self->env->memory);
    self->has_called = exchange_run(&self->exchange, self->now_us) || self->has_called;
}

/* A connection that waits for its next request costs little, whatever the last one was. */
static void trim(byte_queue_t *queue)
{
    enum { KEPT_BYTES = 4096 };
    if (byte_queue_len(queue) == 0 && queue->buf.capacity > KEPT_BYTES) {
        byte_queue_deinit(queue);
    }
}

/* Does no request follow the one that was answered? */
static bool is_last(const http1_conn_t *self)
{
    bool waits_for_room = byte_queue_len(&self->out) > LIMIT_HTTP_UNSENT_BYTES;
    return (self->draining && byte_queue_len(&self->in) == 0) ||
           (self->input_ended && !waits_for_room);
}

/* Moves everything on that can be. */
static void advance(http1_conn_t *self)
{
    bool was_empty = byte_queue_len(&self->out) == 0;
    while (!self->closing) {
        http1_read_body(self);
        if (!self->busy &&
            (self->closing || self->body.kind != BODY_NONE ||
             byte_queue_len(&self->out) > LIMIT_HTTP_UNSENT_BYTES || !http1_take_request(self))) {
            break;
        }
        if (self->is_stopping && !self->exchange.is_draining) {
            exchange_drain(&self->exchange);
        }
        go_on(self); /* the head alone: what a route answers must not depend on what came with it */
        if (!self->exchange.ended) {
            http1_read_body(self);
            go_on(self);
        }
        ask_for_body(self);
        write_answer(self);
        if (!self->exchange.ended && !self->exchange.broken) {
            break;
        }
        end_exchange(self);
    }
    if (!self->busy && is_last(self)) {
        self->closing = true;
    }
    if (was_empty && byte_queue_len(&self->out) > 0) {
        self->out_since_us = self->now_us;
    }
    http1_update_grant(self);
    if (!self->busy || self->awaits_grant) {
        trim(&self->in);
        trim(&self->out);
    }
}

/* ---- conn.h ---- */

static http1_conn_t *self_of(conn_t *conn)
{
    return (http1_conn_t *)conn;
}

static const http1_conn_t *const_self_of(const conn_t *conn)
{
    return (const http1_conn_t *)conn;
}

static void on_wake(exchange_t *x)
{
    http1_conn_t *self = (http1_conn_t *)(void *)((uint8_t *)x - offsetof(http1_conn_t, exchange));
    calls_mark_dirty(self->env->calls, &self->conn);
}

static int http1_input(conn_t *conn, slice_t bytes, uint64_t now_us)
{
    http1_conn_t *self = self_of(conn);
    self->now_us = now_us;
    self->idle_since_us = now_us;
    if (!self->closing) {
        byte_queue_append(&self->in, bytes.data, bytes.len);
        advance(self);
    }
    return 0;
}

static slice_t http1_output(conn_t *conn, uint64_t now_us)
{
    http1_conn_t *self = self_of(conn);
    self->now_us = now_us;
    self->has_called = false;
    advance(self);
    if (self->has_called) {
        calls_touch(self->env->calls);
    }
    return byte_queue_slice(&self->out);
}

static void http1_written(conn_t *conn, size_t len)
{
    http1_conn_t *self = self_of(conn);
    byte_queue_take(&self->out, len);
    self->out_since_us = self->now_us;
    self->idle_since_us = self->now_us;
    if (self->busy) {
        size_t before = exchange_unsent(&self->exchange);
        self->exchange.buffered_bytes = byte_queue_len(&self->out);
        exchange_sent(&self->exchange, before);
    }
}

static bool http1_want_input(const conn_t *conn)
{
    const http1_conn_t *self = const_self_of(conn);
    return self->is_sending || (!self->closing && !self->awaits_grant &&
                                byte_queue_len(&self->out) <= LIMIT_HTTP_UNSENT_BYTES &&
                                byte_queue_len(&self->in) <= LIMIT_HEADER_LIST_BYTES);
}

static bool http1_finished(const conn_t *conn)
{
    const http1_conn_t *self = const_self_of(conn);
    return self->closing && !self->is_sending;
}

static bool http1_is_idle(const conn_t *conn)
{
    const http1_conn_t *self = const_self_of(conn);
    return !self->busy && !self->closing && !self->draining && !self->is_websocket &&
           self->body.kind == BODY_NONE && byte_queue_len(&self->in) == 0 &&
           byte_queue_len(&self->out) == 0;
}

/* Is the rest of a body what the connection waits for? */
static bool awaits_body(const http1_conn_t *self)
{
    const exchange_t *x = &self->exchange;
    if (self->awaits_grant || self->granted_bytes > 0) {
        return !self->awaits_grant;
    }
    return self->body.kind != BODY_NONE && !self->is_websocket &&
           (!self->busy || (exchange_wants_body(x) && !x->status));
}

static void http1_end_input(conn_t *conn)
{
    http1_conn_t *self = self_of(conn);
    self->input_ended = true;
    self->is_sending = false;
    if (self->is_websocket && self->busy) {
        http1_abort_websocket(self);
    } else if (self->body.kind != BODY_NONE &&
               (!self->busy || exchange_wants_body(&self->exchange))) {
        http1_fail(self, 400, "400 Bad Request");
    } else if (self->busy) {
        exchange_half_close(&self->exchange);
    }
}

static uint64_t client_deadline(const http1_conn_t *self)
{
    if (byte_queue_len(&self->out) > 0) {
        return self->out_since_us + LIMIT_HTTP1_STALL_US;
    }
    if (self->is_sending) {
        return self->out_since_us + LIMIT_HTTP1_FAREWELL_US;
    }
    if (awaits_body(self)) {
        return self->body.due_us;
    }
    if (self->busy) {
        return DEADLINE_NONE;
    }
    uint64_t idle_us = self->is_stopping ? CONN_QUIET_US : LIMIT_HTTP1_IDLE_US;
    return self->head_since_us ? self->head_since_us + LIMIT_HTTP1_HEAD_US
                               : self->idle_since_us + idle_us;
}

static uint64_t http1_deadline(const conn_t *conn)
{
    const http1_conn_t *self = const_self_of(conn);
    return earlier(client_deadline(self), self->busy ? self->exchange.due_us : DEADLINE_NONE);
}

/* What the exchange waits for is looked at with the next output. */
static void http1_timeout(conn_t *conn, uint64_t now_us)
{
    http1_conn_t *self = self_of(conn);
    self->now_us = now_us;
    if (now_us < client_deadline(self)) {
        return;
    }
    if (self->busy && byte_queue_len(&self->out) == 0 && !self->is_sending) {
        http1_fail(self, 408, "408 Request Timeout");
        return;
    }
    self->closing = true;
    self->is_sending = false;
    byte_queue_clear(&self->out); /* a client that has not taken it by now will not */
}

static size_t http1_trim(conn_t *conn)
{
    http1_conn_t *self = self_of(conn);
    (void)conn_trim_queue(&self->in);
    return conn_trim_queue(&self->out) + conn_trim_queue(&self->exchange.out);
}

static void http1_drain(conn_t *conn)
{
    http1_conn_t *self = self_of(conn);
    self->draining = true;
    self->keep_alive = false;
    self->is_sending = false;
    if (self->busy) {
        exchange_drain(&self->exchange);
    } else {
        self->closing = true;
    }
}

/* HTTP/1.1 can send a client away only with a response, which then has "Connection: close". */
static void http1_stop(conn_t *conn, uint64_t now_us)
{
    http1_conn_t *self = self_of(conn);
    self->now_us = now_us;
    self->is_stopping = true;
    if (self->busy || self->closing) {
        http1_drain(conn);
    }
}

static void http1_destroy(conn_t **self_p)
{
    http1_conn_t *self = (http1_conn_t *)*self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    self->busy = false;
    exchange_deinit(&self->exchange);
    byte_queue_deinit(&self->in);
    http1_update_grant(self);
    calls_clear_dirty(self->env->calls, &self->conn);
    websocket_reader_deinit(&self->body.frames);
    byte_queue_deinit(&self->out);
    free(self);
}

static const conn_ops_t http1_ops = {
    .input = http1_input,
    .end_input = http1_end_input,
    .output = http1_output,
    .written = http1_written,
    .want_input = http1_want_input,
    .finished = http1_finished,
    .is_idle = http1_is_idle,
    .deadline = http1_deadline,
    .timeout = http1_timeout,
    .trim = http1_trim,
    .drain = http1_drain,
    .stop = http1_stop,
    .destroy = http1_destroy,
};

conn_t *http1_conn_new(const conn_env_t *env, const http_site_t *site, uint64_t now_us)
{
    http1_conn_t *self = xcalloc(1, sizeof *self);
    self->conn.ops = &http1_ops;
    self->conn.id = calls_next_connection_id(env->calls);
    self->env = env;
    self->now_us = now_us;
    self->idle_since_us = now_us;
    exchange_init(&self->exchange, site, on_wake);
    return &self->conn;
}
