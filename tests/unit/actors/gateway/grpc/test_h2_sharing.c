/* How the streams of an HTTP/2 connection share it: the order of frames, the budgets for unread responses, the windows
 * of uploads, and timeouts of streams that only wait for others. */
#include "actors/gateway/grpc/h2_private.h"
#include "actors/gateway/web/pages.h"
#include "base/prng.h"
#include "tests/support/h2_fixture.h"

enum { FRAME = 16384, MIB = 1 << 20, SECOND_US = 1000000 };

#define RANGE "/etcdserverpb.KV/Range"
#define PUT   "/etcdserverpb.KV/Put"
#define TXN   "/etcdserverpb.KV/Txn"
#define WATCH "/etcdserverpb.Watch/Watch"

#define ONE_KEY   "\x0a\x01k"
#define KEY_RANGE "\x0a\x01k\x12\x01l"

typedef struct {
    peer_stream_t *stream;
    fake_call_t *call;
} request_pair_t;

static void send_input(fixture_t *f)
{
    const uint8_t *data = NULL;
    for (ssize_t len = 0; (len = nghttp2_session_mem_send(f->peer->session, &data)) > 0;) {
        assert_int_equal(h2_peer_raw(f->peer, data, (size_t)len), 0);
    }
}

/* The client receives one output of the connection, and replies. */
static size_t step(fixture_t *f)
{
    slice_t out = f->conn->ops->output(f->conn, f->peer->now_us);
    assert_int_equal(nghttp2_session_mem_recv(f->peer->session, out.data, out.len), out.len);
    f->conn->ops->written(f->conn, out.len);
    send_input(f);
    return out.len;
}

static void pass_time(fixture_t *f, uint64_t us)
{
    f->peer->now_us += us;
    if (f->conn->ops->deadline(f->conn) <= f->peer->now_us) {
        f->conn->ops->timeout(f->conn, f->peer->now_us);
    }
}

/* Sends a request without reading anything. A watch has no message. */
static request_pair_t ask(fixture_t *f, const char *path, const char *message)
{
    peer_stream_t *stream = h2_peer_call(f->peer, path, false);
    if (message) {
        h2_peer_message(f->peer, stream, message, strlen(message), true);
    }
    send_input(f);
    return (request_pair_t){stream, &f->api.calls[f->api.count - 1]};
}

static void send_bytes(fixture_t *f, request_pair_t request, size_t len)
{
    fake_answer(&f->api, request.call->id, bytes_adopt(xcalloc(1, len), len));
}

static request_pair_t respond(fixture_t *f, request_pair_t request, size_t len)
{
    assert_int_equal(request.call->messages, 1);
    send_bytes(f, request, len);
    fake_finish(&f->api, request.call->id, GRPC_OK, "");
    return request;
}

static request_pair_t range(fixture_t *f, size_t response_bytes)
{
    return respond(f, ask(f, RANGE, KEY_RANGE), response_bytes);
}

/* Returns how many bytes the client received until the stream had `len` bytes. */
static size_t bytes_until(fixture_t *f, const peer_stream_t *stream, size_t len)
{
    size_t total = 0;
    while (stream->body.len < len) {
        size_t received = step(f);
        assert_true(received > 0);
        total += received;
    }
    return total;
}

/* One frame at a time, as on a slow link. */
static int set_up_slow_link(void **state, uint32_t window)
{
    set_up_window(state, window);
    fixture_t *f = *state;
    f->conn->output_budget = 100; /* HEADERS frames fit */
    f->api.hold = true;
    return 0;
}

static int set_up_huge_windows(void **state)
{
    return set_up_slow_link(state, 1u << 30);
}

static int set_up_default_windows(void **state)
{
    return set_up_slow_link(state, 0);
}

/* ---- turns ---- */

static void check_small_responses_overtake(fixture_t *f)
{
    enum { LARGE_COUNT = 20 };
    request_pair_t large[LARGE_COUNT];
    for (int i = 0; i < LARGE_COUNT; i++) {
        large[i] = range(f, MIB / 2);
    }
    request_pair_t watch = ask(f, WATCH, NULL);
    for (size_t round = 1; round <= 50; round++) {
        step(f);
        assert_true(bytes_until(f, range(f, 100).stream, 105) < FRAME + 1000);
        send_bytes(f, watch, 100);
        assert_true(bytes_until(f, watch.stream, round * 105) < FRAME + 1000);
    }
    h2_peer_pump(f->peer);
    for (int i = 0; i < LARGE_COUNT; i++) {
        assert_status(large[i].stream, GRPC_OK, "");
        assert_int_equal(large[i].stream->body.len, MIB / 2 + 5);
    }
}

