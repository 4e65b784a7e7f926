/* Exchanges over HTTP/1.1 and HTTP/2: a route sees the same request, and its response arrives whole, however slow the
 * client is. A client may disconnect at any time. fake_api.h replaces the request core. */
#include <stdio.h>

#include "net/http/http1_chunks.h"
#include "base/prng.h"
#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/h2_peer.h"
#include "tests/support/http_routes.h"
#include "tests/support/test.h"

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    pages_t pages;
    conn_t *conn;
    h2_peer_t *peer; /* NULL = HTTP/1.1 */
    buf_t text;      /* HTTP/1.1: all output so far */
    uint64_t now_us;
} rig_t;

/* ---- the rig ---- */

static void metrics_text_fake(void *context, buf_t *out)
{
    (void)context;
    for (int i = 0; i < 100; i++) {
        buf_printf(out, "some_metric_%d 1\n", i);
    }
}

static uint64_t date_fake(void *context)
{
    (void)context;
    return 1136214245;
}

static rig_t *rig_new(bool is_http2, uint32_t window)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    http_pages_t texts = {.metrics_text = metrics_text_fake, .unix_seconds = date_fake};
    rig->env = (conn_env_t){.api = &rig->api,
                            .calls = calls_new(),
                            .metrics = &rig->metrics,
                            .max_message_bytes = 100000,
                            .max_concurrent_streams = 1000,
                            .keepalive_timeout_us = 20000000};
    rig->api.sink = calls_sink(rig->env.calls);
    rig->api.status = (api_status_t){.serving = true, .leader = 7};
    rig->now_us = 1000000;
    pages_init(&rig->pages, PAGES_ALL, &rig->env, &texts);
    add_test_routes(&rig->pages);
    memset(&seen, 0, sizeof seen);
    if (is_http2) {
        rig->conn = h2_conn_new(&rig->env, &rig->pages.site, rig->now_us);
        rig->peer = h2_peer_new(rig->conn, window);
        h2_peer_pump(rig->peer);
    } else {
        rig->conn = http1_conn_new(&rig->env, &rig->pages.site, rig->now_us);
    }
    return rig;
}

static void rig_destroy(rig_t *rig)
{
    rig->conn->ops->destroy(&rig->conn);
    assert_int_equal(fake_forgotten_calls(&rig->api), 0);
    assert_true(intake_charged_bytes(calls_intake(rig->env.calls)) ==
                0); /* everything was refunded */
    assert_int_equal(calls_dirty(rig->env.calls), 0);
    if (rig->peer) {
        h2_peer_destroy(&rig->peer);
    }
    fake_clear(&rig->api);
    calls_destroy(&rig->env.calls);
    buf_deinit(&rig->text);
    free(rig);
}

/* ---- the HTTP/1.1 client ---- */

static void collect(rig_t *rig)
{
    const conn_ops_t *ops = rig->conn->ops;
    for (slice_t out = ops->output(rig->conn, rig->now_us); out.len > 0;
         out = ops->output(rig->conn, rig->now_us)) {
        buf_append(&rig->text, out.data, out.len);
        ops->written(rig->conn, out.len);
    }
}

static void feed(rig_t *rig, const char *text)
{
    assert_int_equal(rig->conn->ops->input(rig->conn, slice_str(text), rig->now_us), 0);
    collect(rig);
}

/* The parts of a response that must be equal in both versions. */
typedef struct {
    int status;
    buf_t fields; /* lines "name: value", names in lower case */
    buf_t body;
    bool is_whole;
} answer_t;

static void answer_deinit(answer_t *self)
{
    buf_deinit(&self->fields);
    buf_deinit(&self->body);
}

static bool is_hop_by_hop(slice_t line)
{
    return slice_starts_with(line, slice_str("connection:")) ||
           slice_starts_with(line, slice_str("transfer-encoding:"));
}

static void add_body(answer_t *answer, slice_t rest, bool is_chunked)
{
    http1_chunks_t chunks = {0};
    slice_t piece;
    if (!is_chunked) {
        buf_append(&answer->body, rest.data, rest.len);
        answer->is_whole = true;
        return;
    }
    while (http1_chunks_next(&chunks, &rest, &piece) == CHUNKS_DATA) {
        buf_append(&answer->body, piece.data, piece.len);
    }
    answer->is_whole = http1_chunks_next(&chunks, &rest, &piece) == CHUNKS_END;
}

