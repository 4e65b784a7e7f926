/* Finds the outcome of open proposals in the committed log (docs/internals/consensus.md, "Retried writes").
 *
 * A gateway proposes a write again after REJECTED, so that message needs proof that the first copy can never be
 * committed. A leader with `binds_forwards` appends this process's forwards in order, and only in their own term. A
 * proposal that no delivered entry has matched is therefore lost once one of these is delivered:
 *
 * - an entry of a later term, because terms never decrease along a log (Raft paper, section 5.3);
 * - a later proposal of this process;
 * - the index at which the same term's leader has acknowledged that forward or a later one.
 *
 * The `forwarded` queue is in the order of sending, so each proof covers a prefix of it. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/time/deadline.h"
#include "base/wire.h"
#include "messages/raft_log/operations.h"

/* In election timeouts. This allows for a split vote, and then lets the clients of a partitioned member fail over. */
enum { PROOF_TIMEOUTS = 3 };

static pending_t *open_at(const replicator_t *self, size_t position)
{
    return &self->forwarded.items[self->forwarded.head + position];
}

static size_t count_before_term(const replicator_t *self, uint64_t term)
{
    size_t count = 0;
    while (count < self->forwarded.count && open_at(self, count)->term < term) {
        count++;
    }
    return count;
}

static void drop_first(replicator_t *self, size_t count)
{
    pending_queue_t *queue = &self->forwarded;
    assert(count <= queue->count);
    for (size_t i = 0; i < count; i++) {
        /* Each proof covers a prefix only if the queue is in the order of sending. */
        assert(i == 0 || open_at(self, i - 1)->id <= open_at(self, i)->id);
        assert(i == 0 || open_at(self, i - 1)->term <= open_at(self, i)->term);
        self->forwarded_bytes -= open_at(self, i)->bytes;
    }
    queue->count -= count;
    queue->head = queue->count ? queue->head + count : 0;
    queue->indexed -= earlier(queue->indexed, count);
}

static void abandon_first(replicator_t *self, size_t count, outbox_t *out)
{
    if (count) {
        replicator_tell_fate(MSG_OUTCOME_UNKNOWN, open_at(self, 0), count, API_TIMEOUT_LEADER_FAIL,
                             out);
        drop_first(self, count);
    }
}

/* ---- proof ---- */

typedef enum { OUTCOME_LOST, OUTCOME_UNKNOWN, OUTCOME_UNREPORTED } outcome_t;

static outcome_t outcome_if_unmatched(const replicator_t *self, const pending_t *proposal)
{
    if (proposal->id <= self->outcomes.unseen_id) {
        return OUTCOME_UNKNOWN;
    }
    if (!proposal->has_origin) {
        return OUTCOME_UNREPORTED; /* its actor checks the store */
    }
    /* A proposal outlives its term only if it has passed this check. */
    bool is_bound = proposal->term < self->fence || proposal->term == self->outcomes.bound_term;
    return is_bound ? OUTCOME_LOST : OUTCOME_UNKNOWN;
}

/* Ends the first proposals, which the delivered entries have passed without a match. */
static void end_unmatched(replicator_t *self, size_t count, outbox_t *out)
{
    while (count) {
        outcome_t outcome = outcome_if_unmatched(self, open_at(self, 0));
        size_t same = 1;
        while (same < count && outcome_if_unmatched(self, open_at(self, same)) == outcome) {
            same++;
        }
        if (outcome == OUTCOME_LOST) {
            replicator_tell_lost(open_at(self, 0), same, out);
        }
        if (outcome == OUTCOME_UNKNOWN) {
            abandon_first(self, same, out);
        } else {
            drop_first(self, same);
        }
        count -= same;
    }
}

/* A gateway's entries begin with its origin. Returns 0 for any other payload. */
static uint64_t read_origin(slice_t *payload)
{
    wire_field_t field;
    bool has_origin =
        wire_next(payload, &field) == 0 && field.number == OP_ID && field.type == WIRE_VARINT;
    return has_origin ? field.value : 0;
}

bool replicator_note_origin(replicator_t *self, actor_id_t from, const bytes_t *payload)
{
    slice_t fields = bytes_slice(payload);
    uint64_t origin = from >= gateway_at(0) ? read_origin(&fields) : 0;
    if (origin) {
        uint64_t *known = &self->outcomes.origins[gateway_number(from)];
        assert(*known == 0 || *known == origin);
        *known = origin;
    }
    return origin != 0;
}

static actor_id_t gateway_with_origin(const replicator_t *self, uint64_t origin)
{
    for (unsigned i = 0; origin && i < GATEWAYS_MAX; i++) {
        if (self->outcomes.origins[i] == origin) {
            return gateway_at(i);
        }
    }
    return ACTOR_NONE;
}

