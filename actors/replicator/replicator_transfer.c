/* Leadership transfer (Raft dissertation, 3.10). Nothing new enters the log until the target has all of it, and then
 * the target is told to campaign at once. Proposals that arrive meanwhile wait for the next leader.
 *
 * Members before 0.22.0 fail the proposals that are open when the term changes. So a transfer first lets them settle:
 * heartbeats ask the followers to keep new proposals, and each reports when its forwarded ones are committed. This only
 * delays proposals, so safety does not depend on it. Versions before 0.21.0 report nothing, and are not awaited. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

bool replicator_is_handing_over(const replicator_t *self)
{
    return self->handover.state != HANDOVER_NONE;
}

bool replicator_may_forward(const replicator_t *self)
{
    return !self->is_leader_handing_over || self->forwarded.count > 0;
}

void replicator_on_peer_ended(replicator_t *self, uint64_t member)
{
    progress_t *follower = replicator_find_follower(self, member);
    if (follower) {
        follower->has_closed = true;
    }
}

static bool is_connected(const replicator_t *self, const progress_t *follower)
{
    return replicator_is_alive(self, follower) && !follower->has_closed;
}

static bool have_followers_settled(const replicator_t *self)
{
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *follower = &self->followers[i];
        if (is_connected(self, follower) && follower->standing.condition.may_forward) {
            return false;
        }
    }
    return true;
}

/* ---- asked for ---- */

/* Between equal ranks, the follower with the longer log wins, because it can take over sooner. */
static bool is_better(const replicator_t *self, const progress_t *follower, const progress_t *other)
{
    uint64_t rank = replicator_successor_rank(self, follower);
    uint64_t other_rank = replicator_successor_rank(self, other);
    return rank != other_rank ? rank > other_rank : follower->match > other->match;
}

/* Returns the best successor, or NULL if no follower could lead. */
static const progress_t *best_voter(const replicator_t *self, bool must_be_settled)
{
    const progress_t *best = NULL;
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *follower = &self->followers[i];
        if (follower->is_voter && follower->repair_above == 0 &&
            !space_is_frozen(follower->standing.condition.space) &&
            !(must_be_settled && follower->standing.condition.may_forward) &&
            is_connected(self, follower) && (!best || is_better(self, follower, best))) {
            best = follower;
        }
    }
    return best;
}

static void refuse(const replicator_t *self, actor_id_t to, uint64_t req_id, api_error_t error,
                   outbox_t *out)
{
    (void)self;
    pending_t asked = {.req_id = req_id, .from = to};
    replicator_tell_fate(MSG_REJECTED, &asked, 1, error, out);
}

static void set_target(replicator_t *self, const progress_t *target, outbox_t *out)
{
    self->handover.target = target->member;
    self->handover.told_us = 0;
    outbox_log(out, LEVEL_INFO, "transferring leadership",
               LOG_FIELDS(log_u64("term", self->lead), log_hex("target", target->member)));
}

static void begin(replicator_t *self, const progress_t *target, actor_id_t from, uint64_t req_id,
                  outbox_t *out)
{
    handover_t *handover = &self->handover;
    handover->state = HANDOVER_ASKED;
    handover->from = from;
    handover->req_id = req_id;
    handover->began_us = self->now_us;
    /* A leader that cannot apply entries might wait in vain. */
    bool is_urgent =
        self->is_in_repair || (self->is_to_hand_over && !replicator_lacks_space_to_lead(self));
    handover->settle_until_us = is_urgent ? 0 : self->now_us + self->cfg.election_timeout_us / 2;
    handover->is_settling = !is_urgent && !have_followers_settled(self);
    set_target(self, target, out);
}

void replicator_hand_over_to(replicator_t *self, const progress_t *target, outbox_t *out)
{
    assert(self->lead != 0 && target->is_voter && !replicator_is_handing_over(self));
    begin(self, target, ACTOR_NONE, 0, out);
}

void replicator_hand_over(replicator_t *self, outbox_t *out)
{
    const progress_t *target =
        self->lead && !replicator_is_handing_over(self) ? best_voter(self, false) : NULL;
    if (target) {
        replicator_hand_over_to(self, target, out);
        self->handover.accepts_any_target = true;
    }
}

void replicator_on_transfer(replicator_t *self, const msg_t *msg, outbox_t *out)
{
    const msg_transfer_t *transfer = &msg->u.transfer;
    if (self->lead == 0) {
        refuse(self, msg->from, transfer->req_id, API_NOT_LEADER, out);
        return;
    }
    if (replicator_is_handing_over(self)) {
        refuse(self, msg->from, transfer->req_id, API_TOO_MANY_REQUESTS, out);
        return;
    }
    const progress_t *target = transfer->target ? replicator_find_follower(self, transfer->target)
                                                : best_voter(self, false);
    if (!target || !target->is_voter || target->repair_above ||
        space_is_frozen(target->standing.condition.space)) {
        refuse(self, msg->from, transfer->req_id, API_BAD_LEADER_TRANSFEREE, out);
        return;
    }
    begin(self, target, msg->from, transfer->req_id, out);
}

