/* What the committed log proves about a gateway's open proposals. */
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

#define LIST(...) ((const uint64_t[]){__VA_ARGS__, 0})

enum { OWN = 77, FOREIGN = 78 };

static bytes_t *payload_of(uint64_t origin, uint64_t req_id)
{
    buf_t header = {0};
    buf_t entry = {0};
    buf_field_u64(&header, OP_HEADER_ID, req_id);
    buf_field_u64(&entry, OP_ID, origin);
    buf_field_header(&entry, OP_PUT, 0);
    buf_field_bytes(&entry, OP_HEADER, buf_slice(&header));
    bytes_t *payload = buf_bytes(&entry);
    buf_deinit(&header);
    buf_deinit(&entry);
    return payload;
}

static void heartbeat(repl_t *repl, uint64_t term, bool binds_forwards)
{
    peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, term);
    content->u.heartbeat.binds_forwards = binds_forwards;
    repl_hear(repl, 2, &content);
}

static void follow(repl_t *repl, uint64_t term)
{
    repl_open(repl, term);
    heartbeat(repl, term, true);
}

/* Follows member 2 in term 2. */
static int setup(void **state)
{
    *state = repl_new(3, 1, LIST(1), 1);
    follow(*state, 2);
    return 0;
}

static void expect_no_outcome(repl_t *repl)
{
    repl_expect_none(repl, ACTOR_GRPC_GATEWAY, MSG_REJECTED);
    repl_expect_none(repl, ACTOR_GRPC_GATEWAY, MSG_OUTCOME_UNKNOWN);
}

static int teardown(void **state)
{
    expect_no_outcome(*state);
    repl_destroy((repl_t **)state);
    return 0;
}

FIXTURE(setup, teardown)

/* Returns the id of the next forward, or 0. */
static uint64_t take_forward(repl_t *repl)
{
    msg_t *msg = repl_take_peer(repl, 2, PEER_PROPOSE_FWD);
    uint64_t id = msg ? msg->u.peer.content->u.propose.id : 0;
    msg_free(&msg);
    return id;
}

static uint64_t propose(repl_t *repl, uint64_t known_term, uint64_t req_id)
{
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = (msg_propose_t){
        .items = xcalloc(1, sizeof(proposal_t)), .count = 1, .known_term = known_term};
    msg->u.propose.items[0] = (proposal_t){.req_id = req_id, .payload = payload_of(OWN, req_id)};
    repl_send(repl, ACTOR_GRPC_GATEWAY, &msg);
    return take_forward(repl);
}

/* The leader of `term` appends one entry, and commits it. */
static void commit(repl_t *repl, uint64_t term, uint64_t entry_term, uint64_t origin,
                   uint64_t req_id)
{
    msg_position_t last = repl_position(repl);
    entry_t entry = {
        .index = last.last_index + 1, .term = entry_term, .payload = payload_of(origin, req_id)};
    peer_msg_t *content = peer_msg_new(PEER_APPEND, term);
    content->u.append = (peer_append_t){
        .prev_index = last.last_index, .prev_term = last.last_term, .commit = entry.index};
    entries_append(&content->u.append.entries, &entry);
    bytes_unref(&entry.payload);
    repl_hear(repl, 2, &content);
    repl_durable(repl, 0);
}

static void acknowledge(repl_t *repl, uint64_t term, uint64_t id, uint64_t index)
{
    peer_msg_t *content = peer_msg_new(PEER_PROPOSE_ACK, term);
    content->u.propose_reply = (peer_propose_reply_t){.id = id, .index = index};
    repl_hear(repl, 2, &content);
}

typedef enum { LOST, REFUSED, UNKNOWN } outcome_t;

static void expect_outcome(repl_t *repl, outcome_t outcome, uint64_t req_id)
{
    msg_t *msg = repl_expect(repl, ACTOR_GRPC_GATEWAY,
                             outcome == UNKNOWN ? MSG_OUTCOME_UNKNOWN : MSG_REJECTED);
    assert_int_equal(msg->u.refusal.count, 1);
    assert_int_equal(msg->u.refusal.req_ids[0], req_id);
    assert_int_equal(msg->u.refusal.is_lost, outcome == LOST);
    msg_free(&msg);
}

/* ---- proof ---- */