/* rig->text must hold exactly one response. */
static answer_t read_answer(const rig_t *rig)
{
    answer_t answer = {0};
    slice_t rest = buf_slice(&rig->text);
    bool is_chunked = false;
    if (rest.len < 12) {
        fail_msg("no answer");
    }
    answer.status = atoi((const char *)rest.data + 9);
    for (bool is_first = true;; is_first = false) {
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        assert_non_null(end);
        size_t len = (size_t)(end - rest.data);
        buf_t line = {0};
        buf_append(&line, rest.data, len - 1);
        for (size_t i = 0; i < line.len && line.data[i] != ':'; i++) {
            line.data[i] = http_lower(line.data[i]);
        }
        rest = slice_skip(rest, len + 1);
        is_chunked = is_chunked || slice_starts_with(buf_slice(&line), slice_str("transfer-"));
        if (line.len && !is_first && !is_hop_by_hop(buf_slice(&line))) {
            buf_append(&answer.fields, line.data, line.len);
            buf_text(&answer.fields, "\n");
        }
        bool is_end = line.len == 0;
        buf_deinit(&line);
        if (is_end) {
            break;
        }
    }
    add_body(&answer, rest, is_chunked);
    return answer;
}

static answer_t stream_answer(const peer_stream_t *stream)
{
    answer_t answer = {.status = atoi(stream->http_status),
                       .is_whole = stream->closed && stream->error == 0};
    slice_t fields = buf_slice(&stream->fields);
    size_t skip = strlen(":status: 200\n");
    if (fields.len < skip) {
        fail_msg("no answer over HTTP/2: reset with %u", stream->error);
    }
    buf_append(&answer.fields, fields.data + skip, fields.len - skip);
    buf_append(&answer.body, stream->body.data, stream->body.len);
    return answer;
}

/* ---- both versions ---- */

typedef struct {
    const char *method, *target, *name, *value; /* and one header field */
    slice_t body;
    bool has_body;
} request_t;

static answer_t ask_http1(rig_t *rig, const request_t *request, size_t chunk)
{
    buf_t text = {0};
    buf_clear(&rig->text);
    buf_printf(&text, "%s %s HTTP/1.1\r\nHost: h\r\n%s: %s\r\n", request->method, request->target,
               request->name, request->value);
    if (request->has_body && !chunk) {
        buf_printf(&text, "Content-Length: %zu\r\n\r\n", request->body.len);
        buf_append(&text, request->body.data, request->body.len);
    } else if (request->has_body) {
        buf_text(&text, "Transfer-Encoding: chunked\r\n\r\n");
        for (size_t at = 0; at < request->body.len; at += chunk) {
            size_t left = request->body.len - at;
            size_t len = left < chunk ? left : chunk;
            buf_printf(&text, "%zx\r\n", len);
            buf_append(&text, request->body.data + at, len);
            buf_text(&text, "\r\n");
        }
        buf_text(&text, "0\r\n\r\n");
    } else {
        buf_text(&text, "\r\n");
    }
    size_t piece = chunk ? chunk : text.len;
    for (size_t at = 0; at < text.len; at += piece) {
        size_t left = text.len - at;
        slice_t bytes = slice(text.data + at, left < piece ? left : piece);
        assert_int_equal(rig->conn->ops->input(rig->conn, bytes, rig->now_us), 0);
        collect(rig);
    }
    buf_deinit(&text);
    return read_answer(rig);
}

static peer_stream_t *begin_http2(rig_t *rig, const request_t *request)
{
    const char *pairs[] = {
        ":method", request->method, ":scheme",     "http",         ":authority", "h",
        ":path",   request->target, request->name, request->value, NULL};
    peer_stream_t *stream = h2_peer_headers(rig->peer, pairs, !request->has_body);
    if (request->has_body) {
        h2_peer_data(rig->peer, stream, request->body.data, request->body.len, true);
    }
    h2_peer_pump(rig->peer);
    return stream;
}

static answer_t ask_http2(rig_t *rig, const request_t *request, size_t chunk)
{
    rig->peer->chunk_bytes = chunk;
    return stream_answer(begin_http2(rig, request));
}

