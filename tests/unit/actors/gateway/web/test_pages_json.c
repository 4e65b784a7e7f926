/* The JSON gateway between a connection and the request core, which fake_api.h replaces. */
#include <etcd/rpc.pb-c.h>
#include <stdio.h>

#include "base/time/deadline.h"
#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/http_routes.h"
#include "tests/support/test.h"

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    pages_t pages;
    conn_t *conn;
    buf_t text; /* all output so far */
} rig_t;

static void no_metrics(void *context, buf_t *out)
{
    (void)context;
    (void)out;
}

static rig_t *rig_new(const char *cors)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    http_pages_t texts = {.metrics_text = no_metrics, .access = {.origins = cors}};
    rig->env = (conn_env_t){.api = &rig->api,
                            .calls = calls_new(),
                            .metrics = &rig->metrics,
                            .max_message_bytes = 10000};
    rig->api.sink = calls_sink(rig->env.calls);
    rig->api.hold = true;
    pages_init(&rig->pages, PAGES_ALL, &rig->env, &texts);
    rig->conn = http1_conn_new(&rig->env, &rig->pages.site, 1);
    return rig;
}

static void rig_destroy(rig_t *rig)
{
    rig->conn->ops->destroy(&rig->conn);
    assert_int_equal(fake_forgotten_calls(&rig->api), 0);
    assert_int_equal(calls_count(rig->env.calls), 0);
    fake_clear(&rig->api);
    calls_destroy(&rig->env.calls);
    buf_deinit(&rig->text);
    free(rig);
}

static void feed(rig_t *rig, const char *text)
{
    assert_int_equal(rig->conn->ops->input(rig->conn, slice_str(text), 1), 0);
}

/* Takes a bounded number of output pieces from the connection. */
static void collect(rig_t *rig, int pieces)
{
    const conn_ops_t *ops = rig->conn->ops;
    slice_t out = ops->output(rig->conn, 1);
    for (int i = 0; i < pieces && out.len > 0; i++) {
        buf_append(&rig->text, out.data, out.len);
        ops->written(rig->conn, out.len);
        out = ops->output(rig->conn, 1);
    }
}

static void ask(rig_t *rig, const char *path, const char *fields, const char *body)
{
    char text[2000];
    snprintf(text, sizeof text, "POST %s HTTP/1.1\r\nHost: h\r\n%sContent-Length: %zu\r\n\r\n%s",
             path, fields, strlen(body), body);
    buf_clear(&rig->text);
    feed(rig, text);
    collect(rig, 100);
}

static void assert_said(rig_t *rig, const char *begin, const char *end)
{
    collect(rig, 100);
    slice_t text = buf_slice(&rig->text);
    slice_t tail = slice_str(end);
    assert_true(slice_starts_with(text, slice_str(begin)));
    assert_true(text.len >= tail.len);
    assert_true(slice_equal(slice_skip(text, text.len - tail.len), tail));
}

TEST(a_json_call_reaches_the_request_core)
{
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/kv/range",
        "Authorization: Bearer t.1\r\nGrpc-Metadata-hasleader: true\r\nGrpc-Timeout: 1S\r\n",
        "{\"key\":\"Zm9v\"}");
    const fake_call_t *call = &rig->api.calls[0];
    assert_int_equal(rig->text.len, 0);
    assert_int_equal(call->info.method, METHOD_RANGE);
    assert_int_equal(call->info.flags, CALL_REQUIRE_LEADER);
    assert_int_equal(call->info.deadline_us, 1000001);
    assert_null(call->info.local);
    assert_true(slice_equal(call->info.token, slice_str("t.1")));
    assert_true(call->half_closed);
    assert_true(slice_equal(bytes_slice(call->last), slice_str("\x0a\x03"
                                                               "foo")));
    fake_message(&rig->api, call->id, "\x20\x07", 2);
    fake_finish(&rig->api, call->id, GRPC_OK, "");
    assert_said(rig, "HTTP/1.1 200 OK\r\n", "\r\n\r\n{\"count\":\"7\"}");
    rig_destroy(rig);
}

