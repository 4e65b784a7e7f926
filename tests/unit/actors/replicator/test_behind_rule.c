/* When a member is behind, on virtual time. A tick is one heartbeat interval, and ten are an election timeout. */
#include "actors/replicator/behind_rule.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { TICK_US = REPL_HEARTBEAT_US, TIMEOUT_US = REPL_ELECTION_US, START = 1000, NEVER = 0 };

typedef struct {
    behind_rule_t rule;
    majority_timer_t timer;
    uint64_t tick, term, round_trip;
    uint64_t last, majority, applied; /* the leader's last index, and what has been applied */
} world_t;

static world_t new_world(void)
{
    return (world_t){.rule.election_timeout_us = TIMEOUT_US,
                     .tick = START,
                     .term = 1,
                     .round_trip = 1,
                     .last = 100,
                     .majority = 100,
                     .applied = 100};
}

static bool tick(world_t *world)
{
    uint64_t now_us = ++world->tick * TICK_US;
    peer_majority_t majority = {.applied = world->majority,
                                .allowance_us =
                                    1 + majority_timer_step(&world->timer, world->last,
                                                            world->majority, TIMEOUT_US, now_us),
                                .echo_us = now_us - world->round_trip * TICK_US};
    behind_rule_hear(&world->rule, world->term, majority, world->applied, now_us);
    return world->rule.is_behind;
}

/* Returns the first of these ticks at which the member is behind, or NEVER. */
static unsigned run(world_t *world, unsigned ticks)
{
    for (unsigned i = 1; i <= ticks; i++) {
        if (tick(world)) {
            return i;
        }
    }
    return NEVER;
}

TEST(a_member_that_lacks_an_entry_is_behind_until_it_has_caught_up)
{
    world_t world = new_world();
    assert_int_equal(run(&world, 100), NEVER);
    world.majority = ++world.last;
    assert_int_equal(run(&world, 100), 21);
    world.majority = ++world.last;
    for (unsigned i = 0; i < 10; i++) {
        assert_false(world.rule.is_sustained);
        assert_true(tick(&world));
    }
    assert_true(world.rule.is_sustained && !world.rule.is_unanswered);
    for (unsigned i = 0; i < 40; i++) {
        assert_false(world.rule.is_timed_out);
        assert_true(tick(&world));
    }
    assert_true(world.rule.is_timed_out);
    world.applied++; /* an old goal is not enough */
    assert_true(tick(&world));
    world.applied++;
    assert_false(tick(&world) || world.rule.is_sustained || world.rule.is_timed_out);
}

TEST(a_member_stays_behind_when_a_new_leader_counts_it_in_the_majority)
{
    world_t world = new_world();
    world.majority = ++world.last;
    assert_int_not_equal(run(&world, 100), NEVER);
    world.term++;
    world.majority = world.applied; /* the old leader is down, so its index is unknown */
    assert_true(tick(&world));
    world.majority = ++world.applied;
    assert_false(tick(&world));
}

TEST(heartbeats_that_answer_nothing_or_come_late_are_no_evidence)
{
    world_t world = new_world();
    while (!tick(&world) && world.round_trip < 100) {
        world.round_trip++;
    }
    assert_int_equal(world.round_trip, 22);
    assert_true(world.rule.is_unanswered);
    world.round_trip = 18;
    assert_true(tick(&world));
    world.round_trip = 1;
    assert_false(tick(&world));
}

TEST(a_distant_replica_that_keeps_up_is_not_behind)
{
    world_t world = new_world();
    world.round_trip = 9;
    for (unsigned i = 0; i < 1000; i++) {
        world.majority = ++world.last;
        world.applied = world.majority - 9;
        assert_false(tick(&world));
    }
}

TEST(a_member_gets_as_much_more_time_as_the_majority_has_needed)
{
    world_t world = new_world();
    world.last++;
    assert_int_equal(run(&world, 200), NEVER);
    world.majority++;
    assert_int_equal(run(&world, 200), NEVER);
    world.applied++;
    assert_int_equal(run(&world, 30), NEVER);
    world.majority = ++world.last; /* the allowance has ended */
    assert_int_equal(run(&world, 100), 21);
}

TEST(time_that_was_allowed_does_not_count_under_the_next_leader)
{
    world_t world = new_world();
    world.last++;
    assert_int_equal(run(&world, 200), NEVER);
    world.majority++;
    assert_int_equal(run(&world, 100), NEVER);
    world.term++;
    world.timer = (majority_timer_t){0};
    assert_int_equal(run(&world, 100), 22);
}

TEST(the_allowance_is_limited)
{
    world_t world = new_world();
    world.last++;
    assert_int_equal(run(&world, 5000), NEVER);
    world.majority++;
    assert_int_equal(run(&world, 5000), 10 * BEHIND_ALLOWANCE_TIMEOUTS_MAX + 21);
}

TEST(equally_slow_members_that_are_out_of_step_are_not_behind)
{
    world_t world = new_world();
    for (unsigned i = 1; i < 1000; i++) {
        world.last++;
        world.majority = i % 50 == 0 ? world.last - 1 : world.majority;
        world.applied = i % 50 == 49 ? world.majority : world.applied;
        assert_false(tick(&world));
    }
}

