/* What clients get from a member that is behind. */
#include <etcd/lock.pb-c.h>

#include "base/xalloc.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

static const behind_t BEHIND = {.cause = BEHIND_DISK, .others_serve = true};
static const behind_t SUSTAINED = {
    .cause = BEHIND_DISK, .others_serve = true, .is_sustained = true};
static const behind_t TIMED_OUT = {
    .cause = BEHIND_DISK, .others_serve = true, .is_sustained = true, .is_timed_out = true};

enum {
    OTHER = 0,
    CLIENTV3 = CALL_RETRIES,
    OLD_LIBRARY = CALL_FAILS_OVER,
    LIBRARY = CALL_FAILS_OVER | CALL_RETRIES
};
static const behind_t FULL = {
    .cause = BEHIND_FULL, .others_serve = true, .is_sustained = true, .is_timed_out = true};

static int set_up(void **state)
{
    *state = api_rig_new_ready();
    return 0;
}

static int tear_down(void **state)
{
    api_rig_t *rig = *state;
    api_rig_free(&rig);
    return 0;
}

FIXTURE(set_up, tear_down)

static uint64_t begin(api_rig_t *rig, method_t method, unsigned flags, const void *request)
{
    api_call_t info = {.method = method, .deadline_us = DEADLINE_NONE, .flags = flags};
    uint64_t call = ++rig->last_call;
    api_call_begin(rig->api, call, &info, rig->core.now_us);
    if (request) {
        api_rig_send(rig, call, request);
    }
    api_rig_turn(rig);
    return call;
}

static uint64_t put(api_rig_t *rig, unsigned flags)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("k");
    return begin(rig, METHOD_PUT, flags, &request);
}

static uint64_t get(api_rig_t *rig, unsigned flags, bool is_serializable)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text("k");
    request.serializable = is_serializable;
    return begin(rig, METHOD_RANGE, flags, &request);
}

static uint64_t keep_alive(api_rig_t *rig, unsigned flags)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = 1;
    return begin(rig, METHOD_LEASE_KEEP_ALIVE, flags, &request);
}

static void expect_success(const api_rig_t *rig, uint64_t call)
{
    assert_true(api_rig_call(rig, call)->finished);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
}

static void pass_delay(api_rig_t *rig)
{
    rig->core.now_us += 50000;
    api_rig_turn(rig);
}

static void expect_delayed_refusal(api_rig_t *rig, uint64_t call)
{
    api_rig_expect_open(rig, call);
    pass_delay(rig);
    api_rig_expect_error(rig, call, API_RETRY_ELSEWHERE);
}

TEST(a_request_that_is_turned_away_reaches_no_other_actor)
{
    api_rig_t *rig = *state;
    api_rig_behind(rig, BEHIND);
    api_rig_expect_error(rig, put(rig, LIBRARY), API_NO_LEADER);
    api_rig_expect_error(rig, get(rig, LIBRARY, false), API_NO_LEADER);
    api_rig_behind(rig, TIMED_OUT);
    api_rig_expect_error(rig, put(rig, OLD_LIBRARY), API_NO_LEADER);
    api_rig_expect_error(rig, put(rig, CLIENTV3), API_RETRY_ELSEWHERE);
    api_rig_behind(rig, SUSTAINED);
    expect_delayed_refusal(rig, get(rig, CLIENTV3, false));
    uint64_t write = put(rig, CLIENTV3);
    api_rig_behind(rig, (behind_t){0});
    expect_delayed_refusal(rig, write);
    core_test_expect_nothing(&rig->core);
}

TEST(clients_that_do_not_retry_wait)
{
    api_rig_t *rig = *state;
    api_rig_behind(rig, SUSTAINED);
    api_rig_expect_open(rig, put(rig, OLD_LIBRARY));
    api_rig_behind(rig, TIMED_OUT);
    api_rig_expect_open(rig, put(rig, OTHER));
    api_rig_expect_open(rig, get(rig, OTHER, false));
}

TEST(a_write_that_has_begun_is_never_turned_away)
{
    api_rig_t *rig = *state;
    uint64_t zeromq_write = put(rig, LIBRARY);
    api_rig_behind(rig, BEHIND);
    uint64_t grpc_write = put(rig, CLIENTV3);
    uint64_t grpc_read = get(rig, CLIENTV3, false);
    api_rig_behind(rig, SUSTAINED);
    expect_delayed_refusal(rig, grpc_read);
    api_rig_expect_open(rig, zeromq_write);
    api_rig_behind(rig, TIMED_OUT);
    api_rig_expect_error(rig, zeromq_write, API_TIMEOUT);
    api_rig_expect_open(rig, grpc_write);
    api_rig_serve(rig);
    expect_success(rig, grpc_write);
}

