/* A modest client beside a careless one. The test plays the replicator and the applier. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { CARELESS = 1, MODEST = 2, MIB = 1 << 20, SECOND = 1000000 };

static struct {
    uint64_t ids[RIG_CALLS_MAX]; /* of the proposals, in the order in which they were sent */
    size_t count, answered;
    uint64_t resumed;
    uint64_t work_us; /* that results report */
    bool has_large_results;
} sent;

static void on_resume(void *context, uint64_t connection)
{
    (void)context;
    sent.resumed = connection;
}

static int setup(void **state)
{
    api_rig_t *rig = api_rig_new_ready();
    rig->api->sink.resume = on_resume;
    memset(&sent, 0, sizeof sent);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

FIXTURE(setup, teardown)

static uint64_t put_as(api_rig_t *rig, uint64_t connection, const char *user, size_t bytes)
{
    static uint8_t value[MIB];
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("k");
    request.value = (ProtobufCBinaryData){.data = value, .len = bytes};
    rig->connection = connection;
    uint64_t call = api_rig_begin_as(rig, METHOD_PUT, NULL, user);
    api_rig_send(rig, call, &request);
    return call;
}

static uint64_t put(api_rig_t *rig, uint64_t connection, size_t bytes)
{
    return put_as(rig, connection, NULL, bytes);
}

static void turn(api_rig_t *rig)
{
    api_rig_turn(rig);
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = NULL;
    while ((msg = core_test_take(&rig->core, &to))) {
        for (size_t i = 0; msg->kind == MSG_PROPOSE && i < msg->u.propose.count; i++) {
            sent.ids[sent.count++] = msg->u.propose.items[i].req_id;
        }
        msg_free(&msg);
    }
}

/* Answers the oldest proposal, `after_us` from now. */
static void answer(api_rig_t *rig, uint64_t after_us)
{
    assert_true(sent.answered < sent.count);
    rig->core.now_us += after_us;
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.count = 1;
    msg->u.result.items = xcalloc(1, sizeof(result_t));
    msg->u.result.items[0] =
        (result_t){.req_id = sent.ids[sent.answered++], .revision = 1, .work_us = sent.work_us};
    static const uint8_t body[16384];
    msg->u.result.items[0].body = sent.has_large_results ? bytes_new(body, sizeof body) : NULL;
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    turn(rig);
}

static bool is_sent(const api_rig_t *rig, uint64_t call)
{
    return api_find_call(rig->api, call)->flight != 0;
}

static bool has_succeeded(const api_rig_t *rig, uint64_t call)
{
    return rig->calls[call].finished && rig->calls[call].code == GRPC_OK;
}

static size_t count_succeeded(const api_rig_t *rig, uint64_t first, size_t count)
{
    size_t succeeded = 0;
    for (size_t i = 0; i < count; i++) {
        succeeded += has_succeeded(rig, first + i);
    }
    return succeeded;
}

/* There is room up to 160 MiB, and memory is exhausted at 192 MiB. */
static void use_memory(api_rig_t *rig, int64_t mib)
{
    rig->memory.limit = 256 * MIB;
    rig->memory.allocated = mib * MIB;
}

/* ---- writes ---- */

TEST(a_busy_applier_gets_no_further_window_of_writes)
{
    api_rig_t *rig = *state;
    rig->api->cfg.applier = &rig->applier_metrics;
    for (size_t i = 0; i < 4; i++) {
        put(rig, CARELESS, MIB);
    }
    turn(rig);
    size_t first_window = sent.count;
    rig->applier_metrics.backlog_since_us = rig->core.now_us + 1;
    rig->core.now_us += WINDOW_EXPIRY_US + SECOND;
    turn(rig);
    assert_int_equal(sent.count, first_window);
    rig->applier_metrics.backlog_since_us = rig->core.now_us; /* so those writes were lost */
    turn(rig);
    assert_true(sent.count > first_window);
}

TEST(a_small_write_passes_a_flood_whose_order_is_kept)
{
    api_rig_t *rig = *state;
    for (size_t i = 0; i < 500; i++) {
        put(rig, CARELESS, i % 7 ? 4096 : 65536);
    }
    turn(rig);
    assert_in_range(sent.count, 1, 100);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_QUEUED_WRITES), 500 - sent.count);
    uint64_t modest = put(rig, MODEST, 10);
    turn(rig);
    assert_true(is_sent(rig, modest));
    uint64_t modest_id = sent.ids[sent.count - 1];
    for (uint64_t expected = 1; sent.answered < 501;) {
        if (sent.ids[sent.answered] != modest_id) {
            assert_int_equal(sent.ids[sent.answered], sent.ids[0] - 1 + expected++);
        }
        answer(rig, 100);
    }
    assert_int_equal(count_succeeded(rig, modest - 500, 501), 501);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_QUEUED_BYTES), 0);
    assert_int_equal(rig->api->core->clients.connections.count, 0);
}

