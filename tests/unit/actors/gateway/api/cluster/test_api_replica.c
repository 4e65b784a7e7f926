/* What a read replica serves, and Native/Voters. */
#include <membership.pb-c.h>
#include <native.pb-c.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { LEADER = 5 };

/* Stores two voters, a candidate, a --replica member, a plain learner, and the rig's own member. */
static void store_cluster(api_rig_t *rig, uint32_t target, bool is_replica)
{
    const rig_member_t members[] = {
        {.name = "m1", .learner = is_replica, .is_managed = true},
        {.id = LEADER, .name = "leader", .is_managed = true},
        {.id = 6, .name = "follower", .is_managed = true},
        {.id = 7, .name = "candidate", .learner = true, .is_managed = true},
        {.id = 8, .name = "edge", .learner = true, .is_managed = true, .never_votes = true},
        {.id = 9, .name = "learner", .learner = true},
    };
    rig->voters_target = target;
    api_rig_members(rig, members, sizeof members / sizeof *members);
    api_rig_turn(rig);
}

static api_rig_t *new_replica(const rig_options_t *options)
{
    api_rig_t *rig = api_rig_new(options);
    api_rig_ready(rig);
    api_rig_role(rig, ROLE_FOLLOWER, LEADER);
    api_rig_level(rig, LEVEL_FLOOR);
    store_cluster(rig, 3, true);
    return rig;
}

static int setup(void **state)
{
    *state = new_replica(NULL);
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static uint64_t begin_put(api_rig_t *rig)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("key");
    return api_rig_unary(rig, METHOD_PUT, &request);
}

static uint64_t begin_get(api_rig_t *rig)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text("key");
    return api_rig_unary(rig, METHOD_RANGE, &request);
}

static void expect_success(api_rig_t *rig, uint64_t call)
{
    assert_true(api_rig_call(rig, call)->finished);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
}

/* ---- serving ---- */

FIXTURE(setup, teardown)

TEST(a_replica_accepts_every_method)
{
    api_rig_t *rig = *state;
    assert_false(api_status(rig->api).is_learner);
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        uint64_t call = api_rig_begin(rig, method);
        api_rig_expect_open(rig, call);
        api_call_cancel(rig->api, call);
    }
}

TEST(a_linearizable_read_on_a_replica_waits_for_a_read_index)
{
    api_rig_t *rig = *state;
    uint64_t call = begin_get(rig);
    api_rig_expect_open(rig, call);
    api_rig_serve(rig);
    expect_success(rig, call);
}

TEST(a_replica_reports_that_it_does_not_vote)
{
    api_rig_t *rig = *state;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    Etcdserverpb__StatusResponse *status =
        api_rig_expect_answer(rig, api_rig_unary(rig, METHOD_STATUS, &request),
                              &etcdserverpb__status_response__descriptor);
    assert_true(status->islearner);
    api_rig_free_message(status);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_IS_REPLICA), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_VOTERS), 2);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_VOTERS_TARGET), 3);
}

TEST(calls_survive_promotion_and_demotion)
{
    api_rig_t *rig = *state;
    uint64_t put = begin_put(rig);
    store_cluster(rig, 3, false);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_IS_REPLICA), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_VOTERS), 3);
    uint64_t get = begin_get(rig);
    store_cluster(rig, 2, true);
    api_rig_serve(rig);
    expect_success(rig, put);
    expect_success(rig, get);
}

FIXTURE(NULL, NULL)

static bool awaits_promotion(api_rig_t *rig, bool may_vote, bool is_replica)
{
    const rig_member_t members[] = {
        {.name = "m1", .learner = is_replica, .is_managed = true, .never_votes = !may_vote},
        {.id = LEADER, .name = "leader", .is_managed = true},
    };
    rig->voters_target = 2;
    api_rig_members(rig, members, 2);
    api_rig_restored(rig);
    api_rig_turn(rig);
    return api_status(rig->api).awaits_promotion;
}

TEST(a_member_that_fills_a_free_seat_is_not_ready_until_its_first_promotion)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true});
    assert_true(awaits_promotion(rig, true, true));
    assert_false(awaits_promotion(rig, true, false));
    assert_false(awaits_promotion(rig, true, true));
    api_rig_free(&rig);

    rig = api_rig_new(&(rig_options_t){.unpublished = true});
    assert_false(awaits_promotion(rig, false, true));
    api_rig_free(&rig);
}

TEST(a_successor_that_restarts_before_its_promotion_is_still_not_ready)
{
    api_rig_t *rig =
        api_rig_new(&(rig_options_t){.unpublished = true, .has_joined = true, .uses_join = true});
    api_rig_members(rig, &(rig_member_t){.id = LEADER, .name = "leader", .is_managed = true}, 1);
    api_rig_restored(rig);
    api_rig_turn(rig);
    assert_true(awaits_promotion(rig, true, true));
    assert_false(awaits_promotion(rig, true, false));
    api_rig_free(&rig);
}

/* Applies this member's entry as a learner, and returns true if the member then logs that it is ready. */
static bool announces_as_learner(api_rig_t *rig, bool is_managed)
{
    const rig_member_t members[] = {{.name = "m1", .learner = true, .is_managed = is_managed},
                                    {.id = LEADER, .name = "leader", .is_managed = true}};
    api_rig_members(rig, members, 2);
    api_rig_turn(rig);
    bool is_ready = false;
    for (const outbox_line_t *line; (line = outbox_next_line(rig->core.outbox));) {
        is_ready |= strcmp(line->text, "ready to serve client requests") == 0;
    }
    return is_ready;
}

