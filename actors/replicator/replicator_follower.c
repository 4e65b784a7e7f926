/* Following: what the leader of the open term says. */
#include <assert.h>
#include <inttypes.h>

#include "actors/replicator/membership.h"
#include "actors/replicator/replicator_state.h"
#include "messages/remedies.h"

/* ---- the leader ---- */

bool replicator_heard_leader(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    assert(peer->content->term == self->open && self->open == self->fence); /* rule 2 */
    if (self->lead || (self->leader && self->leader != peer->member)) {
        replicator_complain(self, peer, "ignored a message from a second leader in the same term",
                            out); /* S1 */
        return false;
    }
    bool is_new = self->leader == 0;
    if (is_new) {
        succession_note_leader(&self->succession, peer->member, self->open, self->now_us);
    }
    if (self->match_run != peer->content->incarnation) {
        /* After a disk was rolled back, a second process can lead the same term with another log. */
        self->match_run = peer->content->incarnation;
        self->match = 0;
        self->acked_index = 0;
        self->round_seen = 0;
        if (self->outcomes.bound_term == self->open) {
            replicator_miss_entries(self, out);
        }
    }
    self->leader = peer->member;
    self->leader_run = is_new ? peer->content->incarnation : self->leader_run;
    self->heard_us = self->now_us;
    if (is_new || self->now_us - self->reported_us >= self->cfg.heartbeat_us / 2) {
        self->reported_us = self->now_us;
        replicator_report(self, MSG_LEADER_SEEN, self->open, self->leader, out);
    }
    return true;
}

static void see_round(replicator_t *self, uint64_t round)
{
    self->round_seen = round > self->round_seen ? round : self->round_seen;
}

/* Only what is known to agree with the leader's log. */
static void learn_commit(replicator_t *self, uint64_t commit)
{
    if (!replicator_is_marking(self) && !self->is_in_repair && !replicator_is_frozen(self)) {
        replicator_raise_commit(self, commit < self->match ? commit : self->match);
    }
}

/* Raft assumes that a member never loses what it has acknowledged (paper, figure 2: persistent state). This one has,
 * so its votes could elect a leader that lacks committed entries, and the leader will never send them again.
 *
 * The evidence cannot be stale. A heartbeat's commit index never exceeds what this member has acknowledged to the
 * sender in this term. It acknowledges only durable entries, and within a term nothing replaces those. */
static void exit_with_lost_entries(const replicator_t *self, uint64_t index, outbox_t *out)
{
    assert(self->open == self->fence && index <= self->acked_index);
    outbox_fatal_with(out, DAMAGE_SHORT_LOG,
                      "this member has acknowledged entry %" PRIu64 " to leader %" PRIx64
                      " in term %" PRIu64 " and no longer has it (its log ends at %" PRIu64
                      "): " LOST_LOG_REMEDY,
                      index, self->leader, self->open, raft_log_last_index(&self->log));
}

/* A heartbeat that only commits entries which this member has just acknowledged needs no acknowledgment of its own.
 * A round that came with a later append is still unconfirmed, because that acknowledgment waits for the disk.
 * A member that is in repair or frozen commits nothing, so to it every heartbeat would look like that. */
static bool is_commit_notice(const replicator_t *self, const peer_heartbeat_t *heartbeat)
{
    return !self->is_in_repair && !replicator_is_frozen(self) && heartbeat->commit > self->commit &&
           heartbeat->round <= self->round_acked &&
           self->now_us < self->acked_us + self->cfg.heartbeat_us / 10;
}

void replicator_on_heartbeat(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_heartbeat_t *heartbeat = &peer->content->u.heartbeat;
    if (!replicator_heard_leader(self, peer, out)) {
        return;
    }
    /* A stray leader with a lost history must not make this member exit, and only the longer log may show the
     * contradiction. So the leader must first have accepted an answer from this process. */
    bool is_accepted = heartbeat->heard_incarnation == 0 ||
                       heartbeat->heard_incarnation == self->cfg.incarnation % LIMIT_PEER_NUMBER;
    if (is_accepted && heartbeat->commit > self->acked_index) {
        self->acked_index = heartbeat->commit;
    }
    if (self->acked_index > raft_log_last_index(&self->log)) {
        exit_with_lost_entries(self, self->acked_index, out);
        return;
    }
    self->heartbeat_ack_due |= !is_commit_notice(self, heartbeat);
    self->is_leader_handing_over = heartbeat->is_handing_over;
    self->outcomes.bound_term = heartbeat->binds_forwards ? self->open : 0;
    see_round(self, heartbeat->round);
    learn_commit(self, heartbeat->commit);
    /* A decision about the previous process may freeze this one, but must not resume it. */
    if (is_accepted || !space_is_frozen(self->space.state)) {
        replicator_hear_space(self, heartbeat->space);
    }
    replicator_set_smallest_budget(self, heartbeat->budgets.smallest_bytes);
    replicator_observe_time(self, heartbeat->clock_ms);
    slowness_hear_leader(&self->slowness, self->open, heartbeat->typical, heartbeat->may_be_unready,
                         self->now_us);
}

