/* The members' budgets, the log's shares of them, and followers that are served from the WAL. */
#include "actors/replicator/catch_up.h"
#include "actors/replicator/join_policy.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

#define VOTERS "1u 2u 3u"
#define MIB(n) ((uint64_t)(n) << 20)

/* Member 1. The test plays its WAL writer, and member 2 as a follower that lags. */
typedef struct {
    repl_t *repl;
    memory_budget_t memory;
    bytes_t *large;
    uint64_t last, applied;        /* at the leader */
    uint64_t keep_index, wal_base; /* its WAL */
    uint64_t received, acked;      /* by member 2 */
    uint64_t in_flight;            /* entries that it leaves unacknowledged */
    uint64_t snapshots, snapshot_id;
    uint64_t proposed; /* the index of the last proposal */
} world_t;

static void start(world_t *self, size_t budget, const char *members)
{
    *self = (world_t){.memory.limit = budget, .applied = 5000, .proposed = 5001};
    uint8_t *data = NULL;
    self->large = bytes_alloc(MIB(1), &data);
    memset(data, 0, MIB(1));
    bytes_t *configuration = managed_sample_configuration(members);
    self->repl = repl_new_with(&(replicator_cfg_t){.term = 2,
                                                   .commit = 5000,
                                                   .applied = 5000,
                                                   .base_index = 5000,
                                                   .base_term = 2,
                                                   .configuration = configuration,
                                                   .entries = &(entries_t){0},
                                                   .memory = &self->memory});
    bytes_unref(&configuration);
}

static void stop(world_t *self)
{
    repl_destroy(&self->repl);
    bytes_unref(&self->large);
}

static void answer_read(world_t *self, const msg_read_log_t *read)
{
    msg_t *msg = msg_new(MSG_LOG_ENTRIES);
    entries_t *entries = &msg->u.log_entries;
    for (uint64_t index = read->first;
         index > self->wal_base && index <= read->last && entries->bytes < MIB(1) + read->bytes; index++) {
        entries_append(entries, &(entry_t){.index = index, .term = 3, .payload = self->large});
    }
    repl_send(self->repl, ACTOR_WAL_WRITER, &msg);
    repl_flush(self->repl);
}

static void collect(world_t *self)
{
    repl_t *repl = self->repl;
    repl_flush(repl);
    for (size_t i = 0; i < repl->sent_count; i++) {
        const msg_t *msg = repl->sent[i].msg;
        if (msg->kind == MSG_APPEND_LOG) {
            self->last = msg->u.append_log.first + msg->u.append_log.entries.count - 1;
        } else if (msg->kind == MSG_KEEP_LOG) {
            self->keep_index = msg->u.keep_index;
        } else if (msg->kind == MSG_READ_LOG) {
            answer_read(self, &msg->u.read_log);
        } else if (msg->kind == MSG_SNAP_READ) {
            self->snapshots++;
            self->snapshot_id = msg->u.snap.id;
        } else if (msg->kind == MSG_PEER && msg->u.peer.member == 2 &&
                   msg->u.peer.content->kind == PEER_APPEND) {
            const peer_append_t *append = &msg->u.peer.content->u.append;
            self->received = append->prev_index + append->entries.count;
        }
        assert_int_not_equal(msg->kind, MSG_REJECTED);
    }
    repl_clear(repl);
}

static void commit_all(world_t *self)
{
    for (collect(self); self->applied < self->last; collect(self)) {
        self->applied = self->last;
        repl_durable(self->repl, 0);
        repl_hear_ack(self->repl, 3, 3, self->last, 0);
        repl_applied(self->repl, self->last);
    }
}

static void start_leader(world_t *self, size_t budget, const char *members)
{
    start(self, budget, members);
    repl_lead(self->repl, 3);
    commit_all(self);
}

static void propose_large(world_t *self)
{
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = (msg_propose_t){.items = xcalloc(1, sizeof(proposal_t)), .count = 1};
    msg->u.propose.items[0] = (proposal_t){.req_id = ++self->proposed, .payload = bytes_ref(self->large)};
    repl_send(self->repl, ACTOR_ZMQ_GATEWAY, &msg);
}