TEST(a_small_write_passes_many_connections_with_one_write_each)
{
    api_rig_t *rig = *state;
    for (uint64_t i = 0; i < 1000; i++) {
        put(rig, 10 + i, 4096);
    }
    turn(rig);
    assert_in_range(sent.count, 1, 300);
    uint64_t modest = put(rig, MODEST, 10);
    answer(rig, 100);
    assert_true(is_sent(rig, modest));
}

TEST(small_writes_that_are_slow_to_apply_are_sent_a_few_at_a_time)
{
    api_rig_t *rig = *state;
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = rig_text("a");
    request.range_end = rig_text("b");
    rig->connection = CARELESS;
    for (size_t i = 0; i < 1000; i++) {
        api_rig_send(rig, api_rig_begin(rig, METHOD_DELETE_RANGE), &request);
    }
    turn(rig);
    assert_in_range(sent.count, 1, 100);
    sent.work_us = 10000;
    while (sent.answered < 300) {
        answer(rig, sent.work_us);
        assert_true(sent.answered < 150 || sent.count - sent.answered <= 8);
    }
}

TEST(cancelling_calls_does_not_open_the_window)
{
    api_rig_t *rig = *state;
    for (size_t i = 0; i < 10; i++) {
        uint64_t call = put(rig, CARELESS, MIB);
        turn(rig);
        api_call_cancel(rig->api, call);
    }
    assert_int_equal(sent.count, 1);
    put(rig, CARELESS, MIB);
    answer(rig, 100);
    assert_int_equal(sent.count, 2);
}

static void enable_users(api_rig_t *rig)
{
    api_rig_level(rig, FEATURE_LEVEL);
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    const char *names[] = {"many", "one"};
    for (size_t i = 0; i < 2; i++) {
        buf_t row = {0};
        auth_user_t user = {.name = slice_str(names[i])};
        auth_user_add_role(&user, slice_str("root"));
        auth_user_encode(&user, &row);
        assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, user.name, buf_slice(&row)), 0);
        auth_user_deinit(&user);
        buf_deinit(&row);
    }
    assert_int_equal(
        mvcc_auth_set_state(rig->mvcc, &(auth_state_t){.is_enabled = true, .revision = 3}), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    rig->users_index = rig->index;
    api_rig_applied(rig);
}

TEST(users_take_turns_and_so_do_the_connections_of_one_user)
{
    api_rig_t *rig = *state;
    enable_users(rig);
    put_as(rig, 9, "many", MIB); /* fills the window */
    uint64_t first = rig->last_call + 1;
    for (uint64_t i = 0; i < 400; i++) {
        put_as(rig, 10 + i / 100, "many", 16384);
    }
    for (uint64_t i = 0; i < 200; i++) {
        put_as(rig, 10, "one", 16384); /* through a proxy, which shares the connection */
    }
    turn(rig);
    while (sent.answered < 201) {
        answer(rig, 100);
    }
    for (size_t i = 0; i < 4; i++) {
        assert_in_range(count_succeeded(rig, first + 100 * i, 100), 24, 26);
    }
    assert_in_range(count_succeeded(rig, first + 400, 200), 99, 101);
}

