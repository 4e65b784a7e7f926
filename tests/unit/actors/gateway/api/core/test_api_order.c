/* A ZeroMQ session's writes keep their order, also if some wait or are retried. The test plays the other actors. */
#include "actors/gateway/api/core/core_private.h"
#include "base/xalloc.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

#define CALLS(...) ((const uint64_t[]){__VA_ARGS__, 0})
#define NO_CALLS   CALLS(0)

enum { SESSION = 1, OTHER_SESSION, GRPC_CONNECTION, TIMEOUT_US = 5000000 };

static uint64_t request_ids[RIG_CALLS_MAX];
static uint64_t last_epoch;

static int setup(void **state)
{
    *state = api_rig_new_ready();
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

FIXTURE(setup, teardown)

/* The calls are numbered from 1. */
static void start(api_rig_t *rig, uint64_t connection, method_t method, const void *request)
{
    api_call_t info = {.method = method,
                       .deadline_us = rig->core.now_us + TIMEOUT_US,
                       .flags = connection == GRPC_CONNECTION ? 0 : CALL_FAILS_OVER | CALL_RETRIES,
                       .connection = connection};
    uint64_t call = ++rig->last_call;
    api_call_begin(rig->api, call, &info, rig->core.now_us);
    api_rig_send(rig, call, request);
    request_ids[call] = api_find_call(rig->api, call)->request_id;
}

static void put(api_rig_t *rig, uint64_t connection)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("k");
    start(rig, connection, METHOD_PUT, &request);
}

static void expect_sent(api_rig_t *rig, const uint64_t *calls)
{
    rig->core.now_us += API_LEADER_RETRY_US;
    api_rig_turn(rig);
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = NULL;
    while ((msg = core_test_take(&rig->core, &to))) {
        for (size_t i = 0; msg->kind == MSG_PROPOSE && i < msg->u.propose.count; i++, calls++) {
            assert_true(*calls != 0);
            request_ids[*calls] = api_find_call(rig->api, *calls)->request_id;
            assert_int_equal(msg->u.propose.items[i].req_id, request_ids[*calls]);
            last_epoch = msg->u.propose.epoch;
            assert_int_equal(msg->u.propose.known_term, rig->api->role.term);
        }
        msg_free(&msg);
    }
    assert_int_equal(*calls, 0);
    assert_true(api_ops.deadline(rig->api) > rig->core.now_us);
}

static api_rig_t *with_two_writes(void **state, uint64_t connection)
{
    put(*state, connection);
    put(*state, connection);
    expect_sent(*state, CALLS(1, 2));
    return *state;
}

typedef enum { LOST, REFUSED, OVERLOADED, UNKNOWN } outcome_t;

static void report(api_rig_t *rig, uint64_t call, outcome_t outcome)
{
    msg_t *msg = msg_new(outcome == UNKNOWN ? MSG_OUTCOME_UNKNOWN : MSG_REJECTED);
    msg->u.refusal =
        (msg_refusal_t){.req_ids = xmalloc(sizeof(uint64_t)),
                        .count = 1,
                        .error = outcome == OVERLOADED ? API_TOO_MANY_REQUESTS : API_NO_LEADER,
                        .is_lost = outcome == LOST};
    msg->u.refusal.req_ids[0] = request_ids[call];
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
}

static void deliver(api_rig_t *rig, uint64_t call, api_error_t error)
{
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.count = 1;
    msg->u.result.items = xcalloc(1, sizeof(result_t));
    msg->u.result.items[0] = (result_t){.req_id = request_ids[call], .error = error, .revision = 1};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
}

static void apply(api_rig_t *rig, uint64_t call)
{
    deliver(rig, call, API_NONE);
}

static void change_term(api_rig_t *rig)
{
    msg_t *msg = msg_new(MSG_ROLE);
    msg->u.role = rig->api->role;
    msg->u.role.term++;
    core_test_send(&rig->core, ACTOR_ELECTION, &msg);
}

TEST(in_a_new_term_a_session_waits_for_its_own_earlier_writes)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    put(rig, SESSION);
    change_term(rig);
    put(rig, OTHER_SESSION);
    expect_sent(rig, CALLS(4));
    report(rig, 1, LOST);
    expect_sent(rig, NO_CALLS);
    report(rig, 2, REFUSED);
    expect_sent(rig, CALLS(1, 2, 3));
}

