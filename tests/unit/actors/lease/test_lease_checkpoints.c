/* Lease checkpoints in the lease actor. The test plays the replicator and the applier. */
#include <stdlib.h>

#include "actors/applier/envelope.h"
#include "actors/lease/lease_private.h"
#include "base/containers/hash.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "tests/support/lease_rig.h"
#include "tests/support/test.h"

enum { LEASE = 7, TTL_S = 100, ENTRY_LEASES_MAX = 1000 };

typedef struct {
    core_test_t test;
    uint64_t term, index, level;
    int64_t ttl_s;      /* of LEASE */
    bool holds_entries; /* proposals stay in `proposal` until the test calls apply() */
    bool holds_reads;   /* the read stays in `read_id` until the test releases it */
    msg_t *proposal;
    uint64_t read_id;
    size_t entries, recorded, cleared, revoked, answers, errors;
    int64_t remaining_s; /* of the last checkpoint that was applied */
    uint64_t as_of;
    alarm_types_t alarms;
    msg_lease_answer_t answer; /* the last one */
} world_t;

static world_t start_with(lease_cfg_t cfg)
{
    cfg.election_timeout_us = SECOND;
    cfg.request_timeout_us = 7 * SECOND;
    return (world_t){.test = core_test_new(ACTOR_LEASE, &lease_ops, lease_new(&cfg, &lt_metrics)),
                     .index = 1,
                     .ttl_s = TTL_S,
                     .level = LEVEL_CHECKPOINTS};
}

static world_t start(bool has_gate)
{
    return start_with((lease_cfg_t){.checkpoints = has_gate ? CHECKPOINT_ALL : CHECKPOINT_NONE});
}

static void end(world_t *self)
{
    msg_free(&self->proposal);
    core_test_end(&self->test);
}

static void notify(world_t *self, lease_change_t change)
{
    msg_t *msg = msg_new(MSG_LEASE_APPLIED);
    msg->u.lease_applied =
        (msg_lease_applied_t){.items = xmemdup(&change, sizeof change), .count = 1};
    core_test_send(&self->test, ACTOR_APPLIER, &msg);
}

static void notify_checkpoint(world_t *self, int64_t id, int64_t remaining_s)
{
    notify(self,
           (lease_change_t){.type = LEASE_CHECKPOINTED, .id = id, .remaining_s = remaining_s});
}

static envelope_t envelope_of(const msg_t *proposal)
{
    envelope_t envelope;
    assert_int_equal(envelope_decode(bytes_slice(proposal->u.propose.items[0].payload), &envelope),
                     0);
    return envelope;
}

static void apply(world_t *self)
{
    assert_non_null(self->proposal);
    slice_t request = envelope_of(self->proposal).request;
    size_t leases = 0;
    wire_field_t field;
    while (wire_next(&request, &field) == 0) {
        op_numbers_t lease;
        if (field.number == OP_CHECKPOINT_AS_OF) {
            self->as_of = field.value;
            continue;
        }
        assert_int_equal(op_numbers_decode(field.data, &lease), 0);
        notify_checkpoint(self, lease.first, lease.second);
        self->remaining_s = lease.second;
        self->recorded += lease.second != 0;
        self->cleared += lease.second == 0;
        leases++;
    }
    assert_in_range(leases, 1, ENTRY_LEASES_MAX);
    msg_free(&self->proposal);
    self->entries++;
    self->index++;
    notify(self, (lease_change_t){.type = LEASE_CHECKPOINTS_END});
}

static void on_proposal(world_t *self, msg_t **msg_p)
{
    assert_int_equal((*msg_p)->u.propose.expect_term, self->term);
    if (envelope_of(*msg_p).op == OP_LEASE_REVOKE) {
        self->revoked += (*msg_p)->u.propose.count;
        return;
    }
    assert_null(self->proposal); /* one at a time */
    self->proposal = *msg_p;
    *msg_p = NULL;
    if (!self->holds_entries) {
        apply(self);
    }
}

