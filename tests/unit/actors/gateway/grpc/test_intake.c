/* What other connections' large transfers may do to an HTTP/2 connection. */
#include "actors/gateway/grpc/h2_private.h"
#include "actors/gateway/web/pages.h"
#include "base/xalloc.h"
#include "tests/support/h2_fixture.h"

enum { MIB = 1 << 20, SECOND_US = 1000000, OTHERS = 200 };

static conn_t others[OTHERS];

static intake_t *intake(const fixture_t *f)
{
    return calls_intake(f->env.calls);
}

static int set_up_others(void **state)
{
    static const http_pages_t texts;
    static pages_t pages;
    set_up_window(state, 0);
    fixture_t *f = *state;
    f->env.max_message_bytes = 2 * MIB;
    pages_init(&pages, PAGES_ALL, &f->env, &texts);
    ((h2_conn_t *)f->conn)->site = &pages.site;
    for (size_t i = 0; i < OTHERS; i++) {
        others[i] = (conn_t){.id = 100 + i};
    }
    return 0;
}

FIXTURE(set_up_others, tear_down)

static bool grant(fixture_t *f, conn_t *conn, size_t bytes, uint64_t now_us)
{
    return intake_grant(intake(f), &f->api, conn, (intake_request_t){.bytes = bytes}, now_us);
}

static peer_stream_t *put(fixture_t *f)
{
    static const uint8_t value[MIB];
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, value, sizeof value, true);
    h2_peer_pump(f->peer);
    return stream;
}

/* The client receives one output. Its replies stay in the socket. */
static void receive_output(fixture_t *f)
{
    slice_t out = f->conn->ops->output(f->conn, f->peer->now_us);
    assert_int_equal(nghttp2_session_mem_recv(f->peer->session, out.data, out.len), out.len);
    f->conn->ops->written(f->conn, out.len);
}

/* ---- users ---- */

TEST(a_user_does_not_wait_for_the_many_connections_of_another)
{
    enum { BODY_BYTES = 400000 };
    static uint8_t body[BODY_BYTES];
    fixture_t *f = *state;
    const intake_request_t flood = {.bytes = MIB, .token = slice_str("root")};
    leave_room(f, 48 * MIB);
    size_t granted = 0;
    for (size_t i = 0; i < OTHERS; i++) {
        granted += intake_grant(intake(f), &f->api, &others[i], flood, f->peer->now_us);
    }
    assert_in_range(granted, 30, 40);
    memset(body, ' ', sizeof body);
    for (size_t i = 0; i < 20; i++) {
        bool is_json = i % 2;
        const char *pairs[] = {":method", "POST", ":scheme", "http", ":authority", "localhost",
                               ":path", is_json ? "/v3/kv/put" : "/etcdserverpb.KV/Put",
                               "content-type", is_json ? "application/json" : "application/grpc",
                               "authorization", "Bearer alice", NULL};
        peer_stream_t *stream = h2_peer_headers(f->peer, pairs, false);
        (is_json ? h2_peer_data : h2_peer_message)(f->peer, stream, body, sizeof body, true);
        h2_peer_pump(f->peer);
        assert_int_equal(f->api.calls[i].messages, 1);
    }
    assert_false(put(f)->closed); /* without a user */
}

/* ---- waiting for memory ---- */

TEST(stalled_senders_get_bounded_grants_and_leave_space_for_smaller_requests)
{
    fixture_t *f = *state;
    size_t count = 0;
    leave_room(f, 100 * MIB);
    for (uint64_t i = 0; i < OTHERS - 1; i++) {
        count += grant(f, &others[count], MIB, i * SECOND_US);
    }
    assert_in_range(count, 90, 100);
    assert_int_equal(f->memory.reserved, count * MIB);
    assert_true(grant(f, &others[OTHERS - 1], 100000, OTHERS * SECOND_US));
}

TEST(a_large_request_waits_until_another_thread_has_freed_memory)
{
    fixture_t *f = *state;
    leave_room(f, MIB);
    peer_stream_t *stream = put(f);
    intake_turn(intake(f), f->peer->now_us);
    assert_false(stream->closed);
    calls_clear_dirty(f->env.calls, f->conn);
    leave_room(f, 64 * MIB);
    assert_int_equal(intake_deadline(intake(f)), f->peer->now_us + MEMORY_RETRY_US);
    intake_turn(intake(f), intake_deadline(intake(f)));
    assert_true(f->conn->dirty);
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
    assert_int_equal(intake_deadline(intake(f)), DEADLINE_NONE);
    assert_int_equal(f->memory.reserved, 0);
}

