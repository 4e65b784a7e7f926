/* What a leader tells a member whose disk is full, and which of its decisions that member accepts. */
#include <stdlib.h>

#include "base/memory/shared.h"
#include "base/xalloc.h"
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { AMPLE_VOTER = 2, VOTER = 3, REPLICA = 4 };
enum { TERM = 3, BASE = 50, BEFORE_LOG = 7, INCARNATION = 5 };
enum { RESERVE = 100 << 20, STORE_BYTES = 500 << 20 };

static const char MEMBERS[] = "1f 2f 3f 4rn /3";

static disk_capacity_t disk;

static disk_capacity_t measure(void *context)
{
    return *(const disk_capacity_t *)context;
}

static void report(repl_t *repl, uint64_t member, space_state_t space, uint64_t applied)
{
    peer_msg_t *ack = peer_msg_new(PEER_HB_ACK, TERM);
    ack->u.heartbeat.condition.space = space;
    ack->u.heartbeat.condition.applied = applied;
    repl_hear(repl, member, &ack);
    repl_flush(repl);
}

/* Returns a member whose log begins after BASE. */
static repl_t *new_member(uint64_t bytes_left)
{
    disk = (disk_capacity_t){.left = bytes_left, .reserve = RESERVE};
    bytes_t *configuration = managed_sample_configuration(MEMBERS);
    entries_t none = {0};
    replicator_cfg_t cfg = {.term = TERM - 1,
                            .commit = BASE,
                            .applied = BASE,
                            .base_index = BASE,
                            .base_term = TERM - 1,
                            .configuration = configuration,
                            .configuration_index = 1,
                            .entries = &none,
                            .catchup_entries = 1,
                            .incarnation = INCARNATION,
                            .disk = measure,
                            .disk_context = &disk};
    repl_t *repl = repl_new_with(&cfg);
    bytes_unref(&configuration);
    return repl;
}

/* Returns a leader that has sent heartbeats since it heard that a majority has space. */
static repl_t *new_leader(void)
{
    repl_t *repl = new_member(RESERVE);
    repl_lead(repl, TERM);
    report(repl, AMPLE_VOTER, SPACE_AMPLE, BASE);
    repl_advance(repl, REPL_HEARTBEAT_US);
    return repl;
}

/* Returns the first decision in the heartbeats to this member. It replaces the previous leader's. */
static peer_space_t first_decision(repl_t *repl, uint64_t member)
{
    peer_space_t space = {.need = NEED_UNDECIDED};
    while (space.need == NEED_UNDECIDED) {
        msg_t *msg = repl_expect_peer(repl, member, PEER_HEARTBEAT);
        space = msg->u.peer.content->u.heartbeat.space;
        msg_free(&msg);
    }
    return space;
}

static void expect_to_wait_for_snapshot(uint64_t member)
{
    repl_t *repl = new_leader();
    report(repl, member, SPACE_PAUSED, BEFORE_LOG);
    peer_space_t space = first_decision(repl, member);
    assert_int_equal(space.need, NEED_NONE);
    assert_int_equal(space.missing_bytes, SPACE_MISSING_SNAPSHOT);
    repl_destroy(&repl);
}

TEST(a_new_leader_does_not_resume_a_voter_that_needs_a_snapshot)
{
    expect_to_wait_for_snapshot(VOTER);
}

TEST(a_new_leader_does_not_resume_a_replica_that_needs_a_snapshot)
{
    expect_to_wait_for_snapshot(REPLICA);
}

TEST(a_full_replica_that_the_log_can_serve_must_not_pause)
{
    repl_t *repl = new_leader();
    report(repl, REPLICA, SPACE_PAUSED, BASE);
    assert_int_equal(first_decision(repl, REPLICA).need, NEED_ALWAYS);
    repl_destroy(&repl);
}

/* A paused member acknowledges no append, so the leader does not know yet where their logs agree. */
static void expect_log_instead_of_snapshot(repl_t *repl)
{
    repl_clear(repl);
    report(repl, VOTER, SPACE_AMPLE, BASE);
    repl_expect_none(repl, ACTOR_KEEPER, MSG_SNAP_READ);
    msg_t *msg = repl_expect_peer(repl, VOTER, PEER_APPEND);
    assert_int_equal(msg->u.peer.content->u.append.prev_index, BASE);
    msg_free(&msg);
}

TEST(a_paused_member_catches_up_from_the_log_after_a_restart)
{
    repl_t *repl = new_leader();
    report(repl, VOTER, SPACE_PAUSED, BASE);
    repl->incarnation++;
    expect_log_instead_of_snapshot(repl);
    repl_destroy(&repl);
}

