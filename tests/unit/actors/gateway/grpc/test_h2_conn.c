/* h2_conn: gRPC over HTTP/2 against nghttp2's client, in memory: calls, streams, their ends,
 * refusals in grpc-go's words, cancellation, flow control. */
#include <stdio.h>

#include "net/http/gzip.h"
#include "base/prng.h"
#include "net/grpc_prefix.h"
#include "tests/support/h2_fixture.h"
#include "tests/support/test.h"

FIXTURE(set_up, tear_down)

TEST(a_unary_call_is_answered)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, "hello", 5, true);
    h2_peer_pump(f->peer);
    assert_int_equal(f->api.count, 1);
    assert_int_equal(f->api.calls[0].info.method, METHOD_PUT);
    assert_true(f->api.calls[0].info.deadline_us == DEADLINE_NONE);
    assert_int_equal(f->api.calls[0].info.flags, CALL_TIMES_UPLOAD);
    assert_status(stream, GRPC_OK, "");
    assert_string_equal(stream->http_status, "200");
    assert_int_equal(stream->body.len, 10);
    assert_memory_equal(stream->body.data, "\0\0\0\0\5hello", 10);
    assert_int_equal(f->peer->max_concurrent_streams, 1000);
    assert_int_equal(stream->error, NGHTTP2_NO_ERROR);
}

/* Erlang's eetcd matches the whole list of trailers. */
TEST(a_status_without_text_has_an_empty_grpc_message)
{
    fixture_t *f = *state;
    for (int is_trailers_only = 0; is_trailers_only <= 1; is_trailers_only++) {
        f->api.hold = is_trailers_only;
        peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
        h2_peer_message(f->peer, stream, "hello", 5, true);
        h2_peer_pump(f->peer);
        if (is_trailers_only) {
            fake_finish(&f->api, f->api.calls[1].id, GRPC_OK, "");
            h2_peer_pump(f->peer);
        }
        assert_int_equal(stream->headers_ended_stream, is_trailers_only);
        buf_byte(&stream->fields, '\0');
        assert_string_equal((const char *)stream->fields.data,
                            ":status: 200\ncontent-type: application/grpc\n"
                            "grpc-status: 0\ngrpc-message: \n");
    }
}

TEST(input_in_single_bytes_is_the_same)
{
    fixture_t *f = *state;
    f->peer->chunk_bytes = 1;
    for (int i = 0; i < 3; i++) {
        peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Range", false);
        h2_peer_message(f->peer, stream, "abc", 3, true);
        h2_peer_pump(f->peer);
        assert_status(stream, GRPC_OK, "");
        assert_memory_equal(stream->body.data, "\0\0\0\0\3abc", 8);
    }
}

TEST(many_calls_at_once_are_all_answered)
{
    fixture_t *f = *state;
    enum { CALLS = 500 };
    for (int i = 0; i < CALLS; i++) {
        peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Range", false);
        h2_peer_message(f->peer, stream, &i, sizeof i, true);
    }
    h2_peer_pump(f->peer);
    for (int i = 0; i < CALLS; i++) {
        assert_status(&f->peer->streams[i], GRPC_OK, "");
        assert_memory_equal(f->peer->streams[i].body.data + 5, &i, sizeof i);
    }
}

TEST(large_messages_pass_in_pieces)
{
    fixture_t *f = *state;
    uint8_t *data = xmalloc(FIXTURE_MAX_MESSAGE);
    for (size_t i = 0; i < FIXTURE_MAX_MESSAGE; i++) {
        data[i] = (uint8_t)(i * 7);
    }
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, data, FIXTURE_MAX_MESSAGE, true);
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
    assert_int_equal(stream->body.len, FIXTURE_MAX_MESSAGE + 5);
    assert_memory_equal(stream->body.data + 5, data, FIXTURE_MAX_MESSAGE);
    free(data);
}

typedef struct {
    unsigned count;
    completed_call_t last;
} told_t;

static void on_slow(void *context, const void *conn, const completed_call_t *call)
{
    told_t *told = context;
    assert_non_null(conn);
    assert_memory_equal(call->request.data, "abc", 3);
    told->count++;
    told->last = *call;
}

static uint64_t rough_us;

static uint64_t read_roughly(void)
{
    return rough_us;
}

