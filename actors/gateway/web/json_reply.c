#include "actors/gateway/web/json_reply.h"

#include <stdlib.h>

#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "messages/limits.h"

static const char json_type[] = "application/json";
static const char line_start[] = "{\"result\":";
static const char line_end[] = "}\n";

/* ---- errors ---- */

static int http_status(grpc_code_t code)
{
    enum { CLIENT_CLOSED_REQUEST = 499 };
    switch (code) {
    case GRPC_OK: return 200;
    case GRPC_CANCELLED: return CLIENT_CLOSED_REQUEST;
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
    case GRPC_OUT_OF_RANGE: return 400;
    case GRPC_UNAUTHENTICATED: return 401;
    case GRPC_PERMISSION_DENIED: return 403;
    case GRPC_NOT_FOUND: return 404;
    case GRPC_ALREADY_EXISTS:
    case GRPC_ABORTED: return 409;
    case GRPC_RESOURCE_EXHAUSTED: return 429;
    case GRPC_UNIMPLEMENTED: return 501;
    case GRPC_UNAVAILABLE: return 503;
    case GRPC_DEADLINE_EXCEEDED: return 504;
    case GRPC_UNKNOWN:
    case GRPC_INTERNAL:
    case GRPC_DATA_LOSS: break;
    }
    return 500;
}

static void write_error(json_writer_t *json, const char *name, grpc_code_t code, slice_t text)
{
    json_write_open(json, name, '{');
    json_write_i64(json, "code", code);
    json_write_slice(json, "message", text);
    json_write_close(json, '}');
}

void json_reply_refuse(exchange_t *x, grpc_code_t code, slice_t text)
{
    buf_t body = {0};
    if (code == GRPC_UNAUTHENTICATED) {
        http_fields_add(&x->response_fields, slice_str("WWW-Authenticate"), text);
    }
    write_error(&(json_writer_t){.out = &body}, NULL, code, text);
    exchange_respond(x, http_status(code), json_type, buf_slice(&body));
    buf_deinit(&body);
}

/* ---- the queue and the encoder ---- */

static void drop_first_waiting(json_reply_t *self)
{
    bytes_t *message = message_queue_take(&self->waiting);
    self->encoded_bytes += bytes_len(message);
    bytes_unref(&message);
}

static void drop_encoder(json_reply_t *self)
{
    if (self->encoder) {
        json_encoder_deinit(self->encoder);
        free(self->encoder);
        self->encoder = NULL;
    }
}

static bool can_write(const exchange_t *x)
{
    return !x->ended && !x->broken && exchange_capacity(x) > 0;
}

/* ---- unary calls ---- */

static void continue_response(exchange_t *x, json_encoder_t *encoder)
{
    if (!json_encoder_continue(encoder, exchange_out(x), exchange_capacity(x))) {
        exchange_abort(x);
    } else if (json_encoder_is_done(encoder)) {
        exchange_end(x);
    }
}

/* Most responses are complete at once, so the encoder is allocated only for the others. */
static void begin_whole(json_reply_t *self)
{
    exchange_t *x = self->exchange;
    json_encoder_t encoder;
    exchange_begin(x, 200, json_type);
    if (!json_encoder_begin(&encoder, exchange_out(x), self->type, bytes_slice(self->whole))) {
        exchange_abort(x);
    } else {
        continue_response(x, &encoder);
    }
    if (x->ended || x->broken) {
        json_encoder_deinit(&encoder);
    } else {
        self->encoder = xmemdup(&encoder, sizeof encoder);
    }
}

/* The status is sent with the first part, so that an earlier failure gets a proper error response. */
static void continue_unary(json_reply_t *self)
{
    exchange_t *x = self->exchange;
    if (!x->status && self->waiting.count) {
        exchange_begin(x, 200, json_type);
        self->encoder = xmalloc(sizeof *self->encoder);
        json_encoder_begin_parts(self->encoder, exchange_out(x), self->type, self->parts_len);
    }
    while (self->encoder && can_write(x)) {
        if (json_encoder_needs_part(self->encoder)) {
            if (!self->waiting.count) {
                return;
            }
            json_encoder_add_part(self->encoder, message_queue_front(&self->waiting));
            drop_first_waiting(self);
        }
        continue_response(x, self->encoder);
    }
}

static void finish_unary(json_reply_t *self, grpc_code_t code, slice_t text)
{
    exchange_t *x = self->exchange;
    if (code == GRPC_OK) {
        if (self->parts_len == 0) {
            begin_whole(self);
        }
    } else if (!x->status) {
        json_reply_refuse(x, code, text);
    } else if (!x->ended) {
        exchange_abort(x);
    }
}

/* ---- streams ---- */

static void end_stream(json_reply_t *self, grpc_code_t code, slice_t text)
{
    exchange_t *x = self->exchange;
    buf_t line = {0};
    if (!x->status) {
        exchange_begin(x, http_status(code), json_type);
    }
    if (code != GRPC_OK) {
        json_writer_t json = {.out = &line};
        json_write_open(&json, NULL, '{');
        write_error(&json, "error", code, text);
        json_write_close(&json, '}');
        buf_byte(&line, '\n');
        exchange_write(x, buf_slice(&line));
    }
    exchange_end(x);
    buf_deinit(&line);
}

