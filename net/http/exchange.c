#include "net/http/exchange_transport.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "net/http/gzip.h"
#include "net/http/websocket.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

static const char plain_text[] = "text/plain; charset=utf-8";

enum { KEPT_BYTES = 4096 }; /* of an empty buffer, for reuse */

/* ---- lifecycle ---- */

void exchange_init(exchange_t *x, const http_site_t *site, void (*on_wake)(exchange_t *x))
{
    *x = (exchange_t){.site = site, .on_wake = on_wake, .due_us = DEADLINE_NONE};
}

/* Lets the route cancel its pending work, so that nothing writes to a response that has ended. */
static void release_route(exchange_t *x)
{
    const http_route_t *route = x->route;
    x->route = NULL;
    if (route && route->cleanup) {
        route->cleanup(x);
    }
}

void exchange_close(exchange_t *x)
{
    release_route(x);
    buf_t *bufs[] = {&x->path,     &x->line,   &x->fields.text, &x->response_fields.text,
                     &x->body.buf, &x->out.buf};
    byte_queue_clear(&x->body);
    byte_queue_clear(&x->out);
    for (size_t i = 0; i < sizeof bufs / sizeof *bufs; i++) {
        if (bufs[i]->capacity > KEPT_BYTES) {
            buf_deinit(bufs[i]);
        }
        buf_clear(bufs[i]);
    }
    *x = (exchange_t){.site = x->site,
                      .on_wake = x->on_wake,
                      .due_us = DEADLINE_NONE,
                      .path = x->path,
                      .line = x->line,
                      .fields = x->fields,
                      .response_fields = x->response_fields,
                      .body = x->body,
                      .out = x->out};
}

void exchange_deinit(exchange_t *x)
{
    exchange_close(x);
    buf_deinit(&x->path);
    buf_deinit(&x->line);
    http_fields_deinit(&x->fields);
    http_fields_deinit(&x->response_fields);
    byte_queue_deinit(&x->body);
    byte_queue_deinit(&x->out);
}

/* ---- routing ---- */

static const char *const method_names[] = {"GET", "HEAD", "POST", "PUT", "DELETE"};
enum { METHOD_NAMES = sizeof method_names / sizeof *method_names };

static uint32_t method_bit(slice_t method)
{
    unsigned i = 0;
    while (i < METHOD_NAMES && !slice_equal(method, slice_str(method_names[i]))) {
        i++;
    }
    return 1u << i;
}

static bool matches(const http_route_t *route, slice_t path)
{
    slice_t root = slice_str(route->path);
    bool has_more = root.len > 1 && root.data[root.len - 1] == '/';
    return has_more ? slice_starts_with(path, root) : slice_equal(path, root);
}

static const http_route_t *find_route(const exchange_t *x)
{
    for (size_t i = 0; i < x->site->route_count; i++) {
        if (matches(&x->site->routes[i], buf_slice(&x->path))) {
            return &x->site->routes[i];
        }
    }
    return NULL;
}

static void refuse_method(exchange_t *x, uint32_t methods)
{
    buf_t allowed = {0};
    for (unsigned i = 0; i < METHOD_NAMES; i++) {
        if (methods & 1u << i) {
            buf_printf(&allowed, "%s%s", allowed.len ? ", " : "", method_names[i]);
        }
    }
    buf_byte(&allowed, '\0');
    exchange_add_header(x, "Allow", (const char *)allowed.data);
    buf_deinit(&allowed);
    exchange_respond_text(x, 405, "Method Not Allowed");
}

static uint64_t declared_bytes_max(const http_route_t *route)
{
    return route->body_max ? route->body_max : LIMIT_HTTP_IGNORED_BYTES;
}

void exchange_request(exchange_t *x, slice_t method, slice_t target, uint64_t body_bytes,
                      uint64_t now_us)
{
    x->now_us = now_us;
    buf_append(&x->line, method.data, method.len);
    buf_append(&x->line, target.data, target.len);
    x->method = slice(x->line.data, method.len);
    x->body_bytes = body_bytes;
    x->is_head = slice_equal(x->method, slice_str("HEAD"));
    target = slice(x->line.data + method.len, target.len);
    bool is_valid = http_target(target, &x->path, &x->query);
    x->escaped_path = is_valid ? http_target_path(target) : slice(NULL, 0);
    const http_route_t *route = is_valid ? find_route(x) : NULL;
    x->is_websocket = x->is_websocket && route && route->accepts_websocket;
    /* a WebSocket has the permissions of a POST */
    x->method = x->is_websocket ? slice_str("POST") : x->method;
    x->site->filter(x);
    if (x->status) {
        return;
    }
    if (!is_valid) {
        exchange_respond_text(x, 400, "400 Bad Request");
    } else if (!route) {
        exchange_not_found(x);
    } else if (!(route->methods & method_bit(x->method))) {
        refuse_method(x, route->methods);
    } else if (body_bytes > declared_bytes_max(route)) {
        exchange_fail_too_large(x, declared_bytes_max(route));
    } else {
        x->route = route;
        x->woken = true;
    }
}

