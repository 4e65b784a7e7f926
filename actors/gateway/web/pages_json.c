/* The JSON gateway: gRPC methods over HTTP, with JSON messages. The request core treats these calls like any others:
 * they appear in metrics, are subject to their client's permissions and limits, and are cancelled when the client
 * disconnects. Status codes, headers and error bodies follow grpc-gateway, which etcd uses. */
#include <stdlib.h>

#include "actors/gateway/grpc/grpc_frame.h"
#include "actors/gateway/web/json_methods.h"
#include "actors/gateway/web/pages.h"
#include "base/json_writer.h"
#include "base/utf8.h"
#include "base/xalloc.h"
#include "messages/json/json_message.h"
#include "messages/json/json_scan.h"
#include "messages/limits.h"

static const char json_type[] = "application/json";
static const char line_start[] = "{\"result\":";
static const char line_end[] = "}\n";

typedef struct {
    conn_t conn; /* receives the request core's responses */
    exchange_t *exchange;
    const conn_env_t *env;
    const json_method_t *method;
    uint64_t call;    /* 0 = not started, or finished */
    bool has_begun;   /* the call has been started */
    bool has_all;     /* all request messages have been forwarded */
    json_scan_t scan; /* finds the end of the next request message */
    bytes_t *request; /* a unary call's request, kept to log slow calls */
    uint64_t asked_us;
    bytes_t *answer;        /* a unary call's response */
    json_encoder_t *writer; /* set while a large response is written in pieces */
    size_t unacked_bytes;   /* stream bytes not yet reported with api_call_sent */
    /* A stream's messages wait here until the exchange has capacity, because their JSON is several times as large.
     * `writer` belongs to the first one. */
    bytes_t **waiting;
    size_t waiting_first, waiting_count, waiting_capacity;
    char *end_text; /* not NULL: the stream ends with this status after the waiting messages */
    grpc_code_t end_code;
} json_call_t;

static bool is_stream(const json_call_t *self)
{
    return method_info(self->method->method)->type != RPC_UNARY;
}

static bool has_waiting(const json_call_t *self)
{
    return self->waiting_first < self->waiting_count;
}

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

static void refuse(exchange_t *x, grpc_code_t code, slice_t text)
{
    buf_t body = {0};
    if (code == GRPC_UNAUTHENTICATED) {
        http_fields_add(&x->response_fields, slice_str("WWW-Authenticate"), text);
    }
    write_error(&(json_writer_t){.out = &body}, NULL, code, text);
    exchange_respond(x, http_status(code), json_type, buf_slice(&body));
    buf_deinit(&body);
}

/* ---- responses from the request core, which may arrive during any call into it ---- */

static void end_stream(json_call_t *self, grpc_code_t code, slice_t text)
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

/* Writes as much of the response as the exchange has capacity for. */
static void continue_response(exchange_t *x, json_encoder_t *writer)
{
    if (!json_encoder_continue(writer, exchange_out(x), exchange_capacity(x))) {
        exchange_abort(x);
    } else if (json_encoder_is_done(writer)) {
        exchange_end(x);
    }
}

static void answer(json_call_t *self)
{
    exchange_t *x = self->exchange;
    json_encoder_t writer;
    exchange_begin(x, 200, json_type);
    if (!json_encoder_begin(&writer, exchange_out(x), self->method->response,
                            bytes_slice(self->answer))) {
        exchange_abort(x);
    } else {
        continue_response(x, &writer);
    }
    if (x->ended || x->broken) {
        json_encoder_deinit(&writer);
    } else {
        self->writer = xmemdup(&writer, sizeof writer);
    }
}

static void cancel(json_call_t *self)
{
    uint64_t call = self->call;
    self->call = 0;
    if (call) {
        calls_close(self->env->calls, call);
        api_call_cancel(self->env->api, call);
    }
}

static void end(json_call_t *self, grpc_code_t code, slice_t text)
{
    cancel(self);
    if (has_waiting(self)) {
        if (!self->end_text) {
            self->end_code = code;
            self->end_text = xstrndup(text.data, text.len);
        }
    } else if (is_stream(self)) {
        end_stream(self, code, text);
    } else if (code != GRPC_OK) {
        refuse(self->exchange, code, text);
    } else {
        answer(self);
    }
}

static void write_line(json_call_t *self, slice_t message)
{
    exchange_t *x = self->exchange;
    buf_t *out = exchange_out(x);
    buf_text(out, line_start);
    if (!json_write_message(out, self->method->response, message)) {
        exchange_abort(x);
    }
    buf_text(out, line_end);
}