/* A leader that stops spares the others the wait for its silence. */
void replicator_on_stop(replicator_t *self, outbox_t *out)
{
    self->is_stopping = true;
    replicator_hand_over(self, out);
}

/* ---- who waits ---- */

static void end(replicator_t *self, outbox_t *out)
{
    self->handover = (handover_t){0};
    replicator_release_held(self, out);
}

/* Members whose forwards wait here hear that they never entered the log: they know the next leader as soon as
 * this one does. */
void replicator_handed_over(replicator_t *self, outbox_t *out)
{
    handover_t *handover = &self->handover;
    if (handover->state != HANDOVER_ASKED) {
        return;
    }
    handover->state = HANDOVER_WAITING;
    handover->is_settling = false;
    replicator_refuse_held_forwards(self, out);
}

/* ---- until it is over ---- */

/* The target then gets a whole election timeout. */
static void end_settling_if_due(replicator_t *self)
{
    handover_t *handover = &self->handover;
    if (handover->is_settling &&
        (have_followers_settled(self) || self->now_us >= handover->settle_until_us)) {
        handover->is_settling = false;
        handover->began_us = self->now_us;
    }
}

/* Replaces a target that has disconnected, or that has not settled in time and so probably hangs. */
static void review_target(replicator_t *self, outbox_t *out)
{
    const handover_t *handover = &self->handover;
    assert(self->lead != 0 && !handover->is_settling);
    const progress_t *target = replicator_find_follower(self, handover->target);
    bool is_gone = !target || !is_connected(self, target);
    bool is_late = !is_gone && handover->is_announced && !handover->told_us &&
                   target->standing.condition.may_forward;
    const progress_t *other = is_gone || is_late ? best_voter(self, is_late) : NULL;
    if (other && handover->accepts_any_target) {
        set_target(self, other, out);
    }
}

static void tell_target(replicator_t *self, outbox_t *out)
{
    handover_t *handover = &self->handover;
    const progress_t *target = replicator_find_follower(self, handover->target);
    bool is_told = handover->told_us && self->now_us - handover->told_us < self->cfg.heartbeat_us;
    /* Entries that are committed and durable are delivered in this turn. */
    bool awaits_own = self->pending.count > 0 &&
                      earlier(self->commit, self->durable) < raft_log_last_index(&self->log) &&
                      self->now_us < handover->settle_until_us;
    if (is_told || awaits_own || !target || target->has_closed ||
        target->match < raft_log_last_index(&self->log)) {
        return;
    }
    handover->told_us = self->now_us;
    peer_msg_t *content = peer_msg_new(PEER_TIMEOUT_NOW, self->lead);
    content->u.timeout_now.is_manual = handover->from != ACTOR_NONE;
    replicator_say(handover->target, &content, out);
}

uint64_t replicator_handover_due_us(const replicator_t *self)
{
    const handover_t *handover = &self->handover;
    switch (handover->state) {
    case HANDOVER_ASKED: return handover->began_us + self->cfg.election_timeout_us;
    case HANDOVER_WAITING: return handover->began_us + 2 * self->cfg.election_timeout_us;
    default: return DEADLINE_NONE;
    }
}

static void give_up(replicator_t *self, outbox_t *out)
{
    const handover_t *handover = &self->handover;
    if (handover->state == HANDOVER_ASKED) {
        outbox_log(out, LEVEL_WARN, "leadership transfer timed out",
                   LOG_FIELDS(log_u64("term", self->lead), log_hex("target", handover->target)));
        refuse(self, handover->from, handover->req_id, API_TIMEOUT, out);
    }
    end(self, out);
}

/* It leads only because its log may be the only one that is complete. Whoever does not take over in time may stand
 * like all others. */
static void leave_lead(replicator_t *self, outbox_t *out)
{
    replicator_hand_over(self, out);
    if (self->lead && self->handover.state == HANDOVER_ASKED &&
        self->now_us >= replicator_handover_due_us(self)) {
        replicator_report(self, MSG_RESIGNED, self->lead, self->cfg.member_id, out);
        replicator_stop_leading(self, out);
    }
}

void replicator_mind_handover(replicator_t *self, outbox_t *out)
{
    /* A full leader appends nothing, so only a refusal settles a forward. Its sender then proposes it again. */
    if (self->handover.is_announced && replicator_lacks_space_to_lead(self)) {
        replicator_refuse_held_forwards(self, out);
    }
    end_settling_if_due(self);
    if (self->is_in_repair || self->is_to_hand_over) {
        leave_lead(self, out);
        self->is_to_hand_over &= self->lead != 0;
    }
    bool is_over = self->handover.state == HANDOVER_WAITING && (self->lead || self->leader);
    if (is_over) {
        end(self, out);
    } else if (self->now_us >= replicator_handover_due_us(self)) {
        give_up(self, out);
    } else if (self->handover.state == HANDOVER_ASKED && !self->handover.is_settling) {
        review_target(self, out);
        tell_target(self, out);
    }
    if (self->is_stopping && !self->is_stopped && self->handover.state != HANDOVER_ASKED) {
        self->is_stopped = true;
        outbox_stopped(out);
    }
}