TEST(errors_have_a_status)
{
    static const struct {
        grpc_code_t code;
        const char *status;
    } cases[] = {
        {GRPC_INVALID_ARGUMENT, "HTTP/1.1 400 "},  {GRPC_UNAUTHENTICATED, "HTTP/1.1 401 "},
        {GRPC_PERMISSION_DENIED, "HTTP/1.1 403 "}, {GRPC_NOT_FOUND, "HTTP/1.1 404 "},
        {GRPC_CANCELLED, "HTTP/1.1 499 "},         {GRPC_UNKNOWN, "HTTP/1.1 500 "},
        {GRPC_UNAVAILABLE, "HTTP/1.1 503 "},       {GRPC_DEADLINE_EXCEEDED, "HTTP/1.1 504 "}};
    rig_t *rig = rig_new(NULL);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char end[100];
        ask(rig, "/v3/kv/put", "", "");
        fake_finish(&rig->api, rig->api.calls[i].id, cases[i].code, "why\n\"");
        snprintf(end, sizeof end, "{\"code\":%d,\"message\":\"why\\n\\\"\"}", (int)cases[i].code);
        assert_said(rig, cases[i].status, end);
    }
    rig_destroy(rig);
}

TEST(a_request_can_be_too_large)
{
    rig_t *rig = rig_new(NULL);
    buf_t body = {0};
    buf_text(&body,
             "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 14012\r\n\r\n{\"value\":\"");
    for (int i = 0; i < 14000; i++) {
        buf_byte(&body, 'A');
    }
    buf_text(&body, "\"}");
    char *text = buf_take_text(&body);
    feed(rig, text);
    assert_said(rig, "HTTP/1.1 429 ",
                "grpc: received message larger than max (10503 vs. 10000)\"}");
    free(text);
    assert_int_equal(rig->api.count, 0);
    rig_destroy(rig);
}

/* A watch response with one event that has a long key. */
static void send_event(rig_t *rig, size_t key_bytes)
{
    buf_t kv = {0};
    buf_t event = {0};
    buf_t message = {0};
    char *key = xcalloc(1, key_bytes);
    buf_field_bytes(&kv, 1, slice(key, key_bytes));
    buf_field_bytes(&event, 2, buf_slice(&kv));
    buf_field_bytes(&message, 11, buf_slice(&event));
    fake_message(&rig->api, rig->api.calls[0].id, message.data, message.len);
    free(key);
    buf_deinit(&kv);
    buf_deinit(&event);
    buf_deinit(&message);
}

TEST(a_stream_takes_requests_as_they_come)
{
    rig_t *rig = rig_new(NULL);
    feed(rig, "POST /v3/watch HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n");
    feed(rig, "17\r\n{\"create_request\":{}} {\r\n");
    assert_int_equal(rig->api.calls[0].messages, 1);
    send_event(rig, 3);
    assert_said(rig, "HTTP/1.1 200 OK\r\n",
                "{\"result\":{\"events\":[{\"kv\":{\"key\":\"AAAA\"}}]}}\n\r\n");
    feed(rig, "16\r\n\"progress_request\":{}}\r\n");
    assert_int_equal(rig->api.calls[0].messages, 2);
    assert_false(rig->api.calls[0].half_closed);
    feed(rig, "0\r\n\r\n");
    assert_true(rig->api.calls[0].half_closed);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_UNAVAILABLE, "gone");
    assert_said(rig, "HTTP/1.1 200 OK\r\n",
                "{\"error\":{\"code\":14,\"message\":\"gone\"}}\n\r\n0\r\n\r\n");
    rig_destroy(rig);
}

/* etcd3gw reads chunks, not lines. */
TEST(each_message_is_a_chunk)
{
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/watch", "", "{\"create_request\":{}}");
    send_event(rig, 3);
    send_event(rig, 3);
    assert_said(rig, "HTTP/1.1 200 OK\r\n",
                "\r\n\r\n2e\r\n{\"result\":{\"events\":[{\"kv\":{\"key\":\"AAAA\"}}]}}\n\r\n"
                "2e\r\n{\"result\":{\"events\":[{\"kv\":{\"key\":\"AAAA\"}}]}}\n\r\n");
    rig_destroy(rig);
}