/* One client writes until a write has to wait. */
static void write_large(world_t *self, size_t count)
{
    commit_all(self);
    for (size_t i = 0; i < count && self->proposed == self->last; i++) {
        propose_large(self);
        commit_all(self);
    }
}

static void hear_budgets(world_t *self, uint64_t member, peer_kind_t kind, uint64_t own, uint64_t smallest)
{
    peer_msg_t *content = peer_msg_new(kind, 3);
    content->u.heartbeat.budgets = (peer_budgets_t){own, smallest};
    repl_hear(self->repl, member, &content);
}

/* ---- budgets ---- */

TEST(the_leader_announces_the_smallest_budget_and_counts_learners)
{
    world_t world;
    start_leader(&world, MIB(4096), VOTERS " 4ru");
    hear_budgets(&world, 2, PEER_HB_ACK, MIB(512), 0);
    assert_int_equal(memory_cluster_limit(&world.memory), MIB(512));
    hear_budgets(&world, 4, PEER_HB_ACK, MIB(256), 0);
    repl_clear(world.repl);
    repl_advance(world.repl, REPL_HEARTBEAT_US);
    msg_t *msg = repl_expect_peer(world.repl, 3, PEER_HEARTBEAT);
    assert_int_equal(msg->u.peer.content->u.heartbeat.budgets.smallest_bytes, MIB(256));
    msg_free(&msg);
    repl_propose_change(world.repl, 1, 'r', 4);
    assert_int_equal(memory_cluster_limit(&world.memory), MIB(512));
    stop(&world);
}

TEST(a_new_leader_learns_the_budget_of_a_voter_that_is_down)
{
    world_t world;
    start_leader(&world, MIB(4096), VOTERS);
    hear_budgets(&world, 3, PEER_HB_ACK, MIB(4096), MIB(256));
    assert_int_equal(memory_cluster_limit(&world.memory), MIB(256));
    hear_budgets(&world, 2, PEER_HB_ACK, MIB(1024), 0);
    assert_int_equal(memory_cluster_limit(&world.memory), MIB(1024));
    stop(&world);
}

TEST(a_follower_remembers_and_reports_the_smallest_budget)
{
    world_t world;
    start(&world, MIB(1024), VOTERS);
    repl_open(world.repl, 3);
    hear_budgets(&world, 2, PEER_HEARTBEAT, 0, MIB(256));
    repl_clear(world.repl);
    hear_budgets(&world, 2, PEER_HEARTBEAT, 0, 0);
    assert_int_equal(memory_cluster_limit(&world.memory), MIB(256));
    msg_t *msg = repl_expect_peer(world.repl, 2, PEER_HB_ACK);
    assert_int_equal(msg->u.peer.content->u.heartbeat.budgets.own_bytes, MIB(1024));
    assert_int_equal(msg->u.peer.content->u.heartbeat.budgets.smallest_bytes, MIB(256));
    msg_free(&msg);
    stop(&world);
}

/* ---- shares ---- */

TEST(a_small_voter_limits_large_writes_but_not_small_ones)
{
    world_t world;
    start_leader(&world, MIB(4096), VOTERS);
    repl_hear_ack(world.repl, 2, 3, 5001, 0);
    hear_budgets(&world, 2, PEER_HB_ACK, MIB(256), 0);
    for (int i = 0; i < 20; i++) {
        propose_large(&world);
    }
    collect(&world);
    assert_int_equal(world.last, 5001 + 9);
    assert_int_equal(world.received, 5001 + 4);
    repl_propose(world.repl, 1, "small");
    collect(&world);
    assert_int_equal(world.last, 5001 + 10);
    commit_all(&world);
    assert_int_equal(world.last, 5001 + 21);
    stop(&world);
}