TEST(a_paused_member_catches_up_from_the_log_after_a_failed_snapshot)
{
    repl_t *repl = new_leader();
    report(repl, VOTER, SPACE_WANTS_SNAPSHOT, BASE);
    msg_t *read = repl_expect(repl, ACTOR_KEEPER, MSG_SNAP_READ);
    msg_t *done = msg_new(MSG_SNAP_DONE);
    done->u.snap = (msg_snap_t){.id = read->u.snap.id, .member = VOTER, .failed = true};
    msg_free(&read);
    repl_send(repl, ACTOR_KEEPER, &done);
    for (uint64_t passed = 0; passed < REPL_ELECTION_US; passed += REPL_HEARTBEAT_US) {
        report(repl, VOTER, SPACE_PAUSED, BASE);
        repl_advance(repl, REPL_HEARTBEAT_US);
    }
    expect_log_instead_of_snapshot(repl);
    repl_destroy(&repl);
}

static repl_t *new_follower(uint64_t bytes_left)
{
    repl_t *repl = new_member(bytes_left);
    repl_open(repl, TERM);
    repl_flush(repl);
    return repl;
}

/* Sends a decision about one process of the follower, and returns whether the follower is frozen afterward. */
static bool decide(repl_t *repl, uint64_t incarnation, space_need_t need, uint64_t missing_bytes)
{
    peer_msg_t *heartbeat = peer_msg_new(PEER_HEARTBEAT, TERM);
    heartbeat->u.heartbeat.heard_incarnation = incarnation;
    heartbeat->u.heartbeat.space = (peer_space_t){need, missing_bytes, STORE_BYTES};
    repl_hear(repl, AMPLE_VOTER, &heartbeat);
    repl_advance(repl, REPL_HEARTBEAT_US);
    return metrics_get(&repl->metrics, METRIC_DISK_FROZEN);
}

TEST(a_decision_about_the_previous_process_does_not_resume_a_member)
{
    repl_t *repl = new_follower(0);
    assert_true(decide(repl, INCARNATION - 1, NEED_ALWAYS, SPACE_MISSING_UNKNOWN));
    assert_false(decide(repl, INCARNATION, NEED_ALWAYS, SPACE_MISSING_UNKNOWN));
    repl_destroy(&repl);
}

TEST(a_restarted_member_learns_at_once_that_its_snapshot_does_not_fit)
{
    repl_t *repl = new_follower(RESERVE);
    assert_true(decide(repl, INCARNATION - 1, NEED_NONE, SPACE_MISSING_SNAPSHOT));
    repl_destroy(&repl);
}

/* Returns a follower that needs a snapshot, and has enough space only for entries. */
static repl_t *new_waiting_follower(void)
{
    repl_t *repl = new_follower(0);
    assert_true(decide(repl, INCARNATION, NEED_NONE, SPACE_MISSING_SNAPSHOT));
    disk.left = RESERVE;
    return repl;
}

TEST(a_member_needs_its_snapshot_until_a_leader_has_the_entries)
{
    repl_t *repl = new_waiting_follower();
    assert_true(decide(repl, INCARNATION, NEED_NONE, SPACE_MISSING_UNKNOWN));
    assert_false(decide(repl, INCARNATION, NEED_NONE, 1000));
    repl_destroy(&repl);
}

TEST(a_member_that_the_quorum_needs_tries_the_log)
{
    repl_t *repl = new_waiting_follower();
    assert_false(decide(repl, INCARNATION, NEED_QUORUM, SPACE_MISSING_UNKNOWN));
    repl_destroy(&repl);
}

static void install_snapshot(repl_t *repl)
{
    enum { ID = 1, INDEX = BASE + 100 };
    peer_msg_t *offer = peer_msg_new(PEER_SNAP_META, TERM);
    offer->u.snap_meta = (peer_snap_meta_t){.id = ID,
                                            .index = INDEX,
                                            .log_term = TERM,
                                            .configuration = managed_sample_configuration(MEMBERS)};
    repl_hear(repl, AMPLE_VOTER, &offer);
    msg_t *msg = msg_new(MSG_SNAP_RECEIVED);
    msg->u.snap = (msg_snap_t){
        .id = ID, .member = AMPLE_VOTER, .index = INDEX, .store = shared_new(xmalloc(1), free)};
    repl_send(repl, ACTOR_KEEPER, &msg);
    repl_flush(repl);
    repl_durable(repl, 0);
    msg = msg_new(MSG_SNAP_INSTALLED);
    msg->u.snap = (msg_snap_t){.index = INDEX};
    repl_send(repl, ACTOR_APPLIER, &msg);
    repl_flush(repl);
    assert_int_equal(metrics_get(&repl->metrics, METRIC_PROPOSALS_COMMITTED), INDEX);
}

TEST(a_member_that_has_installed_its_snapshot_waits_for_no_other)
{
    repl_t *repl = new_waiting_follower();
    install_snapshot(repl);
    assert_true(decide(repl, INCARNATION, NEED_NONE, SPACE_MISSING_SNAPSHOT)); /* a stale one */
    assert_false(decide(repl, INCARNATION, NEED_NONE, SPACE_MISSING_UNKNOWN));
    repl_destroy(&repl);
}