TEST(a_refused_write_waits_for_an_earlier_one_that_may_be_lost)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    report(rig, 2, REFUSED);
    expect_sent(rig, NO_CALLS);
    report(rig, 1, LOST);
    expect_sent(rig, CALLS(1, 2));
}

TEST(an_abandoned_or_canceled_write_is_not_sent_again_and_blocks_nothing)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    change_term(rig);
    put(rig, SESSION);
    expect_sent(rig, NO_CALLS);
    report(rig, 1, UNKNOWN);
    api_call_cancel(rig->api, 2);
    report(rig, 2, LOST);
    expect_sent(rig, CALLS(3));
}

TEST(a_lost_write_is_not_sent_after_its_deadline)
{
    api_rig_t *rig = with_two_writes(state, GRPC_CONNECTION);
    rig->core.now_us += TIMEOUT_US;
    report(rig, 1, LOST);
    expect_sent(rig, NO_CALLS);
    api_rig_expect_error(rig, 1, API_DEADLINE_EXCEEDED);
}

static bool is_abandoned(void *context, uint64_t call)
{
    (void)context, (void)call;
    return true;
}

TEST(a_client_that_has_gone_gets_a_write_sent_again_only_after_overload)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    report(rig, 1, LOST);
    report(rig, 2, OVERLOADED);
    rig->api->sink.is_abandoned = is_abandoned;
    expect_sent(rig, CALLS(2));
    api_rig_expect_error(rig, 1, API_TIMEOUT_LEADER_FAIL);
}

TEST(a_client_that_has_half_closed_gets_a_result_but_no_second_attempt)
{
    api_rig_t *rig = *state;
    rig->api->sink.is_abandoned = is_abandoned;
    with_two_writes(state, GRPC_CONNECTION);
    apply(rig, 1);
    report(rig, 2, LOST);
    expect_sent(rig, NO_CALLS);
    assert_int_equal(api_rig_call(rig, 1)->count, 1);
    api_rig_expect_error(rig, 2, API_TIMEOUT_LEADER_FAIL);
}

TEST(an_overtaken_write_fails_as_not_applied)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    report(rig, 1, LOST);
    expect_sent(rig, NO_CALLS);
    apply(rig, 2);
    expect_sent(rig, NO_CALLS);
    api_rig_expect_error(rig, 1, API_NO_LEADER);
}

TEST(a_write_that_may_be_overtaken_gets_an_error_that_no_library_retries)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    api_call_cancel(rig->api, 2);
    report(rig, 1, LOST);
    expect_sent(rig, NO_CALLS);
    api_rig_expect_error(rig, 1, API_TIMEOUT_LEADER_FAIL);
}

TEST(a_full_member_turns_away_only_the_lost_writes_that_nothing_has_overtaken)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    put(rig, SESSION);
    expect_sent(rig, CALLS(3));
    api_call_cancel(rig->api, 2);
    api_rig_behind(rig, (behind_t){.cause = BEHIND_FULL, .others_serve = true});
    report(rig, 1, LOST);
    report(rig, 3, LOST);
    expect_sent(rig, CALLS(3));
    report(rig, 3, REFUSED);
    api_rig_expect_error(rig, 1, API_TIMEOUT_LEADER_FAIL);
    api_rig_expect_error(rig, 3, API_NO_LEADER);
}

TEST(a_stopping_member_lets_no_library_resend_a_lost_write_out_of_order)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    report(rig, 1, LOST);
    msg_t *stop = msg_new(MSG_STOP);
    core_test_send(&rig->core, ACTOR_NONE, &stop);
    rig->core.now_us += TIMEOUT_US / 2;
    api_rig_turn(rig);
    api_rig_expect_error(rig, 1, API_STOPPED);
}