/* The request core continues a stream only after the client has read the previous messages. */
TEST(a_slow_client_holds_its_stream_back)
{
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/watch", "", "{\"create_request\":{}}");
    send_event(rig, LIMIT_HTTP_UNSENT_BYTES);
    collect(rig, 0);
    assert_int_equal(rig->api.calls[0].sent_bytes, 0);
    collect(rig, 100);
    assert_true(rig->api.calls[0].sent_bytes > LIMIT_HTTP_UNSENT_BYTES);
    rig_destroy(rig);
    /* disconnecting cancels the call, which rig_destroy checks */
}

/* The JSON of a large revision is several times the size of its message. It must still be one chunk. */
TEST(a_large_message_of_a_stream_is_written_as_its_client_reads)
{
    enum { EVENTS = 50000 };
    buf_t message = {0};
    buf_t line = {0};
    buf_text(&line, "{\"result\":{\"events\":[");
    for (int i = 0; i < EVENTS; i++) {
        buf_field_bytes(&message, 11, slice_str("\x08\x01"));
        buf_text(&line, i ? ",{\"type\":\"DELETE\"}" : "{\"type\":\"DELETE\"}");
    }
    buf_text(&line, "]}}\n");
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/watch", "", "{\"create_request\":{}}");
    buf_t expected = {0};
    for (int i = 0; i < 2; i++) {
        send_event(rig, 3);
        buf_text(&expected, "2e\r\n{\"result\":{\"events\":[{\"kv\":{\"key\":\"AAAA\"}}]}}\n\r\n");
        fake_message(&rig->api, rig->api.calls[0].id, message.data, message.len);
        buf_printf(&expected, "%zx\r\n%.*s\r\n", line.len, (int)line.len, (const char *)line.data);
    }
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_UNAVAILABLE, "gone");
    buf_text(&expected, "27\r\n{\"error\":{\"code\":14,\"message\":\"gone\"}}\n\r\n0\r\n\r\n");
    size_t before = 0;
    do {
        before = rig->text.len;
        calls_clear_dirty(rig->env.calls, rig->conn);
        collect(rig, 1);
        assert_true(rig->text.len - before < 2 * LIMIT_HTTP_UNSENT_BYTES);
    } while (rig->text.len > before || rig->conn->dirty); /* lines are measured over several turns */
    char *text = buf_take_text(&expected);
    assert_said(rig, "HTTP/1.1 200 OK\r\n", text);
    free(text);
    buf_deinit(&message);
    buf_deinit(&line);
    rig_destroy(rig);
}

/* A response may be as large as the store, so its JSON is generated only as the client reads it. */
TEST(a_large_answer_is_written_as_its_client_reads)
{
    enum { KEYS = 1000, KEY_BYTES = 999 };
    rig_t *rig = rig_new(NULL);
    buf_t answer = {0};
    for (int i = 0; i < KEYS; i++) {
        buf_field_header(&answer, 2, KEY_BYTES + 3); /* kvs */
        buf_field_header(&answer, 1, KEY_BYTES);     /* key */
        memset(buf_reserve(&answer, KEY_BYTES), 'k', KEY_BYTES);
        buf_advance(&answer, KEY_BYTES);
    }
    ask(rig, "/v3/kv/range", "", "{}");
    fake_message(&rig->api, rig->api.calls[0].id, answer.data, answer.len);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    size_t pieces = 0;
    const conn_ops_t *ops = rig->conn->ops;
    for (slice_t out; (out = ops->output(rig->conn, 1)).len > 0; pieces++) {
        assert_true(out.len < LIMIT_HTTP_UNSENT_BYTES + 2 * KEY_BYTES);
        buf_append(&rig->text, out.data, out.len);
        ops->written(rig->conn, out.len);
    }
    assert_true(pieces > KEYS * KEY_BYTES / LIMIT_HTTP_UNSENT_BYTES);
    assert_true(rig->text.len > KEYS * KEY_BYTES / 3 * 4);
    assert_said(rig, "HTTP/1.1 200 OK\r\n", "a2tr\"}]}\r\n0\r\n\r\n");
    ask(rig, "/v3/kv/range", "", "{}"); /* the connection stays usable */
    fake_finish(&rig->api, rig->api.calls[1].id, GRPC_UNKNOWN, "");
    assert_said(rig, "HTTP/1.1 500 ", "}");
    buf_deinit(&answer);
    rig_destroy(rig);
}

