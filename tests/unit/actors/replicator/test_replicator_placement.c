/* Leader priorities and slow members in the replicator, on virtual time. The test plays the other members. */
#include "actors/replicator/succession.h"
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { TICKS = REPL_ELECTION_US / REPL_HEARTBEAT_US, NEVER = 0 };

typedef struct {
    peer_condition_t condition;
    bool is_silent, is_stuck, is_in_repair;
    uint64_t match;
    peer_heartbeat_t heartbeat; /* the last one that it received */
} played_t;

typedef struct {
    repl_t *repl;
    uint64_t term, last_index;
    unsigned sync_ticks; /* how long this member's disk takes */
    unsigned ticks;
    uint64_t last_member;
    played_t played[6];       /* by member ID */
    uint64_t target;          /* of the last TIMEOUT_NOW */
    peer_timeout_now_t asked; /* its content */
} scene_t;

static void lead(scene_t *scene, bool is_manual)
{
    repl_open(scene->repl, ++scene->term);
    msg_t *msg = msg_new(MSG_LEAD);
    msg->u.term = (msg_term_t){.term = scene->term, .is_manual = is_manual};
    repl_send(scene->repl, ACTOR_ELECTION, &msg);
    repl_flush(scene->repl);
}

/* The members are in the notation of managed_sample.h. Each digit of `priorities` belongs to one member. */
static scene_t scene_with(const char *members, const char *priorities)
{
    bytes_t *configuration = managed_sample_configuration(members);
    uint64_t own = (uint64_t)(priorities[0] - '0');
    entries_t entries = {0};
    replicator_cfg_t cfg = {
        .configuration = configuration, .entries = &entries, .priority = leader_priority_of(own)};
    scene_t scene = {.repl = repl_new_with(&cfg), .last_member = strlen(priorities)};
    bytes_unref(&configuration);
    for (uint64_t id = 2; id <= scene.last_member; id++) {
        scene.played[id].condition.priority =
            leader_priority_of((uint64_t)(priorities[id - 1] - '0'));
    }
    lead(&scene, false);
    return scene;
}

static scene_t scene_of(uint64_t own, uint64_t second, uint64_t third)
{
    char priorities[8] = {(char)('0' + own), (char)('0' + second), (char)('0' + third), '\0'};
    return scene_with("1u 2u 3u", priorities);
}

static void read_output(scene_t *scene)
{
    scene->last_index = repl_position(scene->repl).last_index;
    for (size_t i = 0; i < scene->repl->sent_count; i++) {
        const msg_t *msg = scene->repl->sent[i].msg;
        const peer_msg_t *content = msg->kind == MSG_PEER ? msg->u.peer.content : NULL;
        if (content && content->kind == PEER_TIMEOUT_NOW) {
            scene->target = msg->u.peer.member;
            scene->asked = content->u.timeout_now;
        } else if (content && content->kind == PEER_HEARTBEAT) {
            scene->played[msg->u.peer.member].heartbeat = content->u.heartbeat;
        }
    }
    repl_clear(scene->repl);
}

static void acknowledge(scene_t *scene, uint64_t member)
{
    played_t *played = &scene->played[member];
    played->match = played->is_stuck ? played->match : scene->last_index;
    peer_msg_t *content = peer_msg_new(PEER_APPEND_ACK, scene->term);
    content->u.append_ack = (peer_append_ack_t){.ok = true,
                                                .index = played->match,
                                                .repair_above = played->is_in_repair ? 1000000 : 0,
                                                .condition = played->condition};
    repl_hear(scene->repl, member, &content);
}

