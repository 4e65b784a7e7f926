/* What a leader tells the members whose disks are full. */
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { AMPLE_VOTER = 2, VOTER = 3, REPLICA = 4 };
enum { TERM = 3, BASE = 50, BEFORE_LOG = 7 };

static disk_capacity_t ample_disk(void *context)
{
    (void)context;
    return (disk_capacity_t){.left = 1 << 30, .reserve = 1 << 20};
}

static void report(repl_t *repl, uint64_t member, space_state_t space, uint64_t applied)
{
    peer_msg_t *ack = peer_msg_new(PEER_HB_ACK, TERM);
    ack->u.heartbeat.condition.space = space;
    ack->u.heartbeat.condition.applied = applied;
    repl_hear(repl, member, &ack);
    repl_flush(repl);
}

/* Returns a leader whose log begins after BASE. It has sent heartbeats since it heard that a majority has space. */
static repl_t *new_leader(void)
{
    bytes_t *configuration = managed_sample_configuration("1f 2f 3f 4rn /3");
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
                            .disk = ample_disk};
    repl_t *repl = repl_new_with(&cfg);
    bytes_unref(&configuration);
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
