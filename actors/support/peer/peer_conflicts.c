/* Raft's safety assumes one configuration history, and one process with one disk for each member ID (paper, figure 2
 * and section 6). An operator can break both assumptions. This file stops the member if a rival prevails (rivals.h). */
#include "actors/support/peer/peer_private.h"
#include "messages/remedies.h"

static bool is_alone(const peer_t *self)
{
    return self->voter_count == 1 && self->voters[0] == self->cfg.member_id;
}

/* A member that yields to a relative stops voting, so a leader proves that a majority has not yielded. A sole voter
 * always elects itself, so only its clients can tell whether it has served. */
own_state_t conflicts_own_state(const peer_t *self, uint64_t now_us)
{
    const conflicts_t *state = &self->conflicts;
    const roster_member_t *own = roster_find(&self->committed, self->cfg.member_id);
    size_t reached = 0;
    for (size_t i = 0; i < self->voter_count; i++) {
        const peer_link_t *link = links_find(&self->links, self->voters[i]);
        reached += !link || link->is_active || link_is_awaited(link);
    }
    return (own_state_t){.is_serving = state->serves || now_us < state->serving_until_us ||
                                       (state->has_leader && !is_alone(self)),
                         .has_majority = reached > self->voter_count / 2,
                         .has_several = self->voter_count > 1,
                         .is_alone = is_alone(self),
                         .is_founder = !own || !own->is_managed || own->is_founder,
                         .is_empty = state->is_empty};
}

static void set_conflict(conflicts_t *self, conflict_t conflict, outbox_t *out)
{
    if (self->own == conflict) {
        return;
    }
    self->own = conflict;
    self->is_gateways_due = self->is_maintenance_due = self->is_lease_due = true;
    if (conflict == CONFLICT_NONE) {
        outbox_log(out, LEVEL_INFO, "the conflict has ended, so this member resumes serving", NULL);
    } else if (conflict == CONFLICT_EMPTY) { /* the operator has nothing to do */
        outbox_log(out, LEVEL_WARN, conflict_explain(conflict), NULL);
    } else {
        outbox_log(out, LEVEL_ERROR, "this member is in conflict and does not serve",
                   LOG_FIELDS(log_text("conflict", conflict_name(conflict)),
                              log_text("error", conflict_explain(conflict))));
    }
}

void conflicts_stop(peer_t *self, conflict_t conflict, outbox_t *out)
{
    if (self->conflicts.is_permanent) {
        return;
    }
    self->conflicts.is_permanent = self->conflicts.is_muted = true;
    set_conflict(&self->conflicts, conflict, out);
    if (conflict != self->cfg.conflict) {
        msg_t *msg = msg_new(MSG_CONFLICT);
        msg->u.conflict.own = conflict;
        outbox_put(out, PORT_NETWORK, &msg);
    }
}

/* A voter may have been forced while this member was down. It gets time to say so, or this member could elect a leader
 * with others that have just returned too. The same holds after a partition, during which a failed connection says
 * nothing about the voter. The election actor repeats its requests. */
bool conflicts_is_premature_campaign(const peer_t *self, peer_kind_t kind, uint64_t now_us)
{
    if (kind != PEER_REQ_PREVOTE && kind != PEER_REQ_VOTE) {
        return false;
    }
    return (now_us < self->awaits_voters_us && links_have_silent_voter(&self->links)) ||
           (now_us < self->conflicts.stranded_until_us &&
            links_unreachable_voters(&self->links) > 0);
}

/* Returns the reason for which this member yields to the process, and records since when it does. */
static conflict_t judge(const peer_t *self, peer_stray_t *stray, own_state_t own, uint64_t now_us)
{
    const conflicts_t *state = &self->conflicts;
    own.has_writes = stray->is_proven && forks_has_own_writes(self, stray);
    bool can_judge = now_us < stray->serving_until_us && !(stray->is_proven && state->is_replaying);
    conflict_t verdict = can_judge ? rivals_judge(&own, &stray->rival) : CONFLICT_NONE;
    /* A sole voter may yet find a client's write at the end of its log. */
    if (verdict == CONFLICT_NONE || (stray->is_proven && own.is_alone && state->is_catching_up)) {
        stray->prevails_since_us = 0;
    } else if (stray->prevails_since_us == 0) {
        stray->prevails_since_us = stray->claimed_us ? now_us : 0;
    }
    return verdict;
}