/* Returns the length of the message's line without keeping its text, or 0 if the message is malformed. */
static size_t measure_line(const json_call_t *self, slice_t message)
{
    json_encoder_t writer;
    buf_t piece = {0};
    size_t bytes = strlen(line_start) + strlen(line_end);
    bool is_ok = json_encoder_begin(&writer, &piece, self->method->response, message);
    while (is_ok && !json_encoder_is_done(&writer)) {
        is_ok = json_encoder_continue(&writer, &piece, LIMIT_HTTP_UNSENT_BYTES);
        bytes += piece.len;
        buf_clear(&piece);
    }
    json_encoder_deinit(&writer);
    buf_deinit(&piece);
    return is_ok ? bytes : 0;
}

/* Writes as much of a large message as the exchange has capacity for. Returns true when the line is complete. */
static bool write_large_line(json_call_t *self, slice_t message)
{
    exchange_t *x = self->exchange;
    bool is_ok = true;
    if (!self->writer) {
        if (exchange_unsent(x) > 0) {
            return false;
        }
        size_t bytes = measure_line(self, message);
        exchange_announce_line(x, bytes);
        exchange_write(x, slice_str(line_start));
        self->writer = xcalloc(1, sizeof *self->writer);
        is_ok = bytes > 0 &&
                json_encoder_begin(self->writer, exchange_out(x), self->method->response, message);
    }
    if (!is_ok || !json_encoder_continue(self->writer, exchange_out(x), exchange_capacity(x))) {
        exchange_abort(x);
        return false;
    }
    if (!json_encoder_is_done(self->writer)) {
        return false;
    }
    exchange_write(x, slice_str(line_end));
    free(self->writer);
    self->writer = NULL;
    return true;
}

static void drop_first_waiting(json_call_t *self)
{
    bytes_unref(&self->waiting[self->waiting_first++]);
    size_t left = self->waiting_count - self->waiting_first;
    if (self->waiting_first >= left) {
        memmove(self->waiting, self->waiting + self->waiting_first, left * sizeof *self->waiting);
        self->waiting_first = 0;
        self->waiting_count = left;
    }
}

static void write_waiting(json_call_t *self)
{
    exchange_t *x = self->exchange;
    while (has_waiting(self) && !x->broken && exchange_capacity(x) > 0) {
        slice_t message = bytes_slice(self->waiting[self->waiting_first]);
        if (message.len <= LIMIT_HTTP_UNSENT_BYTES) {
            write_line(self, message);
        } else if (!write_large_line(self, message)) {
            return;
        }
        self->unacked_bytes += message.len;
        drop_first_waiting(self);
    }
    if (self->end_text && !has_waiting(self) && !x->ended) {
        end_stream(self, self->end_code, slice_str(self->end_text));
    }
}

static void add_line(json_call_t *self, bytes_t **message_p)
{
    exchange_t *x = self->exchange;
    if (!x->status) {
        exchange_chunk_lines(x);
        exchange_begin(x, 200, json_type);
    }
    self->waiting = xgrow(self->waiting, &self->waiting_capacity, self->waiting_count + 1,
                          sizeof *self->waiting);
    self->waiting[self->waiting_count++] = bytes_take(message_p);
    write_waiting(self);
    exchange_wake(x);
}

static void on_message(conn_t *conn, int32_t stream, bytes_t **message_p)
{
    json_call_t *self = (json_call_t *)conn;
    bytes_t *message = bytes_take(message_p);
    (void)stream;
    if (is_stream(self)) {
        add_line(self, &message);
    } else {
        bytes_unref(&self->answer);
        self->answer = message;
    }
}

static void on_finish(conn_t *conn, int32_t stream, grpc_code_t code, const char *text)
{
    json_call_t *self = (json_call_t *)conn;
    (void)stream;
    if (self->request) {
        completed_call_t call = {.method = self->method->method,
                                 .request = bytes_slice(self->request),
                                 .response =
                                     code == GRPC_OK ? bytes_slice(self->answer) : slice(NULL, 0)};
        conn_tell_if_slow(self->env, conn, &call, self->asked_us, self->exchange->now_us);
    }
    calls_close(self->env->calls, self->call);
    self->call = 0;
    end(self, code, slice_str(text));
    exchange_wake(self->exchange);
}