TEST(a_user_stays_light_while_the_connections_of_another_fill_the_queue)
{
    api_rig_t *rig = *state;
    enable_users(rig);
    for (uint64_t i = 0; i < 24; i++) {
        put_as(rig, 10 + i, "many", MIB);
    }
    assert_false(api_is_user_light(rig->api, slice_str("many"), 1));
    assert_true(api_is_user_light(rig->api, slice_str("one"), 2 * MIB));
    put_as(rig, MODEST, "one", MIB);
    assert_false(api_is_user_light(rig->api, slice_str("one"), 2 * MIB));
}

TEST(only_the_client_over_its_share_is_paused_and_refused)
{
    api_rig_t *rig = *state;
    assert_true(api_may_receive(rig->api, CARELESS, MIB));
    use_memory(rig, 140);
    uint64_t call = 0;
    do {
        call = put(rig, CARELESS, MIB);
    } while (!rig->calls[call].finished);
    api_rig_expect_error(rig, call, API_TOO_MANY_REQUESTS);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OVER_SHARE), 1);
    assert_false(api_may_receive(rig->api, CARELESS, 0));
    assert_true(api_may_receive(rig->api, MODEST, MIB));
    uint64_t modest = put(rig, MODEST, MIB);
    turn(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_THROTTLED), 1);
    while (!has_succeeded(rig, modest)) {
        answer(rig, 5000);
    }
    assert_in_range(sent.answered, 1, 3);
    while (!sent.resumed) {
        answer(rig, 5000);
    }
    assert_int_equal(sent.resumed, CARELESS);
    assert_true(api_may_receive(rig->api, CARELESS, MIB));
    assert_int_equal(metrics_get(&rig->metrics, METRIC_THROTTLED), 0);
}

TEST(many_connections_with_one_large_write_each_are_paused)
{
    api_rig_t *rig = *state;
    uint64_t connection = 10;
    while (api_may_receive(rig->api, connection, MIB)) {
        api_rig_expect_open(rig, put(rig, connection++, MIB));
    }
    assert_true(api_may_receive(rig->api, MODEST, 100));
    turn(rig);
    while (!sent.resumed) {
        answer(rig, 5000);
    }
    assert_int_equal(sent.resumed, connection);
}

TEST(writes_that_an_overloaded_leader_refuses_are_sent_again_in_order)
{
    api_rig_t *rig = *state;
    uint64_t first = put(rig, MODEST, 10);
    put(rig, MODEST, 10);
    turn(rig);
    put(rig, MODEST, 10);
    msg_t *msg = msg_new(MSG_REJECTED);
    msg->u.refusal = (msg_refusal_t){.req_ids = xmemdup(sent.ids, 2 * sizeof *sent.ids),
                                     .count = 2,
                                     .error = API_TOO_MANY_REQUESTS};
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    sent.answered = 2;
    turn(rig);
    assert_int_equal(sent.count, 2);
    rig->core.now_us = api_ops.deadline(rig->api);
    turn(rig);
    for (size_t i = 0; i < 3; i++) {
        answer(rig, 100);
        assert_true(has_succeeded(rig, first + i));
    }
}

TEST(queued_writes_time_out_only_when_the_member_makes_no_progress)
{
    api_rig_t *rig = *state;
    uint64_t first = rig->last_call + 1;
    for (size_t i = 0; i < 30; i++) {
        put(rig, CARELESS, MIB);
    }
    turn(rig);
    while (sent.answered < 20) {
        answer(rig, SECOND / 2);
    }
    assert_int_equal(count_succeeded(rig, first, 30), 20);
    api_rig_expect_open(rig, rig->last_call);
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    rig->core.now_us += rig->api->cfg.request_timeout_us;
    turn(rig);
    api_rig_expect_error(rig, rig->last_call, API_TIMEOUT);
}

/* ---- memory ---- */

TEST(a_connection_is_paused_early_while_memory_is_short)
{
    api_rig_t *rig = *state;
    put(rig, CARELESS, MIB);
    put(rig, CARELESS, MIB);
    assert_true(api_may_receive(rig->api, CARELESS, MIB));
    use_memory(rig, 160);
    assert_false(api_may_receive(rig->api, CARELESS, MIB));
    turn(rig);
    answer(rig, 5000);
    assert_int_equal(sent.resumed, CARELESS);
}