/* The client disconnects while part of the response is still unwritten. */
TEST(disconnecting_during_a_large_response_leaks_nothing)
{
    rig_t *rig = rig_new(NULL);
    buf_t answer = {0};
    for (int i = 0; i < LIMIT_HTTP_UNSENT_BYTES; i++) {
        buf_field_bytes(&answer, 2, slice("", 0));
    }
    ask(rig, "/v3/kv/range", "", "{}");
    fake_message(&rig->api, rig->api.calls[0].id, answer.data, answer.len);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig, 1);
    assert_true(rig->text.len > 0);
    buf_deinit(&answer);
    rig_destroy(rig);
}

/* ---- responses in parts ---- */

static uint64_t begin_range_in_parts(rig_t *rig, size_t len)
{
    uint64_t id = rig->api.calls[rig->api.count - 1].id;
    assert_true(rig->api.sink.begin_parts(rig->api.sink.context, id, len));
    return id;
}

static void send_part(rig_t *rig, uint64_t id, const void *data, size_t len)
{
    bytes_t *part = bytes_new(data, len);
    rig->api.sink.part(rig->api.sink.context, id, &part);
}

TEST(parts_are_encoded_and_acknowledged_as_the_client_reads)
{
    enum { PART_BYTES = 30000, PARTS = 20 };
    static const uint8_t zeros[PART_BYTES];
    buf_t start = {0};
    buf_field_header(&start, 2, PARTS * PART_BYTES + 4); /* kvs */
    buf_field_header(&start, 5, PARTS * PART_BYTES);     /* value */
    rig_t *rig = rig_new(NULL);
    feed(rig, "POST /v3/kv/range HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}");
    uint64_t id = begin_range_in_parts(rig, start.len + PARTS * PART_BYTES + 2);
    send_part(rig, id, start.data, start.len);
    for (int i = 0; i < PARTS; i++) {
        send_part(rig, id, zeros, PART_BYTES);
    }
    collect(rig, 1);
    assert_true(rig->api.calls[0].sent_bytes < 2 * LIMIT_HTTP_UNSENT_BYTES);
    collect(rig, 100);
    assert_int_equal(rig->api.calls[0].sent_bytes, start.len + PARTS * PART_BYTES);
    send_part(rig, id, "\x20\x01", 2);
    fake_finish(&rig->api, id, GRPC_OK, "");
    assert_said(rig, "HTTP/1.1 200 OK\r\n", "AAAA\"}],\"count\":\"1\"}");
    assert_in_range(rig->text.len, PARTS * PART_BYTES / 3 * 4, PARTS * PART_BYTES / 3 * 4 + 500);
    buf_deinit(&start);
    rig_destroy(rig);
}

TEST(a_failure_between_parts_never_looks_like_a_response)
{
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/kv/range", "", "{}");
    uint64_t id = begin_range_in_parts(rig, 4);
    send_part(rig, id, "\x18\x01", 2);
    fake_finish(&rig->api, id, GRPC_UNAVAILABLE, "early"); /* nothing has been written yet */
    assert_said(rig, "HTTP/1.1 503 ", "{\"code\":14,\"message\":\"early\"}");

    ask(rig, "/v3/kv/range", "", "{}");
    id = begin_range_in_parts(rig, 4);
    send_part(rig, id, "\x18\x01", 2);
    collect(rig, 100);
    fake_finish(&rig->api, id, GRPC_UNAVAILABLE, "late");
    assert_said(rig, "HTTP/1.1 200 ", "{\"more\":true\r\n"); /* without the last chunk */
    assert_true(rig->conn->ops->finished(rig->conn));
    rig_destroy(rig);
}