TEST(the_lost_step_of_a_lock_is_sent_again_only_while_its_client_waits)
{
    enum { STEP = 1, LOCK = 100 };
    api_rig_t *rig = *state;
    api_call_t info = {.method = METHOD_LOCK, .deadline_us = DEADLINE_NONE, .connection = SESSION};
    rig->last_call = LOCK;
    api_call_begin(rig->api, LOCK, &info, rig->core.now_us);
    api_rig_send_bytes(rig, LOCK, "\x0a\x01k\x10\x01", 5);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    request_ids[STEP] = msg->u.propose.items[0].req_id;
    msg_free(&msg);
    report(rig, STEP, LOST);
    expect_sent(rig, CALLS(STEP));
    api_call_cancel(rig->api, LOCK);
    report(rig, STEP, LOST);
    rig->core.now_us += API_LEADER_RETRY_US;
    api_rig_turn(rig);
    expect_sent(rig, NO_CALLS);
}

TEST(concurrent_grpc_writes_have_no_order)
{
    api_rig_t *rig = with_two_writes(state, GRPC_CONNECTION);
    change_term(rig);
    put(rig, GRPC_CONNECTION);
    expect_sent(rig, CALLS(3));
    apply(rig, 2);
    report(rig, 1, LOST);
    expect_sent(rig, CALLS(1));
}

TEST(after_an_overload_a_session_continues_in_order_in_a_new_epoch)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    uint64_t refused_epoch = last_epoch;
    report(rig, 1, OVERLOADED);
    put(rig, SESSION);
    expect_sent(rig, NO_CALLS);
    report(rig, 2, OVERLOADED);
    expect_sent(rig, CALLS(1, 2, 3));
    assert_true(refused_epoch > 0 && last_epoch > refused_epoch);
    put(rig, GRPC_CONNECTION);
    expect_sent(rig, CALLS(4));
    assert_int_equal(last_epoch, 0);
}

TEST(a_refused_write_that_was_overtaken_fails_with_the_reason_for_its_refusal)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    put(rig, SESSION);
    expect_sent(rig, CALLS(3));
    report(rig, 1, OVERLOADED);
    report(rig, 2, REFUSED);
    apply(rig, 3);
    expect_sent(rig, NO_CALLS);
    api_rig_expect_error(rig, 1, API_TOO_MANY_REQUESTS);
    api_rig_expect_error(rig, 2, API_NO_LEADER);
}

TEST(neither_a_failed_put_nor_a_lease_grant_overtakes_a_refused_put)
{
    api_rig_t *rig = with_two_writes(state, SESSION);
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = 10;
    start(rig, SESSION, METHOD_LEASE_GRANT, &grant);
    expect_sent(rig, CALLS(3));
    report(rig, 1, REFUSED);
    deliver(rig, 2, API_LEASE_NOT_FOUND);
    apply(rig, 3);
    expect_sent(rig, CALLS(1));
}

/* It compares the values of a range, so its cost is measured before it is proposed. */
static void start_slow_txn(api_rig_t *rig, bool writes)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = rig_text("a");
    compare.range_end = rig_text("z");
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("k");
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &request;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = (Etcdserverpb__Compare *[]){&compare};
    txn.n_compare = 1;
    txn.success = (Etcdserverpb__RequestOp *[]){&op};
    txn.n_success = writes;
    start(rig, SESSION, METHOD_TXN, &txn);
}

TEST(a_put_waits_for_an_earlier_transaction_of_its_session_unless_that_only_reads)
{
    api_rig_t *rig = *state;
    start_slow_txn(rig, true);
    put(rig, SESSION);
    put(rig, OTHER_SESSION);
    expect_sent(rig, CALLS(3, 1, 2));
    start_slow_txn(rig, false);
    put(rig, SESSION);
    put(rig, OTHER_SESSION);
    expect_sent(rig, CALLS(5, 6));
}

TEST(a_delete_waits_for_an_earlier_put_that_checks_an_alarm_until_that_ends)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, (alarm_t){.member_id = 1, .type = ALARM_NOSPACE}, true);
    put(rig, SESSION);
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = rig_text("k");
    start(rig, SESSION, METHOD_DELETE_RANGE, &request);
    expect_sent(rig, NO_CALLS);
    api_call_cancel(rig->api, 1);
    assert_int_equal(api_ops.deadline(rig->api), rig->core.now_us);
    expect_sent(rig, CALLS(2));
}