static void on_message(world_t *self, msg_t **msg_p)
{
    msg_t *msg = *msg_p;
    if (msg->kind == MSG_PROPOSE) {
        on_proposal(self, msg_p);
    } else if (msg->kind == MSG_READ && self->holds_reads) {
        self->read_id = msg->u.read.read_id;
    } else if (msg->kind == MSG_READ) {
        lt_read_at(&self->test, msg->u.read.read_id, self->index);
    } else if (msg->kind == MSG_NOTIFY_APPLIED_AT) {
        msg_t *applied = msg_new(MSG_APPLIED);
        applied->u.applied =
            (msg_applied_t){.index = self->index, .level = self->level, .alarms = self->alarms};
        core_test_send(&self->test, ACTOR_APPLIER, &applied);
    } else {
        assert_int_equal(msg->kind, MSG_LEASE_ANSWER);
        self->answer = msg->u.lease_answer;
        self->answers++;
        self->errors += self->answer.error != API_NONE;
    }
}

/* Exchanges messages until the core has nothing more to send. */
static void exchange(world_t *self)
{
    for (bool is_busy = true; is_busy;) {
        is_busy = false;
        core_test_flush(&self->test);
        actor_id_t to = ACTOR_NONE;
        for (msg_t *msg = NULL; (msg = core_test_take(&self->test, &to)); is_busy = true) {
            on_message(self, &msg);
            msg_free(&msg);
        }
    }
}

/* Lets time pass, and wakes the core whenever it asks for that. */
static void pass(world_t *self, uint64_t micros)
{
    uint64_t until_us = self->test.now_us + micros;
    exchange(self);
    while (self->test.now_us < until_us) {
        uint64_t due_us = lease_ops.deadline(self->test.core);
        assert_true(due_us > self->test.now_us); /* or it would never sleep */
        self->test.now_us = due_us < until_us ? due_us : until_us;
        exchange(self);
    }
}

/* The member loses its leadership and wins the next election. */
static void elect(world_t *self)
{
    lt_role(&self->test, ROLE_FOLLOWER, self->term, 0);
    msg_free(&self->proposal);
    self->index++;
    lt_lead(&self->test, ++self->term);
    exchange(self);
}

static world_t start_with_lease(bool has_gate)
{
    world_t world = start(has_gate);
    elect(&world);
    lt_change(&world.test, LEASE_GRANTED, LEASE, TTL_S);
    return world;
}

static void ask(world_t *self, lease_op_t op)
{
    lt_ask(&self->test, op, LEASE, 0);
    exchange(self);
}

static int64_t time_to_live(world_t *self)
{
    size_t before = self->answers;
    ask(self, LEASE_OP_TIME_TO_LIVE);
    assert_int_equal(self->answers, before + 1);
    assert_int_equal(self->answer.granted_ttl_s, self->ttl_s);
    return self->answer.ttl_s;
}

TEST(a_new_leader_starts_from_the_checkpoint_plus_an_election_timeout)
{
    world_t world = start_with_lease(true);
    pass(&world, 9 * SECOND);
    assert_int_equal(world.recorded, 4); /* after 1, 2, 4 and 8 seconds */
    assert_int_equal(world.remaining_s, TTL_S - 8);
    assert_int_equal(world.as_of, world.index - 1);
    assert_int_equal(time_to_live(&world), TTL_S - 9);
    elect(&world);
    assert_int_equal(time_to_live(&world), TTL_S - 8 + 1);
    end(&world);
}

TEST(leases_with_equal_checkpoints_keep_their_order_under_any_hash_key)
{
    enum { LEASES = 50 };
    for (uint64_t key = 1; key <= 2; key++) {
        hash_set_key((hash_key_t){.k0 = key});
        world_t world = start(false);
        elect(&world);
        for (int64_t id = 1; id <= LEASES; id++) {
            lt_change(&world.test, LEASE_GRANTED, id, TTL_S);
            notify_checkpoint(&world, id, 20);
        }
        elect(&world);
        assert_int_equal(time_to_live(&world), 20 + 1);
        const lease_t *lease = world.test.core;
        lease_entry_t **sorted = lease_table_sorted(&lease->table);
        for (int64_t id = 1; id <= LEASES; id++) {
            assert_int_equal(sorted[id - 1]->id, id);
        }
        free(sorted);
        end(&world);
    }
}

