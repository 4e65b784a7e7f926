/* api: a member holds client requests until it has caught up with its own joining. */
#include <etcd/health.pb-c.h>

#include "base/buf.h"
#include "messages/raft_log/operations.h"
#include "server/wiring/published_entry.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { LEADER = 99, TIMEOUT_US = 7000000, SERVING = 1, NOT_SERVING = 2 };

static void set_member(api_rig_t *rig, const char *name, bool is_learner)
{
    const rig_member_t members[] = {{.name = name, .learner = is_learner},
                                    {.id = LEADER, .name = "leader"}};
    api_rig_members(rig, members, 2);
    api_rig_turn(rig);
}

static void publish(api_rig_t *rig)
{
    set_member(rig, "m1", false);
}

/* Discards the output, and returns how many messages of this kind it had. */
static size_t drain(api_rig_t *rig, msg_kind_t kind)
{
    size_t count = 0;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(&rig->core, &to)); msg_free(&msg)) {
        count += msg->kind == kind;
    }
    return count;
}

/* A follower with one key. Like every joining member, it is a learner in its initial configuration. */
static int setup(void **state)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true});
    api_rig_role(rig, ROLE_FOLLOWER, LEADER);
    api_rig_restored(rig);
    set_member(rig, NULL, true);
    api_rig_put(rig, "a", "1");
    drain(rig, MSG_PROPOSE);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    drain(*state, MSG_PROPOSE);
    api_rig_free((api_rig_t **)state);
    return 0;
}

static uint64_t count_keys(api_rig_t *rig)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text("a");
    request.range_end = rig_text("z");
    request.serializable = true;
    return api_rig_unary(rig, METHOD_RANGE, &request);
}

static void expect_count(api_rig_t *rig, uint64_t call, int64_t count)
{
    Etcdserverpb__RangeResponse *got =
        api_rig_expect_answer(rig, call, &etcdserverpb__range_response__descriptor);
    assert_int_equal(got->count, count);
    api_rig_free_message(got);
}

static void send_watch(api_rig_t *rig, uint64_t call, const char *key)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = rig_text(key);
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    api_rig_send(rig, call, &request);
}

static uint64_t call_empty(api_rig_t *rig, method_t method)
{
    uint64_t call = api_rig_begin(rig, method);
    api_rig_send_bytes(rig, call, NULL, 0);
    api_rig_turn(rig);
    return call;
}

static void pass(api_rig_t *rig, uint64_t us)
{
    rig->core.now_us += us;
    api_rig_turn(rig);
}

static void expect_health(api_rig_t *rig, uint64_t call, int expected)
{
    Grpc__Health__V1__HealthCheckResponse *got =
        api_rig_next(rig, call, &grpc__health__v1__health_check_response__descriptor);
    assert_int_equal(got->status, expected);
    api_rig_free_message(got);
}

FIXTURE(setup, teardown)

TEST(a_serializable_read_waits_for_the_whole_store_however_long_that_takes)
{
    api_rig_t *rig = *state;
    uint64_t call = count_keys(rig);
    assert_true(api_status(rig->api).is_joining);
    for (int i = 0; i < 3; i++) {
        pass(rig, TIMEOUT_US);
    }
    api_rig_put(rig, "b", "2");
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    publish(rig);
    assert_false(api_status(rig->api).is_joining);
    expect_count(rig, call, 2);
}

TEST(only_calls_about_the_member_itself_are_served)
{
    api_rig_t *rig = *state;
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        bool is_served = method == METHOD_STATUS || method == METHOD_NATIVE_MEMBER ||
                         method == METHOD_NATIVE_OVERVIEW ||
                         strcmp(method_info(method)->service, "grpc.health.v1.Health") == 0;
        uint64_t call = call_empty(rig, method);
        actor_id_t to = ACTOR_NONE;
        msg_t *msg = core_test_take(&rig->core, &to);
        assert_int_equal(msg || rig->calls[call].count > 0, is_served);
        assert_int_equal(rig->calls[call].code, GRPC_OK);
        msg_free(&msg);
    }
}

TEST(watches_start_in_order_at_the_revision_of_the_join)
{
    api_rig_t *rig = *state;
    uint64_t call = api_rig_begin(rig, METHOD_WATCH);
    send_watch(rig, call, "first");
    send_watch(rig, call, "second");
    api_rig_put(rig, "b", "2");
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
    publish(rig);
    for (int i = 0; i < 2; i++) {
        msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
        assert_true(
            slice_equal(bytes_slice(msg->u.watch_create.key), slice_str(i ? "second" : "first")));
        assert_int_equal(msg->u.watch_create.head_revision, 3);
        msg_free(&msg);
    }
    pass(rig, TIMEOUT_US);
    api_rig_expect_open(rig, call);
}

TEST(a_held_keepalive_is_sent_even_if_its_client_has_half_closed)
{
    api_rig_t *rig = *state;
    uint64_t call = call_empty(rig, METHOD_LEASE_KEEP_ALIVE);
    api_call_half_close(rig->api, call, rig->core.now_us);
    publish(rig);
    assert_int_equal(drain(rig, MSG_LEASE_ASK), 1);
    api_rig_expect_open(rig, call);
}

TEST(a_keepalive_is_held_only_for_the_request_timeout)
{
    api_rig_t *rig = *state;
    uint64_t call = call_empty(rig, METHOD_LEASE_KEEP_ALIVE);
    pass(rig, TIMEOUT_US);
    api_rig_expect_error(rig, call, API_TIMEOUT);
}