TEST(the_cache_shrinks_while_memory_is_low)
{
    world_t world;
    start_leader(&world, MIB(256), VOTERS);
    write_large(&world, 20);
    assert_in_range(metrics_get(&world.repl->metrics, METRIC_MEMORY_LOG), MIB(7), MIB(8));
    world.memory.allocated = MIB(128);
    collect(&world);
    assert_in_range(metrics_get(&world.repl->metrics, METRIC_MEMORY_LOG), 0, MIB(1));
    stop(&world);
}

/* ---- catching up ---- */

/* For one second, clients offer `offered` MiB and member 2 takes up to `taken` MiB. Returns the MiB written. */
static uint64_t run_second(world_t *self, size_t offered, size_t taken)
{
    uint64_t before = self->last;
    for (size_t step = 0; step < 100; step++) {
        repl_advance(self->repl, 10000);
        write_large(self, step * offered % 100 < offered);
        if (step * taken % 100 < taken) {
            self->acked += self->acked + self->in_flight < self->received;
            repl_hear_ack(self->repl, 2, 3, self->acked, 0);
        }
        repl_hear_heartbeat_ack(self->repl, 2, 3, 0);
        collect(self);
        assert_in_range(metrics_get(&self->repl->metrics, METRIC_MEMORY_LOG), 0, MIB(10));
    }
    return self->last - before;
}

static void finish_snapshot(world_t *self)
{
    self->acked = self->keep_index;
    msg_t *msg = msg_new(MSG_SNAP_DONE);
    msg->u.snap = (msg_snap_t){.id = self->snapshot_id, .member = 2, .index = self->acked};
    repl_send(self->repl, ACTOR_KEEPER, &msg);
}

static void start_after_snapshot(world_t *self, const char *members)
{
    start_leader(self, MIB(256), members);
    repl_hear_refusal(self->repl, 2, 3, 5000, 7, 1);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(run_second(self, 100, 0), 100);
    }
    assert_int_equal(self->keep_index, 5001);
    finish_snapshot(self);
}

TEST(a_member_that_gains_catches_up_from_the_wal_without_slowing_writes)
{
    world_t world;
    start_after_snapshot(&world, VOTERS);
    for (int i = 0; i < 8; i++) {
        assert_int_equal(run_second(&world, 50, 100), 50);
    }
    assert_int_equal(world.acked, world.last);
    assert_int_equal(world.snapshots, 1);
    stop(&world);
}

TEST(writes_are_slowed_until_a_slower_member_has_caught_up)
{
    world_t world;
    start_after_snapshot(&world, VOTERS);
    for (int seconds = 0; world.acked + 50 < world.last; seconds++) {
        assert_in_range(seconds, 0, 20);
        assert_in_range(run_second(&world, 100, 50), 20, 100);
    }
    run_second(&world, 0, 100);
    assert_int_equal(run_second(&world, 100, 100), 100);
    assert_int_equal(world.snapshots, 1);
    stop(&world);
}