TEST(a_lease_expires_however_often_the_leader_changes_but_never_early)
{
    static const uint64_t tenures_ms[] = {2600, 3900, 7000, 31000, 63000};
    for (size_t i = 0; i < sizeof tenures_ms / sizeof *tenures_ms; i++) {
        world_t world = start_with_lease(true);
        uint64_t granted_us = world.test.now_us;
        for (uint64_t ms = 100; world.revoked == 0; ms += 100) {
            assert_true(ms <= 2 * TTL_S * 1000 + tenures_ms[i]);
            pass(&world, SECOND / 10);
            if (ms % tenures_ms[i] == 0) {
                elect(&world);
            }
        }
        assert_true(world.test.now_us - granted_us >= TTL_S * SECOND);
        end(&world);
    }
}

TEST(nothing_is_recorded_without_the_gate_or_below_the_feature_level)
{
    world_t world = start_with_lease(false);
    pass(&world, 50 * SECOND);
    assert_int_equal(world.entries, 0);
    end(&world);

    world = start_with_lease(true);
    world.level = LEVEL_CHECKPOINTS - 1;
    pass(&world, 10 * SECOND);
    assert_int_equal(world.entries, 0);
    world.level = LEVEL_CHECKPOINTS;
    world.index++;
    pass(&world, 10 * SECOND);
    assert_int_equal(world.entries, 1);
    end(&world);
}

TEST(a_keepalive_is_answered_after_its_checkpoint_is_cleared_with_or_without_the_gate)
{
    for (int has_gate = 0; has_gate <= 1; has_gate++) {
        world_t world = start_with_lease(has_gate);
        notify_checkpoint(&world, LEASE, 20);
        elect(&world);
        world.holds_entries = true;
        ask(&world, LEASE_OP_KEEPALIVE);
        pass(&world, 30 * SECOND);
        assert_int_equal(world.answers + world.revoked, 0);
        apply(&world);
        exchange(&world);
        assert_int_equal(world.cleared, 1);
        assert_int_equal(world.answers, 1);
        assert_int_equal(world.answer.ttl_s, TTL_S);
        assert_int_equal(time_to_live(&world), TTL_S); /* counted from the answer */
        ask(&world, LEASE_OP_KEEPALIVE);               /* the next one needs no write */
        assert_int_equal(world.answers, 3);
        assert_null(world.proposal);
        end(&world);
    }
}

TEST(a_keepalive_also_waits_for_a_checkpoint_in_flight)
{
    world_t world = start_with_lease(true);
    world.holds_entries = true;
    pass(&world, 5 * SECOND);
    ask(&world, LEASE_OP_KEEPALIVE);
    apply(&world);
    exchange(&world);
    assert_int_equal(world.recorded, 1);
    assert_int_equal(world.answers, 0);
    apply(&world);
    exchange(&world);
    assert_int_equal(world.remaining_s, 0);
    assert_int_equal(world.answer.ttl_s, TTL_S);
    end(&world);
}

static void reject(world_t *self, uint64_t req_id)
{
    msg_t *msg = msg_new(MSG_REJECTED);
    msg->u.refusal = (msg_refusal_t){
        .req_ids = xmemdup(&req_id, sizeof req_id), .count = 1, .error = API_TOO_MANY_REQUESTS};
    core_test_send(&self->test, ACTOR_REPLICATOR, &msg);
}

TEST(a_rejected_clear_is_proposed_again)
{
    world_t world = start_with_lease(true);
    pass(&world, SECOND);
    world.holds_entries = true;
    ask(&world, LEASE_OP_KEEPALIVE);
    reject(&world, 0); /* a revocation: the clear is still in flight */
    pass(&world, SECOND / 4);
    reject(&world, world.proposal->u.propose.items[0].req_id);
    msg_free(&world.proposal);
    pass(&world, SECOND / 4);
    assert_int_equal(world.answers, 0);
    apply(&world);
    exchange(&world);
    assert_int_equal(world.answer.ttl_s, TTL_S);
    end(&world);
}

TEST(a_keepalive_fails_if_the_leader_changes_before_its_clear_is_applied)
{
    world_t world = start_with_lease(true);
    pass(&world, 2 * SECOND);
    world.holds_entries = true;
    ask(&world, LEASE_OP_KEEPALIVE);
    elect(&world);
    assert_int_equal(world.answers, 1);
    assert_int_not_equal(world.answer.error, API_NONE);
    world.holds_entries = false;
    ask(&world, LEASE_OP_KEEPALIVE);
    assert_int_equal(world.cleared, 1);
    assert_int_equal(world.answer.ttl_s, TTL_S);
    end(&world);
}