static void assert_same(const answer_t *a, const answer_t *b, const request_t *request)
{
    if (a->status != b->status || !slice_equal(buf_slice(&a->fields), buf_slice(&b->fields)) ||
        !slice_equal(buf_slice(&a->body), buf_slice(&b->body)) || a->is_whole != b->is_whole) {
        fail_msg("%s %s %s: %s\n%d %.*s\n%.*s\n---- HTTP/2:\n%d %.*s\n%.*s", request->method,
                 request->target, request->name, request->value, a->status, (int)a->fields.len,
                 (const char *)a->fields.data, (int)a->body.len, (const char *)a->body.data,
                 b->status, (int)b->fields.len, (const char *)b->fields.data, (int)b->body.len,
                 (const char *)b->body.data);
    }
}

TEST(both_versions_give_the_same_answers)
{
    (void)state;
    static const char *const methods[] = {"GET", "GET", "POST", "HEAD", "PUT", "OPTIONS", "PATCH"};
    static const char *const targets[] = {"/",
                                          "/health",
                                          "/livez?verbose",
                                          "/readyz/non_learner",
                                          "/readyz/none",
                                          "/version",
                                          "/metrics",
                                          "/debug/vars",
                                          "/echo/a%20b?c=%64",
                                          "/echo/%zz",
                                          "/v3/kv/range",
                                          "/health?exclude=NOSPACE&serializable=true"};
    static const char *const fields[][2] = {{"accept-encoding", "gzip"},
                                            {"accept-encoding", "br"},
                                            {"cookie", "a=b; c=d"},
                                            {"authorization", "Bearer x"},
                                            {"content-type", "application/json"}};
    static uint8_t body[ECHO_MAX + 1000];
    rig_t *rigs[] = {rig_new(false, 0), rig_new(true, 1u << 30)};
    prng_t prng = {.state = 7};
    for (int i = 0; i < 400; i++) {
        size_t f = prng_below(&prng, sizeof fields / sizeof *fields);
        uint64_t len =
            prng_below(&prng, 20) ? prng_below(&prng, 900) : prng_below(&prng, sizeof body);
        request_t request = {.method = methods[prng_below(&prng, sizeof methods / sizeof *methods)],
                             .target = targets[prng_below(&prng, sizeof targets / sizeof *targets)],
                             .name = fields[f][0],
                             .value = fields[f][1],
                             .has_body = prng_below(&prng, 2)};
        if (request.has_body) {
            memset(body, (int)('a' + i % 26), len);
            request.body = slice(body, len);
        }
        size_t chunk = prng_below(&prng, 2) ? 0 : len / 7 + 1 + prng_below(&prng, 30);
        answer_t first = ask_http1(rigs[0], &request, chunk);
        answer_t second = ask_http2(rigs[1], &request, chunk);
        assert_same(&first, &second, &request);
        answer_deinit(&first);
        answer_deinit(&second);
        buf_byte(&rigs[0]->text, '\0');
        if (request.body.len > LIMIT_HTTP_IGNORED_BYTES ||
            strstr((const char *)rigs[0]->text.data, "\r\nConnection: close\r\n")) {
            rig_destroy(rigs[0]);
            rigs[0] = rig_new(false, 0);
        }
    }
    rig_destroy(rigs[0]);
    rig_destroy(rigs[1]);
}

TEST(a_route_sees_the_same_request)
{
    (void)state;
    rig_t *rig = rig_new(true, 0);
    const char *pairs[] = {":method",       "POST",       ":scheme",       "https", ":path",
                           "/echo/%41?q=1", ":authority", "a.example",     "host",  "b.example",
                           "cookie",        "a=1",        "authorization", "t",     "cookie",
                           "b=2",           NULL};
    peer_stream_t *stream = h2_peer_headers(rig->peer, pairs, false);
    h2_peer_data(rig->peer, stream, "body", 4, true);
    h2_peer_pump(rig->peer);
    const char expected[] = "POST /echo/A?q=1 a.example a=1; b=2 t \nbody";
    assert_int_equal(stream->body.len, strlen(expected));
    assert_memory_equal(stream->body.data, expected, strlen(expected));
    rig_destroy(rig);
}

static uint64_t filtered_us;

static void note_time(exchange_t *x)
{
    filtered_us = x->now_us;
}