TEST(a_replica_slows_writes_only_if_it_is_to_take_a_free_seat)
{
    const struct {
        const char *members;
        bool slows;
    } cases[] = {{"1f 2r 3f /2", false}, {"1f 2rn 3f /3", false}, {"1f 2r 3f /3", true}, {"1f 2ru 3f /2", true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        world_t world;
        start_after_snapshot(&world, cases[i].members);
        for (int seconds = 0; seconds < 3; seconds++) {
            run_second(&world, 100, 50);
        }
        assert_int_equal(run_second(&world, 100, 50) < 100, cases[i].slows);
        stop(&world);
    }
}

TEST(writes_stay_slowed_for_long_enough_to_promote_a_learner)
{
    world_t world;
    start_after_snapshot(&world, "1u 2ru 3u");
    for (int seconds = 0; world.acked + 2 < world.last; seconds++) {
        assert_in_range(seconds, 0, 25);
        run_second(&world, 100, 50);
    }
    for (int i = 0; i < 2 * POLICY_STABLE_TIMEOUTS; i++) {
        assert_in_range(run_second(&world, 100, 50), 20, 30);
    }
    for (int seconds = 0; run_second(&world, 100, 100) < 100; seconds++) {
        assert_in_range(seconds, 0, 10);
    }
    stop(&world);
}

TEST(the_limit_ends_for_a_voter_whose_round_trip_exceeds_a_heartbeat)
{
    world_t world;
    start_after_snapshot(&world, VOTERS);
    while (world.acked + 50 < world.last) {
        run_second(&world, 100, 50);
    }
    world.in_flight = 2;
    run_second(&world, 0, 100);
    propose_large(&world);
    propose_large(&world);
    collect(&world);
    assert_int_equal(world.last, world.proposed);
    stop(&world);
}

TEST(writes_are_slowed_until_the_wal_can_keep_those_of_a_snapshot)
{
    enum { WAL_ENTRIES = 120 };
    world_t world;
    start_leader(&world, MIB(256), VOTERS);
    repl_hear_refusal(world.repl, 2, 3, 5000, 7, 1);
    collect(&world);
    for (uint64_t finished = 0; finished < world.snapshots; finished++) {
        assert_in_range(finished, 0, 2);
        for (int i = 0; i < 3; i++) {
            assert_in_range(run_second(&world, 100, 0), 20, 100);
        }
        world.wal_base = world.last - WAL_ENTRIES;
        finish_snapshot(&world);
        collect(&world);
    }
    for (int i = 0; i < 4; i++) {
        run_second(&world, 50, 100);
    }
    assert_int_equal(world.snapshots, 3);
    assert_int_equal(world.acked, world.last);
    assert_int_equal(run_second(&world, 100, 100), 100);
    stop(&world);
}

TEST(a_member_whose_snapshots_fail_does_not_slow_writes)
{
    world_t world;
    start_leader(&world, MIB(256), VOTERS);
    repl_hear_refusal(world.repl, 2, 3, 5000, 7, 1);
    for (int i = 0; i < 3; i++) {
        run_second(&world, 100, 0);
    }
    world.wal_base = world.last - 120;
    finish_snapshot(&world);
    run_second(&world, 100, 0);
    assert_in_range(run_second(&world, 100, 0), 20, 60);
    msg_t *msg = msg_new(MSG_SNAP_DONE);
    msg->u.snap = (msg_snap_t){.id = world.snapshot_id, .member = 2, .failed = true};
    repl_send(world.repl, ACTOR_KEEPER, &msg);
    for (int i = 0; i < 3; i++) {
        run_second(&world, 100, 0);
    }
    assert_int_equal(world.snapshots, 3);
    assert_int_equal(run_second(&world, 100, 0), 100);
    stop(&world);
}

TEST(a_stuck_member_neither_slows_writes_nor_keeps_the_wal)
{
    world_t world;
    start_after_snapshot(&world, VOTERS);
    for (int i = 0; i < 8; i++) {
        assert_in_range(run_second(&world, 100, i < 4 ? 50 : 0), 10, 101);
    }
    uint64_t keep_index = world.keep_index;
    assert_int_equal(keep_index, world.acked);
    for (int i = 0; i < LIMIT_SNAPSHOT_SILENCE_US / 1000000; i++) {
        assert_int_equal(run_second(&world, 100, 0), 100);
    }
    assert_true(world.keep_index > keep_index + 2000);
    stop(&world);
}

TEST(a_very_slow_member_does_not_slow_writes)
{
    world_t world;
    start_after_snapshot(&world, VOTERS);
    for (int i = 0; i < 8; i++) {
        assert_int_equal(run_second(&world, 100, CATCH_UP_MIN_BYTES_PER_S / MIB(2)), 100);
    }
    stop(&world);
}

TEST(a_short_lag_needs_a_snapshot_only_if_the_wal_is_gone)
{
    for (uint64_t is_gone = 0; is_gone < 2; is_gone++) {
        world_t world;
        start_leader(&world, MIB(256), VOTERS);
        world.acked = 5001;
        world.wal_base = is_gone ? 5020 : 0;
        repl_hear_ack(world.repl, 2, 3, 5001, 0);
        write_large(&world, 50);
        run_second(&world, 0, 100);
        assert_int_equal(world.snapshots, is_gone);
        assert_int_equal(world.acked == world.last, !is_gone);
        stop(&world);
    }
}
