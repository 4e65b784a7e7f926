/* The leader raises the feature level whenever all members support a higher one. It retries after a rejection, and is
 * idle otherwise. */
#include <stdlib.h>

#include "actors/gateway/api/core/core.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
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

/* Returns the proposal's request id. */
static uint64_t expect_raise(api_rig_t *rig, uint64_t level)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.count, 1);
    assert_int_equal(msg->u.propose.expect_term, RIG_TERM); /* a later leader must not append it */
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
    api_rig_peers_level(rig, 0);
    expect_rest(rig);
    api_rig_peers_level(rig, 1);
    uint64_t request = expect_raise(rig, 1);
    api_rig_put(rig, "a", "1"); /* unrelated entries change nothing */
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
    apply_raise(rig, request, 1);
    expect_rest(rig);
    api_rig_peers_level(rig, 0); /* a member is rolled back, then upgraded again */
    api_rig_peers_level(rig, 1);
    expect_rest(rig);
}

TEST(a_leader_raises_the_level_as_far_as_all_members_allow)
{
    api_rig_t *rig = *state;
    api_rig_peers_level(rig, LEVEL_COMPRESSION - 1);
    apply_raise(rig, expect_raise(rig, LEVEL_COMPRESSION - 1), LEVEL_COMPRESSION - 1);
    expect_rest(rig);
    rig->core.now_us += rig->api->cfg.request_timeout_us;
    api_rig_peers_level(rig, FEATURE_LEVEL);
    expect_raise(rig, FEATURE_LEVEL);
}

/* The configuration has this member under another name, which must not cause a proposal. */
TEST(a_managed_member_publishes_itself_only_if_its_entry_is_new)
{
    api_rig_t *rig = *state;
    rig->voters_target = 1;
    api_rig_members(rig, &(rig_member_t){.name = "former", .is_managed = true}, 1);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    api_rig_turn(rig);
    expect_rest(rig);

    /* A member that has expired and rejoined publishes itself again. */
    api_rig_members(rig, &(rig_member_t){.is_managed = true}, 1);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
}

TEST(a_follower_raises_it_when_it_leads)
{
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 99);
    api_rig_peers_level(rig, 1);
    expect_rest(rig);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    api_rig_turn(rig);
    expect_raise(rig, 1);
}

/* The proposal is rejected during a leadership transfer or loss. It is only repeated after checking the conditions
 * again. */
TEST(a_rejected_raise_is_retried)
{
    api_rig_t *rig = *state;
    api_rig_peers_level(rig, 1);
    refuse(rig, expect_raise(rig, 1), API_NOT_LEADER);
    core_test_expect_nothing(&rig->core);
    uint64_t due_us = api_ops.deadline(rig->api);
    assert_true(due_us > rig->core.now_us && due_us < rig->core.now_us + 1000000);
    api_rig_peers_level(rig, 0);
    rig->core.now_us = due_us;
    api_rig_turn(rig);
    expect_rest(rig);
    api_rig_peers_level(rig, 1);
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

/* ---- requests that need a level ---- */

enum { OTHER = 99, SECOND_US = 1000 * 1000 };

static void follow_other(api_rig_t *rig)
{
    const rig_member_t members[] = {
        {.name = "m1", .peer_url = "http://127.0.0.1:2380"},
        {.id = OTHER, .name = "m2", .peer_url = "http://127.0.0.1:2381"}};
    api_rig_role(rig, ROLE_FOLLOWER, OTHER);
    api_rig_members(rig, members, 2);
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
}

static uint64_t send_request(api_rig_t *rig, method_t method, slice_t request)
{
    uint64_t call = api_rig_begin(rig, method);
    api_rig_send_bytes(rig, call, request.data, request.len);
    api_rig_turn(rig);
    return call;
}

static uint64_t add_role(api_rig_t *rig)
{
    return send_request(rig, METHOD_AUTH_ROLE_ADD, slice_str("\x0a\x01r"));
}

TEST(requests_wait_until_a_new_cluster_has_raised_its_level)
{
    api_rig_t *rig = *state;
    follow_other(rig);
    const uint64_t calls[] = {
        add_role(rig),
        send_request(rig, METHOD_AUTH_USER_ADD, slice_str("\x0a\x01u\x1a\x02\x08\x01")),
        send_request(rig, METHOD_ALARM, slice_str("\x08\x01\x10\x63\x18\x01")),
        send_request(rig, METHOD_NATIVE_RESTORE, slice_str("\x0a\x01/\x10\x01\x1a\x04\x0a\x02/k"))};
    api_rig_level(rig, LEVEL_FLOOR - 1);
    rig->core.now_us += 3 * SECOND_US;
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
    api_rig_level(rig, LEVEL_FLOOR);
    api_rig_turn(rig);
    size_t proposed = 0;
    while (proposed < 4) {
        msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
        proposed += msg->u.propose.count;
        msg_free(&msg);
    }
    for (size_t i = 0; i < 4; i++) {
        api_rig_expect_open(rig, calls[i]);
    }
}

TEST(a_request_times_out_if_the_level_does_not_rise)
{
    api_rig_t *rig = *state;
    follow_other(rig);
    api_rig_peers_level(rig, FEATURE_LEVEL);
    uint64_t call = add_role(rig);
    rig->core.now_us = api_ops.deadline(rig->api);
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_TIMEOUT);
    expect_rest(rig);
}