TEST(only_a_committed_entry_of_a_later_term_proves_a_loss)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    propose(repl, 2, 6);
    follow(repl, 3);
    commit(repl, 3, 2, OWN, 5);
    commit(repl, 3, 2, FOREIGN, 6);
    repl_hear_append(repl, 2, 3, 3, 2, LIST(3), 3);
    repl_durable(repl, 0);
    expect_no_outcome(repl);
    repl_hear_heartbeat(repl, 2, 3, 4, 0);
    expect_outcome(repl, LOST, 6);
    assert_int_equal(metrics_get(&repl->metrics, METRIC_PROPOSALS_PENDING), 0);
}

TEST(a_later_proposal_proves_a_loss)
{
    repl_t *repl = *state;
    for (uint64_t req_id = 5; req_id <= 7; req_id++) {
        propose(repl, 2, req_id);
    }
    commit(repl, 2, 2, OWN, 6);
    expect_outcome(repl, LOST, 5);
}

TEST(an_unanswered_forward_is_probed_until_the_leader_answers)
{
    repl_t *repl = *state;
    uint64_t id = propose(repl, 2, 5);
    for (int i = 0; i < 2; i++) {
        repl_advance(repl, REPL_ELECTION_US / 2 - 1);
        heartbeat(repl, 2, true);
        assert_int_equal(take_forward(repl), 0);
        repl_advance(repl, 1);
        id++;
        assert_int_equal(take_forward(repl), id);
    }
    acknowledge(repl, 2, id, 2);
    repl_advance(repl, REPL_ELECTION_US / 2);
    assert_int_equal(take_forward(repl), 0);
    expect_no_outcome(repl);
    commit(repl, 2, 2, FOREIGN, 1);
    expect_outcome(repl, LOST, 5);
}

/* Raft paper, figure 8. */
TEST(an_acknowledgment_of_a_later_term_proves_nothing)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    follow(repl, 3);
    acknowledge(repl, 3, propose(repl, 3, 6), 2);
    follow(repl, 4);
    commit(repl, 4, 2, FOREIGN, 1);
    commit(repl, 4, 2, OWN, 5);
    commit(repl, 4, 4, FOREIGN, 2);
    expect_outcome(repl, LOST, 6);
}

TEST(a_deposed_leader_keeps_its_writes_but_no_proposal_without_an_origin)
{
    repl_t *repl = *state;
    repl_lead(repl, 3);
    propose(repl, 3, 5);
    repl_propose(repl, 6, "expiry");
    propose(repl, 3, 7);
    repl_flush(repl);
    follow(repl, 4);
    expect_outcome(repl, UNKNOWN, 6);
    repl_hear_append(repl, 2, 4, 3, 3, LIST(4), 4);
    repl_durable(repl, 0);
    expect_outcome(repl, LOST, 7);
}

TEST(a_batch_from_before_the_end_of_a_term_cannot_overtake_its_proposals)
{
    repl_t *repl = *state;
    follow(repl, 3);
    assert_true(propose(repl, 2, 5));
    follow(repl, 4);
    assert_false(propose(repl, 3, 6));
    expect_outcome(repl, REFUSED, 6);
    assert_true(propose(repl, 4, 7));
}

/* ---- without proof ---- */

TEST(nothing_is_proved_under_a_leader_of_an_earlier_version)
{
    repl_t *repl = *state;
    repl_open(repl, 3);
    heartbeat(repl, 3, false);
    for (uint64_t req_id = 5; req_id <= 7; req_id++) {
        propose(repl, 3, req_id);
    }
    commit(repl, 3, 3, OWN, 6);
    expect_outcome(repl, UNKNOWN, 5);
    follow(repl, 4);
    expect_outcome(repl, UNKNOWN, 7);
    commit(repl, 4, 4, FOREIGN, 1);
}

TEST(the_flag_of_one_term_says_nothing_about_the_next)
{
    repl_t *repl = *state;
    repl_open(repl, 3);
    commit(repl, 3, 3, FOREIGN, 1);
    propose(repl, 3, 5);
    repl_fence(repl, 4);
    expect_outcome(repl, UNKNOWN, 5);
}

