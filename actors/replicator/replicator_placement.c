/* Leader priorities and slow members: connects slowness.h, standing.h and succession.h to the log and the followers.
 * No safety rule depends on any of this. Its only actions are an ordinary leadership transfer (Raft dissertation,
 * section 3.10) and an empty entry. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/xalloc.h"

void replicator_init_placement(replicator_t *self)
{
    slowness_init(&self->slowness, self->cfg.election_timeout_us);
    self->succession.election_timeout_us = self->cfg.election_timeout_us;
    metrics_set(self->metrics, METRIC_LEADER_PRIORITY, leader_priority_value(self->cfg.priority));
}

/* ---- this member's own condition ---- */

peer_condition_t replicator_condition(const replicator_t *self)
{
    peer_condition_t condition = slowness_condition(&self->slowness, self->now_us);
    condition.priority = self->cfg.priority;
    condition.is_suspect |= self->behind.rule.is_behind; /* its priority must not make it lead */
    condition.applied = self->applied;
    condition.sent_us = self->now_us;
    condition.may_forward = replicator_may_forward(self);
    condition.space = replicator_reported_space(self);
    return condition;
}

/* The gauges are also how /readyz and the overview learn of this state. */
static void publish_condition(replicator_t *self, outbox_t *out)
{
    const slowness_t *slowness = &self->slowness;
    bool is_slow = slowness_is_marked(slowness);
    bool was_slow = metrics_get(self->metrics, METRIC_SLOW_SYNCS) ||
                    metrics_get(self->metrics, METRIC_SLOW_APPLIES);
    if (is_slow != was_slow) {
        outbox_log(out, is_slow ? LEVEL_WARN : LEVEL_INFO,
                   is_slow ? "this member is persistently slower than the other voters"
                           : "this member is no longer slow",
                   LOG_FIELDS(log_u64("sync-ms", slowness->meters[STAGE_SYNC].median_ms),
                              log_u64("typical-sync-ms", slowness->typical.sync_ms),
                              log_u64("apply-ms", slowness->meters[STAGE_APPLY].median_ms),
                              log_u64("typical-apply-ms", slowness->typical.apply_ms)));
    }
    if (is_slow && slowness->is_unready != (metrics_get(self->metrics, METRIC_SLOW_UNREADY) != 0)) {
        outbox_log(out, LEVEL_WARN,
                   slowness->is_unready
                       ? "failing the readiness check because this member is slow"
                       : "passing the readiness check although this member is slow, because too "
                         "few other members are known to be ready",
                   NULL);
    }
    metrics_set(self->metrics, METRIC_SLOW_SYNCS, slowness->is_slow[STAGE_SYNC]);
    metrics_set(self->metrics, METRIC_SLOW_APPLIES, slowness->is_slow[STAGE_APPLY]);
    metrics_set(self->metrics, METRIC_SLOW_UNREADY, slowness->is_unready);
}

void replicator_measure(replicator_t *self, outbox_t *out)
{
    /* The applier is not expected to keep up while it replays the log or waits for a snapshot. */
    bool is_applying = !self->is_in_repair && self->install.state == INSTALL_NONE &&
                       self->applied >= self->replay.last;
    uint64_t applicable = self->commit < self->durable ? self->commit : self->durable;
    slowness_measure(&self->slowness, STAGE_SYNC, self->written, self->durable, self->now_us);
    slowness_measure(&self->slowness, STAGE_APPLY, is_applying ? applicable : 0, self->applied,
                     self->now_us);
    slowness_advance(&self->slowness, self->now_us);
    publish_condition(self, out);
}

/* ---- the leader ---- */

void replicator_begin_placement(replicator_t *self, bool is_manual)
{
    uint64_t hold_us = is_manual ? SUCCESSION_MANUAL_HOLD * self->cfg.election_timeout_us : 0;
    self->placement = (placement_t){.interval_us = self->now_us,
                                    .interval_commit = self->commit,
                                    .tick_commit = self->commit,
                                    .hold_end_us = self->now_us + hold_us};
}

/* Whether this follower would be a worse leader than this member, whatever its priority: it would leave more voters
 * without a leader, or would have to hand over again, to be demoted or because its disk is full. */
static bool is_unsuitable(const replicator_t *self, const progress_t *follower)
{
    uint64_t unreachable = 0;
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *other = &self->followers[i];
        unreachable += other->is_voter && !replicator_is_alive(self, other);
    }
    return follower->standing.condition.unreachable_voters > unreachable ||
           space_is_full(follower->standing.condition.space) ||
           replicator_is_surplus(self, follower->member);
}

uint64_t replicator_successor_rank(const replicator_t *self, const progress_t *follower)
{
    const peer_condition_t *condition = &follower->standing.condition;
    if (follower->match < self->placement.close_index || condition->is_slow ||
        space_is_frozen(condition->space)) {
        return 0;
    }
    uint64_t rank = leader_priority_value(condition->priority) + 1;
    /* A member that is behind can have the whole log, and yet apply none of it. */
    bool is_last_resort = condition->is_suspect || is_unsuitable(self, follower);
    return is_last_resort ? rank : rank + LEADER_PRIORITY_MAX + 1;
}