static const conn_ops_t ops = {.message = on_message, .finish = on_finish};

/* ---- the request ---- */

/* Reads the grpc-timeout header. Responds with an error and returns false if it is invalid. */
static bool read_deadline(exchange_t *x, uint64_t *deadline_us)
{
    slice_t timeout = exchange_header(x, "grpc-timeout");
    buf_t text = {0};
    uint64_t timeout_us = 0;
    *deadline_us = DEADLINE_NONE;
    if (timeout.len == 0) {
        return true;
    }
    buf_text(&text, "invalid grpc-timeout: ");
    buf_append(&text, timeout.data, timeout.len);
    buf_t why = {0};
    bool is_ok = grpc_timeout_parse(timeout, &timeout_us, &why) == 0;
    if (!is_ok) {
        refuse(x, GRPC_INVALID_ARGUMENT, buf_slice(&text));
    } else if (timeout_us < DEADLINE_NONE - x->now_us) {
        *deadline_us = x->now_us + timeout_us;
    }
    buf_deinit(&why);
    buf_deinit(&text);
    return is_ok;
}

static bool begin_call(json_call_t *self)
{
    exchange_t *x = self->exchange;
    slice_t version = exchange_header(x, "grpc-metadata-client-api-version");
    uint64_t deadline_us = 0;
    if (!read_deadline(x, &deadline_us)) {
        return false;
    }
    self->has_begun = true;
    self->call = calls_open(self->env->calls, &self->conn, 0);
    if (!self->call) {
        end(self, api_error_code(API_TOO_MANY_REQUESTS),
            slice_str(api_error_text(API_TOO_MANY_REQUESTS)));
        return false;
    }
    slice_t has_leader = exchange_header(x, "grpc-metadata-hasleader");
    api_call_t info = {
        .method = self->method->method,
        .deadline_us = deadline_us,
        .flags = slice_equal(has_leader, slice_str("true")) ? CALL_REQUIRE_LEADER : 0,
        .client_version = version.len && utf8_is_valid(version) ? version : slice(NULL, 0),
        .token = page_token(x),
        .common_name = x->client_name,
        .connection = ((const conn_t *)x->connection)->id};
    api_call_begin(self->env->api, self->call, &info, x->now_us);
    return self->call != 0;
}

static bool is_too_large(json_call_t *self, size_t len)
{
    size_t max = self->env->max_message_bytes;
    buf_t text = {0};
    if (self->method->method == METHOD_NATIVE_RESTORE && max < LIMIT_RESTORE_BYTES) {
        max = LIMIT_RESTORE_BYTES;
    }
    if (len <= max) {
        return false;
    }
    buf_printf(&text, "grpc: received message larger than max (%zu vs. %zu)", len, max);
    end(self, GRPC_RESOURCE_EXHAUSTED, buf_slice(&text));
    buf_deinit(&text);
    return true;
}

/* Forwards one request message, and starts the call if necessary. The call may finish during any of these steps. */
static void forward_message(json_call_t *self, const buf_t *wire)
{
    uint64_t now_us = self->exchange->now_us;
    if (is_too_large(self, wire->len) || (!self->has_begun && !begin_call(self))) {
        return;
    }
    bytes_t *message = buf_bytes(wire);
    if (self->env->slow.report && !is_stream(self)) {
        self->request = bytes_ref(message);
        self->asked_us = now_us;
    }
    if (self->call) {
        api_call_message(self->env->api, self->call, &message, now_us);
    }
    bytes_unref(&message);
}

static void forward_end(json_call_t *self)
{
    self->has_all = true;
    if (self->call) {
        api_call_half_close(self->env->api, self->call, self->exchange->now_us);
    }
}

/* Parses the call's only request message. An empty body is an empty message, and text after the message is ignored. */
static void take_single(json_call_t *self)
{
    exchange_t *x = self->exchange;
    slice_t text = exchange_body(x);
    buf_t wire = {0};
    buf_t error = {0};
    json_read_t rc = json_read_message(&text, self->method->request, &wire, &error);
    if (rc == JSON_READ_MORE || rc == JSON_READ_REFUSED) {
        end(self, GRPC_INVALID_ARGUMENT, buf_slice(&error));
    } else {
        forward_message(self, &wire);
        forward_end(self);
    }
    exchange_consume(x, exchange_body(x).len);
    buf_deinit(&error);
    buf_deinit(&wire);
}