TEST(a_snapshot_may_contain_any_open_proposal)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    follow(repl, 3);
    propose(repl, 3, 6);
    peer_msg_t *offer = peer_msg_new(PEER_SNAP_META, 3);
    offer->u.snap_meta =
        (peer_snap_meta_t){.id = 1,
                           .index = 9,
                           .log_term = 3,
                           .configuration = repl_configuration(LIST(1, 2, 3), NULL)};
    repl_hear(repl, 2, &offer);
    msg_t *msg = msg_new(MSG_SNAP_RECEIVED);
    msg->u.snap =
        (msg_snap_t){.id = 1, .member = 2, .index = 9, .store = shared_new(xmalloc(1), free)};
    repl_send(repl, ACTOR_KEEPER, &msg);
    repl_flush(repl);
    repl_durable(repl, 0);
    expect_outcome(repl, UNKNOWN, 5);
    propose(repl, 3, 7);
    propose(repl, 3, 8);
    commit(repl, 3, 3, OWN, 8);
    expect_outcome(repl, UNKNOWN, 6);
    expect_outcome(repl, LOST, 7);
}

TEST(a_leader_with_another_history_proves_nothing)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    follow(repl, 3);
    repl_hear_append(repl, 2, 3, 1, 3, LIST(3), 2);
    expect_outcome(repl, UNKNOWN, 5);
}

TEST(a_leader_without_a_quorum_fails_its_writes)
{
    repl_t *repl = *state;
    repl_lead(repl, 3);
    propose(repl, 3, 5);
    repl_tell(repl, MSG_STEP_DOWN, 3);
    expect_outcome(repl, UNKNOWN, 5);
}

TEST(the_wait_without_a_leader_ends_after_three_election_timeouts)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    for (uint64_t term = 3; term <= 5; term++) {
        repl_open(repl, term);
        repl_advance(repl, REPL_ELECTION_US - 1);
    }
    expect_no_outcome(repl);
    assert_int_equal(replicator_ops.deadline(repl->core.core), repl->core.now_us + 3);
    repl_advance(repl, 3);
    expect_outcome(repl, UNKNOWN, 5);
    follow(repl, 6);
    assert_true(propose(repl, 6, 6));
    commit(repl, 6, 2, OWN, 5);
    commit(repl, 6, 6, OWN, 6);
}

TEST(a_member_whose_disk_hangs_does_not_wait_for_proof)
{
    repl_t *repl = *state;
    propose(repl, 2, 5);
    repl_fence(repl, 3);
    repl_flush(repl);
    repl_advance(repl, REPL_ELECTION_US);
    expect_outcome(repl, UNKNOWN, 5);
}

/* ---- what the leader promises ---- */

static void hear_forward(repl_t *repl, uint64_t incarnation, uint64_t id)
{
    peer_msg_t *content = peer_msg_new(PEER_PROPOSE_FWD, 3);
    content->u.propose =
        (peer_propose_t){.id = id, .items = xcalloc(1, sizeof(proposal_t)), .count = 1};
    content->u.propose.items[0].payload = payload_of(FOREIGN, id);
    repl->incarnation = incarnation;
    repl->core.now_us++;
    repl_hear(repl, 3, &content);
}

TEST(a_held_forward_ends_with_its_term)
{
    repl_t *repl = *state;
    repl_lead(repl, 3);
    repl_durable(repl, 0);
    repl_hear_ack(repl, 2, 3, 2, 0);
    msg_t *msg = msg_new(MSG_TRANSFER);
    msg->u.transfer = (msg_transfer_t){.req_id = 9, .target = 2};
    repl_send(repl, ACTOR_GRPC_GATEWAY, &msg);
    repl_tell(repl, MSG_STEP_DOWN, 3);
    hear_forward(repl, 1, 10);
    repl_lead(repl, 4);
    repl_flush(repl);
    assert_int_equal(repl_position(repl).last_index, 3); /* only the no-op is new */
}

TEST(restarts_of_other_processes_do_not_admit_a_delayed_forward)
{
    repl_t *repl = *state;
    repl_lead(repl, 3);
    for (uint64_t i = 0; i < LIMIT_FORWARD_ORIGINS; i++) {
        hear_forward(repl, 1, 10 + i);
        hear_forward(repl, 2 + i, 1);
        repl_clear(repl);
    }
    hear_forward(repl, 1, 9);
    assert_int_equal(repl_position(repl).last_index, 2 + 2 * LIMIT_FORWARD_ORIGINS);
}