TEST(a_pause_or_an_election_leaves_time_for_a_round_trip)
{
    for (uint64_t term = 1; term <= 2; term++) {
        world_t world = new_world();
        assert_int_equal(run(&world, 10), NEVER);
        world.tick += 600;
        world.round_trip = 600;
        world.term = term;
        assert_int_equal(run(&world, 8), NEVER);
        world.round_trip = 1;
        assert_int_equal(run(&world, 100), NEVER);
    }
}

/* ---- in the replicator ---- */

static void hear_heartbeats(repl_t *repl, uint64_t term, uint64_t allowance_us)
{
    for (unsigned i = 0; i < 25; i++) {
        repl_advance(repl, TICK_US);
        peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, term);
        content->u.heartbeat.majority.allowance_us = allowance_us;
        repl_hear(repl, 2, &content);
    }
}

static behind_t last_report(repl_t *repl)
{
    msg_t *msg = repl_expect(repl, ACTOR_GRPC_GATEWAY, MSG_BEHIND);
    behind_t behind = {0};
    for (; msg; msg = repl_take(repl, ACTOR_GRPC_GATEWAY, MSG_BEHIND)) {
        behind = msg->u.behind;
        msg_free(&msg);
    }
    return behind;
}

TEST(the_rule_is_off_under_a_leader_of_an_older_version)
{
    repl_t *repl = repl_new(3, 1, NULL, 0);
    hear_heartbeats(repl, 1, 1);
    assert_int_equal(last_report(repl).cause, BEHIND_UNANSWERED);
    repl_open(repl, 2);
    hear_heartbeats(repl, 2, 0);
    assert_int_equal(last_report(repl).cause, BEHIND_NONE);
    repl_destroy(&repl);
}

TEST(a_member_is_behind_when_appends_delay_the_heartbeats_and_the_others_commit)
{
    for (uint64_t variant = 0; variant < 4; variant++) {
        uint64_t allowance_us = variant % 2; /* 0: an older leader */
        uint64_t commit = variant / 2;
        repl_t *repl = repl_new(3, 1, NULL, 0);
        peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, 1);
        content->u.heartbeat.majority.allowance_us = allowance_us;
        repl_hear(repl, 2, &content);
        for (unsigned i = 0; i < 7; i++) {
            repl_advance(repl, TIMEOUT_US / 2);
            content = peer_msg_new(PEER_APPEND, 1);
            content->u.append.commit = commit;
            repl_hear(repl, 2, &content);
        }
        if (allowance_us && commit) {
            behind_t behind = last_report(repl);
            assert_true(behind.others_serve && behind.is_sustained && behind.is_unanswered);
        }
        assert_null(repl_take(repl, ACTOR_GRPC_GATEWAY, MSG_BEHIND));
        repl_destroy(&repl);
    }
}

TEST(a_member_that_cannot_store_a_new_term_knows_whether_the_others_serve)
{
    repl_t *repl = repl_new(3, 1, NULL, 0);
    repl_fence(repl, 2);
    hear_heartbeats(repl, 2, 1);
    behind_t behind = last_report(repl);
    assert_true(behind.cause == BEHIND_DISK && behind.others_serve && behind.is_unanswered);
    repl_advance(repl, (uint64_t)2 * TIMEOUT_US);
    behind = last_report(repl);
    assert_true(behind.is_disk_stalled && !behind.others_serve);
    repl_destroy(&repl);
}

TEST(a_leader_hands_over_only_if_a_majority_has_applied_what_it_lacks)
{
    for (uint64_t appliers = 1; appliers <= 2; appliers++) {
        repl_t *repl = repl_new(3, 1, NULL, 0);
        repl_lead(repl, 2);
        repl_durable(repl, 0);
        for (unsigned i = 0; i < 70; i++) {
            peer_msg_t *content = peer_msg_new(PEER_APPEND_ACK, 2);
            content->u.append_ack =
                (peer_append_ack_t){.ok = true, .index = 1, .condition.applied = i % 2 < appliers};
            repl_hear(repl, 2 + i % 2, &content);
            repl_advance(repl, TICK_US / 2);
        }
        msg_t *msg = repl_take_peer(repl, 2, PEER_TIMEOUT_NOW);
        assert_int_equal(msg != NULL, appliers == 2);
        assert_true(!msg || last_report(repl).cause == BEHIND_APPLIER);
        msg_free(&msg);
        repl_destroy(&repl);
    }
}

TEST(gaps_between_messages_count_in_full_once_the_member_is_behind)
{
    world_t world = new_world();
    assert_int_equal(run(&world, 10), NEVER);
    behind_rule_wait(&world.rule, world.term, (world.tick + 20) * TICK_US);
    assert_false(world.rule.is_behind);
    behind_rule_wait(&world.rule, world.term, (world.tick + 35) * TICK_US);
    assert_true(world.rule.is_behind && world.rule.is_sustained);
}