/* Parses and forwards the messages of a client stream as they arrive. */
static void take_stream(json_call_t *self)
{
    exchange_t *x = self->exchange;
    json_read_t rc = JSON_READ;
    while (rc == JSON_READ && !x->ended && !(self->has_begun && !self->call)) {
        slice_t body = exchange_body(x);
        if (!json_scan(&self->scan, body) && !x->has_whole_body) {
            return;
        }
        slice_t text = slice(body.data, self->scan.len);
        buf_t wire = {0};
        buf_t error = {0};
        rc = json_read_message(&text, self->method->request, &wire, &error);
        if (rc == JSON_READ) {
            exchange_consume(x, self->scan.len - text.len);
            self->scan = (json_scan_t){0};
            forward_message(self, &wire);
        } else if (rc != JSON_READ_END) {
            end(self, GRPC_INVALID_ARGUMENT, buf_slice(&error));
        }
        buf_deinit(&error);
        buf_deinit(&wire);
    }
    if (rc == JSON_READ_END && x->has_whole_body && !x->ended) {
        if (self->has_begun || begin_call(self)) {
            forward_end(self);
        }
    }
}

static void take_request(json_call_t *self)
{
    const exchange_t *x = self->exchange;
    if (method_info(self->method->method)->type == RPC_BIDI_STREAM) {
        take_stream(self);
    } else if (x->has_whole_body || (x->is_websocket && json_scan(&self->scan, exchange_body(x)))) {
        take_single(self);
    }
}

/* ---- the route ---- */

static json_call_t *begin(exchange_t *x)
{
    /* /v3beta/ is etcd's older prefix for the same methods. */
    slice_t path = buf_slice(&x->path);
    size_t skip = strlen(slice_starts_with(path, slice_str("/v3beta/")) ? "/v3beta/" : "/v3/");
    const json_method_t *method = json_method_find(slice_skip(path, skip));
    if (!method) {
        refuse(x, GRPC_NOT_FOUND, slice_str("Not Found"));
        return NULL;
    }
    if (!slice_equal(x->method, slice_str("POST"))) {
        refuse(x, GRPC_UNIMPLEMENTED, slice_str("Method Not Allowed"));
        return NULL;
    }
    const pages_t *pages = x->site->context;
    json_call_t *self = xcalloc(1, sizeof *self);
    self->conn = (conn_t){.ops = &ops, .owner = x->owner, .is_inner = true};
    self->exchange = x;
    self->env = pages->env;
    self->method = method;
    x->state = self;
    return self;
}

/* Returns true for calls that may run indefinitely. They are cancelled when the client half-closes its connection, so
 * that no lock is acquired for a client that has left. Go's HTTP server cancels every call in that case. */
static bool may_run_indefinitely(const json_call_t *self)
{
    method_t method = self->method->method;
    return method == METHOD_WATCH || method == METHOD_OBSERVE || method == METHOD_LOCK ||
           method == METHOD_CAMPAIGN;
}

void page_json(exchange_t *x)
{
    json_call_t *self = x->state ? x->state : begin(x);
    if (self && !self->has_all && !x->ended) {
        take_request(self);
    }
    if (self && self->call && x->is_half_closed && may_run_indefinitely(self)) {
        end(self, GRPC_CANCELLED, slice_str("context canceled"));
    }
    /* At shutdown the API ends the calls, but a WebSocket has no call before its first request. */
    if (self && x->is_websocket && x->is_draining && !self->has_begun && !x->ended) {
        end(self, api_error_code(API_STOPPED), slice_str(api_error_text(API_STOPPED)));
    }
    if (self && is_stream(self)) {
        write_waiting(self);
    } else if (self && self->writer && !x->ended && exchange_capacity(x) > 0) {
        continue_response(x, self->writer);
    }
    while (self && self->call && self->unacked_bytes > 0 && exchange_capacity(x) > 0) {
        size_t bytes = self->unacked_bytes;
        self->unacked_bytes = 0;
        api_call_sent(self->env->api, self->call, bytes);
    }
}

void page_json_cleanup(exchange_t *x)
{
    json_call_t *self = x->state;
    if (!self) {
        return;
    }
    cancel(self);
    if (self->writer) {
        json_encoder_deinit(self->writer);
        free(self->writer);
    }
    while (has_waiting(self)) {
        drop_first_waiting(self);
    }
    free(self->waiting);
    free(self->end_text);
    bytes_unref(&self->request);
    bytes_unref(&self->answer);
    free(self);
}
