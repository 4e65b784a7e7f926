/* Connects behind_rule.h to heartbeats and acknowledgments, finds the cause, and reports the result. Its only effect on
 * consensus is an ordinary leadership transfer (Raft dissertation, section 3.10). */
#include <assert.h>

#include "actors/replicator/replicator_state.h"
#include "base/time/deadline.h"

/* ---- evidence ---- */

void replicator_measure_majority(replicator_t *self)
{
    assert(self->lead != 0 && self->lead == self->open);
    behind_state_t *state = &self->behind;
    if (state->rule.term != self->lead) {
        state->timer = (majority_timer_t){0};
    }
    uint64_t applied = replicator_quorum_applied(self);
    uint64_t allowance_us =
        majority_timer_step(&state->timer, raft_log_last_index(&self->log), applied,
                            self->cfg.election_timeout_us, self->now_us);
    state->majority = (peer_majority_t){.applied = applied, .allowance_us = allowance_us};
    behind_rule_hear(&state->rule, self->lead, replicator_majority(self, self->now_us),
                     self->applied, self->now_us);
    /* The leader's applier limits all writes, and expires all leases. */
    self->is_to_hand_over |= state->rule.is_sustained && self->applied < applied;
}

peer_majority_t replicator_majority(const replicator_t *self, uint64_t echo_us)
{
    peer_majority_t majority = self->behind.majority;
    majority.allowance_us++; /* 0 would mean a version without these fields */
    majority.echo_us = echo_us;
    return majority;
}

/* A member whose disk hangs cannot open a new term, but that term's heartbeats still show that the others serve. */
void replicator_hear_majority(replicator_t *self, const peer_msg_t *content)
{
    if (content->term < self->fence || self->lead) {
        return;
    }
    /* If nothing was committed meanwhile, the delay may be the same for all followers, as after a burst. */
    if (content->kind == PEER_APPEND && content->u.append.commit > self->commit) {
        behind_rule_wait(&self->behind.rule, content->term, self->now_us);
    }
    if (content->kind != PEER_HEARTBEAT) {
        return;
    }
    const peer_heartbeat_t *heartbeat = &content->u.heartbeat;
    peer_majority_t majority = heartbeat->majority;
    if (heartbeat->heard_incarnation != self->cfg.incarnation % LIMIT_PEER_NUMBER) {
        majority.echo_us = 0; /* it is from the clock of an earlier process */
    }
    behind_rule_hear(&self->behind.rule, content->term, majority, self->applied, self->now_us);
}

/* ---- the result ---- */

static uint64_t others_serve_until_us(const replicator_t *self)
{
    uint64_t counted_us = self->behind.rule.heard_us;
    uint64_t heard_us = counted_us > self->heard_us ? counted_us : self->heard_us;
    return heard_us + BEHIND_TIMEOUTS * self->cfg.election_timeout_us;
}

static behind_cause_t find_cause(const replicator_t *self, bool is_disk_stalled)
{
    const behind_rule_t *rule = &self->behind.rule;
    if (is_disk_stalled) {
        return BEHIND_DISK;
    }
    if (rule->is_unanswered) {
        return BEHIND_UNANSWERED;
    }
    if (earlier(self->commit, self->durable) >= rule->goal || replicator_has_backlog(self)) {
        return BEHIND_APPLIER;
    }
    return self->durable < rule->goal && self->written >= rule->goal ? BEHIND_DISK : BEHIND_LINK;
}

static behind_t assess(const replicator_t *self)
{
    const behind_state_t *state = &self->behind;
    behind_t result = {.is_disk_stalled = self->stalled || self->now_us >= state->term_due_us};
    if (state->rule.is_behind) {
        result.cause = find_cause(self, result.is_disk_stalled);
        result.is_sustained = state->rule.is_sustained;
        result.is_timed_out = state->rule.is_timed_out;
        result.is_unanswered = state->rule.is_unanswered;
    }
    replicator_report_space(self, &result);
    result.others_serve = result.cause && self->now_us < others_serve_until_us(self);
    return result;
}

static bool is_same(behind_t a, behind_t b)
{
    return a.cause == b.cause && a.others_serve == b.others_serve &&
           a.is_sustained == b.is_sustained && a.is_unanswered == b.is_unanswered &&
           a.is_timed_out == b.is_timed_out && a.is_disk_stalled == b.is_disk_stalled &&
           a.would_reset_help == b.would_reset_help && a.others_have_space == b.others_have_space &&
           a.majority_has_space == b.majority_has_space;
}

void replicator_report_behind(replicator_t *self, outbox_t *out)
{
    behind_state_t *state = &self->behind;
    if (self->lead && self->follower_count == 0) { /* no heartbeat would ever clear the state */
        behind_rule_reset(&state->rule);
    }
    state->term_due_us =
        self->open == self->fence
            ? DEADLINE_NONE
            : earlier(state->term_due_us, self->now_us + self->cfg.election_timeout_us);
    behind_t now = assess(self);
    if (is_same(now, state->reported)) {
        return;
    }
    if (now.cause && !state->reported.cause) {
        outbox_log(out, LEVEL_WARN, "this member is behind",
                   LOG_FIELDS(log_text("reason", behind_reason(now.cause)),
                              log_u64("applied", self->applied),
                              log_u64("majority-applied", state->rule.goal)));
    } else if (!now.cause && state->reported.cause) {
        outbox_log(out, LEVEL_INFO, "this member has caught up", NULL);
    }
    unsigned gateways = outbox_gateway_count(out);
    for (unsigned i = 0; i <= gateways; i++) {
        msg_t *msg = msg_new(MSG_BEHIND);
        msg->u.behind = now;
        outbox_put(out, i < gateways ? gateway_at(i) : ACTOR_MAINTENANCE, &msg);
    }
    metrics_set(self->metrics, METRIC_IS_BEHIND, now.cause != BEHIND_NONE);
    state->reported = now;
}

uint64_t replicator_behind_due_us(const replicator_t *self)
{
    const behind_t *reported = &self->behind.reported;
    return earlier(reported->others_serve ? others_serve_until_us(self) : DEADLINE_NONE,
                   reported->is_disk_stalled ? DEADLINE_NONE : self->behind.term_due_us);
}