static void write_line(json_reply_t *self, slice_t message)
{
    exchange_t *x = self->exchange;
    buf_t *out = exchange_out(x);
    buf_text(out, line_start);
    if (!json_write_message(out, self->type, message)) {
        exchange_abort(x);
    }
    buf_text(out, line_end);
}

/* A line is one HTTP/1.1 chunk, which starts with its length. So a large message is encoded twice, and the first text
 * is only counted. Each call counts a piece. Returns true when line_bytes is complete. */
static bool measure_line(json_reply_t *self, slice_t message)
{
    buf_t piece = {0};
    bool is_ok = true;
    if (!self->encoder) {
        self->encoder = xmalloc(sizeof *self->encoder);
        self->line_bytes = strlen(line_start) + strlen(line_end);
        is_ok = json_encoder_begin(self->encoder, &piece, self->type, message);
    }
    is_ok = is_ok && json_encoder_continue(self->encoder, &piece, LIMIT_HTTP_UNSENT_BYTES);
    self->line_bytes += piece.len;
    buf_deinit(&piece);
    if (!is_ok) {
        exchange_abort(self->exchange);
    } else if (json_encoder_is_done(self->encoder)) {
        self->is_measured = true;
        drop_encoder(self);
    } else {
        exchange_yield(self->exchange);
    }
    return self->is_measured;
}

/* Writes as much of a large message as the exchange has capacity for. Returns true when the line is complete. */
static bool write_large_line(json_reply_t *self, slice_t message)
{
    exchange_t *x = self->exchange;
    bool is_ok = true;
    if (!self->is_measured && !measure_line(self, message)) {
        return false;
    }
    if (!self->encoder) {
        if (exchange_unsent(x) > 0) {
            return false;
        }
        exchange_announce_line(x, self->line_bytes);
        exchange_write(x, slice_str(line_start));
        self->encoder = xmalloc(sizeof *self->encoder);
        is_ok = json_encoder_begin(self->encoder, exchange_out(x), self->type, message);
    }
    if (!is_ok || !json_encoder_continue(self->encoder, exchange_out(x), exchange_capacity(x))) {
        exchange_abort(x);
        return false;
    }
    if (!json_encoder_is_done(self->encoder)) {
        return false;
    }
    exchange_write(x, slice_str(line_end));
    drop_encoder(self);
    self->is_measured = false;
    return true;
}

static void continue_stream(json_reply_t *self)
{
    exchange_t *x = self->exchange;
    while (self->waiting.count && can_write(x)) {
        slice_t message = message_queue_front(&self->waiting);
        if (message.len <= LIMIT_HTTP_UNSENT_BYTES) {
            write_line(self, message);
        } else if (!write_large_line(self, message)) {
            return;
        }
        drop_first_waiting(self);
    }
    if (self->end_text && !self->waiting.count && !x->ended) {
        end_stream(self, self->end_code, slice_str(self->end_text));
    }
}

/* ---- the interface ---- */

void json_reply_message(json_reply_t *self, bytes_t **message_p)
{
    exchange_t *x = self->exchange;
    if (!self->is_stream) {
        bytes_unref(&self->whole);
        self->whole = bytes_take(message_p);
        return;
    }
    if (!x->status) {
        exchange_chunk_lines(x);
        exchange_begin(x, 200, json_type);
    }
    message_queue_push(&self->waiting, message_p);
}

/* A stream needs whole messages, to measure their lines. */
bool json_reply_begin_parts(json_reply_t *self, size_t len)
{
    self->parts_len = self->is_stream ? 0 : len;
    return self->parts_len > 0;
}

void json_reply_part(json_reply_t *self, bytes_t **part_p)
{
    message_queue_push(&self->waiting, part_p);
}

void json_reply_finish(json_reply_t *self, grpc_code_t code, slice_t text)
{
    if (!self->is_stream) {
        finish_unary(self, code, text);
    } else if (!self->waiting.count) {
        end_stream(self, code, text);
    } else if (!self->end_text) {
        self->end_code = code;
        self->end_text = xstrndup(text.data, text.len);
    }
}

void json_reply_continue(json_reply_t *self)
{
    if (self->is_stream) {
        continue_stream(self);
    } else {
        continue_unary(self);
    }
}

/* The route does not run again after the end of the response, so the last part is reported at once. */
size_t json_reply_take_sent(json_reply_t *self)
{
    const exchange_t *x = self->exchange;
    size_t bytes = x->ended || exchange_capacity(x) > 0 ? self->encoded_bytes : 0;
    self->encoded_bytes -= bytes;
    return bytes;
}

void json_reply_deinit(json_reply_t *self)
{
    drop_encoder(self);
    message_queue_clear(&self->waiting);
    free(self->end_text);
    bytes_unref(&self->whole);
}