/* Without a common ancestor as proof, the claim may be the outdated one of a removed member, or the last one of this
 * member's previous process. */
static bool is_credible(const peer_stray_t *stray, const own_state_t *own)
{
    return stray->is_proven || stray->rival.kin == KIN_SUSPECT ||
           (stray->has_replied && !own->is_serving);
}

/* Without --join, a restored member does not wait for the others. It would start a second cluster at their next outage,
 * unless it remembers them. */
static bool is_unused_restore(const peer_t *self)
{
    return self->was_restoring && !self->cfg.uses_join && self->conflicts.serving_until_us == 0;
}

/* A member without a quorum refuses clients if a recovery may have replaced its cluster. It still votes. */
static bool may_be_superseded(const peer_stray_t *stray, const own_state_t *own, uint64_t now_us)
{
    return stray->is_proven && stray->rival.kin != KIN_ANCESTOR &&
           now_us < stray->serving_until_us && !own->is_serving && !own->has_majority;
}

static void follow_rivals(peer_t *self, uint64_t now_us, outbox_t *out)
{
    conflicts_t *state = &self->conflicts;
    const own_state_t own = conflicts_own_state(self, now_us);
    conflict_t found = CONFLICT_NONE;
    state->is_muted = false;
    for (size_t i = 0; i < state->stray_count; i++) {
        peer_stray_t *stray = &state->strays[i];
        conflict_t verdict = judge(self, stray, own, now_us);
        bool is_relative = stray->rival.kin != KIN_SUSPECT;
        bool is_confirmed =
            stray->prevails_since_us != 0 &&
            stray->claimed_us >= stray->prevails_since_us + CONFLICT_CONFIRM * self->silent_us;
        if (is_confirmed && (is_relative || verdict == CONFLICT_EMPTY || is_unused_restore(self))) {
            conflicts_stop(self, verdict, out);
            if (verdict == CONFLICT_REMOVED) {
                outbox_end_node(out, REMOVED_BY_FORCE_REMEDY);
            }
            return;
        }
        if (verdict != CONFLICT_NONE && is_credible(stray, &own)) {
            found = verdict > found ? verdict : found;
            state->is_muted |= is_relative;
            peer_wake_by(self, stray->serving_until_us);
        } else if (found == CONFLICT_NONE && may_be_superseded(stray, &own, now_us)) {
            found = CONFLICT_RIVAL;
        }
    }
    /* A member that has just started may be about to hear its own leader. */
    if (found == CONFLICT_NONE || !links_await_voter(&self->links)) {
        set_conflict(state, found, out);
    }
}

/* The wait for unreachable voters runs only while this member reaches a majority. Losing the majority pauses the wait,
 * because a flapping link would prevent every election if the wait started over. */
static void update_voter_wait(peer_t *self, uint64_t now_us)
{
    conflicts_t *state = &self->conflicts;
    const own_state_t own = conflicts_own_state(self, now_us);
    uint64_t wait_us = CONFLICT_CONFIRM * self->silent_us;
    if (!own.is_serving && !own.has_majority) {
        state->stranded_until_us = now_us + wait_us - state->waited_us;
    } else if (now_us < state->stranded_until_us) {
        state->waited_us = wait_us - (state->stranded_until_us - now_us);
    } else if (state->stranded_until_us != 0) {
        state->waited_us = wait_us;
    }
}

void conflicts_end_turn(peer_t *self, uint64_t now_us, outbox_t *out)
{
    conflicts_t *state = &self->conflicts;
    if (!state->is_permanent && (state->stray_count > 0 || state->own != CONFLICT_NONE)) {
        follow_rivals(self, now_us, out);
    }
    if (state->serves) {
        state->serving_until_us = now_us + CONFLICT_LEADERLESS * self->silent_us;
        state->stranded_until_us = state->waited_us = 0;
    } else if (self->cfg.has_run || state->serving_until_us != 0) {
        update_voter_wait(self, now_us);
    }
    state->serves = state->has_leader && state->own == CONFLICT_NONE && !state->is_muted &&
                    !self->committed.is_restoring;
    strays_report(self, now_us, out);
}
