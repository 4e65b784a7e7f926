/* Slow members on virtual time: each member's detector (slowness.h) together with the leader's decisions
 * (standing.h), connected by one heartbeat and one acknowledgment per step. */
#include "actors/replicator/slowness.h"
#include "actors/replicator/standing.h"
#include "base/prng.h"
#include "tests/support/test.h"

enum { MEMBERS_MAX = 9, STEP_US = 200000, TIMEOUT_US = 1000000, STEPS = TIMEOUT_US / STEP_US };
enum { FAST_MS = 2, SLOW_MS = 300, HANGS = 1000000000 };

typedef struct {
    slowness_t slowness;
    uint64_t delay_ms[STAGE_COUNT];
    uint64_t index[STAGE_COUNT];
    uint64_t incarnation, heard_us;
    bool is_cut_off;
    bool is_old; /* a version that reports nothing and grants nothing */
    bool was_slow, was_unready;
    unsigned slow_changes, ready_changes;
    member_standing_t standing;
} model_member_t;

typedef struct {
    model_member_t members[MEMBERS_MAX];
    size_t count, voters, leader;
    uint64_t term, now_us;
    bool is_idle;
} model_t;

static void restart(model_member_t *member)
{
    slowness_init(&member->slowness, TIMEOUT_US);
    member->incarnation++;
}

static void elect(model_t *model, size_t leader)
{
    model->leader = leader;
    model->term++;
    for (size_t i = 0; i < model->count; i++) {
        model->members[i].standing =
            (member_standing_t){.member = i + 1, .is_voter = i < model->voters};
        model->members[i].heard_us = 0;
    }
}

static model_t model_of(size_t voters, size_t replicas)
{
    model_t model = {
        .count = voters + replicas, .voters = voters, .now_us = 2 * (uint64_t)TIMEOUT_US};
    for (size_t i = 0; i < model.count; i++) {
        restart(&model.members[i]);
        model.members[i].delay_ms[STAGE_SYNC] = FAST_MS;
        model.members[i].delay_ms[STAGE_APPLY] = FAST_MS;
    }
    elect(&model, 0);
    return model;
}

/* Completes one entry in each stage, with the member's delay. */
static void write_entry(model_member_t *member, uint64_t now_us)
{
    for (slowness_stage_t stage = 0; stage < STAGE_COUNT; stage++) {
        uint64_t index = member->index[stage] + 1;
        slowness_measure(&member->slowness, stage, index, index - 1, now_us);
        if (member->delay_ms[stage] != HANGS) {
            slowness_measure(&member->slowness, stage, index, index,
                             now_us + member->delay_ms[stage] * 1000);
            member->index[stage] = index;
        }
    }
}

static bool is_reachable(const model_t *model, size_t i)
{
    return i == model->leader ||
           (!model->members[i].is_cut_off && !model->members[model->leader].is_cut_off);
}

static void step(model_t *model)
{
    uint64_t now_us = model->now_us += STEP_US;
    member_standing_t *items[MEMBERS_MAX];
    standings_t all = {items, model->count, now_us, TIMEOUT_US};
    for (size_t i = 0; i < model->count; i++) {
        model_member_t *member = &model->members[i];
        items[i] = &member->standing;
        standing_update(items[i], now_us - member->heard_us < TIMEOUT_US, member->incarnation,
                        now_us);
    }
    standings_permit(&all);
    bool is_old = model->members[model->leader].is_old;
    peer_latency_t typical = is_old ? (peer_latency_t){0} : standings_typical(&all);
    for (size_t i = 0; i < model->count; i++) {
        model_member_t *member = &model->members[i];
        slowness_t *slowness = &member->slowness;
        if (is_reachable(model, i)) {
            slowness_hear_leader(slowness, model->term, typical,
                                 !is_old && items[i]->may_be_unready, now_us);
        }
        if (is_reachable(model, i) && !model->is_idle && !member->is_old) {
            write_entry(member, now_us);
        }
        slowness_advance(slowness, now_us);
        assert_true(slowness_due_us(slowness) > now_us);
        if (is_reachable(model, i)) {
            items[i]->condition = slowness_condition(slowness, now_us);
            member->heard_us = now_us;
        }
        member->slow_changes += member->was_slow != slowness_is_marked(slowness);
        member->ready_changes += member->was_unready != slowness->is_unready;
        member->was_slow = slowness_is_marked(slowness);
        member->was_unready = slowness->is_unready;
    }
}