TEST(a_request_fails_if_waiting_does_not_help)
{
    fixture_t *f = *state;
    leave_room(f, MIB);
    peer_stream_t *stream = put(f);
    f->peer->now_us += 2 * LIMIT_REQUEST_US;
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_RESOURCE_EXHAUSTED, api_error_text(API_TOO_MANY_REQUESTS));
    f->memory = (memory_budget_t){.limit = 2 * MIB};
    assert_status(put(f), GRPC_RESOURCE_EXHAUSTED, api_error_text(API_REQUEST_EXCEEDS_MEMORY));
    assert_int_equal(metrics_get(&f->metrics, METRIC_MEMORY_REFUSALS), 2);
}

TEST(a_request_with_a_grant_is_not_refused_because_of_other_connections)
{
    static const uint8_t value[MIB];
    fixture_t *f = *state;
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_data(f->peer, stream, "\0\0\x10\0\0x", 6, false);
    h2_peer_pump(f->peer);
    f->memory.allocated = (int64_t)f->memory.limit;
    h2_peer_data(f->peer, stream, value, MIB - 1, true);
    h2_peer_pump(f->peer);
    assert_status(stream, GRPC_OK, "");
}

static peer_stream_t *send_compressed(fixture_t *f, const char *path)
{
    static const uint8_t value[MIB];
    const char *pairs[] = {":method", "POST", ":scheme", "http", ":authority", "localhost", ":path", path,
                           "content-type", "application/grpc", "grpc-encoding", "gzip", NULL};
    buf_t frame = {0};
    buf_append(&frame, value, GRPC_PREFIX_BYTES);
    assert_true(gzip_text(&frame, slice(value, MIB)));
    grpc_prefix_write(frame.data, (uint32_t)frame.len - GRPC_PREFIX_BYTES);
    frame.data[0] = 1;
    peer_stream_t *stream = h2_peer_headers(f->peer, pairs, false);
    h2_peer_data(f->peer, stream, frame.data, frame.len, true);
    h2_peer_pump(f->peer);
    buf_deinit(&frame);
    return stream;
}

TEST(a_compressed_request_needs_memory_for_its_content)
{
    fixture_t *f = *state;
    leave_room(f, MIB);
    peer_stream_t *unary = send_compressed(f, "/etcdserverpb.KV/Put");
    assert_status(send_compressed(f, "/etcdserverpb.Watch/Watch"), GRPC_RESOURCE_EXHAUSTED,
                  api_error_text(API_TOO_MANY_REQUESTS));
    assert_int_equal(f->api.calls[0].messages, 0);
    leave_room(f, 64 * MIB);
    h2_peer_pump(f->peer);
    assert_status(unary, GRPC_OK, "");
    assert_int_equal(bytes_len(f->api.calls[0].last), MIB);
}

static peer_stream_t *post_values(fixture_t *f, size_t count)
{
    const char *pairs[] = {":method", "POST", ":scheme", "http", ":authority", "localhost",
                           ":path", "/v3/kv/put", NULL};
    buf_t body = {0};
    buf_text(&body, "{\"ignored\":[{}");
    for (size_t i = 1; i < count; i++) {
        buf_text(&body, ",{}");
    }
    buf_text(&body, "]}");
    peer_stream_t *stream = h2_peer_headers(f->peer, pairs, false);
    h2_peer_data(f->peer, stream, body.data, body.len, true);
    h2_peer_pump(f->peer);
    buf_deinit(&body);
    return stream;
}

TEST(a_json_request_needs_memory_for_its_body_and_its_values)
{
    fixture_t *f = *state;
    leave_room(f, 24 * MIB);
    assert_string_equal(post_values(f, 100000)->http_status, "429");
    assert_string_equal(post_values(f, 10000)->http_status, "200");
    assert_int_equal(f->memory.reserved, 0);
    leave_room(f, MIB);
    peer_stream_t *waiting = post_values(f, 100000);
    f->peer->now_us += 2 * LIMIT_REQUEST_US;
    h2_peer_pump(f->peer);
    assert_string_equal(waiting->http_status, "503");
}

