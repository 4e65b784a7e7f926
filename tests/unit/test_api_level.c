/* The leader's api raises the feature level when all members' processes have a higher one: at any time, again after a
 * refusal, and without looking while there is nothing to do. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/operations.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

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

static void all_have(api_rig_t *rig, uint64_t level)
{
    msg_t *msg = msg_new(MSG_PEERS_LEVEL);
    msg->u.peers_level.level = level;
    core_test_send(&rig->core, ACTOR_PEER, &msg);
    api_rig_turn(rig);
}

/* Its request id. */
static uint64_t expect_raise(api_rig_t *rig, uint64_t level)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.count, 1);
    assert_int_equal(msg->u.propose.expect_term, RIG_TERM); /* nobody else may append it */
    assert_int_equal(operation_level(bytes_slice(msg->u.propose.items[0].payload)), level);
    uint64_t request = msg->u.propose.items[0].req_id;
    msg_free(&msg);
    core_test_expect_nothing(&rig->core);
    return request;
}

static void apply_raise(api_rig_t *rig, uint64_t request, uint64_t level)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    mvcc_raise_level(rig->mvcc, level);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.items = xcalloc(1, sizeof(result_t));
    msg->u.result.items[0].req_id = request;
    msg->u.result.count = 1;
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_turn(rig);
}

static void refuse(api_rig_t *rig, uint64_t request, api_error_t error)
{
    msg_t *msg = msg_new(MSG_REJECTED);
    msg->u.refusal.count = 1;
    msg->u.refusal.req_ids = xcalloc(1, sizeof(uint64_t));
    msg->u.refusal.req_ids[0] = request;
    msg->u.refusal.error = error;
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    api_rig_turn(rig);
}

static void expect_rest(api_rig_t *rig)
{
    core_test_expect_nothing(&rig->core);
    assert_int_equal(api_ops.deadline(rig->api), DEADLINE_NONE);
}

FIXTURE(setup, teardown)

TEST(the_leader_raises_it_once)
{
    api_rig_t *rig = *state;
    all_have(rig, 0);
    expect_rest(rig);
    all_have(rig, 1);
    uint64_t request = expect_raise(rig, 1);
    api_rig_put(rig, "a", "1"); /* others' entries change nothing */
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
    apply_raise(rig, request, 1);
    expect_rest(rig);
    all_have(rig, 0); /* one is set back, and comes again */
    all_have(rig, 1);
    expect_rest(rig);
}

TEST(a_follower_raises_it_when_it_leads)
{
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 99);
    all_have(rig, 1);
    expect_rest(rig);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    api_rig_turn(rig);
    expect_raise(rig, 1);
}

/* While leadership is handed over, or has just been lost: never without another look. */
TEST(refused_it_looks_again)
{
    api_rig_t *rig = *state;
    all_have(rig, 1);
    refuse(rig, expect_raise(rig, 1), API_NOT_LEADER);
    core_test_expect_nothing(&rig->core);
    uint64_t due_us = api_ops.deadline(rig->api);
    assert_true(due_us > rig->core.now_us && due_us < rig->core.now_us + 1000000);
    all_have(rig, 0);
    rig->core.now_us = due_us;
    api_rig_turn(rig);
    expect_rest(rig);
    all_have(rig, 1);
    expect_raise(rig, 1);
}

/* The members of a restored cluster start at the level of the quoralutl that restored them, which may differ. */
TEST(the_first_leader_of_a_restored_cluster_logs_its_level_before_the_version)
{
    (void)state;
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true});
    api_rig_members(rig, &(rig_member_t){.name = "m1", .peer_url = "http://127.0.0.1:2380"}, 1);
    api_rig_level(rig, 3);
    api_rig_ready(rig);
    refuse(rig, expect_raise(rig, 3), API_NOT_LEADER);
    rig->core.now_us = api_ops.deadline(rig->api);
    api_rig_turn(rig);
    apply_raise(rig, expect_raise(rig, 3), 3);
    msg_t *version = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(operation_level(bytes_slice(version->u.propose.items[0].payload)), 0);
    msg_free(&version);
    api_rig_free(&rig);
}