TEST(without_a_leader_only_a_watch_outlasts_the_request_timeout)
{
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    uint64_t read = count_keys(rig);
    uint64_t watch = api_rig_begin(rig, METHOD_WATCH);
    send_watch(rig, watch, "a");
    pass(rig, TIMEOUT_US);
    api_rig_expect_error(rig, read, API_TIMEOUT);
    api_rig_expect_open(rig, watch);
}

TEST(expired_and_cancelled_writes_are_never_proposed)
{
    api_rig_t *rig = *state;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("k");
    uint64_t expired = ++rig->last_call;
    api_call_t info = {.method = METHOD_PUT, .deadline_us = rig->core.now_us + 1000};
    api_call_begin(rig->api, expired, &info, rig->core.now_us);
    api_rig_send(rig, expired, &put);
    api_call_cancel(rig->api, api_rig_unary(rig, METHOD_PUT, &put));
    pass(rig, 1000);
    api_rig_expect_error(rig, expired, API_DEADLINE_EXCEEDED);
    publish(rig);
    assert_int_equal(drain(rig, MSG_PROPOSE), 0);
}

static uint64_t send_megabyte(api_rig_t *rig)
{
    static const uint8_t megabyte[1 << 20];
    uint64_t call = api_rig_begin(rig, METHOD_PUT);
    api_rig_send_bytes(rig, call, megabyte, sizeof megabyte);
    return call;
}

TEST(held_bytes_are_bounded_and_freed_by_cancellation)
{
    api_rig_t *rig = *state;
    uint64_t last = 0;
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 165 << 20; /* leaves 11 MiB for requests */
    for (int i = 0; i < 10; i++) {
        last = send_megabyte(rig);
        api_rig_expect_open(rig, last);
    }
    api_rig_expect_error(rig, send_megabyte(rig), API_TOO_MANY_REQUESTS);
    api_call_cancel(rig->api, last);
    api_rig_expect_open(rig, send_megabyte(rig));
}

TEST(a_learner_refuses_held_calls_once_it_knows_that_it_is_one)
{
    api_rig_t *rig = *state;
    uint64_t read = count_keys(rig);
    uint64_t list = call_empty(rig, METHOD_MEMBER_LIST);
    assert_false(api_status(rig->api).is_learner);
    set_member(rig, "m1", true);
    expect_count(rig, read, 1);
    api_rig_expect_error(rig, list, API_NOT_SUPPORTED_FOR_LEARNER);
}

TEST(status_says_that_the_member_is_catching_up)
{
    api_rig_t *rig = *state;
    Etcdserverpb__StatusResponse *got = api_rig_expect_answer(
        rig, call_empty(rig, METHOD_STATUS), &etcdserverpb__status_response__descriptor);
    assert_int_equal(got->n_errors, 1);
    assert_string_equal(got->errors[0], api_error_text(API_JOINING));
    api_rig_free_message(got);
}

TEST(health_is_serving_from_the_join_on_even_without_a_leader)
{
    api_rig_t *rig = *state;
    uint64_t watcher = call_empty(rig, METHOD_HEALTH_WATCH);
    expect_health(rig, watcher, NOT_SERVING);
    publish(rig);
    expect_health(rig, watcher, SERVING);
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    expect_health(rig, call_empty(rig, METHOD_HEALTH_CHECK), SERVING);
    api_rig_expect_open(rig, watcher);
}

FIXTURE(NULL, NULL)

TEST(a_member_that_has_joined_before_serves_reads_without_a_leader)
{
    const rig_options_t cases[] = {{0}, {.unpublished = true, .has_joined = true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        api_rig_t *rig = api_rig_new(&cases[i]);
        uint64_t call = count_keys(rig);
        api_rig_restored(rig);
        api_rig_turn(rig);
        expect_count(rig, call, 0);
        expect_health(rig, call_empty(rig, METHOD_HEALTH_CHECK), NOT_SERVING);
        api_rig_free(&rig);
    }
}

TEST(without_client_urls_the_name_shows_the_join)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true, .no_client_urls = true});
    api_rig_restored(rig);
    set_member(rig, NULL, false);
    assert_true(api_status(rig->api).is_joining);
    publish(rig);
    assert_false(api_status(rig->api).is_joining);
    api_rig_free(&rig);
}

static void append_publication(wal_recovered_t *log, uint64_t member_id)
{
    buf_t request = {0};
    buf_t payload = {0};
    buf_field_u64(&request, 1, member_id);
    buf_field_u64(&payload, OP_ID, RIG_ORIGIN);
    buf_field_bytes(&payload, OP_MEMBER_ATTR_SET, buf_slice(&request));
    entry_t entry = {.index = log->entries.count + 1, .term = 1, .payload = buf_bytes(&payload)};
    entries_append(&log->entries, &entry);
    bytes_unref(&entry.payload);
    buf_deinit(&request);
    buf_deinit(&payload);
}

TEST(the_log_shows_a_join_by_the_members_own_publication)
{
    wal_recovered_t log = {.identity.member_id = RIG_MEMBER_ID};
    entries_append(&log.entries, &(entry_t){.index = 1, .term = 1}); /* a leader's no-op */
    append_publication(&log, LEADER);
    assert_false(published_entry_is_in_wal(&log));
    append_publication(&log, RIG_MEMBER_ID);
    assert_true(published_entry_is_in_wal(&log));
    entries_deinit(&log.entries);
}