FIXTURE(set_up_default_windows, tear_down)

TEST(small_responses_overtake_large_ones_in_small_windows)
{
    check_small_responses_overtake(*state);
}

/* Together the old streams always have more to send than the connection's window allows. */
TEST(busy_old_streams_do_not_starve_a_new_one)
{
    enum { WATCHES = 100, EVENT_BYTES = 1000 };
    fixture_t *f = *state;
    request_pair_t watches[WATCHES];
    f->conn->output_budget = 0;
    for (int i = 0; i < WATCHES; i++) {
        watches[i] = ask(f, WATCH, NULL);
    }
    request_pair_t get = range(f, 100);
    for (int round = 0; round < 5; round++) {
        for (int i = 0; i < WATCHES; i++) {
            send_bytes(f, watches[i], EVENT_BYTES);
        }
        step(f);
    }
    assert_status(get.stream, GRPC_OK, "");
}

FIXTURE(set_up_huge_windows, tear_down)

TEST(small_responses_overtake_large_ones_in_huge_windows)
{
    check_small_responses_overtake(*state);
}

TEST(large_responses_share_the_connection_equally)
{
    fixture_t *f = *state;
    request_pair_t first = range(f, MIB);
    request_pair_t second = range(f, MIB);
    bytes_until(f, second.stream, MIB / 2);
    assert_in_range(first.stream->body.len, MIB / 2 - FRAME, MIB / 2 + FRAME);
}

TEST(a_stream_of_small_messages_gets_the_same_share_as_a_large_response)
{
    enum { EVENT_BYTES = 100 };
    fixture_t *f = *state;
    request_pair_t large = range(f, MIB);
    request_pair_t watch = ask(f, WATCH, NULL);
    for (int i = 0; i < MIB / EVENT_BYTES; i++) {
        send_bytes(f, watch, EVENT_BYTES);
    }
    bytes_until(f, large.stream, MIB / 2);
    assert_in_range(watch.stream->body.len, MIB / 2 - 2 * FRAME, MIB / 2 + FRAME);
}

TEST(small_responses_do_not_starve_a_large_one)
{
    fixture_t *f = *state;
    request_pair_t large = range(f, MIB);
    for (int i = 0; i < 300; i++) {
        range(f, 10000);
        range(f, 10000);
        step(f);
    }
    assert_true(large.stream->body.len >= 10 * FRAME);
}

TEST(ping_acks_do_not_wait_for_data)
{
    fixture_t *f = *state;
    request_pair_t large = range(f, MIB);
    assert_true(f->conn->ops->output(f->conn, f->peer->now_us).len > FRAME); /* but not written */
    nghttp2_submit_ping(f->peer->session, 0, NULL);
    send_input(f);
    step(f);
    assert_int_equal(f->peer->pings_acked, 1);
    assert_int_equal(large.stream->body.len, FRAME);
}

static void write_large_page(void *context, buf_t *out)
{
    (void)context;
    memset(buf_reserve(out, MIB), 'x', MIB);
    buf_advance(out, MIB);
}

TEST(small_responses_overtake_a_large_page)
{
    fixture_t *f = *state;
    static const http_pages_t texts = {.metrics_text = write_large_page};
    static pages_t pages;
    const char *pairs[] = {":method",   "GET",   ":scheme",  "http", ":authority",
                           "localhost", ":path", "/metrics", NULL};
    pages_init(&pages, PAGES_ALL, &f->env, &texts);
    ((h2_conn_t *)f->conn)->site = &pages.site;
    const peer_stream_t *page = h2_peer_headers(f->peer, pairs, true);
    send_input(f);
    bytes_until(f, page, FRAME);
    assert_true(bytes_until(f, range(f, 100).stream, 105) < 1000);
    h2_peer_pump(f->peer);
    assert_true(page->closed);
    assert_true(page->body.len >= MIB);
}

/* ---- timeouts ---- */

TEST(a_stream_that_waits_for_its_turn_is_not_stalled)
{
    enum { COUNT = 50 }; /* a round takes 100 s */
    fixture_t *f = *state;
    request_pair_t large[COUNT];
    for (int i = 0; i < COUNT; i++) {
        large[i] = range(f, 3 * FRAME);
    }
    while (step(f) > 0) {
        pass_time(f, 2 * SECOND_US);
    }
    for (int i = 0; i < COUNT; i++) {
        assert_status(large[i].stream, GRPC_OK, "");
    }
}