TEST(a_large_body_is_not_read_and_does_not_time_out_until_it_has_a_grant)
{
    enum { BODY_BYTES = 18000 };
    rig_t *rig = rig_new(NULL);
    const conn_ops_t *ops = rig->conn->ops;
    rig->api.busy_connection = rig->conn->id;
    feed(rig, "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 18000\r\n\r\n{}");
    assert_false(ops->want_input(rig->conn));
    assert_true(ops->deadline(rig->conn) == DEADLINE_NONE);
    rig->api.busy_connection = 0;
    rig->api.sink.resume(rig->api.sink.context, rig->conn->id);
    assert_true(rig->conn->dirty);
    assert_int_equal(ops->output(rig->conn, 5 * LIMIT_REQUEST_US).len, 0);
    assert_true(ops->want_input(rig->conn));
    assert_int_equal(ops->deadline(rig->conn), 6 * LIMIT_REQUEST_US);
    for (int i = 2; i < BODY_BYTES; i += 2) {
        feed(rig, "  ");
    }
    assert_int_equal(rig->api.count, 1);
    assert_int_equal(rig->conn->intake.granted_bytes, 0);
    rig_destroy(rig);
}

TEST(requests_that_make_no_sense_end_a_stream)
{
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/watch", "", "{\"create_request\":{}} {\"create_request\":7}");
    assert_said(rig, "HTTP/1.1 400 ", "unexpected token 7\"}}\n");
    assert_true(rig->api.calls[0].cancelled);
    rig_destroy(rig);
}

/* The incomplete request causes an error while the call's response is already in progress. */
TEST(a_client_may_disconnect_before_a_stream_has_begun)
{
    rig_t *rig = rig_new(NULL);
    feed(rig, "POST /v3/watch HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n");
    feed(rig, "15\r\n{\"create_request\":{}}\r\n");
    assert_int_equal(rig->api.calls[0].messages, 1);
    rig->conn->ops->end_input(rig->conn);
    assert_true(rig->api.calls[0].cancelled);
    send_event(rig, 3);
    assert_said(rig, "HTTP/1.1 400 ", "400 Bad Request\n");
    rig_destroy(rig);
}

TEST(a_half_close_cancels_calls_that_may_run_indefinitely)
{
    static const char *const paths[] = {"/v3/watch", "/v3/lock/lock", "/v3/election/campaign"};
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        rig_t *rig = rig_new(NULL);
        ask(rig, paths[i], "", "{}");
        rig->conn->ops->end_input(rig->conn);
        collect(rig, 100);
        assert_true(rig->api.calls[0].cancelled);
        assert_true(rig->conn->ops->finished(rig->conn));
        rig_destroy(rig);
    }
    rig_t *rig = rig_new(NULL);
    ask(rig, "/v3/kv/range", "", "{}");
    rig->conn->ops->end_input(rig->conn);
    collect(rig, 100);
    fake_message(&rig->api, rig->api.calls[0].id, "\x20\x07", 2);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    /* the client may still be reading */
    assert_said(rig, "HTTP/1.1 200 OK\r\n", "{\"count\":\"7\"}");
    rig_destroy(rig);
}

/* jansson treats a zero byte as the end of the text. */
TEST(a_zero_byte_is_refused_at_once)
{
    static const char text[] =
        "POST /v3/watch HTTP/1.1\r\nHost: h\r\nContent-Length: 99\r\n\r\n{\"a\":\0}";
    rig_t *rig = rig_new(NULL);
    assert_int_equal(rig->conn->ops->input(rig->conn, slice(text, sizeof text - 1), 1), 0);
    assert_said(rig, "HTTP/1.1 400 ", "unexpected EOF\"}}\n");
    rig_destroy(rig);
}

#define BROWSER "User-Agent: Mozilla/5.0\r\n"
#define SOCKET                                                                                     \
    "Host: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"        \
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"

/* A client's WebSocket message, with an all-zero mask. */
static void say(rig_t *rig, const char *text)
{
    buf_t frame = {0};
    buf_byte(&frame, 0x81);
    buf_byte(&frame, (uint8_t)(0x80 | strlen(text)));
    buf_append(&frame, "\0\0\0\0", 4);
    buf_text(&frame, text);
    assert_int_equal(rig->conn->ops->input(rig->conn, buf_slice(&frame), 1), 0);
    buf_deinit(&frame);
}

