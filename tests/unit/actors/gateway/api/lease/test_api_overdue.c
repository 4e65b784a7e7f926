/* Fixed deadlines at the gateway: the feature level, and the wait for overdue leases. */
#include "messages/limits.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

static void expect(api_rig_t *rig, actor_id_t to, msg_kind_t kind)
{
    msg_t *msg = core_test_expect(&rig->core, to, kind);
    msg_free(&msg);
}

/* Returns a gateway under a new leader, with a put and a read that wait. */
static api_rig_t *new_waiting(void)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.counts_load = true}); /* it has the applier's metrics */
    api_rig_ready(rig);
    atomic_store(&rig->applier_metrics.has_fixed_leases, true);
    api_rig_role(rig, ROLE_FOLLOWER, 2);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    put.key = range.key = rig_text("k");
    api_rig_unary(rig, METHOD_PUT, &put);
    api_rig_unary(rig, METHOD_RANGE, &range);
    expect(rig, ACTOR_LEASE, MSG_LEASE_ASK);
    range.serializable = true;
    assert_true(api_rig_call(rig, api_rig_unary(rig, METHOD_RANGE, &range))->finished);
    core_test_expect_nothing(&rig->core);
    return rig;
}

static void answer(api_rig_t *rig, api_error_t error)
{
    msg_t *msg = msg_new(MSG_LEASE_ANSWER);
    msg->u.lease_answer = (msg_lease_answer_t){.op = LEASE_OP_TIME_TO_LIVE, .error = error};
    core_test_send(&rig->core, ACTOR_LEASE, &msg);
}

static void expect_released(api_rig_t **rig_p)
{
    api_rig_turn(*rig_p);
    expect(*rig_p, ACTOR_REPLICATOR, MSG_PROPOSE);
    expect(*rig_p, ACTOR_REPLICATOR, MSG_READ);
    api_rig_free(rig_p);
}

TEST(requests_wait_until_the_leader_has_ended_the_overdue_leases)
{
    api_rig_t *rig = new_waiting();
    answer(rig, API_NO_LEADER);
    rig->core.now_us += LIMIT_OVERDUE_WAIT_US / 50;
    api_rig_turn(rig);
    expect(rig, ACTOR_LEASE, MSG_LEASE_ASK);
    core_test_expect_nothing(&rig->core);
    answer(rig, API_NONE);
    expect_released(&rig);
}

TEST(that_wait_is_bounded)
{
    api_rig_t *rig = new_waiting();
    rig->core.now_us += LIMIT_OVERDUE_WAIT_US;
    expect_released(&rig);
}

TEST(a_grant_waits_for_the_level_only_if_all_members_support_it)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.fixed_deadline = true;
    api_rig_t *rig = api_rig_new_ready();
    api_rig_role(rig, ROLE_FOLLOWER, 2);
    api_rig_level(rig, LEVEL_DEADLINES - 1);
    const uint64_t levels[] = {0, LEVEL_DEADLINES - 1};
    for (size_t i = 0; i < sizeof levels / sizeof *levels; i++) {
        api_rig_peers_level(rig, levels[i]);
        api_rig_unary(rig, METHOD_LEASE_GRANT, &grant);
        expect(rig, ACTOR_REPLICATOR, MSG_PROPOSE);
    }
    api_rig_peers_level(rig, LEVEL_DEADLINES);
    api_rig_unary(rig, METHOD_LEASE_GRANT, &grant);
    core_test_expect_nothing(&rig->core);
    api_rig_level(rig, LEVEL_DEADLINES);
    api_rig_turn(rig);
    expect(rig, ACTOR_REPLICATOR, MSG_PROPOSE);
    api_rig_free(&rig);
}