void exchange_fail(exchange_t *x, int status, const char *text)
{
    release_route(x);
    x->failure = status;
    (void)snprintf(x->failure_text, sizeof x->failure_text, "%s", text);
    byte_queue_deinit(&x->body);
    if (x->status) {
        exchange_abort(x);
    } else {
        exchange_respond_text(x, status, text);
    }
}

void exchange_fail_too_large(exchange_t *x, uint64_t bytes_max)
{
    char text[sizeof x->failure_text];
    (void)snprintf(text, sizeof text,
                   "413 Request Entity Too Large: the limit is %" PRIu64 " bytes", bytes_max);
    exchange_fail(x, 413, text);
}

/* ---- the request ---- */

slice_t exchange_header(const exchange_t *x, const char *name)
{
    return http_fields_first(&x->fields, name);
}

slice_t exchange_subpath(const exchange_t *x)
{
    return slice_skip(buf_slice(&x->path), strlen(x->route->path));
}

slice_t exchange_basic(const exchange_t *x)
{
    const slice_t scheme = slice_str("Basic ");
    slice_t header = exchange_header(x, "authorization");
    return slice_starts_with(header, scheme) ? slice_skip(header, scheme.len) : slice(NULL, 0);
}

slice_t exchange_token(const exchange_t *x)
{
    static const char bearer[] = "Bearer ";
    const slice_t scheme = slice(bearer, sizeof bearer - 1);
    slice_t token = exchange_header(x, "grpc-metadata-token");
    token = token.len || exchange_basic(x).data ? token : exchange_header(x, "authorization");
    token = token.len || !x->is_websocket ? token : websocket_token(&x->fields);
    if (slice_starts_with(token, scheme)) {
        token = slice_skip(token, scheme.len);
    }
    return token.len ? token : slice(NULL, 0);
}

slice_t exchange_body(const exchange_t *x)
{
    return byte_queue_slice(&x->body);
}

void exchange_consume(exchange_t *x, size_t len)
{
    byte_queue_take(&x->body, len);
    /* A large request may wait long for its response, and must not keep its text meanwhile. */
    slice_t rest = exchange_body(x);
    if (rest.len <= KEPT_BYTES && x->body.buf.capacity > KEPT_BYTES) {
        byte_queue_t old = x->body;
        x->body = (byte_queue_t){0};
        byte_queue_append(&x->body, rest.data, rest.len);
        byte_queue_deinit(&old);
    }
}

bool exchange_wants_body(const exchange_t *x)
{
    return x->route && x->route->body_max > 0 && !x->ended && !x->broken && !x->has_whole_body;
}

/* buf_reserve() would round the size up to a power of two. */
void exchange_reserve_body(exchange_t *x)
{
    buf_t *body = &x->body.buf;
    if (x->body_bytes > body->capacity && !x->status) {
        body->capacity = (size_t)x->body_bytes;
        body->data = xrealloc(body->data, body->capacity);
    }
}

void exchange_feed(exchange_t *x, slice_t piece)
{
    if (!exchange_wants_body(x)) {
        return;
    }
    if (piece.len <= x->route->body_max - byte_queue_len(&x->body)) {
        byte_queue_append(&x->body, piece.data, piece.len);
        x->woken = true;
    } else {
        exchange_fail_too_large(x, x->route->body_max);
    }
}

void exchange_feed_end(exchange_t *x)
{
    x->woken = x->woken || exchange_wants_body(x);
    x->has_whole_body = true;
}

/* ---- the response ---- */

void exchange_add_header(exchange_t *x, const char *name, const char *value)
{
    assert(!x->status);
    http_fields_add(&x->response_fields, slice_str(name), slice_str(value));
}

void exchange_allow_gzip(exchange_t *x)
{
    x->may_gzip = true;
}

void exchange_chunk_lines(exchange_t *x)
{
    x->chunks_lines = true;
}

void exchange_announce_line(exchange_t *x, size_t bytes)
{
    assert(exchange_unsent(x) == 0);
    x->line_bytes = bytes;
    x->is_line_begun = false;
}

void exchange_begin(exchange_t *x, int status, const char *type)
{
    assert(!x->status);
    x->status = status;
    x->type = type;
}

buf_t *exchange_out(exchange_t *x)
{
    assert(x->status);
    assert(!x->ended);
    return byte_queue_end(&x->out);
}

void exchange_write(exchange_t *x, slice_t piece)
{
    buf_append(exchange_out(x), piece.data, piece.len);
}

void exchange_end(exchange_t *x)
{
    assert(x->status);
    x->ended = true;
}

void exchange_abort(exchange_t *x)
{
    x->broken = true;
}

void exchange_respond(exchange_t *x, int status, const char *type, slice_t body)
{
    exchange_begin(x, status, type);
    byte_queue_append(&x->out, body.data, body.len);
    exchange_end(x);
}

void exchange_respond_text(exchange_t *x, int status, const char *text)
{
    exchange_add_header(x, "X-Content-Type-Options", "nosniff");
    exchange_begin(x, status, plain_text);
    byte_queue_append(&x->out, text, strlen(text));
    byte_queue_append(&x->out, "\n", 1);
    exchange_end(x);
}

