/* When a leader with a stalled disk steps down or hands over. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/limits.h"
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

/* ---- followers that need the leader's disk ---- */

/* The leader has applied the log up to APPLIED, and has dropped the entries after LAGGING from memory. */
enum { LAGGING = 2, APPLIED = 200, PATIENCE_TICKS = 5 * TIMEOUT_TICKS, VOTERS_MAX = 5 };

typedef struct {
    bool is_down, is_hung;
    uint64_t index; /* synced; 0 = the leader's whole log */
    uint64_t applied, space, sync_ms;
} follower_t;

typedef struct {
    repl_t *repl;
    size_t voters;
    follower_t members[VOTERS_MAX + 1]; /* by ID */
} cluster_t;

static void acknowledge(cluster_t *cluster, uint64_t member)
{
    follower_t *follower = &cluster->members[member];
    uint64_t last = repl_position(cluster->repl).last_index;
    peer_msg_t *content = peer_msg_new(PEER_APPEND_ACK, TERM);
    content->u.append_ack = (peer_append_ack_t){.ok = true,
                                                .index = follower->index ? follower->index : last,
                                                .condition = {.latency.sync_ms = follower->sync_ms,
                                                              .applied = follower->applied,
                                                              .space = follower->space}};
    repl_hear(cluster->repl, member, &content);
}

/* Returns an idle cluster whose last `lagging` members need the leader's disk: its WAL, or a snapshot. */
static cluster_t lagging_cluster(size_t voters, size_t lagging, bool needs_snapshot)
{
    uint64_t ids[VOTERS_MAX + 1] = {0};
    for (size_t i = 0; i < voters; i++) {
        ids[i] = i + 1;
    }
    entries_t entries = {0};
    bytes_t *configuration = repl_configuration(ids, NULL);
    replicator_cfg_t cfg = {.term = 1,
                            .base_index = APPLIED - 1,
                            .base_term = 1,
                            .applied = APPLIED - 1,
                            .entries = &entries,
                            .configuration = configuration,
                            .catchup_entries = needs_snapshot ? 1 : APPLIED};
    cluster_t cluster = {.repl = repl_new_with(&cfg), .voters = voters};
    bytes_unref(&configuration);
    repl_lead(cluster.repl, TERM);
    repl_durable(cluster.repl, 0);
    for (uint64_t member = 2; member <= voters; member++) {
        if (member > voters - lagging) {
            cluster.members[member].index = LAGGING;
            repl_hear_refusal(cluster.repl, member, TERM, APPLIED - 1, LAGGING, 1);
        }
        acknowledge(&cluster, member);
    }
    repl_applied(cluster.repl, voters - lagging > voters / 2 ? APPLIED : APPLIED - 1);
    msg_t *read = needs_snapshot ? repl_expect(cluster.repl, ACTOR_KEEPER, MSG_SNAP_READ)
                                 : repl_expect(cluster.repl, ACTOR_WAL_WRITER, MSG_READ_LOG);
    msg_free(&read);
    return cluster;
}

/* Returns the member that the leader first asks to take over, or 0. */
static uint64_t successor_within(cluster_t *cluster, int ticks)
{
    for (int tick = 0; tick < ticks; tick++) {
        repl_advance(cluster->repl, REPL_HEARTBEAT_US);
        for (uint64_t member = 2; member <= cluster->voters; member++) {
            follower_t *follower = &cluster->members[member];
            if (follower->is_hung && (tick + member) % TIMEOUT_TICKS == 0) {
                follower->sync_ms += REPL_ELECTION_US / 1000;
            }
            if (!follower->is_down) {
                acknowledge(cluster, member);
            }
        }
        for (uint64_t member = 2; member <= cluster->voters; member++) {
            msg_t *request = repl_take_peer(cluster->repl, member, PEER_TIMEOUT_NOW);
            if (request) {
                msg_free(&request);
                return member;
            }
        }
        assert_false(resigns_within(cluster->repl, 0));
    }
    return 0;
}

static void expect_handover(cluster_t *cluster)
{
    assert_int_equal(successor_within(cluster, PATIENCE_TICKS - 1), 0);
    assert_int_equal(successor_within(cluster, 3), 2);
    repl_destroy(&cluster->repl);
}

static void expect_no_handover(cluster_t *cluster)
{
    assert_int_equal(successor_within(cluster, 3 * PATIENCE_TICKS), 0);
}

TEST(a_hung_leader_hands_over_if_the_majority_needs_its_log_or_its_store)
{
    for (int needs_snapshot = 0; needs_snapshot < 2; needs_snapshot++) {
        for (size_t voters = 3; voters <= VOTERS_MAX; voters++) {
            cluster_t cluster = lagging_cluster(voters, voters - 2, needs_snapshot);
            repl_propose(cluster.repl, 1, "x");
            expect_handover(&cluster);
        }
    }
}

TEST(a_hung_leader_steps_down_if_its_successor_does_not_take_over)
{
    cluster_t cluster = lagging_cluster(3, 1, false);
    repl_propose(cluster.repl, 1, "x");
    assert_int_equal(successor_within(&cluster, 2 * PATIENCE_TICKS), 2);
    assert_true(resigns_within(cluster.repl, TIMEOUT_TICKS));
    repl_destroy(&cluster.repl);
}