/* The filter checks tokens, whose expiry depends on the time. */
TEST(the_filter_knows_the_time_of_each_request)
{
    (void)state;
    rig_t *rig = rig_new(false, 0);
    rig->pages.site.filter = note_time;
    const char *const requests[] = {"GET /version HTTP/1.1\r\nHost: h\r\n\r\n",
                                    "GET /health HTTP/1.1\r\nHost: h\r\n\r\n"};
    for (size_t i = 0; i < 2; i++) {
        rig->now_us += 1000;
        feed(rig, requests[i]);
        assert_int_equal(filtered_us, rig->now_us);
    }
    rig_destroy(rig);

    rig = rig_new(true, 0);
    rig->pages.site.filter = note_time;
    rig->peer->now_us += 5000;
    (void)begin_http2(rig, &(request_t){"GET", "/version", "x", "y", slice("", 0), false});
    assert_int_equal(filtered_us, rig->peer->now_us);
    rig_destroy(rig);
}

static void require_login(exchange_t *x)
{
    exchange_respond_text(x, 401, "log in");
}

TEST(oversized_headers_get_431_before_any_other_check)
{
    (void)state;
    static char value[LIMIT_HEADER_LIST_BYTES + 1];
    memset(value, 'v', LIMIT_HEADER_LIST_BYTES);
    for (int is_http2 = 0; is_http2 <= 1; is_http2++) {
        for (int fits = 0; fits <= 1; fits++) {
            rig_t *rig = rig_new(is_http2, 1u << 20);
            rig->pages.site.filter = require_login;
            request_t request = {"POST", "/v3/kv/put", "x", &value[fits ? 300 : 0], slice_str("{}"), true};
            answer_t answer = is_http2 ? ask_http2(rig, &request, 0) : ask_http1(rig, &request, 0);
            assert_int_equal(answer.status, fits ? 401 : 431);
            assert_true(answer.is_whole);
            char *text = buf_take_text(&answer.body);
            assert_true(fits || strstr(text, "64 fields and 16 KiB"));
            free(text);
            answer_deinit(&answer);
            rig_destroy(rig);
        }
    }
}

TEST(an_oversized_header_block_is_read_only_within_a_bound)
{
    (void)state;
    /* With the overhead of each field, these exceed 64 KiB. nghttp2 would not send much more. */
    enum { FIELDS = 120, VALUE_BYTES = 520 };
    static char value[VALUE_BYTES + 1];
    memset(value, 'v', VALUE_BYTES);
    const char *pairs[8 + 2 * FIELDS + 1] = {":method", "GET", ":scheme", "http", ":authority", "h", ":path", "/"};
    for (int i = 0; i < FIELDS; i++) {
        pairs[8 + 2 * i] = "x";
        pairs[9 + 2 * i] = value;
    }
    rig_t *rig = rig_new(true, 1u << 20);
    const peer_stream_t *stream = h2_peer_headers(rig->peer, pairs, true);
    h2_peer_pump(rig->peer);
    assert_int_equal(stream->error, NGHTTP2_FRAME_SIZE_ERROR);
    rig_destroy(rig);
}

/* This holds with and without a declared length. */
TEST(large_bodies_are_refused)
{
    (void)state;
    static uint8_t body[ECHO_MAX + 1];
    for (int i = 0; i < 6; i++) {
        rig_t *rig = rig_new(i % 2, 1u << 20);
        request_t request = {"POST", "/echo/", "x", "y", slice(body, ECHO_MAX + i / 4), true};
        answer_t answer =
            i % 2 ? ask_http2(rig, &request, 0) : ask_http1(rig, &request, i % 4 < 2 ? 0 : 3000);
        assert_int_equal(answer.status, i < 4 ? 200 : 413);
        assert_true(i < 4 || memmem(answer.body.data, answer.body.len, "the limit is ", 13));
        answer_deinit(&answer);
        rig_destroy(rig);
    }
}