TEST(a_websocket_is_a_stream_of_messages)
{
    rig_t *rig = rig_new(NULL);
    feed(rig, "GET /v3/watch HTTP/1.1\r\nSec-WebSocket-Protocol: Bearer, t.1\r\n" SOCKET "\r\n");
    assert_said(rig, "HTTP/1.1 101 ", "Protocol: Bearer\r\n\r\n");
    say(rig, "{\"create_request\":{}}");
    say(rig, "{\"progress_request\":{}}");
    const fake_call_t *call = &rig->api.calls[0];
    assert_int_equal(call->messages, 2);
    assert_true(slice_equal(call->info.token, slice_str("t.1")));
    send_event(rig, 3);
    assert_said(rig, "HTTP/1.1 101 ",
                "\x81\x2d{\"result\":{\"events\":[{\"kv\":{\"key\":\"AAAA\"}}]}}");
    assert_int_equal(rig->conn->ops->deadline(rig->conn), DEADLINE_NONE);
    rig->conn->ops->end_input(rig->conn);
    collect(rig, 100);
    assert_true(call->cancelled);
    assert_true(rig->conn->ops->finished(rig->conn));
    rig_destroy(rig);
}

static void assert_closed_because(rig_t *rig, int status, const char *reason)
{
    buf_t frame = {0};
    buf_printf(&frame, "\x88%c%c%c%s", (int)(2 + strlen(reason)), status >> 8, status & 0xff, reason);
    collect(rig, 100);
    assert_true(rig->text.len >= frame.len);
    assert_memory_equal(rig->text.data + rig->text.len - frame.len, frame.data, frame.len);
    buf_deinit(&frame);
}

static void assert_closed_with(rig_t *rig, int status)
{
    assert_closed_because(rig, status, "");
}

static const char too_large[] = "413 Request Entity Too Large: the limit is 20000 bytes";

TEST(parts_form_one_websocket_message_that_a_failure_leaves_unfinished)
{
    for (int fails = 0; fails <= 1; fails++) {
        rig_t *rig = rig_new(NULL);
        feed(rig, "GET /v3/kv/range HTTP/1.1\r\n" SOCKET "\r\n");
        say(rig, "{}");
        uint64_t id = begin_range_in_parts(rig, 4);
        send_part(rig, id, "\x18\x01", 2);
        assert_said(rig, "HTTP/1.1 101 ", "\x01\x0c{\"more\":true");
        assert_int_equal(rig->api.calls[0].sent_bytes, 2);
        buf_clear(&rig->text);
        if (!fails) {
            send_part(rig, id, "\x20\x01", 2);
        }
        fake_finish(&rig->api, id, fails ? GRPC_UNAVAILABLE : GRPC_OK, "");
        assert_closed_with(rig, fails ? 1011 : 1000);
        assert_said(rig, fails ? "\x88" : "\x80\x0d,\"count\":\"1\"}\x88", "");
        rig_destroy(rig);
    }
}

TEST(a_large_websocket_message_waits_for_a_grant_and_returns_it)
{
    enum { PIECE_BYTES = 100 };
    char spaces[PIECE_BYTES + 1] = {0};
    memset(spaces, ' ', PIECE_BYTES);
    rig_t *rig = rig_new(NULL);
    const conn_ops_t *ops = rig->conn->ops;
    rig->api.busy_connection = rig->conn->id;
    feed(rig, "GET /v3/watch HTTP/1.1\r\n" SOCKET "\r\n");
    collect(rig, 100);
    say(rig, "{\"create_request\":");
    for (int i = 0; i < INTAKE_SMALL_BYTES / PIECE_BYTES; i++) {
        say(rig, spaces);
    }
    assert_false(ops->want_input(rig->conn));
    assert_true(ops->deadline(rig->conn) == DEADLINE_NONE);
    rig->api.busy_connection = 0;
    rig->api.sink.resume(rig->api.sink.context, rig->conn->id);
    collect(rig, 100);
    assert_true(ops->want_input(rig->conn));
    assert_true(ops->deadline(rig->conn) != DEADLINE_NONE);
    say(rig, "{}}");
    assert_int_equal(rig->api.calls[0].messages, 1);
    assert_int_equal(rig->conn->intake.granted_bytes, 0);
    assert_true(ops->deadline(rig->conn) == DEADLINE_NONE);
    rig_destroy(rig);
}