TEST(waiting_streams_are_reset_when_the_client_reads_nothing)
{
    fixture_t *f = *state;
    request_pair_t first = range(f, MIB);
    request_pair_t second = range(f, MIB);
    step(f);
    pass_time(f, LIMIT_UNARY_STALL_US);
    h2_peer_pump(f->peer);
    assert_int_equal(first.stream->error, NGHTTP2_CANCEL);
    assert_int_equal(second.stream->error, NGHTTP2_CANCEL);
}

TEST(a_request_gets_more_time_while_other_requests_use_the_link)
{
    static const uint8_t value[LIMIT_REQUEST_PROGRESS];
    fixture_t *f = *state;
    request_pair_t late = ask(f, PUT, NULL);
    for (int period = 0; period <= LIMIT_REQUEST_EXTENSIONS; period++) {
        assert_false(late.stream->closed);
        pass_time(f, LIMIT_REQUEST_US / 2);
        h2_peer_message(f->peer, h2_peer_call(f->peer, PUT, false), value, sizeof value, true);
        h2_peer_pump(f->peer);
        pass_time(f, LIMIT_REQUEST_US / 2);
        h2_peer_pump(f->peer);
    }
    assert_status(late.stream, GRPC_DEADLINE_EXCEEDED,
                  "the request message was not completed in time");
}

/* ---- responses in parts ---- */

static request_pair_t begin_parts(fixture_t *f, const char *path, size_t len)
{
    request_pair_t request = ask(f, path, KEY_RANGE);
    assert_true(f->api.sink.begin_parts(f->api.sink.context, request.call->id, len));
    return request;
}

static void send_part(fixture_t *f, request_pair_t request, int letter, size_t len)
{
    bytes_t *part = bytes_adopt(memset(xmalloc(len), letter, len), len);
    f->api.sink.part(f->api.sink.context, request.call->id, &part);
}

TEST(parts_form_one_message_and_are_reported_as_they_are_sent)
{
    fixture_t *f = *state;
    request_pair_t list = begin_parts(f, RANGE, 3 * FRAME + 1);
    for (size_t i = 0; i < 3; i++) {
        send_part(f, list, 'a' + (int)i, FRAME);
        h2_peer_pump(f->peer);
        assert_int_equal(list.call->sent_bytes, (i + 1) * FRAME);
    }
    send_part(f, list, 'd', 1);
    fake_finish(&f->api, list.call->id, GRPC_OK, "");
    h2_peer_pump(f->peer);
    assert_status(list.stream, GRPC_OK, "");
    assert_int_equal(list.stream->body.len, GRPC_PREFIX_BYTES + 3 * FRAME + 1);
    assert_int_equal(grpc_prefix_len(list.stream->body.data), 3 * FRAME + 1);
    for (size_t i = 0; i <= 3 * FRAME; i++) {
        assert_int_equal(list.stream->body.data[GRPC_PREFIX_BYTES + i], 'a' + i / FRAME);
    }
}

static const peer_stream_t *fail_between_parts(fixture_t *f, const char *path, grpc_code_t code)
{
    request_pair_t request = begin_parts(f, path, MIB);
    send_part(f, request, 'a', 2 * FRAME);
    step(f);
    fake_finish(&f->api, request.call->id, code, "why");
    h2_peer_pump(f->peer);
    return request.stream;
}

TEST(a_failure_between_parts_reaches_the_client)
{
    fixture_t *f = *state;
    const char *const paths[] = {RANGE, TXN, "/etcdserverpb.Lease/LeaseTimeToLive"};
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        for (grpc_code_t code = GRPC_CANCELLED; code <= GRPC_UNAUTHENTICATED; code++) {
            const peer_stream_t *stream = fail_between_parts(f, paths[i], code);
            if (code == GRPC_DEADLINE_EXCEEDED) {
                assert_int_equal(stream->error, NGHTTP2_CANCEL);
            } else if (code == GRPC_UNAVAILABLE) {
                assert_int_equal(stream->error, NGHTTP2_REFUSED_STREAM);
            } else {
                assert_status(stream, (int)code, "why");
            }
        }
    }
}