/* ---- appends ---- */

/* Is this what a leader of the term may send: entries without gaps, terms that never fall? */
static bool is_sound(const peer_append_t *append, uint64_t term)
{
    uint64_t last_term = append->prev_term;
    if (append->prev_index > UINT64_MAX / 2 || (append->prev_index == 0) != (last_term == 0)) {
        return false;
    }
    for (size_t i = 0; i < append->entries.count; i++) {
        const entry_t *entry = &append->entries.items[i];
        if (entry->index != append->prev_index + 1 + i || entry->term < last_term ||
            entry->term == 0) {
            return false;
        }
        bool is_configuration = entry->type == ENTRY_CONFIGURATION;
        if ((!is_configuration && entry->type != ENTRY_NORMAL) ||
            (is_configuration && !configuration_is_valid(bytes_slice(entry->payload)))) {
            return false;
        }
        last_term = entry->term;
    }
    return last_term <= term;
}

static bool agrees_at(const replicator_t *self, log_mark_t mark)
{
    if (mark.index <= self->commit) {
        return !replicator_contradicts(self, mark);
    }
    return mark.index <= raft_log_last_index(&self->log) &&
           !log_marks_contradict(raft_log_mark(&self->log, mark.index), mark);
}

static log_mark_t prev_mark(const peer_append_t *append)
{
    return (log_mark_t){append->prev_index, append->prev_term, append->prev_fingerprint};
}

static void refuse(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_append_t *append = &peer->content->u.append;
    uint64_t hint = raft_log_last_with_term(&self->log, append->prev_index, append->prev_term);
    const entry_t *own = raft_log_at(&self->log, append->prev_index);
    bool is_term_reused = own && own->term == append->prev_term;
    if (hint < self->commit || is_term_reused) {
        hint = self->commit; /* there, every leader's log agrees */
    }
    peer_msg_t *answer = peer_msg_new(PEER_APPEND_ACK, self->open);
    peer_append_ack_t *ack = &answer->u.append_ack;
    ack->index = append->prev_index;
    ack->hint_index = hint;
    bool is_known = raft_log_term_at(&self->log, hint, &ack->hint_term);
    assert(is_known);
    (void)is_known;
    ack->round = self->round_seen;
    ack->repair_above = replicator_repair_above(self);
    ack->condition = replicator_condition(self);
    ack->budgets = replicator_budgets(self);
    ack->committed = replicator_commit_mark(self);
    replicator_say(peer->member, &answer, out);
}

/* What the log has keeps its place; from the first entry that differs on, it is replaced. False: that would
 * replace what is committed, or what this leader itself has sent. True: *is_new says whether it has grown. */
static bool take_entries(replicator_t *self, const msg_peer_t *peer, bool *is_new, outbox_t *out)
{
    const peer_append_t *append = &peer->content->u.append;
    log_mark_t mark = prev_mark(append);
    size_t at = 0;
    for (; at < append->entries.count; at++) {
        const entry_t *entry = &append->entries.items[at];
        if (entry->index > raft_log_last_index(&self->log)) {
            break;
        }
        mark = log_mark_of(entry, mark.fingerprint);
        if (agrees_at(self, mark)) {
            continue;
        }
        if (entry->index <= self->commit) {
            replicator_reject_leader(self, peer, mark, out);
            return false;
        }
        if (entry->index <= self->match) {
            replicator_complain(self, peer, "ignored a leader that replaces its own entries", out);
            return false;
        }
        replicator_cut(self, entry->index);
        break;
    }
    *is_new = at < append->entries.count;
    for (; at < append->entries.count; at++) {
        replicator_append(self, &append->entries.items[at]);
    }
    return true;
}