TEST(slow_calls_are_told_of)
{
    fixture_t *f = *state;
    told_t told = {0};
    f->env.slow = (slow_calls_t){
        .from_us = 300000, .coarse_us = read_roughly, .report = on_slow, .context = &told};
    f->api.hold = true;
    for (size_t i = 0; i < 3; i++) {
        peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Range", false);
        h2_peer_message(f->peer, stream, "abc", 3, true);
        h2_peer_pump(f->peer);
        f->peer->now_us += 299999 + (i > 0);
        (void)f->conn->ops->output(f->conn, f->peer->now_us);
        rough_us = f->peer->now_us - SLOW_CALLS_LAG_US;
        if (i < 2) {
            fake_message(&f->api, f->api.calls[i].id, "12345", 5);
        }
        fake_finish(&f->api, f->api.calls[i].id, i < 2 ? GRPC_OK : GRPC_UNAVAILABLE, "");
        h2_peer_pump(f->peer);
        assert_status(stream, i < 2 ? GRPC_OK : GRPC_UNAVAILABLE, "");
        assert_int_equal(told.count, i);
        assert_int_equal(told.last.response.len, i == 1 ? 5 : 0);
    }
    assert_int_equal(told.last.method, METHOD_RANGE);
    assert_int_equal(told.last.took_us, 300000);
    assert_null(told.last.response.data);
}

TEST(an_error_is_headers_alone)
{
    fixture_t *f = *state;
    f->api.hold = true;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, "x", 1, true);
    h2_peer_pump(f->peer);
    assert_false(stream->closed);
    fake_finish(&f->api, f->api.calls[0].id, GRPC_UNAVAILABLE, "100% \xc3\xbc");
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_UNAVAILABLE, "100%25 %C3%BC");
    assert_true(stream->headers_ended_stream);
    assert_int_equal(stream->body.len, 0);
}

TEST(metadata_reaches_the_call)
{
    fixture_t *f = *state;
    const char *pairs[] = {":method",
                           "POST",
                           ":scheme",
                           "http",
                           ":path",
                           "/etcdserverpb.KV/Range",
                           ":authority",
                           "h",
                           "content-type",
                           "application/grpc+proto",
                           "grpc-timeout",
                           "2S",
                           "hasleader",
                           "true",
                           "token",
                           "t",
                           NULL};
    f->peer->now_us = 5000000;
    h2_peer_headers(f->peer, pairs, true);
    h2_peer_pump(f->peer);
    assert_int_equal(f->api.calls[0].info.flags, CALL_TIMES_UPLOAD | CALL_REQUIRE_LEADER);
    assert_int_equal(f->api.calls[0].info.deadline_us, 7000000);
}

/* CVE-2018-16886. The certificate is the proxy's, whoever uses it. */
TEST(a_proxy_for_json_does_not_lend_its_name)
{
    fixture_t *f = *state;
    const char *pairs[] = {":method",
                           "POST",
                           ":scheme",
                           "http",
                           ":path",
                           "/etcdserverpb.KV/Range",
                           ":authority",
                           "h",
                           "content-type",
                           "application/grpc",
                           NULL,
                           "*/*",
                           NULL};
    bytes_t *name = bytes_new("root", 4);
    f->conn->common_name = name;
    h2_peer_headers(f->peer, pairs, true);
    pairs[10] = "grpcgateway-accept";
    h2_peer_headers(f->peer, pairs, true);
    h2_peer_pump(f->peer);
    assert_ptr_equal(f->api.calls[0].info.common_name, name);
    assert_null(f->api.calls[1].info.common_name);
    bytes_unref(&name);
}

TEST(a_bidi_stream_carries_messages_both_ways)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_message(f->peer, stream, "one", 3, false);
    h2_peer_pump(f->peer);
    const fake_call_t *call = &f->api.calls[0];
    assert_int_equal(call->messages, 1);
    assert_false(call->half_closed);
    fake_message(&f->api, call->id, "ev1", 3);
    h2_peer_pump(f->peer);
    assert_int_equal(stream->body.len, 8);
    assert_int_equal(call->sent_bytes, 3);
    fake_message(&f->api, call->id, "ev2", 3);
    fake_message(&f->api, call->id, "", 0);
    h2_peer_message(f->peer, stream, "two", 3, true);
    h2_peer_pump(f->peer);
    assert_int_equal(stream->body.len, 21);
    assert_memory_equal(stream->body.data + 8, "\0\0\0\0\3ev2\0\0\0\0\0", 13);
    assert_int_equal(call->messages, 2);
    assert_true(call->half_closed);
    assert_false(stream->closed);
    fake_message(&f->api, call->id, "last", 4);
    fake_finish(&f->api, call->id, GRPC_CANCELLED, "watch closed");
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_CANCELLED, "watch closed");
    assert_int_equal(stream->body.len, 30);
}