/* The request core ends an applied write with Unknown, whatever the reason. */
TEST(an_incomplete_response_to_a_write_is_canceled_only_after_its_deadline)
{
    fixture_t *f = *state;
    const char *pairs[] = {":method", "POST", ":scheme", "http", ":path", TXN, ":authority", "h",
                           "content-type", "application/grpc", "grpc-timeout", "1S", NULL};
    for (uint64_t is_late = 0; is_late <= 1; is_late++) {
        request_pair_t write = {.stream = h2_peer_headers(f->peer, pairs, false)};
        h2_peer_message(f->peer, write.stream, "x", 1, true);
        send_input(f);
        write.call = &f->api.calls[f->api.count - 1];
        assert_true(f->api.sink.begin_parts(f->api.sink.context, write.call->id, MIB));
        send_part(f, write, 'a', 2 * FRAME);
        step(f);
        pass_time(f, SECOND_US - 1 + is_late);
        fake_finish(&f->api, write.call->id, GRPC_UNKNOWN, "applied");
        h2_peer_pump(f->peer);
        assert_int_equal(write.stream->error, is_late ? NGHTTP2_CANCEL : NGHTTP2_NO_ERROR);
        assert_int_equal(write.stream->grpc_status, is_late ? -1 : GRPC_UNKNOWN);
    }
}

TEST(a_stalled_response_does_not_invite_a_retry_of_a_write)
{
    fixture_t *f = *state;
    request_pair_t write = begin_parts(f, TXN, 2 * MIB);
    send_part(f, write, 'a', MIB);
    step(f);
    pass_time(f, LIMIT_UNARY_STALL_US);
    h2_peer_pump(f->peer);
    assert_int_equal(write.stream->error, NGHTTP2_INTERNAL_ERROR);
}

/* ---- unread responses ---- */

TEST(unread_bytes_of_calls_in_progress_delay_no_request)
{
    fixture_t *f = *state;
    send_part(f, begin_parts(f, RANGE, 100 * MIB), 'a', LIMIT_CONNECTION_BYTES + MIB);
    send_bytes(f, ask(f, WATCH, NULL), LIMIT_CONNECTION_BYTES + MIB);
    assert_true(f->conn->ops->want_input(f->conn));
    assert_true(bytes_until(f, range(f, 100).stream, 105) < FRAME + 1000);
}

/* Responses that take turns all end late, and none of their memory is freed before. */
TEST(requests_wait_until_finished_responses_are_sent_in_full)
{
    fixture_t *f = *state;
    request_pair_t large = range(f, LIMIT_CONNECTION_BYTES);
    bytes_until(f, large.stream, LIMIT_CONNECTION_BYTES - 2 * FRAME);
    request_pair_t put = ask(f, PUT, ONE_KEY);
    assert_int_equal(put.call->messages, 0);
    assert_int_equal(f->env.api->backlogged, 1);
    h2_peer_pump(f->peer);
    pass_time(f, 0);
    assert_int_equal(put.call->messages, 1);
    assert_int_equal(f->env.api->backlogged, 0);
}

TEST(unread_responses_delay_requests_sooner_while_memory_is_short)
{
    fixture_t *f = *state;
    leave_room(f, MIB);
    range(f, MIB);
    request_pair_t put = ask(f, PUT, ONE_KEY);
    assert_int_equal(put.call->messages, 0);
    leave_room(f, 64 * MIB);
    assert_true(f->conn->ops->trim(f->conn) >= MIB);
    pass_time(f, 0);
    assert_int_equal(put.call->messages, 1);
}

TEST(a_client_that_does_not_read_is_not_read_for_long)
{
    static const uint8_t message[LIMIT_OUTPUT_BYTES / 4];
    fixture_t *f = *state;
    range(f, LIMIT_CONNECTION_BYTES + MIB);
    assert_true(f->conn->ops->output(f->conn, f->peer->now_us).len > 0);
    for (int i = 0; i < 4; i++) {
        assert_true(f->conn->ops->want_input(f->conn));
        h2_peer_message(f->peer, h2_peer_call(f->peer, WATCH, false), message, sizeof message,
                        false);
        send_input(f);
    }
    assert_false(f->conn->ops->want_input(f->conn));
    step(f);
    assert_true(f->conn->ops->output(f->conn, f->peer->now_us).len > 0);
    assert_true(f->conn->ops->want_input(f->conn));
}

/* ---- uploads ---- */

/* Uploads on `count` streams for ten rounds, in each of which the client uses up its windows. A frame takes frame_us.
 * Returns the bytes sent in the last round. */