TEST(writes_in_flight_leave_room_for_their_results)
{
    api_rig_t *rig = *state;
    use_memory(rig, 150);
    for (size_t i = 0; i < 1000; i++) {
        put(rig, CARELESS, 1);
    }
    turn(rig);
    while (sent.answered < 1000) {
        assert_in_range((sent.count - sent.answered) * 16384, 1, 3 * MIB);
        answer(rig, 100);
    }
    assert_int_equal(count_succeeded(rig, rig->last_call - 999, 1000), 1000);
}

TEST(queued_writes_are_refused_if_their_large_results_are_not_read)
{
    api_rig_t *rig = *state;
    use_memory(rig, 150);
    for (size_t i = 0; i < 1000; i++) {
        put(rig, CARELESS, 1);
    }
    turn(rig);
    api_set_backlogged(rig->api, CARELESS, true);
    answer(rig, 100);
    api_rig_expect_open(rig, rig->last_call);
    sent.has_large_results = true;
    answer(rig, 100);
    api_rig_expect_error(rig, rig->last_call, API_TOO_MANY_REQUESTS);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_MEMORY_REFUSALS), 1000 - sent.count);
}

TEST(the_smallest_voter_limits_the_window)
{
    api_rig_t *rig = *state;
    rig->api->core->writes.window.control->size = WINDOW_BYTES_MAX;
    rig->memory.smallest_limit = 128 * MIB;
    turn(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_WRITE_WINDOW), 2 * MIB);
}

static size_t open_until_refused(api_rig_t *rig, uint64_t connection, method_t method)
{
    size_t count = 0;
    rig->connection = connection;
    while (!rig->calls[api_rig_begin(rig, method)].finished) {
        count++;
    }
    api_rig_expect_error(rig, rig->last_call, API_TOO_MANY_REQUESTS);
    return count;
}

TEST(streams_leave_memory_for_short_calls_and_for_other_clients)
{
    api_rig_t *rig = *state;
    use_memory(rig, 159);
    assert_in_range(open_until_refused(rig, CARELESS, METHOD_WATCH), 256, 512);
    use_memory(rig, 160);
    assert_int_equal(open_until_refused(rig, MODEST, METHOD_WATCH), 16);
    use_memory(rig, 180);
    assert_int_equal(open_until_refused(rig, 3, METHOD_WATCH), 0);
    assert_int_equal(open_until_refused(rig, CARELESS, METHOD_RANGE), 64);
}

TEST(only_a_few_small_calls_are_admitted_when_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    use_memory(rig, 200);
    api_rig_expect_error(rig, put(rig, CARELESS, 8192), API_TOO_MANY_REQUESTS);
    assert_int_equal(open_until_refused(rig, CARELESS, METHOD_RANGE), 4);
    api_rig_expect_open(rig, api_rig_begin(rig, METHOD_LEASE_KEEP_ALIVE));
    uint64_t call = put(rig, MODEST, 100);
    turn(rig);
    answer(rig, 100);
    assert_true(has_succeeded(rig, call));
}

TEST(a_transaction_needs_memory_for_being_unpacked)
{
    api_rig_t *rig = *state;
    static const uint8_t request[200000];
    use_memory(rig, 170);
    api_rig_send_bytes(rig, api_rig_begin(rig, METHOD_TXN), request, sizeof request);
    api_rig_expect_error(rig, rig->last_call, API_TOO_MANY_REQUESTS);
    api_rig_expect_open(rig, put(rig, MODEST, sizeof request));
}

/* Opens a stream, and sends up to `count` copies of the request. Returns false if it is refused. */
static bool stream(api_rig_t *rig, uint64_t connection, method_t method, const void *request,
                   size_t count)
{
    rig->connection = connection;
    uint64_t call = api_rig_begin(rig, method);
    for (size_t i = 0; i < count && !rig->calls[call].finished; i++) {
        api_rig_send(rig, call, request);
    }
    return !rig->calls[call].finished;
}