static void run(model_t *model, unsigned timeouts)
{
    for (unsigned i = 0; i < timeouts * STEPS; i++) {
        step(model);
    }
}

static model_member_t *slow_down(model_t *model, size_t i, uint64_t sync_ms)
{
    model->members[i].delay_ms[STAGE_SYNC] = sync_ms;
    return &model->members[i];
}

/* ---- the mark ---- */

TEST(a_slow_member_is_marked_after_30_intervals_and_cleared_after_30_more)
{
    for (size_t i = 0; i < 2; i++) { /* the leader, then a follower */
        model_t model = model_of(3, 0);
        run(&model, 5);
        model_member_t *member = slow_down(&model, i, SLOW_MS);
        run(&model, 29);
        assert_false(member->was_slow);
        assert_true(member->standing.condition.is_suspect);
        run(&model, 3);
        assert_true(member->slowness.is_slow[STAGE_SYNC] && member->was_unready);
        assert_false(member->slowness.is_slow[STAGE_APPLY]);
        slow_down(&model, i, FAST_MS);
        run(&model, 29);
        assert_true(member->was_slow && member->was_unready);
        run(&model, 3);
        assert_false(member->was_slow || member->was_unready);
        assert_int_equal(member->ready_changes, 2);
        assert_int_equal(model.members[2].slow_changes, 0);
    }
}