static size_t upload(fixture_t *f, size_t count, uint64_t frame_us)
{
    enum { MESSAGE_BYTES = 16 * MIB };
    uint8_t *message = xcalloc(1, MESSAGE_BYTES / count);
    f->env.max_message_bytes = MESSAGE_BYTES;
    for (size_t i = 0; i < count; i++) {
        h2_peer_message(f->peer, h2_peer_call(f->peer, PUT, false), message, MESSAGE_BYTES / count,
                        true);
    }
    free(message);
    uint64_t before = 0;
    for (int round = 0; round < 10; round++) {
        const uint8_t *data = NULL;
        before = metrics_get(&f->metrics, METRIC_CLIENT_RECEIVED);
        for (ssize_t len = 0; (len = nghttp2_session_mem_send(f->peer->session, &data)) > 0;) {
            f->peer->now_us += frame_us;
            assert_int_equal(h2_peer_raw(f->peer, data, (size_t)len), 0);
        }
        slice_t out = f->conn->ops->output(f->conn, f->peer->now_us);
        assert_int_equal(nghttp2_session_mem_recv(f->peer->session, out.data, out.len), out.len);
        f->conn->ops->written(f->conn, out.len);
    }
    return metrics_get(&f->metrics, METRIC_CLIENT_RECEIVED) - before;
}

enum { FRAME_AT_20_MBIT_US = 6500, FRAME_AT_1_GBIT_US = 130 };

TEST(an_upload_on_a_slow_link_is_little_ahead)
{
    assert_in_range(upload(*state, 1, FRAME_AT_20_MBIT_US), FRAME,
                    LIMIT_STREAM_WINDOW_BYTES_MIN + 1000);
}

TEST(uploads_on_a_slow_link_share_one_window)
{
    assert_in_range(upload(*state, 4, FRAME_AT_20_MBIT_US), FRAME,
                    LIMIT_STREAM_WINDOW_BYTES_MIN + 1000);
}

TEST(an_upload_on_a_fast_link_gets_a_large_window)
{
    assert_true(upload(*state, 1, FRAME_AT_1_GBIT_US) >= LIMIT_STREAM_WINDOW_BYTES / 2);
}

/* Returns the sum of the stream's WINDOW_UPDATE frames in the connection's next output. */
static size_t pending_window_updates(fixture_t *f, const peer_stream_t *stream)
{
    slice_t out = f->conn->ops->output(f->conn, f->peer->now_us);
    size_t bytes = 0;
    for (size_t at = 0; at < out.len;) {
        const uint8_t *frame = out.data + at;
        if (frame[3] == NGHTTP2_WINDOW_UPDATE && frame[8] == stream->id) {
            bytes += (size_t)(frame[10] << 16 | frame[11] << 8 | frame[12]);
        }
        at += 9 + (size_t)(frame[0] << 16 | frame[1] << 8 | frame[2]);
    }
    return bytes;
}

/* Erlang's gun 1.3, which eetcd uses, applies a new initial window only to new streams. */
TEST(an_upload_completes_if_the_client_ignores_a_larger_initial_window)
{
    static uint8_t request[4 * MIB];
    fixture_t *f = *state;
    f->env.max_message_bytes = sizeof request;
    grpc_prefix_write(request, sizeof request - GRPC_PREFIX_BYTES);
    request_pair_t put = ask(f, PUT, NULL);
    size_t window = LIMIT_STREAM_WINDOW_BYTES_MIN;
    for (size_t sent = 0; sent < sizeof request;) {
        size_t len = window < sizeof request - sent ? window : sizeof request - sent;
        assert_true(len > 0);
        h2_peer_data(f->peer, put.stream, request + sent, len, false);
        send_input(f);
        sent += len;
        window = pending_window_updates(f, put.stream);
        step(f);
    }
    assert_int_equal(put.call->messages, 1);
    assert_int_equal(
        nghttp2_session_get_remote_settings(f->peer->session, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE),
        LIMIT_STREAM_WINDOW_BYTES);
}

/* ---- back pressure ---- */

static void resume(fixture_t *f)
{
    f->api.busy_connection = 0;
    f->api.sink.resume(f->api.sink.context, f->conn->id);
}

/* The connection takes a few waiting requests in each turn, and asks for the next turn by becoming dirty. */
static void settle(fixture_t *f)
{
    do {
        calls_clear_dirty(f->env.calls, f->conn);
        h2_peer_pump(f->peer);
    } while (f->conn->dirty);
}

static request_pair_t put(fixture_t *f, size_t len)
{
    uint8_t *value = memset(xmalloc(len), (int)f->api.count, len);
    peer_stream_t *stream = h2_peer_call(f->peer, PUT, false);
    f->env.max_message_bytes = 2 * MIB;
    h2_peer_message(f->peer, stream, value, len, true);
    free(value);
    settle(f);
    return (request_pair_t){stream, &f->api.calls[f->api.count - 1]};
}