TEST(a_stream_the_server_ends_first_is_reset_gently)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_message(f->peer, stream, "one", 3, false);
    h2_peer_pump(f->peer);
    fake_finish(&f->api, f->api.calls[0].id, GRPC_UNAVAILABLE, "etcdserver: no leader");
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_UNAVAILABLE, "etcdserver: no leader");
    assert_int_equal(stream->error, NGHTTP2_NO_ERROR);
}

TEST(a_server_stream_begins_when_the_client_has_ended)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/RangeStream", false);
    h2_peer_message(f->peer, stream, "r", 1, false);
    h2_peer_pump(f->peer);
    const fake_call_t *call = &f->api.calls[0];
    assert_int_equal(call->messages, 0);
    h2_peer_data(f->peer, stream, "", 0, true);
    h2_peer_pump(f->peer);
    assert_int_equal(call->messages, 1);
    assert_true(call->half_closed);
    fake_message(&f->api, call->id, "part", 4);
    h2_peer_pump(f->peer);
    assert_int_equal(stream->body.len, 9);
    fake_finish(&f->api, call->id, GRPC_OK, "");
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
}

TEST(a_reset_cancels_the_call)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_pump(f->peer);
    uint64_t call = f->api.calls[0].id;
    nghttp2_submit_rst_stream(f->peer->session, 0, stream->id, NGHTTP2_CANCEL);
    h2_peer_pump(f->peer);
    assert_true(f->api.calls[0].cancelled);
    fake_message(&f->api, call, "late", 4); /* answers that come too late are dropped */
    fake_finish(&f->api, call, GRPC_OK, "");
    h2_peer_pump(f->peer);
    assert_int_equal(stream->body.len, 0);
}

TEST(a_closed_connection_cancels_its_calls)
{
    fixture_t *f = *state;
    h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_pump(f->peer);
    f->conn->ops->destroy(&f->conn);
    assert_int_equal(fake_open_calls(&f->api), 0);
    f->conn = h2_conn_new(&f->env, NULL, 0); /* for tear_down */
}

/* ---- refusals ---- */