TEST(slowness_needs_both_the_floor_and_the_factor)
{
    static const struct {
        uint64_t others_ms, own_ms;
        slowness_stage_t stage;
        bool is_slow;
    } cases[] = {{1, 90, STAGE_SYNC, false},       {1, 110, STAGE_SYNC, true},
                 {900, 900, STAGE_SYNC, false},    {100, 450, STAGE_SYNC, false},
                 {100, 550, STAGE_SYNC, true},     {1, 900, STAGE_APPLY, false},
                 {1, 1100, STAGE_APPLY, true},     {500, 2000, STAGE_APPLY, false},
                 {1, HANGS, STAGE_SYNC, true},     {1, HANGS, STAGE_APPLY, true},
                 {HANGS, HANGS, STAGE_SYNC, false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        model_t model = model_of(3, 0);
        for (size_t k = 0; k < 3; k++) {
            model.members[k].delay_ms[cases[i].stage] =
                k == 2 ? cases[i].own_ms : cases[i].others_ms;
        }
        run(&model, 100);
        assert_int_equal(model.members[2].slowness.is_slow[cases[i].stage], cases[i].is_slow);
        assert_int_equal(model.members[0].slow_changes + model.members[1].slow_changes, 0);
    }
}

TEST(nobody_is_marked_if_most_voters_are_slow)
{
    model_t model = model_of(3, 0);
    model_member_t *first = slow_down(&model, 1, SLOW_MS);
    model_member_t *second = slow_down(&model, 2, SLOW_MS);
    run(&model, 100);
    assert_int_equal(first->slow_changes + second->slow_changes, 0);
}

TEST(random_delays_on_an_overloaded_machine_mark_nobody)
{
    prng_t prng = {1};
    model_t model = model_of(3, 1);
    for (unsigned i = 0; i < 10000; i++) {
        for (size_t k = 0; k < model.count; k++) {
            model.members[k].delay_ms[STAGE_SYNC] = (uint64_t)1 << prng_below(&prng, 12);
            model.members[k].delay_ms[STAGE_APPLY] = (uint64_t)1 << prng_below(&prng, 14);
        }
        run(&model, 1);
    }
    for (size_t k = 0; k < model.count; k++) {
        assert_int_equal(model.members[k].slow_changes, 0);
    }
}

TEST(idle_time_neither_marks_nor_clears_a_member)
{
    model_t model = model_of(3, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    run(&model, 10);
    model.is_idle = true;
    run(&model, 100);
    assert_false(member->was_slow);
    model.is_idle = false;
    run(&model, 22);
    assert_true(member->was_slow);
    slow_down(&model, 1, FAST_MS);
    run(&model, 10);
    model.is_idle = true;
    run(&model, 100);
    assert_true(member->was_slow);
}

TEST(a_latency_near_the_threshold_does_not_clear_the_mark)
{
    model_t model = model_of(3, 0);
    for (unsigned i = 0; i < 20; i++) {
        slow_down(&model, 1, i % 2 ? 80 : 120);
        run(&model, 50);
    }
    assert_int_equal(model.members[1].slow_changes, 1);
}

TEST(a_member_that_recovers_whenever_it_is_unready_changes_rarely)
{
    model_t model = model_of(3, 0);
    for (unsigned i = 0; i < 3600; i++) {
        slow_down(&model, 1, model.members[1].was_unready ? FAST_MS : SLOW_MS);
        run(&model, 1);
    }
    assert_in_range(model.members[1].ready_changes, 10, 22); /* 120 without the backoff */
}

TEST(members_of_older_versions_do_not_count_as_fast)
{
    model_t model = model_of(3, 0);
    model.members[1].is_old = true;
    model.members[2].is_old = true;
    model_member_t *member = slow_down(&model, 0, SLOW_MS);
    run(&model, 100);
    assert_int_equal(member->slow_changes, 0);
}

TEST(a_leader_of_an_older_version_ends_the_permission_and_then_the_mark)
{
    model_t model = model_of(3, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    run(&model, 40);
    assert_true(member->was_unready);
    model.members[2].is_old = true;
    model.is_idle = true;
    elect(&model, 2);
    run(&model, 1);
    assert_false(member->was_unready);
    run(&model, 31);
    assert_false(member->was_slow);
}

/* ---- readiness ---- */

TEST(with_two_voters_a_slow_one_is_marked_but_stays_ready)
{
    model_t model = model_of(2, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    run(&model, 100);
    assert_true(member->was_slow);
    assert_int_equal(member->ready_changes, 0);
}

TEST(the_permission_survives_a_leader_change)
{
    model_t model = model_of(3, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    run(&model, 40);
    for (size_t i = 0; i < 6; i++) {
        elect(&model, i % 3);
        run(&model, 2);
    }
    assert_int_equal(member->ready_changes, 1);
}

TEST(the_permission_is_withdrawn_while_another_voter_is_down)
{
    model_t model = model_of(3, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    run(&model, 40);
    model.members[2].is_cut_off = true;
    run(&model, 1);
    assert_false(member->was_unready);
    run(&model, 100);
    assert_true(member->was_slow && !member->was_unready);
    model.members[2].is_cut_off = false;
    run(&model, STANDING_STEADY_TIMEOUTS);
    assert_false(member->was_unready);
    run(&model, 1);
    assert_true(member->was_unready);
    restart(&model.members[2]); /* too quickly to be missed */
    step(&model);
    assert_false(member->was_unready);
}

TEST(readiness_does_not_follow_a_voter_that_keeps_failing)
{
    model_t model = model_of(3, 0);
    model_member_t *member = slow_down(&model, 1, SLOW_MS);
    for (unsigned i = 0; i < 3600; i++) {
        model.members[2].is_cut_off = i % 20 < 3;
        run(&model, 1);
    }
    assert_in_range(member->ready_changes, 10, 24); /* 360 without the backoff */
}

TEST(two_slow_voters_do_not_take_turns)
{
    model_t model = model_of(4, 0);
    model_member_t *first = slow_down(&model, 3, SLOW_MS);
    run(&model, 40);
    model_member_t *second = slow_down(&model, 1, SLOW_MS);
    run(&model, 500);
    assert_true(first->was_slow && second->was_slow);
    assert_int_equal(first->ready_changes, 1);
    assert_int_equal(second->ready_changes, 0);
}

TEST(a_permission_is_not_given_while_another_voter_still_reports_an_old_one)
{
    model_t model = model_of(3, 0);
    run(&model, STANDING_STEADY_TIMEOUTS + 2);
    member_standing_t *items[] = {&model.members[0].standing, &model.members[1].standing,
                                  &model.members[2].standing};
    standings_t all = {items, 3, model.now_us, TIMEOUT_US};
    items[1]->condition.wants_unready = true;
    items[2]->condition.is_unready = true;
    standings_permit(&all);
    assert_false(items[1]->may_be_unready);
    items[2]->condition.is_unready = false;
    standings_permit(&all);
    assert_true(items[1]->may_be_unready);
}

TEST(a_voter_whose_applier_hangs_does_not_count_as_ready)
{
    model_t model = model_of(3, 0);
    run(&model, STANDING_STEADY_TIMEOUTS + 2);
    member_standing_t *items[] = {&model.members[0].standing, &model.members[1].standing,
                                  &model.members[2].standing};
    standings_t all = {items, 3, model.now_us, TIMEOUT_US};
    items[1]->condition.wants_unready = true;
    standings_permit(&all);
    assert_true(items[1]->may_be_unready);
    items[2]->condition.latency.apply_ms = 5000; /* It still acknowledges every entry. */
    standings_permit(&all);
    assert_false(items[1]->may_be_unready);
}

TEST(slow_replicas_leave_a_majority_of_all_members_ready)
{
    model_t model = model_of(3, 4);
    for (size_t i = 2; i < 7; i++) {
        slow_down(&model, i, SLOW_MS);
    }
    run(&model, 100);
    unsigned unready = 0;
    for (size_t i = 2; i < 7; i++) {
        assert_true(model.members[i].was_slow);
        unready += model.members[i].was_unready;
    }
    assert_true(model.members[2].was_unready);
    assert_int_equal(unready, 3);
}

/* Returns true if the event can make a voter unavailable. */
static bool random_event(model_t *model, prng_t *prng)
{
    size_t i = prng_below(prng, model->count);
    model_member_t *member = &model->members[i];
    switch (prng_below(prng, 8)) {
    case 0: member->is_cut_off = true; return true;
    case 1:
    case 2:
    case 3: member->is_cut_off = false; return false;
    case 4: elect(model, i % model->voters); return true;
    case 5:
        restart(member);
        if (i == model->leader) {
            elect(model, i);
        }
        return true;
    default: slow_down(model, i, prng_below(prng, 2) ? SLOW_MS : FAST_MS); return false;
    }
}

/* Slowness alone never makes a majority unready. Together with failures it may, but only until the leader can have
 * noticed the failure. */
TEST(slowness_never_leaves_the_voters_without_a_ready_majority)
{
    unsigned checked = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        prng_t prng = {seed};
        model_t model = model_of(1 + seed % 7, seed % 3);
        unsigned quiet_steps = 0;
        for (unsigned n = 0; n < 1000 * STEPS; n++) {
            bool is_failure = prng_below(&prng, 40) == 0 && random_event(&model, &prng);
            quiet_steps = is_failure ? 0 : quiet_steps + 1;
            step(&model);
            size_t unready = 0;
            size_t ready = 0;
            size_t withheld = 0;
            for (size_t i = 0; i < model.voters; i++) {
                const model_member_t *member = &model.members[i];
                unready += member->was_unready;
                ready += is_reachable(&model, i) && !member->was_unready;
                withheld += is_reachable(&model, i) && member->was_unready;
            }
            bool must_hold = withheld > 0 && quiet_steps > STEPS;
            if (model.voters - unready <= model.voters / 2 ||
                (must_hold && ready <= model.voters / 2)) {
                fail_msg("seed %u, step %u: %zu of %zu voters are ready", (unsigned)seed, n, ready,
                         model.voters);
            }
            checked += must_hold;
        }
    }
    assert_true(checked > 10000);
}