TEST(a_flood_of_keepalives_refuses_only_its_own_client)
{
    api_rig_t *rig = *state;
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    use_memory(rig, 170);
    for (size_t i = 0; i < 2; i++) {
        assert_true(stream(rig, CARELESS, METHOD_LEASE_KEEP_ALIVE, &request, LIMIT_KEEP_ALIVES));
    }
    assert_false(stream(rig, CARELESS, METHOD_LEASE_KEEP_ALIVE, &request, LIMIT_KEEP_ALIVES));
    assert_true(stream(rig, MODEST, METHOD_LEASE_KEEP_ALIVE, &request, 100));
}

TEST(a_flood_of_watch_requests_refuses_only_its_own_client)
{
    api_rig_t *rig = *state;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    assert_true(stream(rig, CARELESS, METHOD_WATCH, &request, LIMIT_WATCH_WAITING));
    assert_false(stream(rig, CARELESS, METHOD_WATCH, &request, 1000));
    assert_true(stream(rig, MODEST, METHOD_WATCH, &request, 100));
}

TEST(too_many_watchers_refuse_only_their_own_client)
{
    api_rig_t *rig = *state;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    const size_t *watchers = &rig->api->core->clients.used[API_SHARE_WATCHERS];
    assert_true(stream(rig, CARELESS, METHOD_WATCH, &request, 1));
    uint64_t careless = rig->last_call;
    static memory_budget_t memory = {.limit = 256 << 20};
    rig->api->cfg.memory = &memory;
    const size_t cost = *watchers, many = memory.limit / 3; /* creating so many would be slow */
    api_hold(rig->api, api_find_call(rig->api, careless), API_SHARE_WATCHERS, many);
    assert_true(stream(rig, CARELESS, METHOD_WATCH, &request, 1));
    assert_int_equal(*watchers, many);
    assert_true(stream(rig, MODEST, METHOD_WATCH, &request, 100));
    assert_int_equal(*watchers, many + 100 * cost);

    Etcdserverpb__WatchCancelRequest cancel = ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    request.cancel_request = &cancel;
    api_rig_send(rig, rig->last_call, &request);
    api_call_cancel(rig->api, careless);
    assert_int_equal(*watchers, 99 * cost);
}

TEST(a_login_passes_a_flood_of_logins)
{
    api_rig_t *rig = *state;
    enable_users(rig);
    for (size_t i = 0; i <= 300; i++) {
        rig->connection = i < 300 ? CARELESS : MODEST;
        api_rig_send_bytes(rig, api_rig_begin(rig, METHOD_AUTHENTICATE), "\x0a\x01u\x12\x01p",
                           6); /* name, password */
    }
    api_rig_turn(rig);
    msg_t *read = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_t *msg = msg_new(MSG_READ_AT);
    msg->u.read = read->u.read;
    msg_free(&read);
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    turn(rig);
    assert_int_equal(api_find_call(rig->api, rig->last_call)->shares[API_SHARE_LOGINS], 1);
    assert_int_equal(rig->api->core->clients.used[API_SHARE_LOGINS], 4 + 1);
}

/* ---- reads ---- */

static uint64_t range(api_rig_t *rig, uint64_t connection, const char *key, const char *end)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text(key);
    request.range_end = rig_text(end);
    request.serializable = true;
    request.keys_only = end[0] != '\0';
    rig->connection = connection;
    uint64_t call = api_rig_begin(rig, METHOD_RANGE);
    api_rig_send(rig, call, &request);
    return call;
}

TEST(a_burst_of_gets_does_not_delay_another_client)
{
    api_rig_t *rig = *state;
    for (size_t i = 0; i < 2000; i++) {
        range(rig, CARELESS, "k", "");
    }
    uint64_t modest = range(rig, MODEST, "k", "");
    turn(rig);
    assert_true(has_succeeded(rig, modest));
    assert_in_range(count_succeeded(rig, modest - 2000, 2000), 1, 1000);
    while (api_ops.deadline(rig->api) <= rig->core.now_us) {
        turn(rig);
    }
    assert_int_equal(count_succeeded(rig, modest - 2000, 2000), 2000);
}