static rig_t *open_watch_socket(void)
{
    rig_t *rig = rig_new(NULL);
    feed(rig, "GET /v3/watch HTTP/1.1\r\n" SOCKET "\r\n");
    say(rig, "{\"create_request\":{}}");
    send_event(rig, 3);
    return rig;
}

TEST(the_close_frame_says_why_a_websocket_ends)
{
    rig_t *rig = open_watch_socket();
    feed(rig, "\x81\x01x"); /* not masked */
    assert_closed_with(rig, 1002);
    rig_destroy(rig);

    rig = open_watch_socket();
    rig->conn->ops->drain(rig->conn);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_UNAVAILABLE, "stopped");
    assert_closed_with(rig, 1001);
    rig_destroy(rig);

    rig = open_watch_socket();
    say(rig, "{\"create_request\":");
    for (int i = 0; i < 1000; i++) {
        say(rig, "                                ");
    }
    assert_closed_because(rig, 1009, too_large);
    rig_destroy(rig);
}

static void announce_frame(rig_t *rig, uint64_t bytes)
{
    uint8_t head[14] = {0x81, 0xff};
    for (int i = 0; i < 8; i++) {
        head[9 - i] = (uint8_t)(bytes >> 8 * i);
    }
    assert_int_equal(rig->conn->ops->input(rig->conn, slice(head, sizeof head), 1), 0);
}

TEST(an_oversized_frame_is_refused_before_its_data)
{
    rig_t *rig = open_watch_socket();
    announce_frame(rig, 20001);
    assert_closed_because(rig, 1009, too_large);
    assert_true(rig->api.calls[0].cancelled);
    rig_destroy(rig);

    rig = rig_new(NULL);
    feed(rig, "GET /v3/kv/put HTTP/1.1\r\n" SOCKET "\r\n");
    announce_frame(rig, 1ull << 62);
    assert_closed_because(rig, 1009, too_large);
    rig_destroy(rig);

    rig = rig_new(NULL);
    feed(rig, "GET /v3/kv/put HTTP/1.1\r\n" SOCKET "\r\n");
    announce_frame(rig, 19999); /* the end of the message counts as a newline */
    char *message = xasprintf("{%*s", 19998, "}");
    feed(rig, message);
    collect(rig, 100);
    assert_int_equal(rig->api.count, 1);
    free(message);
    rig_destroy(rig);
}

TEST(shutdown_closes_a_websocket_that_has_no_call_yet)
{
    static const char *const handshakes[] = {"GET /v3/watch HTTP/1.1\r\n" SOCKET "\r\n",
                                             "GET /v3/kv/range HTTP/1.1\r\n" SOCKET "\r\n"};
    for (size_t i = 0; i < sizeof handshakes / sizeof *handshakes; i++) {
        rig_t *rig = rig_new(NULL);
        feed(rig, handshakes[i]);
        rig->conn->ops->drain(rig->conn);
        assert_closed_with(rig, 1001);
        assert_non_null(memmem(rig->text.data, rig->text.len, "server stopped", 14));
        assert_int_equal(rig->api.count, 0);
        rig_destroy(rig);
    }
}