TEST(expect_continue_is_honoured)
{
    (void)state;
    rig_t *rig = rig_new(false, 0);
    feed(rig,
         "POST /echo/ HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n");
    buf_byte(&rig->text, 0);
    assert_string_equal((const char *)rig->text.data, "HTTP/1.1 100 Continue\r\n\r\n");
    buf_clear(&rig->text);
    feed(rig, "ab");
    buf_byte(&rig->text, 0);
    assert_non_null(strstr((const char *)rig->text.data, "\nab"));
    assert_null(strstr((const char *)rig->text.data, "Connection: close"));
    rig_destroy(rig);
    rig = rig_new(true, 0);
    const char *pairs[] = {":method",    "POST", ":scheme", "http",         ":path", "/echo/",
                           ":authority", "h",    "expect",  "100-continue", NULL};
    peer_stream_t *stream = h2_peer_headers(rig->peer, pairs, false);
    h2_peer_pump(rig->peer);
    assert_string_equal(stream->http_status, "100");
    h2_peer_data(rig->peer, stream, "ab", 2, true);
    h2_peer_pump(rig->peer);
    assert_string_equal(stream->http_status, "200");
    rig_destroy(rig);
}

/* ---- streaming responses ---- */

static void assert_streamed(const buf_t *body)
{
    assert_int_equal(body->len, STREAM_BYTES);
    for (size_t i = 0; i < STREAM_BYTES; i += 1000) {
        assert_int_equal(body->data[i], letter(i));
    }
}

TEST(a_long_answer_waits_for_its_client)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        rig_t *rig = rig_new(i, 100000);
        request_t request = {"GET", "/stream", "x", "y", slice("", 0), false};
        answer_t answer = i ? ask_http2(rig, &request, 0) : ask_http1(rig, &request, 0);
        assert_true(answer.is_whole);
        assert_streamed(&answer.body);
        assert_true(seen.most_unsent < LIMIT_HTTP_UNSENT_BYTES + 1000);
        assert_true(seen.steps > 5);
        answer_deinit(&answer);
        rig_destroy(rig);
        assert_int_equal(seen.forgotten, 1);
    }
}

TEST(a_client_that_does_not_read_costs_little)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        rig_t *rig = rig_new(i, 1u << 30);
        if (i) {
            rig->peer->deaf = true;
            begin_http2(rig, &(request_t){"GET", "/stream", "x", "y", slice("", 0), false});
        } else {
            const char text[] = "GET /stream HTTP/1.1\r\nHost: x\r\n\r\n";
            rig->conn->ops->input(rig->conn, slice_str(text), rig->now_us);
        }
        for (int k = 0; k < 20; k++) {
            (void)rig->conn->ops->output(rig->conn, rig->now_us);
        }
        assert_true(seen.written <= 2 * LIMIT_HTTP_UNSENT_BYTES + LIMIT_OUTPUT_BYTES);
        assert_int_equal(seen.forgotten, 0);
        rig->now_us = rig->conn->ops->deadline(rig->conn);
        assert_true(rig->now_us <= 1000000 + LIMIT_HTTP1_STALL_US);
        rig->conn->ops->timeout(rig->conn, rig->now_us);
        assert_true(rig->conn->ops->finished(rig->conn));
        rig_destroy(rig);
        assert_int_equal(seen.forgotten, 1);
    }
}

TEST(a_broken_answer_is_seen)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        rig_t *rig = rig_new(i, 1u << 30);
        request_t request = {"GET", "/stream?break", "x", "y", slice("", 0), false};
        answer_t answer = i ? ask_http2(rig, &request, 0) : ask_http1(rig, &request, 0);
        assert_int_equal(answer.status, 200);
        assert_false(answer.is_whole);
        answer_deinit(&answer);
        rig_destroy(rig);
    }
}

static void pump(rig_t *rig)
{
    if (rig->peer) {
        h2_peer_pump(rig->peer);
    } else {
        collect(rig);
    }
}

static void pass(rig_t *rig, uint64_t us)
{
    rig->now_us += us;
    assert_true(rig->conn->ops->deadline(rig->conn) <= rig->now_us);
    rig->conn->ops->timeout(rig->conn, rig->now_us);
    if (rig->peer) {
        rig->peer->now_us = rig->now_us;
    }
    pump(rig);
}

TEST(timers_and_shutdown_wake_a_route)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        rig_t *rig = rig_new(i, 0);
        request_t request = {"GET", "/tick", "x", "y", slice("", 0), false};
        peer_stream_t *stream = NULL;
        if (i) {
            stream = begin_http2(rig, &request);
        } else {
            answer_t answer = ask_http1(rig, &request, 0);
            answer_deinit(&answer);
        }
        pass(rig, 1000000);
        pass(rig, 1000000);
        while (calls_take_dirty(rig->env.calls)) {
        }
        exchange_wake(seen.last); /* as a response from the request core would */
        assert_ptr_equal(calls_take_dirty(rig->env.calls), rig->conn);
        rig->conn->ops->drain(rig->conn);
        pump(rig);
        answer_t answer = i ? stream_answer(stream) : read_answer(rig);
        assert_true(answer.is_whole);
        assert_int_equal(answer.body.len, 16);
        answer_deinit(&answer);
        rig_destroy(rig);
        assert_int_equal(seen.forgotten, 1);
    }
}