static void assert_delivered(const fixture_t *f, request_pair_t request, size_t len)
{
    slice_t message = bytes_slice(request.call->last);
    assert_int_equal(message.len, len);
    assert_int_equal(message.data[0], (uint8_t)(request.call - f->api.calls));
    assert_memory_equal(message.data, message.data + 1, len - 1);
}

TEST(large_requests_wait_without_memory_or_timeouts_while_small_ones_continue)
{
    enum { COUNT = 20, KEEPALIVE_BYTES = 10000 };
    static const uint8_t keepalive[KEEPALIVE_BYTES];
    fixture_t *f = *state;
    request_pair_t lease = ask(f, "/etcdserverpb.Lease/LeaseKeepAlive", NULL);
    for (int i = 0; i < 3; i++) { /* more than the narrow window */
        h2_peer_message(f->peer, lease.stream, keepalive, sizeof keepalive, false);
    }
    f->api.busy_connection = f->conn->id;
    request_pair_t complete = put(f, 100000); /* fits into the first window */
    request_pair_t puts[COUNT];
    for (int i = 0; i < COUNT; i++) {
        puts[i] = put(f, MIB / 4);
    }
    for (unsigned period = 1; period <= 2 * LIMIT_REQUEST_EXTENSIONS; period++) {
        pass_time(f, LIMIT_REQUEST_US);
        h2_peer_message(f->peer, lease.stream, keepalive, sizeof keepalive, false);
        assert_delivered(f, put(f, INTAKE_SMALL_BYTES), INTAKE_SMALL_BYTES);
        assert_int_equal(lease.call->messages, 3 + period);
    }
    assert_int_equal(complete.call->messages, 0);
    assert_true(intake_charged_bytes(calls_intake(f->env.calls)) <= 100000 + COUNT * FRAME);
    resume(f);
    settle(f);
    assert_delivered(f, complete, 100000);
    for (int i = 0; i < COUNT; i++) {
        assert_delivered(f, puts[i], MIB / 4);
    }
}

TEST(the_initial_window_widens_again_after_the_last_wait)
{
    fixture_t *f = *state;
    nghttp2_session *client = f->peer->session;
    f->api.busy_connection = f->conn->id;
    request_pair_t cancelled = put(f, MIB);
    assert_int_equal(
        nghttp2_session_get_remote_settings(client, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE), FRAME);
    nghttp2_submit_rst_stream(client, 0, cancelled.stream->id, NGHTTP2_CANCEL);
    pass_time(f, 2 * SECOND_US);
    put(f, 10);
    assert_true(nghttp2_session_get_remote_settings(client, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE) >=
                LIMIT_STREAM_WINDOW_BYTES_MIN);
    assert_false(f->conn->intake.awaits_resume);
}

/* gun 1.3 ignores the narrower window, and nghttp2 would reset a stream whose next frame does not fit. */
TEST(a_narrower_initial_window_leaves_open_streams_a_full_frame)
{
    static const uint8_t message[FRAME / 2];
    fixture_t *f = *state;
    request_pair_t watch = ask(f, WATCH, NULL);
    h2_peer_message(f->peer, watch.stream, message, sizeof message, false);
    f->api.busy_connection = f->conn->id;
    put(f, MIB);
    assert_true(nghttp2_session_get_stream_remote_window_size(f->peer->session, watch.stream->id) >=
                FRAME);
}

TEST(json_requests_wait_like_grpc_ones)
{
    static const http_pages_t texts;
    static pages_t pages;
    fixture_t *f = *state;
    f->env.max_message_bytes = MIB;
    pages_init(&pages, PAGES_ALL, &f->env, &texts);
    ((h2_conn_t *)f->conn)->site = &pages.site;
    f->api.busy_connection = f->conn->id;
    for (size_t len = 50000; len <= 400000; len *= 8) { /* within the first window, and not */
        const char *pairs[] = {":method",   "POST",  ":scheme",    "http", ":authority",
                               "localhost", ":path", "/v3/kv/put", NULL};
        char *body = memset(xmalloc(len), ' ', len);
        h2_peer_data(f->peer, h2_peer_headers(f->peer, pairs, false), body, len, true);
        free(body);
    }
    settle(f);
    pass_time(f, 2 * LIMIT_REQUEST_US);
    settle(f);
    assert_int_equal(f->api.count, 0);
    resume(f);
    settle(f);
    assert_int_equal(f->api.count, 2);
    assert_int_equal(f->api.calls[1].info.connection, f->conn->id);
}

static bool grant(fixture_t *f, conn_t *conn, size_t bytes, uint64_t now_us)
{
    return intake_grant(calls_intake(f->env.calls), &f->api, conn, (intake_request_t){.bytes = bytes}, now_us);
}