TEST(bad_requests_are_refused_in_grpc_go_s_words)
{
    fixture_t *f = *state;
    static const struct {
        const char *method, *path, *type, *extra, *value;
        const char *http;
        int code;
        const char *text;
    } cases[] = {
        {"POST", "/etcdserverpb.KV/Nope", "application/grpc", "x", "y", "200", 12,
         "unknown method Nope for service etcdserverpb.KV"},
        {"POST", "/my.Service/Get", "application/grpc", "x", "y", "200", 12,
         "unknown service my.Service"},
        {"POST", "/etcdserverpb.KV", "application/grpc", "x", "y", "200", 12,
         "malformed method name: \"/etcdserverpb.KV\""},
        {"POST", "/a/b/c", "application/grpc", "x", "y", "200", 12, "unknown service a/b"},
        {"POST", "/etcdserverpb.KV/Put", "text/plain", "x", "y", "415", 3,
         "invalid gRPC request content-type \"text/plain\""},
        {"GET", "/etcdserverpb.KV/Put", "application/grpc", "x", "y", "405", 13,
         "Received a HEADERS frame with :method \"GET\" which should be POST"},
        {"POST", "/etcdserverpb.KV/Put", "application/grpc", "grpc-timeout", "5x", "400", 13,
         "malformed grpc-timeout: transport: timeout unit is not recognized: \"5x\""},
        {"POST", "/etcdserverpb.KV/Put", "application/grpc", "grpc-timeout", "0S", "200", 4,
         "context deadline exceeded"},
        {"POST", "/etcdserverpb.KV/Put", "application/grpc", "grpc-encoding", "zstd", "200", 12,
         "grpc: Decompressor is not installed for grpc-encoding \"zstd\""},
        {"POST", "/etcdserverpb.KV/Put", "application/grpc", "client-api-version", "3.\xff", "200",
         3, "etcdserver: invalid client api version"},
        {"POST", "/etcdserverpb.Watch/Watch", "application/grpc", "client-api-version", "\xc3",
         "200", 3, "etcdserver: invalid client api version"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *pairs[] = {":method",     cases[i].method, ":scheme",
                               "http",        ":authority",    "h",
                               ":path",       cases[i].path,   "content-type",
                               cases[i].type, cases[i].extra,  cases[i].value,
                               NULL};
        peer_stream_t *stream = h2_peer_headers(f->peer, pairs, i % 2);
        h2_peer_pump(f->peer);
        assert_string_equal(stream->http_status, cases[i].http);
        assert_status(stream, cases[i].code, cases[i].text);
    }
    assert_int_equal(f->api.count, 0);
}

/* As grpc-go's metadata: the first of several counts; empty is not absent. */
TEST(the_client_s_version_goes_along)
{
    fixture_t *f = *state;
    static const struct {
        const char *name, *first, *second, *seen;
    } cases[] = {
        {"client-api-version", "3.7.0", "3.6.0", "3.7.0"},
        {"client-api-version", "", "3.6.0", ""},
        {"client-api-versions", "3.7.0", "3.6.0", "none"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *pairs[] = {":method",
                               "POST",
                               ":scheme",
                               "http",
                               ":authority",
                               "h",
                               ":path",
                               "/etcdserverpb.KV/Put",
                               "content-type",
                               "application/grpc",
                               cases[i].name,
                               cases[i].first,
                               cases[i].name,
                               cases[i].second,
                               NULL};
        h2_peer_headers(f->peer, pairs, false);
        h2_peer_pump(f->peer);
        assert_int_equal(f->api.count, i + 1);
        assert_string_equal(f->api.calls[i].client_version, cases[i].seen);
    }
}

TEST(bad_bodies_are_refused_in_grpc_go_s_words)
{
    fixture_t *f = *state;
    static const struct {
        const char *path;
        slice_t body;
        int code;
        const char *text;
    } cases[] = {
#define BODY(text) {(const uint8_t *)(text), sizeof(text) - 1}
        {"/etcdserverpb.KV/Put", BODY(""), 2, "EOF"},
        {"/etcdserverpb.KV/Put", BODY("\0\0\0"), 2, "unexpected EOF"},
        {"/etcdserverpb.KV/Put", BODY("\0\0\0\0\5abc"), 2, "unexpected EOF"},
        {"/etcdserverpb.KV/Put", BODY("\0\0\1\x86\xa1"), 8,
         "grpc: received message larger than max (100001 vs. 100000)"},
        {"/etcdserverpb.KV/Put", BODY("\0\xff\xff\xff\xff"), 8,
         "grpc: received message larger than max (4294967295 vs. 100000)"},
        {"/etcdserverpb.KV/Put", BODY("\1\0\0\0\1x"), 13,
         "grpc: compressed flag set with identity or empty encoding"},
        {"/etcdserverpb.KV/Put", BODY("\7\0\0\0\1x"), 13,
         "grpc: received unexpected payload format 7"},
        {"/etcdserverpb.KV/RangeStream", BODY(""), 13,
         "cardinality violation: received no request message from non-client-streaming RPC"},
        {"/etcdserverpb.KV/RangeStream", BODY("\0\0\0\0\1x\0\0\0\0\1y"), 13,
         "cardinality violation: received multiple request messages for non-client-streaming "
         "RPC"},
        {"/etcdserverpb.Watch/Watch", BODY("\0\0\0\0\5abc"), 13, "unexpected EOF"},
        {"/etcdserverpb.Watch/Watch", BODY("\0\xff\xff\xff\xff"), 8,
         "grpc: received message larger than max (4294967295 vs. 100000)"},
#undef BODY
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        peer_stream_t *stream = h2_peer_call(f->peer, cases[i].path, false);
        h2_peer_data(f->peer, stream, cases[i].body.data, cases[i].body.len, true);
        h2_peer_pump(f->peer);
        assert_status(stream, cases[i].code, cases[i].text);
        assert_true(f->api.calls[f->api.count - 1].cancelled);
    }
    assert_int_equal(metrics_get(&f->metrics, METRIC_WATCH_RECEIVE_FAILURES), 2);
}

TEST(what_follows_a_unary_message_is_ignored)
{
    fixture_t *f = *state;
    f->api.hold = true;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, "first", 5, false);
    h2_peer_pump(f->peer);
    assert_true(f->api.calls[0].half_closed); /* it runs before the client has closed */
    h2_peer_message(f->peer, stream, "second", 6, true);
    h2_peer_pump(f->peer);
    assert_int_equal(f->api.calls[0].messages, 1);
    fake_message(&f->api, f->api.calls[0].id, "a", 1);
    fake_finish(&f->api, f->api.calls[0].id, GRPC_OK, "");
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
}

TEST(an_empty_message_is_a_message)
{
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Maintenance/Status", false);
    h2_peer_message(f->peer, stream, "", 0, true);
    h2_peer_pump(f->peer);
    assert_int_equal(f->api.calls[0].messages, 1);
    assert_status(stream, GRPC_OK, "");
    assert_int_equal(stream->body.len, 5);
}

/* ---- flow control ---- */

FIXTURE(set_up_small_window, tear_down)

TEST(answers_wait_for_the_client_s_window)
{
    fixture_t *f = *state;
    uint8_t data[2500] = {0};
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_pump(f->peer);
    uint64_t call = f->api.calls[0].id;
    nghttp2_session_set_local_window_size(f->peer->session, 0, stream->id, 1000);
    f->peer->deaf = true; /* so that the client's library gives no window back */
    fake_message(&f->api, call, data, sizeof data);
    h2_peer_pump(f->peer);
    assert_true(f->api.calls[0].sent_bytes <= 1000);
    f->peer->deaf = false;
    h2_peer_pump(f->peer);
    assert_int_equal(stream->body.len, sizeof data + 5);
    assert_int_equal(f->api.calls[0].sent_bytes, sizeof data);
}

FIXTURE(set_up, tear_down)

/* ---- compressed requests ---- */

static peer_stream_t *call_with_gzip(fixture_t *f, const char *path)
{
    const char *pairs[] = {
        ":method", "POST",         ":scheme",          "http",          ":authority", "h", ":path",
        path,      "content-type", "application/grpc", "grpc-encoding", "gzip",       NULL};
    return h2_peer_headers(f->peer, pairs, false);
}

static void send_packed(fixture_t *f, peer_stream_t *stream, slice_t packed, bool end)
{
    uint8_t prefix[GRPC_PREFIX_BYTES];
    grpc_prefix_write(prefix, (uint32_t)packed.len);
    prefix[0] = 1;
    h2_peer_data(f->peer, stream, prefix, sizeof prefix, false);
    h2_peer_data(f->peer, stream, packed.data, packed.len, end);
}

static void send_zeros(fixture_t *f, peer_stream_t *stream, size_t len, bool end)
{
    uint8_t *zeros = xcalloc(1, len + 1);
    buf_t packed = {0};
    assert_true(gzip_text(&packed, slice(zeros, len)));
    send_packed(f, stream, buf_slice(&packed), end);
    buf_deinit(&packed);
    free(zeros);
}

TEST(random_messages_in_several_gzip_members_are_restored)
{
    fixture_t *f = *state;
    prng_t prng = {.state = 1};
    for (int i = 0; i < 100; i++) {
        buf_t plain = {0};
        buf_t packed = {0};
        for (uint64_t members = 1 + prng_below(&prng, 3); members > 0; members--) {
            size_t start = plain.len;
            uint64_t alphabet = 1 + prng_below(&prng, 256);
            buf_reserve(&plain, 1);
            for (uint64_t left = prng_below(&prng, i % 4 ? 3 : 30000); left > 0; left--) {
                buf_byte(&plain, (uint8_t)prng_below(&prng, alphabet));
            }
            assert_true(gzip_text(&packed, slice_skip(buf_slice(&plain), start)));
        }
        f->peer->chunk_bytes = prng_below(&prng, 5000);
        peer_stream_t *stream = call_with_gzip(f, "/etcdserverpb.KV/Put");
        send_packed(f, stream, buf_slice(&packed), true);
        h2_peer_pump(f->peer);
        assert_status(stream, GRPC_OK, "");
        assert_true(slice_equal(bytes_slice(f->api.calls[i].last), buf_slice(&plain)));
        assert_int_equal(stream->body.data[0], 0); /* the response is not compressed */
        buf_deinit(&plain);
        buf_deinit(&packed);
    }
}

TEST(a_stream_may_mix_compressed_and_plain_messages)
{
    fixture_t *f = *state;
    peer_stream_t *stream = call_with_gzip(f, "/etcdserverpb.Watch/Watch");
    send_zeros(f, stream, 10, false);
    h2_peer_message(f->peer, stream, "x", 1, false);
    send_zeros(f, stream, 20, false);
    h2_peer_pump(f->peer);
    assert_int_equal(f->api.calls[0].messages, 3);
    assert_int_equal(bytes_len(f->api.calls[0].last), 20);
}

TEST(the_size_limit_applies_after_decompression)
{
    fixture_t *f = *state;
    peer_stream_t *fits = call_with_gzip(f, "/etcdserverpb.KV/Put");
    peer_stream_t *too_large = call_with_gzip(f, "/etcdserverpb.KV/Put");
    send_zeros(f, fits, FIXTURE_MAX_MESSAGE, true);
    send_zeros(f, too_large, FIXTURE_MAX_MESSAGE + 1, true);
    h2_peer_pump(f->peer);
    assert_status(fits, GRPC_OK, "");
    assert_status(too_large, GRPC_RESOURCE_EXHAUSTED,
                  "grpc: received message after decompression larger than max 100000");
}

TEST(decompression_pauses_so_that_other_connections_are_served)
{
    enum { CALLS = 50 };
    fixture_t *f = *state;
    f->api.hold = true;
    for (int i = 0; i < CALLS; i++) {
        send_zeros(f, call_with_gzip(f, "/etcdserverpb.KV/RangeStream"), FIXTURE_MAX_MESSAGE, true);
    }
    buf_t input = {0};
    const uint8_t *data = NULL;
    for (ssize_t len = 0; (len = nghttp2_session_mem_send(f->peer->session, &data)) > 0;) {
        buf_append(&input, data, (size_t)len);
    }
    f->peer->chunk_bytes = input.len * 3 / 4; /* the second piece arrives during the pause */
    assert_int_equal(h2_peer_raw(f->peer, input.data, input.len), 0);
    buf_deinit(&input);
    unsigned pauses = 0;
    for (; !f->conn->ops->want_input(f->conn); pauses++) {
        assert_int_equal(f->conn->ops->deadline(f->conn), 0);
        f->conn->ops->timeout(f->conn, f->peer->now_us);
    }
    assert_int_equal(pauses, 4); /* after each 11 messages, which exceed 1 MiB */
    for (int i = 0; i < CALLS; i++) {
        assert_int_equal(bytes_len(f->api.calls[i].last), FIXTURE_MAX_MESSAGE);
    }
}

/* ---- a member that is still joining ---- */

enum { START_US = 1000000, LEADER = 7 };

static void connect_while_joining(fixture_t *f, uint64_t leader)
{
    f->api.status =
        (api_status_t){.is_joining = true, .joining_since_us = START_US, .leader = leader};
    f->conn->ops->destroy(&f->conn);
    h2_peer_destroy(&f->peer);
    f->conn = h2_conn_new(&f->env, NULL, START_US);
    f->peer = h2_peer_new(f->conn, 0);
    h2_peer_pump(f->peer);
}

static bool has_settings(const fixture_t *f)
{
    return f->peer->max_concurrent_streams == FIXTURE_MAX_STREAMS;
}

/* Wakes the connection only at the deadlines that it asks for. */
static void run_until(fixture_t *f, uint64_t until_us)
{
    for (uint64_t at; (at = f->conn->ops->deadline(f->conn)) <= until_us;) {
        f->peer->now_us = at;
        f->conn->ops->timeout(f->conn, at);
        h2_peer_pump(f->peer);
    }
}

TEST(settings_are_withheld_until_the_member_has_caught_up)
{
    fixture_t *f = *state;
    connect_while_joining(f, LEADER);
    run_until(f, START_US + 5000000);
    f->api.status.applied_index = 16;
    f->api.status.leader = 0; /* between two appends on a slow link */
    run_until(f, START_US + 10000000);
    assert_false(has_settings(f));
    assert_false(f->conn->ops->finished(f->conn));
    f->api.status.is_joining = false;
    run_until(f, START_US + 10100000);
    assert_true(has_settings(f));
}

TEST(a_joining_member_that_finds_no_leader_sends_its_settings)
{
    fixture_t *f = *state;
    connect_while_joining(f, 0);
    run_until(f, START_US + LIMIT_JOIN_LEADER_WAIT_US - 1);
    assert_false(has_settings(f));
    run_until(f, START_US + LIMIT_JOIN_LEADER_WAIT_US + 100000);
    assert_true(has_settings(f));
}

TEST(a_client_that_does_not_wait_for_settings_is_served_while_joining)
{
    fixture_t *f = *state;
    connect_while_joining(f, LEADER);
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Maintenance/Status", false);
    h2_peer_message(f->peer, stream, "", 0, true);
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
}

TEST(a_joining_member_that_stops_closes_its_withheld_connections)
{
    fixture_t *f = *state;
    connect_while_joining(f, LEADER);
    f->conn->ops->drain(f->conn);
    h2_peer_pump(f->peer);
    assert_true(f->peer->goaway);
}