TEST(long_reads_take_turns_by_client_and_not_by_call)
{
    api_rig_t *rig = *state;
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    for (unsigned i = 0; i < 4000; i++) {
        const uint8_t key[] = {'k', (uint8_t)(i >> 8), (uint8_t)i};
        bool existed = false;
        assert_int_equal(mvcc_put(rig->mvcc, &(mvcc_put_t){.key = slice(key, 3)}, NULL, &existed),
                         0);
    }
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
    for (size_t i = 0; i < 32; i++) {
        range(rig, CARELESS, "k", "l");
    }
    uint64_t modest = range(rig, MODEST, "k", "l");
    for (size_t turns = 0; !has_succeeded(rig, modest); turns++) {
        assert_true(turns < 8);
        turn(rig);
    }
    assert_int_equal(count_succeeded(rig, modest - 32, 32), 0);
}

/* ---- several gateways ---- */

enum { GATEWAYS = 4 };

typedef struct {
    siblings_t siblings;
    api_rig_t *rigs[GATEWAYS];
    api_rig_t *senders[RIG_CALLS_MAX]; /* of the proposals in `sent` */
} member_t;

static int setup_member(void **state)
{
    member_t *member = *state = xcalloc(1, sizeof *member);
    for (unsigned i = 0; i < GATEWAYS; i++) {
        member->rigs[i] =
            api_rig_new(&(rig_options_t){.siblings = &member->siblings, .sibling_index = i});
        api_rig_ready(member->rigs[i]);
    }
    memset(&sent, 0, sizeof sent);
    return 0;
}

static int teardown_member(void **state)
{
    member_t *member = *state;
    for (size_t i = 0; i < GATEWAYS; i++) {
        api_rig_free(&member->rigs[i]);
    }
    free(member);
    return 0;
}

FIXTURE(setup_member, teardown_member)

static void note_sender(member_t *member, api_rig_t *rig, size_t first)
{
    while (first < sent.count) {
        member->senders[first++] = rig;
    }
}

static void turn_all(member_t *member, uint64_t after_us)
{
    for (size_t i = 0; i < GATEWAYS; i++) {
        size_t first = sent.count;
        member->rigs[i]->core.now_us += after_us;
        turn(member->rigs[i]);
        note_sender(member, member->rigs[i], first);
    }
}

/* The gateway that gets a result is the first to see the room in the window. */
static void answer_in_member(member_t *member, size_t count, uint64_t interval_us)
{
    for (size_t i = 0; i < count; i++) {
        turn_all(member, interval_us);
        api_rig_t *rig = member->senders[sent.answered];
        size_t first = sent.count;
        answer(rig, 0);
        note_sender(member, rig, first);
    }
}

static uint64_t flood(api_rig_t *rig, uint64_t connection, const char *user, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        put_as(rig, connection, user, 16384);
    }
    return rig->last_call + 1 - count;
}

TEST(all_gateways_together_fill_one_window)
{
    member_t *member = *state;
    for (size_t i = 0; i < GATEWAYS; i++) {
        put(member->rigs[i], CARELESS, MIB);
    }
    uint64_t modest = put(member->rigs[1], MODEST, 10);
    turn_all(member, 0);
    assert_true(is_sent(member->rigs[1], modest));
    assert_int_equal(sent.count, 2);
    assert_in_range(api_ops.deadline(member->rigs[3]->api), 0, member->rigs[3]->core.now_us + 1000);
    answer_in_member(member, GATEWAYS + 1, 1000);
    assert_int_equal(member->siblings.window_used + member->siblings.write_weights, 0);
}

TEST(a_user_at_one_gateway_gets_as_much_as_a_user_at_all_of_them)
{
    member_t *member = *state;
    for (size_t i = 0; i < GATEWAYS; i++) {
        enable_users(member->rigs[i]);
        flood(member->rigs[i], CARELESS, "many", 400);
    }
    uint64_t first = flood(member->rigs[2], MODEST, "one", 800);
    answer_in_member(member, 300, 200);
    size_t before = count_succeeded(member->rigs[2], first, 800);
    answer_in_member(member, 800, 200);
    assert_in_range(count_succeeded(member->rigs[2], first, 800) - before, 330, 470);
}