TEST(serializable_reads_and_status_calls_still_work)
{
    api_rig_t *rig = *state;
    Etcdserverpb__StatusRequest status = ETCDSERVERPB__STATUS_REQUEST__INIT;
    api_rig_behind(rig, SUSTAINED);
    expect_success(rig, get(rig, CLIENTV3 | CALL_REQUIRE_LEADER, true));
    expect_success(rig, get(rig, LIBRARY, true));
    expect_success(rig, begin(rig, METHOD_STATUS, CLIENTV3, &status));
}

TEST(nothing_is_turned_away_unless_the_others_serve)
{
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    api_rig_behind(rig, SUSTAINED);
    expect_delayed_refusal(rig, put(rig, CLIENTV3 | CALL_REQUIRE_LEADER));
    api_rig_behind(rig, (behind_t){.cause = BEHIND_DISK, .is_sustained = true});
    api_rig_expect_error(rig, put(rig, CALL_REQUIRE_LEADER), API_NO_LEADER);
    api_rig_expect_open(rig, put(rig, CLIENTV3));
    api_rig_expect_open(rig, get(rig, LIBRARY, false));
}

TEST(only_watches_that_require_a_leader_end_and_only_after_the_request_timeout)
{
    api_rig_t *rig = *state;
    uint64_t plain = begin(rig, METHOD_WATCH, CLIENTV3, NULL);
    uint64_t strict = begin(rig, METHOD_WATCH, CLIENTV3 | CALL_REQUIRE_LEADER, NULL);
    api_rig_behind(rig, SUSTAINED);
    uint64_t other = begin(rig, METHOD_WATCH, CALL_REQUIRE_LEADER, NULL);
    /* clientv3 would abandon a new watch after "no leader". */
    expect_delayed_refusal(rig, begin(rig, METHOD_WATCH, CLIENTV3 | CALL_REQUIRE_LEADER, NULL));
    api_rig_role(rig, ROLE_FOLLOWER, 0); /* as after an election during the pause */
    rig->core.now_us += 3500000;
    api_rig_turn(rig);
    api_rig_expect_open(rig, strict);
    api_rig_expect_open(rig, other);
    api_rig_behind(rig, TIMED_OUT);
    api_rig_expect_open(rig, plain);
    api_rig_expect_error(rig, strict, API_NO_LEADER);
    api_rig_expect_error(rig, other, API_NO_LEADER);
}

TEST(a_single_renewal_of_another_client_waits_for_the_request_timeout)
{
    api_rig_t *rig = *state;
    behind_t behind = TIMED_OUT;
    behind.is_unanswered = true;
    api_rig_behind(rig, behind);
    uint64_t call = keep_alive(rig, OTHER);
    api_call_half_close(rig->api, call, rig->core.now_us);
    pass_delay(rig);
    api_rig_expect_open(rig, call);
    rig->core.now_us += 7000000;
    api_rig_turn(rig);
    assert_true(api_rig_call(rig, call)->finished);
}

TEST(a_write_that_a_full_member_has_not_forwarded_is_turned_away)
{
    api_rig_t *rig = *state;
    uint64_t call = put(rig, CALL_RETRIES);
    msg_t *proposal = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    api_rig_behind(rig, FULL);
    api_rig_expect_open(rig, call);
    msg_t *msg = msg_new(MSG_REJECTED);
    msg->u.refusal =
        (msg_refusal_t){.req_ids = xmemdup(&proposal->u.propose.items[0].req_id, sizeof(uint64_t)),
                        .count = 1,
                        .error = API_NO_LEADER};
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_RETRY_ELSEWHERE);
    msg_free(&proposal);
}

TEST(a_full_member_moves_every_watch_that_its_client_resumes)
{
    api_rig_t *rig = *state;
    uint64_t plain = begin(rig, METHOD_WATCH, CALL_RETRIES, NULL);
    uint64_t strict = begin(rig, METHOD_WATCH, CALL_RETRIES | CALL_REQUIRE_LEADER, NULL);
    api_rig_behind(rig, FULL);
    api_rig_expect_error(rig, plain, API_RETRY_ELSEWHERE);
    api_rig_expect_error(rig, strict, API_RETRY_ELSEWHERE);
    api_rig_expect_error(rig, begin(rig, METHOD_WATCH, CALL_RETRIES, NULL), API_RETRY_ELSEWHERE);
}

TEST(keepalives_continue_while_the_leader_answers)
{
    api_rig_t *rig = *state;
    behind_t behind = SUSTAINED;
    api_rig_behind(rig, behind);
    uint64_t call = keep_alive(rig, CALL_REQUIRE_LEADER);
    api_rig_expect_open(rig, call);
    behind.is_unanswered = true;
    api_rig_behind(rig, behind);
    expect_delayed_refusal(rig, call);
}