/* An HTTP/1.0 stream ends when the connection closes. A HEAD request gets its headers immediately. */
TEST(streams_work_for_http_1_0_and_head)
{
    (void)state;
    rig_t *rig = rig_new(false, 0);
    feed(rig, "HEAD /tick HTTP/1.1\r\nHost: x\r\n\r\n");
    buf_byte(&rig->text, 0);
    assert_non_null(strstr((const char *)rig->text.data, "text/event-stream\r\n"));
    assert_int_equal(seen.forgotten, 1);
    buf_clear(&rig->text);
    feed(rig, "GET /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    answer_t answer = read_answer(rig);
    assert_streamed(&answer.body);
    assert_true(rig->conn->ops->finished(rig->conn));
    answer_deinit(&answer);
    rig_destroy(rig);
}

/* ---- slow requests ---- */

TEST(a_missing_body_times_out)
{
    (void)state;
    rig_t *rig = rig_new(false, 0);
    feed(rig, "POST /echo/ HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n123");
    pass(rig, LIMIT_REQUEST_US);
    answer_t answer = read_answer(rig);
    assert_int_equal(answer.status, 408);
    answer_deinit(&answer);
    rig_destroy(rig);
    rig = rig_new(true, 0);
    const char *pairs[] = {":method", "POST",       ":scheme", "http", ":path",
                           "/echo/",  ":authority", "h",       NULL};
    peer_stream_t *stream = h2_peer_headers(rig->peer, pairs, false);
    h2_peer_data(rig->peer, stream, "123", 3, false);
    h2_peer_pump(rig->peer);
    pass(rig, LIMIT_REQUEST_US);
    assert_string_equal(stream->http_status, "408");
    pass(rig, LIMIT_REQUEST_US); /* the client may keep sending for this long */
    assert_true(stream->closed);
    rig_destroy(rig);
}

TEST(a_bidirectional_exchange_does_not_time_out)
{
    (void)state;
    rig_t *rig = rig_new(false, 0);
    feed(rig, "POST /parrot HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n");
    for (int i = 0; i < 10; i++) {
        rig->now_us += LIMIT_REQUEST_US;
        assert_true(rig->conn->ops->deadline(rig->conn) > rig->now_us);
        feed(rig, "1\r\nb\r\n");
    }
    feed(rig, "0\r\n\r\n");
    answer_t answer = read_answer(rig);
    assert_true(answer.is_whole);
    assert_int_equal(answer.body.len, 11);
    answer_deinit(&answer);
    rig_destroy(rig);
}

/* ---- calls of the request core ---- */

/* An example route that writes a stream of the request core as lines. */
typedef struct {
    api_t *api;
    local_call_t call;
    size_t unacked_bytes; /* message bytes, as the request core counts them */
    bool has_ended;
} lines_t;

static void on_message(void *context, bytes_t **message_p)
{
    exchange_t *x = context;
    lines_t *self = x->state;
    self->unacked_bytes += bytes_len(*message_p);
    exchange_write(x, bytes_slice(*message_p));
    bytes_unref(message_p);
    exchange_write(x, slice_str("\n"));
    exchange_wake(x);
}

static void on_finish(void *context, grpc_code_t code, const char *text)
{
    exchange_t *x = context;
    (void)code;
    (void)text;
    ((lines_t *)x->state)->has_ended = true;
    exchange_wake(x);
}

static void lines(exchange_t *x)
{
    const pages_t *pages = x->site->context;
    lines_t *self = x->state;
    if (!self) {
        self = x->state = xcalloc(1, sizeof *self);
        self->api = pages->env->api;
        self->call = (local_call_t){.context = x, .take = on_message, .finish = on_finish};
        exchange_begin(x, 200, "application/json");
        local_call_begin(&self->call, self->api, METHOD_WATCH, x->now_us);
    }
    if (self->has_ended) {
        exchange_end(x);
    } else if (self->unacked_bytes > 0 && exchange_unsent(x) == 0) {
        api_call_sent(self->api, self->call.id, self->unacked_bytes);
        self->unacked_bytes = 0;
    }
}

static void cleanup_lines(exchange_t *x)
{
    lines_t *self = x->state;
    if (self) {
        local_call_cancel(&self->call, self->api);
    }
    free(self);
}

TEST(a_stream_of_the_request_core_is_forwarded_to_its_end)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        rig_t *rig = rig_new(i % 2, 0);
        rig->pages.routes[rig->pages.site.route_count++] = (http_route_t){
            .path = "/lines", .methods = HTTP_ANY, .step = lines, .cleanup = cleanup_lines};
        request_t request = {"GET", "/lines", "x", "y", slice("", 0), false};
        peer_stream_t *stream = i % 2 ? begin_http2(rig, &request) : NULL;
        answer_t answer = i % 2 ? stream_answer(stream) : ask_http1(rig, &request, 0);
        assert_false(answer.is_whole);
        answer_deinit(&answer);
        const fake_call_t *call = &rig->api.calls[0];
        for (size_t n = 1; n <= 3; n++) {
            fake_message(&rig->api, call->id, "event", 5);
            assert_ptr_equal(calls_take_dirty(rig->env.calls), rig->conn);
            pump(rig);
            assert_int_equal(call->sent_bytes, 5 * n);
        }
        if (i < 2) {
            fake_finish(&rig->api, call->id, GRPC_OK, "");
            pump(rig);
            answer = i ? stream_answer(stream) : read_answer(rig);
            assert_true(answer.is_whole);
            assert_int_equal(answer.body.len, 18);
            answer_deinit(&answer);
        } else if (i == 3) { /* the client resets the stream, or else its connection closes */
            nghttp2_submit_rst_stream(rig->peer->session, 0, stream->id, NGHTTP2_CANCEL);
            pump(rig);
            assert_true(call->cancelled);
        }
        rig_destroy(rig);
    }
}