TEST(a_leader_whose_store_alone_hangs_hands_over)
{
    cluster_t cluster = lagging_cluster(3, 1, true);
    repl_propose(cluster.repl, 1, "x");
    repl_flush(cluster.repl);
    repl_durable(cluster.repl, 0);
    cluster.members[2].applied = APPLIED + 1;
    expect_handover(&cluster);
}

TEST(an_idle_leader_stays_until_a_write_shows_that_its_disk_hangs)
{
    cluster_t cluster = lagging_cluster(3, 1, false);
    expect_no_handover(&cluster);
    repl_propose(cluster.repl, 1, "x");
    expect_handover(&cluster);
}

static cluster_t cluster_that_holds_all_writes(void)
{
    cluster_t cluster = lagging_cluster(5, 3, false);
    char *large = xcalloc(LIMIT_INFLIGHT_BYTES + 2, 1);
    repl_propose(cluster.repl, 1, memset(large, 'x', LIMIT_INFLIGHT_BYTES + 1));
    free(large);
    repl_flush(cluster.repl);
    repl_durable(cluster.repl, 0);
    return cluster;
}

TEST(a_leader_that_holds_all_writes_notices_that_its_disk_hangs)
{
    cluster_t cluster = cluster_that_holds_all_writes();
    assert_int_equal(successor_within(&cluster, PATIENCE_TICKS + 4 * TIMEOUT_TICKS), 2);
    repl_destroy(&cluster.repl);
}

TEST(a_leader_that_holds_all_writes_appends_nothing_for_sick_followers)
{
    cluster_t cluster = cluster_that_holds_all_writes();
    cluster.members[3].space = SPACE_PAUSED;
    cluster.members[4].is_down = true;
    cluster.members[5].is_hung = true;
    cluster.members[5].sync_ms = REPL_ELECTION_US / 1000;
    uint64_t last = repl_position(cluster.repl).last_index;
    expect_no_handover(&cluster);
    assert_int_equal(repl_position(cluster.repl).last_index, last);
    repl_destroy(&cluster.repl);
}

TEST(a_pause_of_the_leaders_process_does_not_count_as_a_stall_of_its_disk)
{
    cluster_t cluster = lagging_cluster(3, 1, false);
    repl_propose(cluster.repl, 1, "x");
    assert_int_equal(successor_within(&cluster, 2), 0);
    cluster.repl->core.now_us += 2 * PATIENCE_TICKS * REPL_HEARTBEAT_US;
    for (uint64_t member = 2; member <= cluster.voters; member++) {
        msg_t *msg = msg_new(MSG_PEER);
        msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(PEER_HB_ACK, TERM)};
        msg->u.peer.content->incarnation = cluster.repl->incarnation;
        repl_send(cluster.repl, ACTOR_PEER, &msg);
    }
    assert_int_equal(successor_within(&cluster, TIMEOUT_TICKS), 0);
    repl_destroy(&cluster.repl);
}

TEST(a_leader_stays_while_it_applies_entries_however_late)
{
    cluster_t cluster = lagging_cluster(3, 1, true);
    for (uint64_t i = 1; i <= 5; i++) {
        repl_propose(cluster.repl, i, "x");
    }
    repl_flush(cluster.repl);
    repl_durable(cluster.repl, 0);
    cluster.members[2].applied = APPLIED + 5;
    for (uint64_t i = 1; i <= 5; i++) {
        assert_int_equal(successor_within(&cluster, PATIENCE_TICKS - 1), 0);
        repl_applied(cluster.repl, APPLIED + i);
    }
    repl_destroy(&cluster.repl);
}

TEST(a_hung_leader_stays_until_the_lagging_follower_is_healthy)
{
    const follower_t sick[] = {{.is_down = true}, {.is_hung = true}, {.space = SPACE_PAUSED}};
    for (size_t i = 0; i < sizeof sick / sizeof *sick; i++) {
        cluster_t cluster = lagging_cluster(3, 1, false);
        follower_t *follower = &cluster.members[3];
        *follower = sick[i];
        follower->index = LAGGING;
        repl_propose(cluster.repl, 1, "x");
        expect_no_handover(&cluster);
        /* A disk that works again reports its last latency until it has more to sync. */
        *follower = (follower_t){.index = LAGGING, .sync_ms = follower->sync_ms};
        assert_int_equal(successor_within(&cluster, PATIENCE_TICKS + 2), 2);
        repl_destroy(&cluster.repl);
    }
}

TEST(two_lagging_followers_with_hung_disks_do_not_count_as_one_healthy_follower)
{
    cluster_t cluster = lagging_cluster(5, 2, false);
    cluster.members[4].is_hung = cluster.members[5].is_hung = true;
    repl_propose(cluster.repl, 1, "x");
    expect_no_handover(&cluster);
    repl_destroy(&cluster.repl);
}

TEST(a_leader_stays_if_all_disks_pause_while_a_follower_lags)
{
    for (uint64_t ahead = 0; ahead < 2; ahead++) {
        cluster_t cluster = lagging_cluster(3, 1, false);
        repl_propose(cluster.repl, 1, "x");
        repl_propose(cluster.repl, 2, "x");
        cluster.members[2].index = APPLIED + ahead;
        expect_no_handover(&cluster);
        repl_destroy(&cluster.repl);
    }
}