/* One heartbeat interval in which this member leads, with a disk and an applier that keep up. */
static void tick(scene_t *scene)
{
    repl_t *repl = scene->repl;
    read_output(scene);
    if (scene->ticks++ % (scene->sync_ticks + 1) == 0) {
        repl_durable(repl, 0);
    }
    for (uint64_t member = 2; member <= scene->last_member; member++) {
        if (!scene->played[member].is_silent) {
            acknowledge(scene, member);
        }
    }
    msg_t *msg = NULL;
    while ((msg = repl_take(repl, ACTOR_APPLIER, MSG_COMMITTED))) {
        const entries_t *entries = &msg->u.committed.entries;
        repl_applied(repl, entries->items[entries->count - 1].index);
        msg_free(&msg);
    }
    repl_advance(repl, REPL_HEARTBEAT_US);
    read_output(scene);
}

/* Returns after how many election timeouts a transfer began, or NEVER if none did within the limit. */
static unsigned until_transfer(scene_t *scene, unsigned limit)
{
    scene->target = 0;
    for (unsigned i = 1; i <= limit * TICKS; i++) {
        tick(scene);
        if (scene->target) {
            return i / TICKS;
        }
    }
    return NEVER;
}

static uint64_t successor_at_stop(scene_t *scene)
{
    msg_t *msg = msg_new(MSG_STOP);
    repl_send(scene->repl, ACTOR_NONE, &msg);
    tick(scene);
    return scene->target;
}

/* The target leads one term for a moment, and then this member is elected again. */
static void target_wins_and_crashes(scene_t *scene, uint64_t target)
{
    repl_open(scene->repl, ++scene->term);
    repl_hear_heartbeat(scene->repl, target, scene->term, 0, 0);
    lead(scene, false);
}

/* ---- priorities ---- */

TEST(the_leader_hands_over_only_to_a_higher_priority)
{
    static const struct {
        uint64_t own, second, third, target;
        unsigned after;
    } cases[] = {{1, 1, 1, 0, NEVER},           {0, 0, 0, 0, NEVER},
                 {5, 5, 4, 0, NEVER},           {1, 2, 1, 2, SUCCESSION_WAIT},
                 {1, 2, 3, 3, SUCCESSION_WAIT}, {0, 0, 1, 3, SUCCESSION_WAIT_AT_ZERO}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        scene_t scene = scene_of(cases[i].own, cases[i].second, cases[i].third);
        assert_int_equal(until_transfer(&scene, 50), cases[i].after);
        assert_int_equal(scene.target, cases[i].target);
        assert_false(scene.asked.is_manual);
        assert_int_equal(scene.last_index, 1);
        assert_int_equal(metrics_get(&scene.repl->metrics, METRIC_PRIORITY_TRANSFERS),
                         cases[i].target != 0);
        repl_destroy(&scene.repl);
    }
}

TEST(the_best_candidate_is_awaited_if_it_is_almost_due)
{
    scene_t scene = scene_of(1, 2, 3);
    scene.played[3].is_silent = true;
    tick(&scene);
    tick(&scene);
    scene.played[3].is_silent = false;
    assert_int_equal(until_transfer(&scene, 50), SUCCESSION_WAIT);
    assert_int_equal(scene.target, 3);
    repl_destroy(&scene.repl);
}

TEST(the_wait_starts_only_when_the_preferred_member_is_healthy)
{
    for (unsigned fault = 0; fault < 4; fault++) {
        scene_t scene = scene_of(1, 2, 1);
        played_t *preferred = &scene.played[2];
        bool *flags[] = {&preferred->is_silent, &preferred->is_stuck, &preferred->is_in_repair,
                         &preferred->condition.is_suspect};
        assert_int_equal(until_transfer(&scene, 5), NEVER);
        *flags[fault] = true;
        repl_propose(scene.repl, 1, "a");
        assert_int_equal(until_transfer(&scene, 50), NEVER);
        assert_int_equal(metrics_get(&scene.repl->metrics, METRIC_PRIORITY_TRANSFERS), 0);
        *flags[fault] = false;
        assert_int_equal(until_transfer(&scene, 50), SUCCESSION_WAIT);
        repl_destroy(&scene.repl);
    }
}