void replicator_on_append(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_append_t *append = &peer->content->u.append;
    if (!is_sound(append, peer->content->term)) {
        replicator_complain(self, peer, "ignored an invalid append request", out);
        return;
    }
    if (!replicator_heard_leader(self, peer, out)) {
        return;
    }
    assert(self->open == self->fence && self->open >= self->acked_term); /* S8 */
    see_round(self, append->round);
    if (replicator_is_marking(self) || replicator_is_full(self) ||
        !replicator_has_space_for(self, &append->entries)) {
        return; /* it comes again */
    }
    uint64_t prev = append->prev_index;
    if (!agrees_at(self, prev_mark(append))) {
        if (prev <= self->commit) {
            replicator_reject_leader(self, peer, prev_mark(append), out);
        } else if (prev <= self->acked_index) {
            exit_with_lost_entries(self, prev, out);
        } else {
            refuse(self, peer, out);
        }
        return;
    }
    bool is_new = false;
    if (!take_entries(self, peer, &is_new, out)) {
        return;
    }
    uint64_t last = prev + append->entries.count;
    self->match = last > self->match ? last : self->match;
    learn_commit(self, append->commit);
    self->ack_due |= !is_new; /* else once it is on the disk */
}

/* ---- acknowledgements ---- */

/* Only in the open term (rule 5), and only what is on the disk. */
static void acknowledge(replicator_t *self, outbox_t *out)
{
    assert(self->open == self->fence); /* S3 */
    peer_msg_t *answer = peer_msg_new(PEER_APPEND_ACK, self->open);
    answer->u.append_ack = (peer_append_ack_t){
        .ok = true,
        .index = self->match < self->durable ? self->match : self->durable,
        .round = self->round_seen,
        .clock_ms = wall_clock_ms(&self->cfg.clock),
        .repair_above = replicator_repair_above(self),
        .condition = replicator_condition(self),
        .budgets = replicator_budgets(self),
        .committed = replicator_commit_mark(self),
    };
    self->acked_term = self->open;
    self->acked_us = self->now_us;
    self->round_acked = self->round_seen;
    self->ack_due = false;
    self->heartbeat_ack_due = false; /* it says as much */
    replicator_say(self->leader, &answer, out);
}

static void acknowledge_heartbeat(replicator_t *self, outbox_t *out)
{
    assert(self->open == self->fence); /* a round is confirmed only in the open term (S6) */
    peer_msg_t *answer = peer_msg_new(PEER_HB_ACK, self->open);
    answer->u.heartbeat.round = self->round_seen;
    answer->u.heartbeat.clock_ms = wall_clock_ms(&self->cfg.clock);
    answer->u.heartbeat.repair_above = replicator_repair_above(self);
    answer->u.heartbeat.condition = replicator_condition(self);
    answer->u.heartbeat.budgets = replicator_budgets(self);
    answer->u.heartbeat.committed = replicator_commit_mark(self);
    self->round_acked = self->round_seen;
    self->heartbeat_ack_due = false;
    replicator_say(self->leader, &answer, out);
}

uint64_t replicator_leader_due_us(const replicator_t *self)
{
    return self->leader ? self->heard_us + self->cfg.election_timeout_us : DEADLINE_NONE;
}

/* One acknowledgement for all appends of a burst. Without room it waits. It also waits while the applier is far
 * behind: the leader's window then fills up, which bounds this member's memory. */
void replicator_follow(replicator_t *self, outbox_t *out)
{
    if (self->leader == 0) {
        return;
    }
    bool is_settled = !replicator_may_forward(self);
    self->heartbeat_ack_due |= is_settled != self->has_reported_settled;
    self->has_reported_settled = is_settled;
    bool may_ack =
        self->ack_due && !replicator_is_installing(self) && !replicator_has_backlog(self);
    if (may_ack && outbox_room(out, ACTOR_PEER)) {
        acknowledge(self, out);
    } else if (self->heartbeat_ack_due && outbox_room(out, ACTOR_PEER)) {
        acknowledge_heartbeat(self, out);
    }
    replicator_ask_reads(self, out);
    replicator_probe_forwards(self, out);
    if (self->now_us >= replicator_leader_due_us(self)) {
        replicator_suspect_leader(self, out); /* silent for too long */
        replicator_release_held(self, out);
    }
}