TEST(a_websocket_is_closed_by_either_side)
{
    rig_t *rig = rig_new(NULL);
    feed(rig, "GET /v3/watch HTTP/1.1\r\n" SOCKET "\r\n");
    say(rig, "{\"create_request\":{}}");
    assert_int_equal(rig->conn->ops->input(rig->conn, slice("\x88\x80\0\0\0\0", 6), 1), 0);
    assert_closed_with(rig, 1000);
    assert_true(rig->api.calls[0].cancelled);
    assert_true(rig->conn->ops->finished(rig->conn));
    rig_destroy(rig);

    rig = rig_new(NULL);
    feed(rig, "GET /v3/kv/range HTTP/1.1\r\n" SOCKET "\r\n");
    say(rig, "{\"key\":");
    assert_int_equal(rig->api.count, 0);
    say(rig, "\"Zm9v\"}");
    fake_message(&rig->api, rig->api.calls[0].id, "\x20\x07", 2);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig, 100);
    static const char end[] = "\x81\x0d{\"count\":\"7\"}\x88\x02\x03\xe8";
    assert_memory_equal(rig->text.data + rig->text.len - strlen(end), end, strlen(end));
    rig_destroy(rig);
}

/* A WebSocket handshake is a GET, but must be subject to the same rules as a POST. */
TEST(websockets_obey_the_access_rules_of_posts)
{
    static const char *const requests[][2] = {
        {"GET /v3/watch HTTP/1.1\r\nOrigin: http://other.example\r\n" BROWSER SOCKET "\r\n",
         "HTTP/1.1 403 "},
        {"GET /v3/kv/put HTTP/1.1\r\nOrigin: http://h\r\n" BROWSER SOCKET "\r\n", "HTTP/1.1 403 "},
        {"GET /v3/kv/put HTTP/1.1\r\nOrigin: http://h\r\n" SOCKET "\r\n", "HTTP/1.1 101 "},
        {"GET /version HTTP/1.1\r\n" SOCKET "\r\n", "HTTP/1.1 200 "},
        {"GET /v3/watch HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
         "HTTP/1.1 400 "}};
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        rig_t *rig = rig_new(NULL);
        rig->pages.texts.console = CONSOLE_READ;
        feed(rig, requests[i][0]);
        assert_said(rig, requests[i][1], "");
        rig_destroy(rig);
    }
}

/* Browsers attach client certificates automatically, even to cross-origin requests. */
TEST(certificates_apply_only_to_same_origin_requests)
{
    bytes_t *name = bytes_new("ada", 3);
    rig_t *rig = rig_new("*");
    rig->conn->common_name = name;
    ask(rig, "/v3/kv/put", "Origin: https://other.example\r\n", "{}");
    assert_null(rig->api.calls[0].info.common_name);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_UNKNOWN, "");
    collect(rig, 100);
    ask(rig, "/v3/kv/put", "", "{}");
    assert_ptr_equal(rig->api.calls[1].info.common_name, name);
    rig_destroy(rig);
    rig = rig_new(NULL);
    ask(rig, "/v3/kv/put", "Origin: https://other.example\r\n", "{}");
    assert_int_equal(rig->api.count, 0);
    assert_said(rig, "HTTP/1.1 403 ", "\n");
    rig_destroy(rig);
    bytes_unref(&name);
}

TEST(unclean_paths_are_redirected)
{
    static const char *const cases[][2] = {
        {"//v3/kv/put", "/v3/kv/put"},
        {"/v3//kv/./put?a=//b", "/v3/kv/put?a=//b"},
        {"/../x/../version", "/version"},
        {"/v3/kv/put//", "/v3/kv/put/"},
        {"/v3beta//kv/put", "/v3/kv/put"},
        {"//v3beta/kv/put", "/v3beta/kv/put"},
        {"/v3", "/v3/"},
        {"/v3/.", "/v3/"},
        {"http://other.example//version", "/version"},
        {"//other.example/", "/other.example/"},
        {"//\\other.example", "/%5Cother.example"},
        {"//%2Fother.example/%0D%0Aa:b", "/%2Fother.example/%0D%0Aa:b"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        rig_t *rig = rig_new(NULL);
        char *field = xasprintf("\r\nLocation: %s\r\n", cases[i][1]);
        ask(rig, cases[i][0], "", "{}");
        assert_said(rig, "HTTP/1.1 307 ", "\r\n\r\n");
        assert_non_null(memmem(rig->text.data, rig->text.len, field, strlen(field)));
        assert_int_equal(rig->api.count, 0);
        free(field);
        rig_destroy(rig);
    }
}