void replicator_match_entry(replicator_t *self, const entry_t *entry, outbox_t *out)
{
    assert(entry->index == self->delivered && entry->index <= self->commit);
    if (self->forwarded.count == 0) {
        return;
    }
    end_unmatched(self, count_before_term(self, entry->term), out);
    slice_t fields = bytes_slice(entry->payload);
    actor_id_t from =
        entry->type == ENTRY_NORMAL ? gateway_with_origin(self, read_origin(&fields)) : ACTOR_NONE;
    if (from == ACTOR_NONE) {
        return;
    }
    uint64_t req_id = wire_get_u64(wire_get_bytes(fields, OP_HEADER), OP_HEADER_ID);
    for (size_t i = 0; i < self->forwarded.count && open_at(self, i)->term == entry->term; i++) {
        if (open_at(self, i)->from == from && open_at(self, i)->req_id == req_id) {
            end_unmatched(self, i, out);
            drop_first(self, 1); /* the applier sends its result */
            return;
        }
    }
}

void replicator_settle_acknowledged(replicator_t *self, outbox_t *out)
{
    size_t count = 0;
    while (count < self->forwarded.indexed && open_at(self, count)->index <= self->delivered) {
        count++;
    }
    end_unmatched(self, count, out);
}

/* ---- the end of a term ---- */

/* A leader's own proposals are in its log, in order and in its term, so the same proofs apply to them. */
static void adopt_pending(replicator_t *self)
{
    pending_queue_t *pending = &self->pending;
    self->outcomes.bound_term = self->lead;
    self->forward_id++;
    for (size_t i = 0; i < pending->count; i++) {
        pending_t proposal = pending->items[pending->head + i];
        const entry_t *entry = raft_log_at(&self->log, proposal.index);
        assert(entry && entry->term == self->lead && entry->index > self->delivered);
        proposal.term = self->lead;
        proposal.id = self->forward_id;
        proposal.has_origin = entry->type == ENTRY_NORMAL &&
                              replicator_note_origin(self, proposal.from, entry->payload);
        replicator_push_pending(&self->forwarded, &proposal);
    }
    pending->head = pending->count = 0;
}

void replicator_keep_proposals(replicator_t *self, outbox_t *out)
{
    if (self->lead) {
        adopt_pending(self);
    }
    size_t kept = count_before_term(self, self->fence);
    self->outcomes.ended_us = kept ? self->outcomes.ended_us : self->now_us;
    pending_queue_t abandoned = {0};
    for (size_t i = kept; i < self->forwarded.count; i++) {
        pending_t proposal = *open_at(self, i);
        if (outcome_if_unmatched(self, &proposal) != OUTCOME_LOST) {
            replicator_push_pending(&abandoned, &proposal);
            continue;
        }
        /* A later leader's PROPOSE_ACK proves nothing about it. Entries of this term can still replace the acknowledged
         * one, and continue beyond it (Raft paper, figure 8). */
        proposal.index = UINT64_MAX;
        proposal.bytes = 0;
        *open_at(self, kept++) = proposal;
        self->outcomes.kept_term = self->fence;
    }
    self->forwarded.count = self->forwarded.indexed = kept;
    self->forwarded_bytes = 0;
    replicator_give_up(&abandoned, out);
    free(abandoned.items);
}

/* ---- without proof ---- */

/* Proposals of the current term stay open, because a later entry may still match them. */
void replicator_miss_entries(replicator_t *self, outbox_t *out)
{
    self->outcomes.unseen_id = self->forward_id;
    abandon_first(self, count_before_term(self, self->fence), out);
}

void replicator_abandon_proposals(replicator_t *self, outbox_t *out)
{
    abandon_first(self, self->forwarded.count, out);
}

uint64_t replicator_proof_due_us(const replicator_t *self)
{
    bool awaits_proof = self->forwarded.count && open_at(self, 0)->term < self->fence;
    return awaits_proof && !self->lead && !self->leader
               ? self->outcomes.ended_us + PROOF_TIMEOUTS * self->cfg.election_timeout_us
               : DEADLINE_NONE;
}

/* A ZeroMQ client leaves an unhealthy member only after its writes have ended. */
void replicator_limit_proof_wait(replicator_t *self, outbox_t *out)
{
    const behind_state_t *behind = &self->behind;
    bool is_unhealthy = behind->rule.is_behind || behind->reported.is_disk_stalled ||
                        self->is_in_repair || replicator_is_frozen(self);
    if (is_unhealthy || self->now_us >= replicator_proof_due_us(self)) {
        abandon_first(self, count_before_term(self, self->fence), out);
    }
}