TEST(connections_share_the_grants_and_wait_in_order)
{
    enum { COUNT = 40 };
    fixture_t *f = *state;
    intake_t *intake = calls_intake(f->env.calls);
    conn_t conns[COUNT] = {0};
    size_t count = 0;
    for (size_t i = 0; i < COUNT; i++) {
        conns[i].id = 100 + i;
    }
    while (grant(f, &conns[0], MIB, 0)) {
    }
    assert_in_range(conns[0].intake.granted_bytes, 8 * MIB, 12 * MIB);
    leave_room(f, 32 * MIB);
    while (grant(f, &conns[++count], MIB, 0)) {
    }
    conn_t *first = &conns[count], *second = first + 1, *small = first + 2;
    assert_false(grant(f, second, MIB, 0));
    assert_true(grant(f, small, 100000, 0));
    intake_release(intake, &conns[0], 2 * MIB);
    assert_true(first->dirty);
    assert_false(grant(f, second, MIB, 0));
    assert_true(grant(f, first, MIB, 0));
    assert_true(second->dirty);

    /* A queue that stands still may use the memory that it otherwise leaves free. */
    leave_room(f, 2 * MIB);
    assert_false(grant(f, second, MIB, 0));
    assert_true(grant(f, second, MIB, SECOND_US));
    while (calls_take_dirty(f->env.calls)) {
    }
}

/* ---- random mixes ---- */

FIXTURE(NULL, NULL)

TEST(every_response_arrives_whatever_the_windows_and_budgets)
{
    enum { CALLS = 60 };
    static const uint32_t windows[] = {0, 700, FRAME, 1u << 30};
    for (uint64_t seed = 0; seed < 40; seed++) {
        prng_t prng = {.state = seed};
        void *fixture = NULL;
        set_up_slow_link(&fixture, windows[seed % 4]);
        fixture_t *f = fixture;
        request_pair_t requests[CALLS];
        size_t sizes[CALLS]; /* 0 = cancelled */
        for (size_t i = 0; i < CALLS; i++) {
            sizes[i] = 1 + prng_below(&prng, prng_below(&prng, 3) ? 2000 : 4 * FRAME);
            requests[i] = range(f, sizes[i]);
            f->conn->output_budget = prng_below(&prng, 3) * prng_below(&prng, 2 * FRAME);
            if (prng_below(&prng, 2)) {
                step(f);
            }
            size_t victim = prng_below(&prng, 4 * CALLS);
            f->conn->ops->trim(f->conn);
            if (victim <= i && !requests[victim].stream->closed) {
                nghttp2_submit_rst_stream(f->peer->session, 0, requests[victim].stream->id,
                                          NGHTTP2_CANCEL);
                sizes[victim] = 0;
            }
        }
        h2_peer_pump(f->peer);
        for (size_t i = 0; i < CALLS; i++) {
            assert_true(sizes[i] == 0 || requests[i].stream->body.len == sizes[i] + 5);
            assert_true(requests[i].stream->closed);
        }
        assert_int_equal(((const h2_conn_t *)f->conn)->backlog_bytes, 0);
        tear_down(&fixture);
    }
}

/* Like step(). Checks that each DATA frame, all of one stream, holds bytes of only one message, and counts them. */
static size_t step_checking_frames(fixture_t *f, const peer_stream_t *stream, size_t *frames)
{
    enum { HEADER_BYTES = 9 };
    slice_t out = f->conn->ops->output(f->conn, f->peer->now_us);
    for (size_t at = 0; at < out.len;) {
        const uint8_t *frame = out.data + at;
        size_t len = HEADER_BYTES + (size_t)(frame[0] << 16 | frame[1] << 8 | frame[2]);
        size_t before = stream->body.len;
        assert_int_equal(nghttp2_session_mem_recv(f->peer->session, frame, len), len);
        *frames += frame[3] == NGHTTP2_DATA;
        for (size_t start = 0; start < stream->body.len;) {
            assert_true(start <= before);
            if (start + GRPC_PREFIX_BYTES > stream->body.len) {
                break;
            }
            start += GRPC_PREFIX_BYTES + grpc_prefix_len(stream->body.data + start);
        }
        at += len;
    }
    f->conn->ops->written(f->conn, out.len);
    send_input(f);
    return out.len;
}