void exchange_not_found(exchange_t *x)
{
    exchange_respond_text(x, 404, "404 page not found");
}

void exchange_redirect(exchange_t *x, slice_t path)
{
    buf_t location = {0};
    http_location(path, x->query, &location);
    http_fields_add(&x->response_fields, slice_str("Location"), buf_slice(&location));
    buf_deinit(&location);
    exchange_respond(x, 307, NULL, slice("", 0));
}

size_t exchange_unsent(const exchange_t *x)
{
    return byte_queue_len(&x->out) + x->buffered_bytes;
}

size_t exchange_capacity(const exchange_t *x)
{
    size_t unsent = exchange_unsent(x);
    size_t most = LIMIT_HTTP_UNSENT_BYTES / (x->is_memory_tight ? 8 : 1);
    return unsent < most ? most - unsent : 0;
}

void exchange_sent(exchange_t *x, size_t before)
{
    const size_t low_bytes = LIMIT_HTTP_UNSENT_BYTES / 2;
    size_t after = exchange_unsent(x);
    if (!x->ended && (after == 0 || (after < low_bytes && before >= low_bytes))) {
        exchange_wake(x);
    }
}

/* ---- response headers ---- */

/* Writes two decimal digits. printf would account for a tenth of the cost of a response. */
static void set_digits(char *text, int value)
{
    text[0] = (char)('0' + value / 10 % 10);
    text[1] = (char)('0' + value % 10);
}

/* Mon, 02 Jan 2006 15:04:05 GMT */
static void add_date(exchange_t *x)
{
    static const char *const days[] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
    static const char *const months[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                         "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    time_t seconds = (time_t)x->site->unix_seconds(x->site->clock);
    struct tm at = {0};
    char text[] = "Mon, 02 Jan 2006 15:04:05 GMT";
    (void)gmtime_r(&seconds, &at);
    memcpy(text, days[at.tm_wday], 3);
    memcpy(text + 8, months[at.tm_mon], 3);
    set_digits(text + 5, at.tm_mday);
    set_digits(text + 12, (at.tm_year + 1900) / 100);
    set_digits(text + 14, at.tm_year);
    set_digits(text + 17, at.tm_hour);
    set_digits(text + 20, at.tm_min);
    set_digits(text + 23, at.tm_sec);
    http_fields_add(&x->response_fields, slice_str("Date"), slice_str(text));
}

static void add_length(exchange_t *x)
{
    buf_t text = {0};
    buf_number(&text, byte_queue_len(&x->out));
    http_fields_add(&x->response_fields, slice_str("Content-Length"), buf_slice(&text));
    buf_deinit(&text);
}

static void compress_body(exchange_t *x)
{
    buf_t compressed = {0};
    http_fields_add(&x->response_fields, slice_str("Vary"), slice_str("Accept-Encoding"));
    if (http_accepts_gzip(&x->fields) && gzip_text(&compressed, byte_queue_slice(&x->out))) {
        http_fields_add(&x->response_fields, slice_str("Content-Encoding"), slice_str("gzip"));
        byte_queue_clear(&x->out);
        byte_queue_append(&x->out, compressed.data, compressed.len);
    }
    buf_deinit(&compressed);
}

static bool has_no_content(const exchange_t *x)
{
    return x->status == 204 || x->status == 304;
}

bool exchange_has_no_body(const exchange_t *x)
{
    return x->is_head || has_no_content(x);
}

bool exchange_finish_headers(exchange_t *x)
{
    bool is_whole = x->ended;
    if (x->may_gzip && is_whole) {
        compress_body(x);
    }
    if (x->type) {
        http_fields_add(&x->response_fields, slice_str("Content-Type"), slice_str(x->type));
    }
    if (x->site->unix_seconds) {
        add_date(x);
    }
    if (is_whole && !has_no_content(x)) {
        add_length(x);
    }
    if (exchange_has_no_body(x)) {
        byte_queue_clear(&x->out);
        x->ended = true;
    }
    return is_whole;
}

/* ---- time ---- */

void exchange_wake(exchange_t *x)
{
    x->woken = true;
    x->on_wake(x);
}

void exchange_yield(exchange_t *x)
{
    x->has_yielded = true;
}

void exchange_set_timer(exchange_t *x, uint64_t at_us)
{
    x->due_us = at_us;
}

void exchange_half_close(exchange_t *x)
{
    x->is_half_closed = true;
    exchange_wake(x);
}

void exchange_drain(exchange_t *x)
{
    x->is_draining = true;
    exchange_wake(x);
}

bool exchange_run(exchange_t *x, uint64_t now_us)
{
    bool has_called = false;
    x->now_us = now_us;
    if (x->due_us <= now_us) {
        x->due_us = DEADLINE_NONE;
        x->woken = true;
    }
    while (x->woken && x->route && !x->ended && !x->broken) {
        x->woken = false;
        x->route->step(x);
        has_called = true;
    }
    x->woken = false;
    if (x->has_yielded) {
        x->has_yielded = false;
        exchange_wake(x);
    }
    return has_called;
}