TEST(an_added_learner_with_join_is_ready_only_once_it_has_registered)
{
    for (unsigned i = 0; i < 4; i++) {
        bool uses_join = i & 1;
        api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true, .uses_join = uses_join});
        rig->voters_target = i / 2; /* 0 = the cluster does not use --join */
        bool registers = uses_join && rig->voters_target > 0;
        api_rig_role(rig, ROLE_FOLLOWER, LEADER);
        api_rig_restored(rig);
        assert_int_equal(announces_as_learner(rig, false), !registers);
        assert_int_equal(announces_as_learner(rig, true), registers);
        api_rig_free(&rig);
    }
}

TEST(a_full_disk_stops_writes_only_if_the_member_votes)
{
    api_rig_t *rig = new_replica(&(rig_options_t){.has_full_disk = true});
    uint64_t call = begin_put(rig);
    api_rig_serve(rig);
    expect_success(rig, call);

    store_cluster(rig, 3, false);
    rig->core.now_us += 1000000;
    begin_put(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    bool is_alarm = false;
    wire_field_t field;
    while (wire_next(&payload, &field) == 0) {
        is_alarm |= field.number == OP_ALARM;
    }
    assert_true(is_alarm);
    msg_free(&msg);
    api_rig_free(&rig);
}

/* ---- Native/Voters ---- */

static uint64_t begin_voters(api_rig_t *rig, uint32_t target)
{
    Quoral__VotersRequest request = QUORAL__VOTERS_REQUEST__INIT;
    request.target = target;
    return api_rig_unary(rig, METHOD_NATIVE_VOTERS, &request);
}

static void grant_read(api_rig_t *rig)
{
    msg_t *read = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_t *granted = msg_new(MSG_READ_AT);
    granted->u.read = (msg_read_t){.read_id = read->u.read.read_id, .index = rig->index};
    msg_free(&read);
    core_test_send(&rig->core, ACTOR_REPLICATOR, &granted);
    api_rig_turn(rig);
    api_rig_turn(rig);
}

/* Returns the request id of the proposed change. */
static uint64_t expect_change(api_rig_t *rig, uint32_t target)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    const proposal_t *proposal = &msg->u.propose.items[0];
    slice_t payload = bytes_slice(proposal->payload);
    Quoral__MembershipChange *change =
        quoral__membership_change__unpack(NULL, payload.len, payload.data);
    uint64_t request_id = proposal->req_id;
    assert_int_equal(proposal->type, ENTRY_CONFIGURATION);
    assert_int_equal(change->kind, QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS);
    assert_int_equal(change->voters, target);
    assert_true(change->origin == RIG_ORIGIN && change->request_id == request_id);
    api_rig_free_message(change);
    msg_free(&msg);
    return request_id;
}

static void expect_counts(api_rig_t *rig, uint64_t call, uint32_t target)
{
    Quoral__VotersResponse *counts =
        api_rig_expect_answer(rig, call, &quoral__voters_response__descriptor);
    assert_int_equal(counts->target, target);
    assert_int_equal(counts->voters, 2);
    assert_int_equal(counts->replicas, 3);
    assert_int_equal(counts->candidates, 2);
    api_rig_free_message(counts);
    core_test_expect_nothing(&rig->core);
}

FIXTURE(setup, teardown)

TEST(the_voters_are_read_linearizably)
{
    api_rig_t *rig = *state;
    uint64_t call = begin_voters(rig, 0);
    api_rig_expect_open(rig, call);
    grant_read(rig);
    expect_counts(rig, call, 3);
}

TEST(a_new_target_is_returned_once_it_is_applied)
{
    api_rig_t *rig = *state;
    uint64_t call = begin_voters(rig, LIMIT_MEMBERS);
    grant_read(rig);
    uint64_t request_id = expect_change(rig, LIMIT_MEMBERS);
    store_cluster(rig, LIMIT_MEMBERS, true);
    api_rig_expect_open(rig, call);
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.count = 1;
    msg->u.result.items = xcalloc(1, sizeof(result_t));
    msg->u.result.items[0].req_id = request_id;
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_turn(rig);
    expect_counts(rig, call, LIMIT_MEMBERS);
}

TEST(a_change_that_times_out_says_how_to_check_it)
{
    api_rig_t *rig = *state;
    uint64_t call = begin_voters(rig, 5);
    grant_read(rig);
    expect_change(rig, 5);
    rig->core.now_us += 60000000;
    api_rig_turn(rig);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_UNAVAILABLE);
    assert_non_null(strstr(api_rig_call(rig, call)->text, "check 'member voters'"));
}

/* Its leader may run a version that does not know the change. */
TEST(nothing_is_proposed_in_an_unmanaged_cluster)
{
    api_rig_t *rig = *state;
    store_cluster(rig, 0, false);
    uint64_t call = begin_voters(rig, 3);
    grant_read(rig);
    api_rig_expect_error(rig, call, API_NOT_MANAGED);
    core_test_expect_nothing(&rig->core);
}

TEST(a_target_above_the_member_limit_is_rejected)
{
    api_rig_t *rig = *state;
    api_rig_expect_error(rig, begin_voters(rig, LIMIT_MEMBERS + 1), API_TOO_MANY_VOTERS);
    api_rig_expect_error(rig, begin_voters(rig, UINT32_MAX), API_TOO_MANY_VOTERS);
    core_test_expect_nothing(&rig->core);
}