TEST(a_keepalive_reports_a_lease_that_was_revoked_while_it_waited)
{
    world_t world = start_with_lease(true);
    pass(&world, SECOND);
    world.holds_entries = true;
    ask(&world, LEASE_OP_KEEPALIVE);
    lt_change(&world.test, LEASE_REVOKED, LEASE, 0);
    apply(&world);
    exchange(&world);
    assert_int_equal(world.answers, 1);
    assert_int_equal(world.answer.error, API_NONE);
    assert_int_equal(world.answer.ttl_s, 0);
    end(&world);
}

TEST(a_new_leader_ignores_checkpoints_until_it_has_applied_the_earlier_terms)
{
    world_t world = start_with_lease(true);
    notify_checkpoint(&world, LEASE, 2);
    world.holds_reads = true;
    elect(&world);
    pass(&world, 10 * SECOND);
    notify_checkpoint(&world, LEASE, 0); /* the previous leader has answered a keepalive */
    notify(&world, (lease_change_t){.type = LEASE_CHECKPOINTS_END});
    world.holds_reads = false;
    lt_read_at(&world.test, world.read_id, world.index);
    assert_int_equal(time_to_live(&world), TTL_S - 10 + 1);
    assert_int_equal(world.revoked, 0);
    end(&world);
}

TEST(a_leader_without_the_gate_honors_the_checkpoints_of_its_store)
{
    world_t world = start(false);
    notify(&world,
           (lease_change_t){.type = LEASE_GRANTED, .id = LEASE, .ttl_s = TTL_S, .remaining_s = 5});
    elect(&world);
    pass(&world, 6 * SECOND - 1);
    assert_int_equal(world.revoked, 0);
    pass(&world, SECOND);
    assert_int_equal(world.revoked, 1);
    assert_int_equal(world.entries, 0);
    end(&world);
}

TEST(after_a_pause_a_lease_resumes_from_its_checkpoint)
{
    world_t world = start_with_lease(true);
    pass(&world, 33 * SECOND);
    world.test.now_us += 1000 * SECOND;
    exchange(&world);
    assert_int_equal(world.revoked, 0);
    assert_int_equal(time_to_live(&world), TTL_S - 32 + 1);
    end(&world);
}

TEST(a_stable_leader_writes_nothing_for_leases_that_are_renewed_often)
{
    world_t world = start_with_lease(true);
    for (int renewal = 0; renewal < 100; renewal++) {
        world.entries = renewal == 10 ? 0 : world.entries;
        pass(&world, 25 * SECOND);
        ask(&world, LEASE_OP_KEEPALIVE);
    }
    assert_int_equal(world.answers, 100);
    assert_int_equal(world.entries, 0);
    end(&world);
}

TEST(many_leases_are_recorded_at_a_limited_rate_and_cleared_in_batches)
{
    enum { LEASES = 100000, RENEWED = 2500 };
    world_t world = start(true);
    elect(&world);
    for (int64_t id = 1; id <= LEASES; id++) {
        lt_change(&world.test, LEASE_GRANTED, id, TTL_S);
    }
    pass(&world, 2 * SECOND - 1);
    assert_int_equal(world.recorded, LEASES / 10);
    pass(&world, 9 * SECOND + SECOND / 2);
    assert_int_equal(world.recorded, LEASES);
    assert_int_equal(world.entries, LEASES / ENTRY_LEASES_MAX);
    for (int64_t id = 1; id <= RENEWED; id++) {
        lt_ask(&world.test, LEASE_OP_KEEPALIVE, id, 0);
    }
    exchange(&world);
    assert_int_equal(world.answers, RENEWED);
    assert_int_equal(world.cleared, RENEWED);
    assert_int_equal(world.entries, LEASES / ENTRY_LEASES_MAX + 3);
    end(&world);
}

TEST(a_keepalive_that_waits_for_its_clear_counts_only_once_against_the_limit)
{
    world_t world = start_with_lease(true);
    pass(&world, SECOND);
    for (int i = 0; i < LIMIT_LEASE_QUESTIONS; i++) {
        lt_ask(&world.test, LEASE_OP_KEEPALIVE, LEASE, 0);
    }
    exchange(&world);
    assert_int_equal(world.answers, LIMIT_LEASE_QUESTIONS);
    assert_int_equal(world.errors, 0);
    end(&world);
}

