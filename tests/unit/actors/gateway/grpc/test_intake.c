/* What other connections' large transfers may do to an HTTP/2 connection. */
#include "actors/gateway/grpc/h2_private.h"
#include "actors/gateway/web/pages.h"
#include "base/xalloc.h"
#include "tests/support/h2_fixture.h"

enum { MIB = 1 << 20, SECOND_US = 1000000, OTHERS = 200 };

static conn_t others[OTHERS];
static size_t others_charged_bytes;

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
    others_charged_bytes = 0;
    return 0;
}

static int tear_down_others(void **state)
{
    intake_refund(intake(*state), &(conn_t){.intake.charged_bytes = others_charged_bytes}, others_charged_bytes);
    return tear_down(state);
}

FIXTURE(set_up_others, tear_down_others)

static bool grant(fixture_t *f, conn_t *conn, size_t bytes, uint64_t now_us)
{
    return intake_grant(intake(f), &f->api, conn, (intake_request_t){.bytes = bytes}, now_us);
}

/* Returns the first of the other connections that has to wait. */
static conn_t *use_up_grants(fixture_t *f)
{
    conn_t *conn = others;
    while (grant(f, conn, MIB, 0)) {
        conn++;
    }
    return conn;
}

/* As if many other connections had each sent the start of a large request. */
static void receive_from_others(fixture_t *f, size_t bytes)
{
    for (size_t i = 0; i < bytes / INTAKE_SMALL_BYTES; i++) {
        bool is_charged = intake_charge(intake(f), &(conn_t){0}, INTAKE_SMALL_BYTES);
        others_charged_bytes += is_charged ? INTAKE_SMALL_BYTES : 0;
    }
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

/* ---- slow senders ---- */

TEST(slow_senders_delay_the_queue_only_once)
{
    fixture_t *f = *state;
    conn_t *fast = use_up_grants(f);
    uint64_t due_us = intake_deadline(intake(f), fast);
    for (int i = 0; i < 100; i++) {
        assert_true(grant(f, fast, MIB, due_us));
        intake_release(intake(f), fast, MIB);
    }
}

TEST(senders_that_share_a_busy_member_are_not_slow)
{
    fixture_t *f = *state;
    conn_t *next = use_up_grants(f);
    receive_from_others(f, 4 * MIB);
    assert_false(grant(f, next, MIB, intake_deadline(intake(f), next)));
}

TEST(stalled_senders_get_bounded_grants_and_leave_space_for_smaller_requests)
{
    fixture_t *f = *state;
    size_t count = 0;
    for (uint64_t i = 0; i < OTHERS - 1; i++) {
        count += grant(f, &others[count], MIB, i * SECOND_US);
    }
    assert_in_range(count, 100, LIMIT_RECEIVING_BYTES / 2 / MIB);
    assert_true(grant(f, &others[OTHERS - 1], 100000, OTHERS * SECOND_US));
}

/* ---- too many received bytes ---- */

TEST(a_request_with_a_grant_is_not_refused_because_of_other_connections)
{
    fixture_t *f = *state;
    receive_from_others(f, LIMIT_RECEIVING_BYTES);
    assert_status(put(f), GRPC_OK, "");
}

static void wait_in_full_intake(fixture_t *f)
{
    f->api.busy_connection = f->conn->id;
    put(f);
    receive_from_others(f, 64 * MIB);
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

/* ---- several gateways ---- */

typedef struct {
    siblings_t siblings;
    calls_t *calls[2];
    api_t api;
} two_gateways_t;

static int set_up_two(void **state)
{
    two_gateways_t *two = *state = xcalloc(1, sizeof *two);
    for (unsigned i = 0; i < 2; i++) {
        two->calls[i] = calls_new();
        calls_share_limits(two->calls[i], &two->siblings, i);
    }
    for (size_t i = 0; i < OTHERS; i++) {
        others[i] = (conn_t){.id = 100 + i};
    }
    return 0;
}

static int tear_down_two(void **state)
{
    two_gateways_t *two = *state;
    calls_destroy(&two->calls[0]);
    calls_destroy(&two->calls[1]);
    free(two);
    return 0;
}

FIXTURE(set_up_two, tear_down_two)

TEST(bytes_that_one_gateway_has_received_count_at_the_others)
{
    two_gateways_t *two = *state;
    const size_t most = LIMIT_RECEIVING_BYTES / 4 * 3;
    assert_true(intake_charge(calls_intake(two->calls[0]), &others[0], most));
    assert_false(intake_charge(calls_intake(two->calls[1]), &others[1], 8 * MIB));
    intake_refund(calls_intake(two->calls[0]), &others[0], most);
    assert_true(intake_charge(calls_intake(two->calls[1]), &others[1], 8 * MIB));
}

/* Asks for a grant every `interval_us`, for one connection after another. Returns how many it got, up to `most`. */
static size_t take_grants(two_gateways_t *two, size_t gateway, size_t most, uint64_t interval_us)
{
    intake_t *own = calls_intake(two->calls[gateway]);
    conn_t *conns = &others[gateway * OTHERS / 2];
    const intake_request_t request = {.bytes = 2 * MIB};
    size_t count = 0;
    for (uint64_t i = 0; i < OTHERS / 2 && count < most; i++) {
        count += intake_grant(own, &two->api, &conns[count], request, i * interval_us);
    }
    return count;
}

TEST(gateways_that_receive_large_requests_divide_the_grants)
{
    assert_int_equal(take_grants(*state, 0, 1, 0), 1);
    assert_in_range(take_grants(*state, 1, OTHERS, 0), 6, 8); /* 16 MiB */
}

TEST(a_huge_request_waits_for_one_at_another_gateway_but_not_forever)
{
    two_gateways_t *two = *state;
    const intake_request_t huge = {.bytes = 30 * MIB};
    intake_t *second = calls_intake(two->calls[1]);
    assert_true(intake_grant(calls_intake(two->calls[0]), &two->api, &others[0], huge, 0));
    assert_false(intake_grant(second, &two->api, &others[1], huge, 0));
    assert_true(intake_grant(second, &two->api, &others[1], huge, intake_deadline(second, &others[1])));
    assert_false(intake_grant(second, &two->api, &others[2], huge, SECOND_US));
    assert_false(intake_grant(second, &two->api, &others[2], huge, 2 * SECOND_US));
    assert_true(intake_grant(second, &two->api, &others[2], huge, 3 * SECOND_US));
}

TEST(a_released_grant_counts_at_the_other_gateways_until_the_turn_ends)
{
    two_gateways_t *two = *state;
    const intake_request_t huge = {.bytes = 30 * MIB};
    intake_t *first = calls_intake(two->calls[0]);
    intake_t *second = calls_intake(two->calls[1]);
    assert_true(intake_grant(first, &two->api, &others[0], huge, 0));
    intake_release(first, &others[0], huge.bytes);
    assert_false(intake_grant(second, &two->api, &others[1], huge, 0));
    intake_publish(first);
    assert_true(intake_grant(second, &two->api, &others[1], huge, 0));
}

TEST(the_grants_of_stalled_senders_are_bounded_for_the_member)
{
    size_t count = take_grants(*state, 0, OTHERS, SECOND_US);
    count += take_grants(*state, 1, OTHERS, SECOND_US);
    assert_in_range(2 * count, 100, LIMIT_RECEIVING_BYTES / 2 / MIB + 16);
}

TEST(calls_that_are_open_at_one_gateway_count_at_the_others)
{
    two_gateways_t *two = *state;
    size_t counts[2] = {0};
    for (size_t i = 0; i < 2; i++) {
        while (calls_open(two->calls[i], &others[i], 1)) {
            counts[i]++;
        }
    }
    assert_in_range(counts[0] + counts[1], LIMIT_CALLS / 2, LIMIT_CALLS);
    assert_true(counts[1] > 0);
}