/* ---- sharing a connection with gRPC ---- */

TEST(calls_and_pages_share_a_connection)
{
    (void)state;
    rig_t *rig = rig_new(true, 1u << 20);
    peer_stream_t *call = h2_peer_call(rig->peer, "/etcdserverpb.KV/Range", false);
    request_t request = {"GET", "/stream", "x", "y", slice("", 0), false};
    const peer_stream_t *page = begin_http2(rig, &request);
    h2_peer_message(rig->peer, call, "hello", 5, true);
    h2_peer_pump(rig->peer);
    assert_int_equal(call->grpc_status, GRPC_OK);
    assert_memory_equal(call->body.data, "\0\0\0\0\5hello", 10);
    assert_streamed(&page->body);
    rig_destroy(rig);
}

TEST(a_port_without_grpc_rejects_it)
{
    (void)state;
    rig_t *rig = rig_new(true, 0);
    rig->pages.site.is_http_only = true;
    const peer_stream_t *call = h2_peer_call(rig->peer, "/etcdserverpb.KV/Range", true);
    h2_peer_pump(rig->peer);
    assert_int_equal(call->grpc_status, GRPC_UNIMPLEMENTED);
    assert_non_null(strstr(call->grpc_message, "only HTTP"));
    rig_destroy(rig);
}

TEST(exchanges_per_connection_are_limited)
{
    (void)state;
    rig_t *rig = rig_new(true, 0);
    request_t request = {"GET", "/tick", "x", "y", slice("", 0), false};
    for (int i = 0; i < LIMIT_HTTP_EXCHANGES; i++) {
        assert_false(begin_http2(rig, &request)->closed);
    }
    const peer_stream_t *refused = begin_http2(rig, &request);
    assert_int_equal(refused->error, NGHTTP2_REFUSED_STREAM);
    nghttp2_submit_rst_stream(rig->peer->session, 0, rig->peer->streams[0].id, NGHTTP2_CANCEL);
    h2_peer_pump(rig->peer);
    assert_int_equal(seen.forgotten, 1);
    assert_false(begin_http2(rig, &request)->closed);
    rig_destroy(rig);
    assert_int_equal(seen.forgotten, LIMIT_HTTP_EXCHANGES + 1);
}
