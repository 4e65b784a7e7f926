/* Handing the leadership over: nothing new enters the log until the target has all of it, then it is told to
 * stand at once. Its candidacy is a normal one for the fence. Proposals that come meanwhile wait, and go on to
 * whoever leads then. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/xalloc.h"
#include "messages/limits.h"

bool replicator_is_handing_over(const replicator_t *self)
{
    return self->handover.state != HANDOVER_NONE;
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
static const progress_t *best_voter(const replicator_t *self)
{
    const progress_t *best = NULL;
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *follower = &self->followers[i];
        if (follower->is_voter && follower->repair_above == 0 &&
            replicator_is_alive(self, follower) && (!best || is_better(self, follower, best))) {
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

static void begin(replicator_t *self, const progress_t *target, actor_id_t from, uint64_t req_id,
                  outbox_t *out)
{
    handover_t *handover = &self->handover;
    handover->state = HANDOVER_ASKED;
    handover->target = target->member;
    handover->from = from;
    handover->req_id = req_id;
    handover->began_us = self->now_us;
    handover->told_us = 0;
    outbox_log(out, LEVEL_INFO, "transferring leadership",
               LOG_FIELDS(log_u64("term", self->lead), log_hex("target", target->member)));
}

void replicator_hand_over_to(replicator_t *self, const progress_t *target, outbox_t *out)
{
    assert(self->lead != 0 && target->is_voter && !replicator_is_handing_over(self));
    begin(self, target, ACTOR_NONE, 0, out);
}

void replicator_hand_over(replicator_t *self, outbox_t *out)
{
    const progress_t *target =
        self->lead && !replicator_is_handing_over(self) ? best_voter(self) : NULL;
    if (target) {
        replicator_hand_over_to(self, target, out);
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
    const progress_t *target =
        transfer->target ? replicator_find_follower(self, transfer->target) : best_voter(self);
    if (!target || !target->is_voter || target->repair_above) {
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
    replicator_refuse_held_forwards(self, out);
}

/* ---- until it is over ---- */

static void tell_target(replicator_t *self, outbox_t *out)
{
    handover_t *handover = &self->handover;
    const progress_t *target = replicator_find_follower(self, handover->target);
    bool is_told = handover->told_us && self->now_us - handover->told_us < self->cfg.heartbeat_us;
    if (is_told || !target || target->match < raft_log_last_index(&self->log)) {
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
    if (self->is_in_repair || self->is_to_hand_over) {
        leave_lead(self, out);
        self->is_to_hand_over &= self->lead != 0;
    }
    bool is_over = self->handover.state == HANDOVER_WAITING && (self->lead || self->leader);
    if (is_over) {
        end(self, out);
    } else if (self->now_us >= replicator_handover_due_us(self)) {
        give_up(self, out);
    } else if (self->handover.state == HANDOVER_ASKED) {
        tell_target(self, out);
    }
    if (self->is_stopping && !self->is_stopped && self->handover.state != HANDOVER_ASKED) {
        self->is_stopped = true;
        outbox_stopped(out);
    }
}