/* Returns the standings of all members. The caller frees `items`. */
static standings_t update_standings(replicator_t *self)
{
    standings_t all = {.items = xcalloc(self->follower_count + 1, sizeof(member_standing_t *)),
                       .now_us = self->now_us,
                       .election_timeout_us = self->cfg.election_timeout_us};
    member_standing_t *own = &self->placement.own;
    own->member = self->cfg.member_id;
    own->is_voter = replicator_is_voter(self);
    own->condition = replicator_condition(self);
    standing_update(own, !self->is_in_repair, 0, self->now_us);
    all.items[all.count++] = own;
    for (size_t i = 0; i < self->follower_count; i++) {
        progress_t *follower = &self->followers[i];
        bool is_up = replicator_is_alive(self, follower) && !follower->has_closed &&
                     follower->repair_above == 0 &&
                     follower->match >= self->placement.caught_up_index;
        follower->standing.member = follower->member;
        follower->standing.is_voter = follower->is_voter;
        follower->standing.is_unsuitable = follower->is_voter && is_unsuitable(self, follower);
        standing_update(&follower->standing, is_up, follower->incarnation, self->now_us);
        all.items[all.count++] = &follower->standing;
    }
    return all;
}

/* A slow member, or a preferred one under suspicion, can only be cleared by new measurements. */
static bool needs_probe(const replicator_t *self, const standings_t *all)
{
    for (size_t i = 0; i < all->count; i++) {
        const member_standing_t *standing = all->items[i];
        const peer_condition_t *condition = &standing->condition;
        bool is_preferred = standing->is_voter && leader_priority_value(condition->priority) >
                                                      leader_priority_value(self->cfg.priority);
        if (standing->is_up && (condition->is_slow || (condition->is_suspect && is_preferred))) {
            return true;
        }
    }
    return false;
}

/* Runs once per election timeout. If nothing is written, an empty entry gives all members something to measure. */
static void begin_interval(replicator_t *self, const standings_t *all)
{
    placement_t *placement = &self->placement;
    uint64_t last = raft_log_last_index(&self->log);
    bool is_wanted =
        last == self->commit ? needs_probe(self, all) : replicator_could_miss_stall(self);
    if (is_wanted && last == placement->interval_last && !replicator_is_handing_over(self)) {
        entry_t probe = {.index = ++last, .term = self->lead, .type = ENTRY_NORMAL};
        replicator_append(self, &probe);
    }
    placement->caught_up_index = placement->interval_commit;
    placement->interval_commit = self->commit;
    placement->interval_last = last;
    placement->interval_us = self->now_us;
}

/* A transfer would restart the snapshot from its beginning. Other members do not count, because a replica on a slow
 * link may need one snapshot after another. */
static bool is_sending_to_voter(replicator_t *self)
{
    for (size_t i = 0; i < self->sending_count; i++) {
        const progress_t *follower = replicator_find_follower(self, self->sendings[i].member);
        if (follower && follower->is_voter) {
            return true;
        }
    }
    return false;
}

static void follow_priorities(replicator_t *self, const standings_t *all, outbox_t *out)
{
    placement_t *placement = &self->placement;
    /* A transfer would make a membership change fail. */
    bool is_changing = !self->is_settled || self->change_count > 0;
    if (is_changing || is_sending_to_voter(self) || self->is_stopping ||
        replicator_is_handing_over(self)) {
        return;
    }
    const member_standing_t *target = succession_choose(&self->succession, all, self->cfg.priority);
    if (!target) {
        return;
    }
    if (self->now_us >= placement->hold_end_us) {
        outbox_log(
            out, LEVEL_INFO, "another voter has a higher leader priority",
            LOG_FIELDS(log_hex("member", target->member),
                       log_u64("priority", leader_priority_value(target->condition.priority))));
        metrics_add(self->metrics, METRIC_PRIORITY_TRANSFERS, 1);
        succession_note_transfer(&self->succession, target->member, self->lead + 1, self->now_us);
        replicator_hand_over_to(self, replicator_find_follower(self, target->member), out);
    } else if (!placement->is_hold_logged) {
        placement->is_hold_logged = true;
        outbox_log(
            out, LEVEL_INFO,
            "postponing the transfer to a voter with a higher leader priority, because the "
            "leadership was moved here manually",
            LOG_FIELDS(log_hex("member", target->member),
                       log_u64("seconds", (placement->hold_end_us - self->now_us) / 1000000)));
    }
}

void replicator_run_placement(replicator_t *self, outbox_t *out)
{
    assert(self->lead != 0 && self->lead == self->open);
    placement_t *placement = &self->placement;
    if (self->follower_count == 0) {
        slowness_hear_leader(&self->slowness, self->lead, (peer_latency_t){0}, false, self->now_us);
        return;
    }
    if (self->now_us - self->tick_us < self->cfg.heartbeat_us) {
        return; /* decisions are made just before the heartbeats that carry them */
    }
    placement->close_index = placement->tick_commit;
    placement->tick_commit = self->commit;
    standings_t all = update_standings(self);
    placement->typical = standings_typical(&all);
    standings_permit(&all);
    slowness_hear_leader(&self->slowness, self->lead, placement->typical,
                         placement->own.may_be_unready, self->now_us);
    if (self->now_us - placement->interval_us >= self->cfg.election_timeout_us) {
        begin_interval(self, &all);
    }
    follow_priorities(self, &all, out);
    free(all.items);
}
