/* When a leader with a stalled disk steps down. */
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { TERM = 2, NOOP = 2, STUCK = 3, TIMEOUT_TICKS = REPL_ELECTION_US / REPL_HEARTBEAT_US };

/* Members 2 to `last` acknowledge the log up to `index`. */
static void sync_followers(repl_t *repl, uint64_t last, uint64_t index)
{
    for (uint64_t member = 2; member <= last; member++) {
        repl_hear_ack(repl, member, TERM, index, 0);
    }
    repl_flush(repl);
}

/* Returns a leader whose entry STUCK is on no disk yet. */
static repl_t *writing_leader(size_t voters)
{
    repl_t *repl = repl_new(voters, 1, (const uint64_t[]){1, 0}, 1);
    repl_lead(repl, TERM);
    repl_durable(repl, 0);
    sync_followers(repl, voters, NOOP);
    repl_propose(repl, 1, "x");
    repl_flush(repl);
    return repl;
}

static bool resigns_within(repl_t *repl, int ticks)
{
    for (int i = 0; i < ticks; i++) {
        repl_advance(repl, REPL_HEARTBEAT_US);
    }
    msg_t *msg = repl_take(repl, ACTOR_ELECTION, MSG_RESIGNED);
    bool has_resigned = msg != NULL;
    msg_free(&msg);
    repl_clear(repl);
    return has_resigned;
}

TEST(a_leader_steps_down_an_election_timeout_after_a_majority_has_synced_without_it)
{
    repl_t *repl = writing_leader(5);
    assert_false(resigns_within(repl, 3 * TIMEOUT_TICKS));
    sync_followers(repl, 4, STUCK);
    assert_false(resigns_within(repl, TIMEOUT_TICKS - 1));
    assert_true(resigns_within(repl, 1));
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_expect_no_peer(repl, 2, PEER_HEARTBEAT);
    repl_destroy(&repl);
}

TEST(further_writes_do_not_postpone_the_step_down)
{
    repl_t *repl = writing_leader(3);
    for (uint64_t tick = 0; tick < TIMEOUT_TICKS; tick++) {
        sync_followers(repl, 3, STUCK + tick);
        repl_propose(repl, 2 + tick, "x");
        assert_int_equal(resigns_within(repl, 1), tick == TIMEOUT_TICKS - 1);
    }
    repl_destroy(&repl);
}

TEST(a_leader_stays_if_all_disks_pause_together_and_its_own_returns_last)
{
    repl_t *repl = writing_leader(3);
    for (uint64_t pause = 0; pause < 3; pause++) {
        assert_false(resigns_within(repl, 3 * TIMEOUT_TICKS));
        sync_followers(repl, 3, STUCK + pause);
        assert_false(resigns_within(repl, TIMEOUT_TICKS - 1));
        repl_durable(repl, 0);
        repl_propose(repl, 2 + pause, "x");
    }
    repl_destroy(&repl);
}

TEST(a_leader_stays_if_the_majority_needs_its_disk)
{
    for (size_t voters = 1; voters <= 5; voters++) {
        repl_t *repl = writing_leader(voters);
        sync_followers(repl, voters / 2 + 1, STUCK);
        assert_false(resigns_within(repl, 5 * TIMEOUT_TICKS));
        repl_destroy(&repl);
    }
}

TEST(a_majority_of_an_earlier_term_does_not_depose_a_new_leader)
{
    repl_t *repl = writing_leader(3);
    sync_followers(repl, 3, STUCK);
    assert_true(resigns_within(repl, TIMEOUT_TICKS));
    repl_flush(repl);
    repl_lead(repl, TERM + 1);
    assert_false(resigns_within(repl, 3 * TIMEOUT_TICKS));
    repl_destroy(&repl);
}