TEST(a_new_keepalive_is_turned_away_only_after_a_pause)
{
    api_rig_t *rig = *state;
    behind_t behind = SUSTAINED;
    behind.is_unanswered = true;
    api_rig_behind(rig, behind);
    uint64_t grpc_call = keep_alive(rig, 0);
    uint64_t zeromq_call = keep_alive(rig, CALL_FAILS_OVER);
    api_rig_expect_open(rig, grpc_call);
    pass_delay(rig);
    expect_delayed_refusal(rig, grpc_call);
    api_rig_expect_error(rig, zeromq_call, API_NO_LEADER);
}

TEST(a_member_that_stays_full_renews_no_lease)
{
    api_rig_t *rig = *state;
    behind_t brief = FULL;
    brief.is_timed_out = false;
    api_rig_behind(rig, brief);
    uint64_t open = keep_alive(rig, CLIENTV3);
    msg_t *ask = core_test_expect(&rig->core, ACTOR_LEASE, MSG_LEASE_ASK);
    msg_free(&ask);
    api_rig_behind(rig, FULL);
    api_rig_expect_error(rig, open, API_RETRY_ELSEWHERE);

    for (unsigned flags = 0; flags <= CALL_RETRIES; flags += CALL_RETRIES) {
        uint64_t grpc_call = keep_alive(rig, flags | CALL_REQUIRE_LEADER);
        uint64_t zeromq_call = keep_alive(rig, flags | CALL_FAILS_OVER);
        /* clientv3 closes keepalive channels after "no leader", and repeats KeepAliveOnce without a pause. */
        expect_delayed_refusal(rig, grpc_call);
        api_rig_expect_error(rig, zeromq_call, API_NO_LEADER);
    }
    core_test_expect_nothing(&rig->core);
}

/* Patroni tries the next member only after its own timeout. After an error, it would retry the same one. */
TEST(a_full_member_holds_a_single_renewal_of_another_client_until_it_has_space)
{
    api_rig_t *rig = *state;
    api_rig_behind(rig, FULL);
    uint64_t call = keep_alive(rig, OTHER);
    api_call_half_close(rig->api, call, rig->core.now_us);
    pass_delay(rig);
    rig->core.now_us += 6000000;
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    core_test_expect_nothing(&rig->core);
    api_rig_behind(rig, (behind_t){0});
    api_rig_turn(rig);
    msg_t *ask = core_test_expect(&rig->core, ACTOR_LEASE, MSG_LEASE_ASK);
    msg_free(&ask);
}

TEST(lock_and_election_calls_are_turned_away_only_before_their_first_step)
{
    api_rig_t *rig = *state;
    const method_t methods[] = {METHOD_LOCK, METHOD_UNLOCK, METHOD_CAMPAIGN, METHOD_LEADER};
    /* All these requests begin with a name or key, as a RangeRequest does. */
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text("k");
    rig->last_call = 100; /* lower IDs are for the steps of locks */
    uint64_t begun = begin(rig, METHOD_UNLOCK, CLIENTV3, &request);
    api_rig_behind(rig, SUSTAINED);
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        expect_delayed_refusal(rig, begin(rig, methods[i], CLIENTV3, &request));
        api_rig_expect_error(rig, begin(rig, methods[i], LIBRARY, &request), API_NO_LEADER);
    }
    api_rig_expect_open(rig, begun);
}

TEST(a_lock_call_that_begins_in_a_pause_leaves_no_key_if_it_is_ended)
{
    api_rig_t *rig = *state;
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = rig_text("l");
    request.lease = 1;
    rig->last_call = 100;
    api_rig_behind(rig, SUSTAINED);
    uint64_t call = begin(rig, METHOD_LOCK, OTHER | CALL_REQUIRE_LEADER, &request);
    pass_delay(rig);
    pass_delay(rig);
    api_rig_expect_open(rig, call);
    api_rig_behind(rig, TIMED_OUT);
    api_rig_expect_error(rig, call, API_NO_LEADER);
    pass_delay(rig);
    core_test_expect_nothing(&rig->core);
}

TEST(a_member_that_stays_full_lets_no_client_keep_an_old_view)
{
    api_rig_t *rig = *state;
    uint64_t watch = begin(rig, METHOD_WATCH, OTHER, NULL);
    behind_t behind = FULL;
    behind.is_timed_out = false;
    api_rig_behind(rig, behind);
    api_rig_expect_open(rig, watch);
    expect_success(rig, get(rig, OTHER, true));
    api_rig_behind(rig, FULL);
    api_rig_expect_error(rig, watch, API_RETRY_ELSEWHERE);
    api_rig_expect_error(rig, begin(rig, METHOD_WATCH, OTHER, NULL), API_RETRY_ELSEWHERE);
    api_rig_expect_open(rig, get(rig, OTHER, true));
    api_rig_expect_error(rig, get(rig, CLIENTV3, true), API_RETRY_ELSEWHERE);
}