TEST(a_preferred_member_that_keeps_restarting_never_gets_the_leadership)
{
    scene_t scene = scene_of(1, 2, 1);
    for (unsigned i = 0; i < 10; i++) {
        scene.repl->incarnation++;
        assert_int_equal(until_transfer(&scene, SUCCESSION_WAIT - 1), NEVER);
    }
    repl_destroy(&scene.repl);
}

TEST(a_transfer_waits_for_a_membership_change)
{
    scene_t scene = scene_of(1, 2, 1);
    assert_int_equal(until_transfer(&scene, 2), NEVER);
    scene.played[2].is_stuck = scene.played[3].is_stuck = true;
    repl_propose_change(scene.repl, 1, 'u', 3);
    assert_int_equal(until_transfer(&scene, 20), NEVER);
    assert_int_equal(metrics_get(&scene.repl->metrics, METRIC_PRIORITY_TRANSFERS), 0);
    scene.played[2].is_stuck = false;
    tick(&scene);
    assert_int_equal(scene.target, 2);
    repl_destroy(&scene.repl);
}

TEST(the_wait_doubles_after_each_failed_transfer)
{
    scene_t scene = scene_of(1, 2, 1);
    assert_int_equal(until_transfer(&scene, 50), SUCCESSION_WAIT);
    for (unsigned wait = SUCCESSION_WAIT; wait <= 8 * SUCCESSION_WAIT; wait *= 2) {
        for (unsigned i = 0; i < TICKS; i++) { /* the request is repeated, and times out */
            tick(&scene);
        }
        assert_int_equal(1 + until_transfer(&scene, 100), wait);
    }
    repl_destroy(&scene.repl);
}

TEST(the_wait_doubles_each_time_the_preferred_member_loses_the_leadership)
{
    scene_t scene = scene_of(1, 2, 1);
    assert_int_equal(until_transfer(&scene, 50), SUCCESSION_WAIT);
    for (unsigned wait = SUCCESSION_WAIT; wait <= 8 * SUCCESSION_WAIT; wait *= 2) {
        target_wins_and_crashes(&scene, 2);
        assert_int_equal(until_transfer(&scene, 100), wait);
    }
    repl_destroy(&scene.repl);
}

TEST(terms_that_other_leaders_handed_over_also_count)
{
    scene_t scene = scene_of(1, 2, 1);
    for (unsigned i = 0; i < 3; i++) {
        target_wins_and_crashes(&scene, 2);
    }
    assert_int_equal(until_transfer(&scene, 100), 4 * SUCCESSION_WAIT);
    repl_destroy(&scene.repl);
}

TEST(a_day_of_failed_transfers_is_bounded_and_later_forgotten)
{
    succession_t succession = {.election_timeout_us = 1};
    member_standing_t preferred = {
        .member = 2, .is_fit = true, .condition.priority = leader_priority_of(2)};
    member_standing_t *items[] = {&preferred};
    standings_t all = {.items = items, .count = 1, .election_timeout_us = 1};
    unsigned transfers = 0;
    for (; all.now_us < 86400; all.now_us++) {
        if (succession_choose(&succession, &all, leader_priority_of(1))) {
            succession_note_transfer(&succession, 2, 1, all.now_us);
            transfers++;
        }
    }
    assert_in_range(transfers, 40, 43);
    preferred.fit_since_us = all.now_us + SUCCESSION_FORGET;
    all.now_us = preferred.fit_since_us + SUCCESSION_WAIT;
    assert_non_null(succession_choose(&succession, &all, leader_priority_of(1)));
}

TEST(a_manual_transfer_is_marked_as_such)
{
    scene_t scene = scene_of(2, 1, 1);
    tick(&scene);
    msg_t *msg = msg_new(MSG_TRANSFER);
    msg->u.transfer = (msg_transfer_t){.req_id = 9, .target = 3};
    repl_send(scene.repl, ACTOR_GRPC_GATEWAY, &msg);
    tick(&scene);
    assert_int_equal(scene.target, 3);
    assert_true(scene.asked.is_manual);
    repl_destroy(&scene.repl);
}