TEST(connections_get_equal_shares_wherever_they_are_and_whenever_they_start)
{
    member_t *member = *state;
    for (uint64_t i = 0; i < 3; i++) {
        flood(member->rigs[0], 10 + i, NULL, 600);
    }
    answer_in_member(member, 600, 200);
    uint64_t first = flood(member->rigs[1], MODEST, NULL, 800);
    answer_in_member(member, 800, 200);
    assert_in_range(count_succeeded(member->rigs[1], first, 800), 170, 230);
}

TEST(small_writes_that_bypass_the_window_do_not_put_their_gateway_in_debt)
{
    member_t *member = *state;
    api_rig_t *rig = member->rigs[1];
    enable_users(member->rigs[0]);
    enable_users(rig);
    for (uint64_t i = 0; i < 16; i++) {
        flood(member->rigs[0], 10 + i, "many", 100);
    }
    answer_in_member(member, 50, 200);
    for (size_t i = 0; i < 200; i++) {
        if (sent.count - sent.answered > 100) {
            answer_in_member(member, sent.count - sent.answered - 100, 200);
        }
        put_as(rig, 100 + i, "many", 4096);
        answer_in_member(member, 2, 200);
    }
    uint64_t call = put_as(rig, MODEST, "one", 100000);
    for (size_t i = 0; !has_succeeded(rig, call); i++) {
        assert_true(i < 300);
        answer_in_member(member, 1, 200);
    }
}

TEST(queued_writes_do_not_time_out_while_other_gateways_make_progress)
{
    member_t *member = *state;
    for (size_t i = 0; i < GATEWAYS; i++) {
        put(member->rigs[i], CARELESS, MIB);
        put(member->rigs[i], CARELESS, MIB);
    }
    turn_all(member, 0);
    answer_in_member(member, 2 * GATEWAYS, 19 * SECOND / 10);
    for (size_t i = 0; i < GATEWAYS; i++) {
        assert_int_equal(count_succeeded(member->rigs[i], member->rigs[i]->last_call - 1, 2), 2);
    }
}

TEST(an_overload_that_all_gateways_notice_halves_the_window_once)
{
    member_t *member = *state;
    size_t size = member->siblings.window.size;
    for (size_t i = 0; i < GATEWAYS; i++) {
        api_slow_writes(member->rigs[i]->api);
    }
    assert_int_equal(member->siblings.window.size, size / 2);
}

TEST(a_large_request_waits_for_the_queues_of_other_gateways)
{
    member_t *member = *state;
    api_rig_t *idle = member->rigs[1];
    idle->api->sink.resume = on_resume;
    for (uint64_t i = 0; i < 20; i++) {
        put(member->rigs[0], 10 + i, MIB);
    }
    assert_false(api_may_receive(idle->api, MODEST, 8 * MIB));
    turn_all(member, 0);
    assert_int_equal(sent.resumed, 0);
    assert_in_range(api_ops.deadline(idle->api), 0, idle->core.now_us + 2000);
    answer_in_member(member, 10, 1000);
    assert_int_equal(sent.resumed, MODEST);
}

TEST(a_lost_proposal_of_an_idle_gateway_does_not_block_the_others)
{
    member_t *member = *state;
    api_rig_t *idle = member->rigs[1];
    uint64_t lost = put(idle, CARELESS, MIB);
    turn_all(member, 0);
    api_call_cancel(idle->api, lost);
    uint64_t call = put(member->rigs[2], MODEST, MIB);
    turn_all(member, SECOND);
    assert_false(is_sent(member->rigs[2], call));
    assert_in_range(api_ops.deadline(idle->api), 0, idle->core.now_us + SECOND);
    turn_all(member, SECOND);
    assert_true(is_sent(member->rigs[2], call));
}