/* Sends a message, whole or in random parts, and appends to `expected` what the client must receive. */
static void send_random_message(fixture_t *f, request_pair_t request, prng_t *prng, size_t len,
                                buf_t *expected)
{
    bool has_parts = len > 0 && prng_below(prng, 2);
    uint8_t *bytes = memset(buf_reserve(expected, GRPC_PREFIX_BYTES + len), has_parts ? 'p' : 0,
                            GRPC_PREFIX_BYTES + len);
    grpc_prefix_write(bytes, (uint32_t)len);
    buf_advance(expected, GRPC_PREFIX_BYTES + len);
    if (!has_parts) {
        fake_message(&f->api, request.call->id, bytes + GRPC_PREFIX_BYTES, len);
        return;
    }
    assert_true(f->api.sink.begin_parts(f->api.sink.context, request.call->id, len));
    for (size_t left = len, part = 0; left > 0; left -= part) {
        part = 1 + prng_below(prng, left);
        send_part(f, request, 'p', part);
    }
}

/* Erlang's eetcd decodes one message per frame, and some of its calls also fail if a short message is split. */
TEST(each_message_starts_a_frame_and_is_split_only_if_it_must_be)
{
    enum { MESSAGES = 200, HUGE_WINDOW = 1 << 30 };
    static const uint32_t windows[] = {3, 7, 700, 0, HUGE_WINDOW}; /* 3 splits prefixes */
    for (uint64_t seed = 0; seed < 20; seed++) {
        prng_t prng = {.state = seed};
        uint32_t window = windows[seed % 5];
        void *fixture = NULL;
        set_up_slow_link(&fixture, window);
        fixture_t *f = fixture;
        request_pair_t watch = ask(f, WATCH, NULL);
        buf_t expected = {0};
        size_t frames = 0, frames_min = 0;
        for (size_t i = 0; i < MESSAGES; i++) {
            bool is_large = (window == 0 || window > 7) && prng_below(&prng, 8) == 0;
            size_t len = prng_below(&prng, is_large ? 3 * FRAME : 8);
            send_random_message(f, watch, &prng, len, &expected);
            frames_min += (GRPC_PREFIX_BYTES + len + FRAME - 1) / FRAME;
            f->conn->output_budget = prng_below(&prng, 3) * prng_below(&prng, 2 * FRAME);
            if (prng_below(&prng, 8) == 0) {
                step_checking_frames(f, watch.stream, &frames);
            }
        }
        fake_finish(&f->api, watch.call->id, GRPC_UNAVAILABLE, "why");
        while (step_checking_frames(f, watch.stream, &frames) > 0) {
        }
        assert_status(watch.stream, GRPC_UNAVAILABLE, "why");
        assert_true(slice_equal(buf_slice(&watch.stream->body), buf_slice(&expected)));
        assert_true(window != HUGE_WINDOW || frames == frames_min);
        assert_int_equal(((const h2_conn_t *)f->conn)->backlog_bytes, 0);
        buf_deinit(&expected);
        tear_down(&fixture);
    }
}

TEST(every_request_arrives_whenever_back_pressure_comes_and_goes)
{
    enum { CALLS = 30, BYTES_MAX = 300000 };
    static const uint8_t value[BYTES_MAX];
    for (uint64_t seed = 0; seed < 30; seed++) {
        prng_t prng = {.state = seed};
        void *fixture = NULL;
        set_up_huge_windows(&fixture);
        fixture_t *f = fixture;
        peer_stream_t *streams[CALLS];
        f->env.max_message_bytes = BYTES_MAX;
        for (size_t i = 0; i < CALLS; i++) {
            bool is_unary = prng_below(&prng, 4) > 0;
            streams[i] = h2_peer_call(f->peer, is_unary ? PUT : WATCH, false);
            size_t len = prng_below(&prng, BYTES_MAX >> prng_below(&prng, 5));
            h2_peer_message(f->peer, streams[i], value, len, is_unary);
            send_input(f);
            peer_stream_t *victim = streams[prng_below(&prng, i + 1)];
            switch (prng_below(&prng, 7)) {
            case 0: f->api.busy_connection = f->conn->id; break;
            case 1: resume(f); break;
            case 2: nghttp2_submit_rst_stream(f->peer->session, 0, victim->id, NGHTTP2_CANCEL); break;
            case 3: pass_time(f, SECOND_US / 2); break;
            case 4: leave_room(f, (10 + prng_below(&prng, 10)) * MIB); break;
            default: step(f); break;
            }
        }
        leave_room(f, 100 * MIB);
        resume(f);
        settle(f);
        for (size_t i = 0; i < CALLS; i++) {
            assert_true(streams[i]->error == NGHTTP2_CANCEL || f->api.calls[i].messages == 1);
        }
        assert_int_equal(f->conn->intake.granted_bytes, 0);
        tear_down(&fixture);
    }
}