TEST(a_manually_chosen_leader_stays_for_600_timeouts_or_its_term)
{
    scene_t scene = scene_of(0, 2, 1);
    lead(&scene, true);
    assert_int_equal(until_transfer(&scene, 1000), SUCCESSION_MANUAL_HOLD);
    target_wins_and_crashes(&scene, 2);
    lead(&scene, true);
    assert_int_equal(until_transfer(&scene, 20), NEVER);
    lead(&scene, false);
    assert_int_equal(until_transfer(&scene, 20), SUCCESSION_WAIT_AT_ZERO);
    repl_destroy(&scene.repl);
}

TEST(a_stopping_leader_prefers_a_higher_priority_unless_that_member_lags_or_is_slow)
{
    for (unsigned fault = 0; fault < 4; fault++) {
        scene_t scene = scene_of(5, 0, 2);
        tick(&scene);
        scene.played[3].is_stuck = fault == 1;
        scene.played[3].condition.is_slow = fault == 2;
        scene.played[3].condition.is_suspect = fault == 3; /* as when it is behind */
        repl_propose(scene.repl, 1, "a");
        for (unsigned i = 0; i < 4; i++) {
            tick(&scene);
        }
        assert_int_equal(successor_at_stop(&scene), fault ? 2 : 3);
        assert_false(scene.asked.is_manual);
        repl_destroy(&scene.repl);
    }
}

TEST(a_member_that_reaches_fewer_voters_than_the_leader_is_not_chosen)
{
    scene_t scene = scene_of(1, 2, 1);
    scene.played[2].condition.unreachable_voters = 1;
    assert_int_equal(until_transfer(&scene, 50), NEVER);
    assert_int_equal(successor_at_stop(&scene), 3);
    repl_destroy(&scene.repl);
}

TEST(a_voter_that_is_down_for_everybody_does_not_prevent_a_transfer)
{
    scene_t scene = scene_of(0, 1, 1);
    scene.played[2].condition.unreachable_voters = 1;
    scene.played[3].is_silent = true;
    assert_int_equal(until_transfer(&scene, 50), SUCCESSION_WAIT_AT_ZERO);
    repl_destroy(&scene.repl);
}

/* ---- priorities in a cluster that uses --join ---- */

TEST(a_preferred_replica_is_ignored_until_it_votes)
{
    scene_t scene = scene_with("1f 2f 3f 4r /3", "1119");
    assert_int_equal(until_transfer(&scene, 50), NEVER);
    assert_int_equal(successor_at_stop(&scene), 2);
    repl_destroy(&scene.repl);

    scene = scene_with("1f 2f 3r /3", "119");
    assert_in_range(until_transfer(&scene, 50), SUCCESSION_WAIT + 3, SUCCESSION_WAIT + 4);
    assert_int_equal(scene.target, 3);
    repl_destroy(&scene.repl);
}

TEST(a_leader_that_loses_its_seat_hands_over_to_the_highest_priority_that_keeps_its_own)
{
    scene_t scene = scene_with("1n 2f 3f 4f 5 /3", "10219");
    until_transfer(&scene, 1);
    assert_int_equal(scene.target, 3);
    repl_destroy(&scene.repl);
}

TEST(a_preferred_member_whose_demotion_is_delayed_does_not_get_the_leadership_back)
{
    scene_t scene = scene_with("1f 2f 3u 4 /3", "0009");
    scene.played[3].is_silent = true; /* The demotion waits until it is known to be down. */
    assert_int_equal(until_transfer(&scene, 50), NEVER);
    repl_destroy(&scene.repl);
}