/* ---- the default mode ---- */

static world_t start_by_default(int64_t ttl_s)
{
    world_t world = start_with((lease_cfg_t){.checkpoints = CHECKPOINT_LONG});
    world.ttl_s = ttl_s;
    elect(&world);
    lt_change(&world.test, LEASE_GRANTED, LEASE, ttl_s);
    return world;
}

TEST(by_default_an_election_or_a_pause_adds_at_most_two_minutes_and_leaves_at_least_one)
{
    static const int64_t ttls_s[] = {30, 119, 120, 121, 179, 400};
    for (size_t i = 0; i < sizeof ttls_s / sizeof *ttls_s; i++) {
        for (int64_t left_s = 1; left_s < ttls_s[i]; left_s += 13) {
            world_t world = start_by_default(ttls_s[i]);
            pass(&world, (uint64_t)(ttls_s[i] - left_s) * SECOND);
            if (left_s % 2) {
                elect(&world);
            } else {
                world.test.now_us += SECOND + 1;
                exchange(&world);
            }
            assert_in_range(time_to_live(&world), left_s, left_s + 120);
            assert_true(time_to_live(&world) >= (ttls_s[i] < 60 ? ttls_s[i] : 60));
            end(&world);
        }
    }
}

TEST(by_default_a_lease_that_is_renewed_every_minute_gets_no_checkpoint)
{
    world_t world = start_by_default(180);
    for (int renewal = 0; renewal < 10; renewal++) {
        pass(&world, 60 * SECOND);
        ask(&world, LEASE_OP_KEEPALIVE);
    }
    assert_int_equal(world.entries + world.revoked, 0);
    end(&world);
}

TEST(by_default_short_leases_cause_no_rounds)
{
    world_t world = start_by_default(TTL_S);
    world.holds_reads = true;
    pass(&world, 90 * SECOND);
    assert_int_equal(world.read_id, 0);
    end(&world);
}

TEST(by_default_nospace_stops_new_checkpoints_but_not_keepalives)
{
    world_t world = start_by_default(600);
    pass(&world, 100 * SECOND);
    world.alarms = alarm_bit(ALARM_NOSPACE);
    world.index++;
    pass(&world, 100 * SECOND);
    ask(&world, LEASE_OP_KEEPALIVE);
    assert_int_equal(world.answer.ttl_s, 600);
    pass(&world, 100 * SECOND);
    assert_true(world.recorded == 1 && world.cleared == 1);
    world.alarms = 0;
    world.index++;
    pass(&world, 10 * SECOND);
    assert_int_equal(world.recorded, 2);
    end(&world);
}

TEST(a_forced_cluster_clears_the_checkpoints_that_it_finds_and_trusts_its_own)
{
    world_t world =
        start_with((lease_cfg_t){.checkpoints = CHECKPOINT_LONG, .may_lack_clears = true});
    world.ttl_s = 600;
    notify(&world,
           (lease_change_t){.type = LEASE_GRANTED, .id = LEASE, .ttl_s = 600, .remaining_s = 60});
    elect(&world);
    assert_int_equal(time_to_live(&world), 600 + 1);
    pass(&world, 100 * SECOND);
    elect(&world);
    assert_int_equal(time_to_live(&world), 600 - 80 + 1);
    assert_int_equal(world.cleared, 1);
    end(&world);
}

TEST(a_stall_is_a_pause_above_an_election_timeout_but_not_below_nine_tenths_of_one)
{
    for (int is_long = 0; is_long <= 1; is_long++) {
        world_t world = start_by_default(TTL_S);
        pass(&world, 50 * SECOND);
        /* The worst cases: a long stall begins with the sleep, and a short one when the sleep ends. */
        world.test.now_us = is_long ? world.test.now_us + SECOND + 1
                                    : lease_ops.deadline(world.test.core) + SECOND * 9 / 10;
        exchange(&world);
        assert_int_equal(time_to_live(&world), is_long ? TTL_S + 1 : TTL_S - 51);
        end(&world);
    }
}
