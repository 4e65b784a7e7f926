/* Members whose committed entries differ (docs/internals/consensus.md, "Lost history").
 *
 * All committed entries lie on one log (Raft paper, figure 3, State Machine Safety), unless a disk was rolled back.
 * Messages therefore carry the mark of an entry that their sender has committed. Such a mark stays true forever, so
 * delayed and duplicated messages cannot cause a contradiction.
 *
 * A contradiction does not show which side has the majority. Both sides ignore each other, even each other's terms,
 * and only a side with a majority can then keep a leader. */
#include "actors/replicator/replicator_state.h"

/* A leader without a majority steps down after one election timeout (Raft dissertation, 6.2). */
enum { FOREIGN_LEADER_TIMEOUTS = 3 };

log_mark_t replicator_commit_mark(const replicator_t *self)
{
    return raft_log_mark(&self->log, self->commit);
}

static log_mark_t find_contradiction(const replicator_t *self, log_mark_t mark)
{
    return raft_log_find_contradiction(&self->log, self->commit, mark);
}

bool replicator_contradicts(const replicator_t *self, log_mark_t mark)
{
    return find_contradiction(self, mark).index != 0;
}

/* In correct Raft such a candidate cannot win anyway (paper, 5.4.3), so refusing it costs no election. */
bool replicator_lacks_committed(const replicator_t *self, const peer_vote_request_t *candidate)
{
    log_mark_t last = {candidate->last_index, candidate->last_term, candidate->last_fingerprint};
    return last.index < self->commit || replicator_contradicts(self, last) ||
           replicator_contradicts(self, candidate->committed);
}

/* ---- a leader with another history ---- */

static bool is_foreign_leader(const replicator_t *self, const msg_peer_t *peer)
{
    const foreign_leader_t *foreign = &self->foreign;
    return foreign->member == peer->member && foreign->term == peer->content->term &&
           foreign->incarnation == peer->content->incarnation;
}

void replicator_reject_leader(replicator_t *self, const msg_peer_t *peer, log_mark_t mark,
                              outbox_t *out)
{
    replicator_complain(self, peer, REPLICATOR_OTHER_HISTORY, out);
    self->foreign = (foreign_leader_t){.member = peer->member,
                                       .term = peer->content->term,
                                       .incarnation = peer->content->incarnation,
                                       .mark = mark,
                                       .since_us = self->now_us,
                                       .heard_us = self->now_us};
    if (self->leader == peer->member) {
        replicator_lose_leader(self, out);
        replicator_abandon_proposals(self, out);
        replicator_drop_snapshot(self, out);
    }
}

static void enter_conflict(replicator_t *self, outbox_t *out)
{
    const foreign_leader_t *foreign = &self->foreign;
    log_mark_t own = replicator_commit_mark(self);
    outbox_log(out, LEVEL_ERROR, "the cluster has lost entries that this member has committed",
               LOG_FIELDS(log_u64("commit", own.index), log_u64("commit-term", own.term),
                          log_u64("commit-time-ms", own.fingerprint.time_ms),
                          log_hex("leader", foreign->member),
                          log_u64("leader-entry", foreign->mark.index),
                          log_u64("leader-entry-term", foreign->mark.term),
                          log_u64("leader-entry-time-ms", foreign->mark.fingerprint.time_ms)));
    replicator_drop_snapshot(self, out);
    self->is_in_conflict = true;
    self->conflict_due = true;
    self->members_due = true;
    replicator_abandon_proposals(self, out);
}

/* Only an unbroken series of heartbeats counts, and only while this member's own side has no leader. */
static void hear_foreign_heartbeat(replicator_t *self, outbox_t *out)
{
    foreign_leader_t *foreign = &self->foreign;
    uint64_t timeout_us = self->cfg.election_timeout_us;
    if (self->lead || self->leader || self->now_us - foreign->heard_us > timeout_us) {
        foreign->since_us = self->now_us;
    }
    foreign->heard_us = self->now_us;
    if (self->now_us - foreign->since_us >= FOREIGN_LEADER_TIMEOUTS * timeout_us) {
        enter_conflict(self, out);
    }
}

void replicator_tell_conflict(replicator_t *self, outbox_t *out)
{
    if (self->conflict_due && outbox_room(out, ACTOR_PEER)) {
        self->conflict_due = false;
        msg_t *msg = msg_new(MSG_CONFLICT);
        msg->u.conflict.own = CONFLICT_HISTORY;
        outbox_put(out, ACTOR_PEER, &msg);
    }
}

/* ---- the check of each message ---- */

static bool check_leader(replicator_t *self, const msg_peer_t *peer, log_mark_t mark, outbox_t *out)
{
    if (replicator_contradicts(self, mark)) {
        replicator_reject_leader(self, peer, mark, out);
        return false;
    }
    return true;
}

static bool check_follower(replicator_t *self, const msg_peer_t *peer, log_mark_t mark,
                           outbox_t *out)
{
    log_mark_t evidence = find_contradiction(self, mark);
    progress_t *follower = replicator_find_follower(self, peer->member);
    if (follower) {
        follower->evidence = evidence;
    }
    /* A leader has everything that was committed up to its term (Raft paper, figure 3, Leader Completeness). */
    bool is_ahead = self->lead && peer->content->term == self->lead &&
                    mark.index > raft_log_last_index(&self->log);
    if (evidence.index || is_ahead) {
        replicator_complain(self, peer, REPLICATOR_OTHER_HISTORY, out);
        return false;
    }
    return true;
}

bool replicator_shares_history(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_msg_t *content = peer->content;
    if (self->is_in_conflict) {
        return false;
    }
    bool is_ack = content->kind == PEER_APPEND_ACK || content->kind == PEER_HB_ACK;
    if (!is_ack && is_foreign_leader(self, peer)) {
        if (content->kind == PEER_HEARTBEAT) {
            hear_foreign_heartbeat(self, out);
        }
        return false;
    }
    switch (content->kind) {
    case PEER_APPEND: return check_leader(self, peer, content->u.append.committed, out);
    case PEER_HEARTBEAT: return check_leader(self, peer, content->u.heartbeat.committed, out);
    case PEER_APPEND_ACK: return check_follower(self, peer, content->u.append_ack.committed, out);
    case PEER_HB_ACK: return check_follower(self, peer, content->u.heartbeat.committed, out);
    default: return true;
    }
}