/* Returns whether a transfer begins while member 3 is receiving a snapshot. */
static bool hands_over_during_snapshot(const char *members)
{
    scene_t scene = scene_with(members, "121");
    repl_propose(scene.repl, 1, "a");
    assert_int_equal(until_transfer(&scene, 1), NEVER);
    peer_msg_t *content = peer_msg_new(PEER_HB_ACK, scene.term);
    content->u.heartbeat.repair_above = 1;
    repl_hear(scene.repl, 3, &content);
    repl_advance(scene.repl, REPL_HEARTBEAT_US);
    msg_t *request = repl_expect(scene.repl, ACTOR_KEEPER, MSG_SNAP_READ);
    msg_free(&request);
    bool hands_over = until_transfer(&scene, 20) != NEVER;
    repl_destroy(&scene.repl);
    return hands_over;
}

TEST(a_transfer_waits_for_the_snapshot_of_a_voter_but_not_of_a_replica)
{
    assert_false(hands_over_during_snapshot("1f 2f 3f /3"));
    assert_true(hands_over_during_snapshot("1f 2f 3rn /2"));
}

/* ---- slow members ---- */

TEST(an_idle_leader_appends_probes_only_for_a_slow_member_or_a_preferred_suspect)
{
    static const struct {
        uint64_t priority;
        bool is_slow, is_probed;
    } cases[] = {{1, false, false}, {1, true, true}, {2, false, true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        scene_t scene = scene_of(1, cases[i].priority, 1);
        scene.played[2].condition.is_suspect = true;
        scene.played[2].condition.is_slow = cases[i].is_slow;
        assert_int_equal(until_transfer(&scene, 20), NEVER);
        assert_int_equal(scene.last_index, cases[i].is_probed ? 20 : 1);
        repl_destroy(&scene.repl);
    }
}

TEST(heartbeats_permit_a_slow_follower_to_be_unready_until_another_is_in_repair)
{
    scene_t scene = scene_of(1, 1, 1);
    scene.played[2].condition =
        (peer_condition_t){.latency = {300, 4}, .is_slow = true, .wants_unready = true};
    scene.played[3].condition.latency = (peer_latency_t){7, 5};
    assert_int_equal(until_transfer(&scene, STANDING_STEADY_TIMEOUTS + 1), NEVER);
    assert_true(scene.played[2].heartbeat.may_be_unready);
    assert_false(scene.played[3].heartbeat.may_be_unready);
    assert_int_equal(scene.played[2].heartbeat.typical.sync_ms, 7);
    assert_int_equal(scene.played[2].heartbeat.typical.apply_ms, 4);
    scene.played[3].is_in_repair = true;
    tick(&scene);
    assert_false(scene.played[2].heartbeat.may_be_unready);
    repl_destroy(&scene.repl);
}

TEST(a_slow_leader_becomes_unready_but_keeps_leading)
{
    scene_t scene = scene_of(1, 1, 1);
    const metrics_t *metrics = &scene.repl->metrics;
    scene.played[2].condition.latency = (peer_latency_t){2, 2};
    scene.played[3].condition.latency = (peer_latency_t){2, 2};
    scene.sync_ticks = 3;
    for (unsigned i = 0; i < 35 * TICKS; i++) {
        repl_propose(scene.repl, i, "a");
        tick(&scene);
    }
    assert_int_equal(metrics_get(metrics, METRIC_SLOW_SYNCS), 1);
    assert_int_equal(metrics_get(metrics, METRIC_SLOW_APPLIES), 0);
    assert_int_equal(metrics_get(metrics, METRIC_SLOW_UNREADY), 1);
    assert_int_equal(scene.target, 0);
    scene.sync_ticks = 0;
    assert_int_equal(until_transfer(&scene, 40), NEVER); /* only probes are written */
    assert_int_equal(metrics_get(metrics, METRIC_SLOW_SYNCS), 0);
    assert_int_equal(metrics_get(metrics, METRIC_SLOW_UNREADY), 0);
    repl_destroy(&scene.repl);
}