TEST(an_http1_request_that_waits_in_vain_gets_a_response)
{
    fixture_t *f = *state;
    conn_t *conn = http1_conn_new(&f->env, ((h2_conn_t *)f->conn)->site, 0);
    leave_room(f, MIB);
    conn->ops->input(conn, slice_str("POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 999999\r\n\r\n"), 0);
    assert_false(conn->ops->want_input(conn));
    conn->ops->output(conn, 2 * LIMIT_REQUEST_US);
    assert_true(conn->dirty);
    assert_true(slice_starts_with(conn->ops->output(conn, 2 * LIMIT_REQUEST_US), slice_str("HTTP/1.1 503")));
    assert_int_equal(intake_deadline(intake(f)), DEADLINE_NONE);
    conn->ops->destroy(&conn);
}

TEST(an_idle_connection_returns_its_buffer_and_its_streams)
{
    fixture_t *f = *state;
    const h2_conn_t *conn = (const h2_conn_t *)f->conn;
    h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 100; i++) {
            h2_peer_message(f->peer, h2_peer_call(f->peer, "/etcdserverpb.KV/Range", false), "x", 1, true);
        }
        assert_status(put(f), GRPC_OK, "");
        assert_true(conn->chunk_count > 1);
        assert_int_equal(f->conn->ops->trim(f->conn), 0);
        assert_int_equal(conn->chunk_count, 1);
        assert_null(conn->out.buf.data);
    }
}

/* ---- too many received bytes ---- */

static void wait_in_full_intake(fixture_t *f)
{
    f->api.busy_connection = f->conn->id;
    put(f);
    leave_room(f, MIB);
    receive_output(f);
}

TEST(a_connection_with_a_lease_is_always_read)
{
    fixture_t *f = *state;
    h2_peer_call(f->peer, "/etcdserverpb.Lease/LeaseKeepAlive", false);
    wait_in_full_intake(f);
    assert_true(f->conn->ops->want_input(f->conn));
}

TEST(a_connection_that_is_not_read_gets_pings_and_does_not_time_out)
{
    enum { SECONDS = 2 * LIMIT_STREAM_STALL_US / SECOND_US };
    fixture_t *f = *state;
    const conn_ops_t *ops = f->conn->ops;
    f->env.keepalive_interval_us = 5 * SECOND_US;
    peer_stream_t *watch = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    wait_in_full_intake(f);
    assert_false(ops->want_input(f->conn));
    fake_answer(&f->api, f->api.calls[0].id, bytes_adopt(xcalloc(1, MIB), MIB)); /* above its window */
    for (int i = 0; i < SECONDS; i++) {
        f->peer->now_us += SECOND_US;
        assert_true(ops->deadline(f->conn) <= f->peer->now_us);
        ops->timeout(f->conn, f->peer->now_us);
        receive_output(f);
    }
    assert_false(ops->finished(f->conn));
    assert_false(watch->closed);
    assert_int_equal(f->peer->pings_received, SECONDS);
}

/* ---- short turns ---- */

TEST(one_output_encodes_only_a_few_of_many_json_responses)
{
    enum { COUNT = 40, VALUE_BYTES = 100000 };
    static const uint8_t value[VALUE_BYTES];
    fixture_t *f = *state;
    f->api.hold = true;
    buf_t response = {0};
    buf_field_header(&response, 2, VALUE_BYTES + 4); /* kvs */
    buf_field_bytes(&response, 5, slice(value, VALUE_BYTES));
    const char *pairs[] = {":method", "POST", ":scheme", "http", ":authority", "localhost",
                           ":path", "/v3/kv/range", NULL};
    for (size_t i = 0; i < COUNT; i++) {
        h2_peer_headers(f->peer, pairs, true);
    }
    h2_peer_pump(f->peer);
    for (size_t i = 0; i < COUNT; i++) {
        assert_true(f->api.sink.begin_parts(f->api.sink.context, f->api.calls[i].id, response.len));
        bytes_t *part = buf_bytes(&response);
        f->api.sink.part(f->api.sink.context, f->api.calls[i].id, &part);
    }
    buf_deinit(&response);
    calls_clear_dirty(f->env.calls, f->conn);
    receive_output(f);
    size_t started = 0;
    for (size_t i = 0; i < COUNT; i++) {
        started += f->peer->streams[i].http_status[0] != '\0';
    }
    assert_in_range(started, 1, COUNT / 4);
    assert_true(f->conn->dirty);
    h2_peer_pump(f->peer);
    for (size_t i = 0; i < COUNT; i++) {
        assert_true(f->peer->streams[i].closed && f->peer->streams[i].body.len > VALUE_BYTES);
    }
}
