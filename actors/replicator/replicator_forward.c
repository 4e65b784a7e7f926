/* Proposals on their way to the leader of another member.
 *
 * A batch is sent only once. Its proposals may be made again if it was never sent, if the leader has refused it, or
 * if the log proves that it was lost (replicator_outcome.c).
 *
 * The leader takes each batch of a member's run at most once in its term, and only if it is newer than what it
 * has taken, so that no duplicate on the way can do it either. A leader that was restarted does not know what
 * it had taken: its refusal counts only for what was sent after it had been heard again. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"

/* ---- to the leader ---- */

/* The oldest makes room: its answer must have got lost, or this client would not ask for so many. */
static void remember_change(replicator_t *self, const pending_t *change)
{
    pending_t *all = self->forwarded_changes;
    if (self->forwarded_change_count == LIMIT_WAITING_CHANGES) {
        memmove(all, all + 1, --self->forwarded_change_count * sizeof *all);
    }
    all[self->forwarded_change_count++] = *change;
}

static void remember_forwarded(replicator_t *self, const batch_t *batch, const proposal_t *item)
{
    pending_t proposal = {.id = self->forward_id, .req_id = item->req_id, .from = batch->from};
    if (item->type == ENTRY_CONFIGURATION) {
        remember_change(self, &proposal);
        return;
    }
    if (self->forwarded.indexed == self->forwarded.count) {
        self->outcomes.unanswered_us = self->now_us;
    }
    proposal.term = self->open;
    proposal.epoch = batch->epoch;
    proposal.has_origin = replicator_note_origin(self, batch->from, item->payload);
    proposal.bytes = bytes_len(item->payload);
    self->forwarded_bytes += proposal.bytes;
    replicator_push_pending(&self->forwarded, &proposal);
}

/* Changes of membership travel alone: the leader answers each for itself, when it is made. */
static bool fits(const peer_propose_t *propose, size_t bytes, const proposal_t *next)
{
    bool ends = propose->count && (next->type == ENTRY_CONFIGURATION ||
                                   propose->items[0].type == ENTRY_CONFIGURATION);
    return !ends && propose->count < LIMIT_APPEND_ENTRIES && bytes < LIMIT_PEER_APPEND_BYTES;
}

/* The first items of the batch, as many as fit; returns how many. */
static size_t send_some(replicator_t *self, const batch_t *batch, proposal_t *items, size_t count,
                        outbox_t *out)
{
    peer_msg_t *content = peer_msg_new(PEER_PROPOSE_FWD, self->open);
    peer_propose_t *propose = &content->u.propose;
    propose->id = ++self->forward_id;
    propose->items = xcalloc(count, sizeof *propose->items);
    size_t bytes = 0;
    while (propose->count < count && fits(propose, bytes, &items[propose->count])) {
        proposal_t *item = &items[propose->count];
        bytes += bytes_len(item->payload);
        remember_forwarded(self, batch, item);
        propose->items[propose->count++] =
            (proposal_t){.payload = bytes_take(&item->payload), .type = item->type};
    }
    propose->epoch = propose->items[0].type == ENTRY_NORMAL ? batch->epoch : 0;
    size_t sent = propose->count;
    replicator_say(self->leader, &content, out);
    return sent;
}

/* This member's own backlog does not count. Other members' clients may have caused it, and refusing a proposal would
 * only move it further back in the log. */
static bool has_room(const replicator_t *self, const outbox_t *out)
{
    return outbox_room(out, ACTOR_PEER) && self->forwarded.count < LIMIT_FORWARDED &&
           self->forwarded_bytes < replicator_cluster_share(self);
}

void replicator_forward(replicator_t *self, batch_t *batch, outbox_t *out)
{
    assert(self->leader && self->open == self->fence);
    assert(batch->from != ACTOR_PEER); /* only its origin can tell whether a forward was lost */
    size_t sent = 0;
    while (sent < batch->count && has_room(self, out)) {
        sent += send_some(self, batch, batch->items + sent, batch->count - sent, out);
    }
    if (sent == batch->count) {
        proposals_free(&batch->items, batch->count);
        return;
    }
    memmove(batch->items, batch->items + sent, (batch->count - sent) * sizeof *batch->items);
    batch->count -= sent;
    replicator_refuse(self, batch, API_TOO_MANY_REQUESTS, out);
}

/* This needs no deadline, because each of the leader's heartbeats begins a turn. */
void replicator_probe_forwards(replicator_t *self, outbox_t *out)
{
    assert(self->leader && self->open == self->fence);
    if (self->forwarded.indexed == self->forwarded.count ||
        self->now_us < self->outcomes.unanswered_us + self->cfg.election_timeout_us / 2) {
        return;
    }
    self->outcomes.unanswered_us = self->now_us;
    buf_t entry = {0};
    buf_field_header(&entry, OP_TXN, 0);
    peer_msg_t *content = peer_msg_new(PEER_PROPOSE_FWD, self->open);
    content->u.propose = (peer_propose_t){
        .id = ++self->forward_id, .items = xcalloc(1, sizeof(proposal_t)), .count = 1};
    content->u.propose.items[0] = (proposal_t){.payload = buf_bytes(&entry), .type = ENTRY_NORMAL};
    buf_deinit(&entry);
    replicator_say(self->leader, &content, out);
}

/* A change whose place in the log is known goes on waiting: what becomes of that place tells whether it was made.
 * Otherwise who has the leader removed would never hear that it was. */
void replicator_give_up_changes(replicator_t *self, outbox_t *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->forwarded_change_count; i++) {
        const pending_t *change = &self->forwarded_changes[i];
        if (change->index) {
            self->forwarded_changes[kept++] = *change;
        } else {
            replicator_tell_fate(MSG_OUTCOME_UNKNOWN, change, 1, API_TIMEOUT_LEADER_FAIL, out);
        }
    }
    self->forwarded_change_count = kept;
}

static bool is_unseen(const replicator_t *self, const pending_t *proposal)
{
    return proposal->index >= self->unseen_from && proposal->index <= self->unseen_to;
}

/* A later leader has put another entry into its place. */
static bool is_replaced(const replicator_t *self, const pending_t *change)
{
    uint64_t term = 0;
    return raft_log_term_at(&self->log, change->index, &term) && term != change->term;
}

static void settle_changes(replicator_t *self, outbox_t *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->forwarded_change_count; i++) {
        const pending_t *change = &self->forwarded_changes[i];
        bool is_open = change->index == 0 || change->index > self->delivered;
        if (is_open && change->from != ACTOR_NONE) {
            self->forwarded_changes[kept++] = *change;
        } else if (is_unseen(self, change) || is_replaced(self, change)) {
            replicator_tell_fate(MSG_OUTCOME_UNKNOWN, change, 1, API_TIMEOUT_LEADER_FAIL, out);
        }
    }
    self->forwarded_change_count = kept;
}

void replicator_settle_forwarded(replicator_t *self, outbox_t *out)
{
    replicator_settle_acknowledged(self, out);
    if (self->forwarded_change_count) {
        settle_changes(self, out);
    }
}

/* Answers to a change. False: it is not one. */
static bool on_change_reply(replicator_t *self, const peer_propose_reply_t *reply, bool is_taken,
                            outbox_t *out)
{
    for (size_t i = 0; i < self->forwarded_change_count; i++) {
        pending_t *change = &self->forwarded_changes[i];
        if (change->id != reply->id) {
            continue;
        }
        if (is_taken) {
            change->index = reply->index;
            change->term = self->open;
        } else {
            replicator_tell_fate(MSG_REJECTED, change, 1, reply->error, out);
            change->from = ACTOR_NONE;
        }
        replicator_settle_forwarded(self, out);
        return true;
    }
    return false;
}

/* Forwards up to this id that were taken lie at or below the index. */
static void on_taken(replicator_t *self, const peer_propose_reply_t *reply, outbox_t *out)
{
    pending_queue_t *queue = &self->forwarded;
    while (queue->indexed < queue->count) {
        pending_t *proposal = &queue->items[queue->head + queue->indexed];
        if (proposal->id > reply->id) {
            break;
        }
        proposal->index = reply->index;
        queue->indexed++;
        self->outcomes.unanswered_us = self->now_us;
    }
    replicator_settle_forwarded(self, out);
}

/* They leave the queue, and do not wait for an answer to those before them: they may come again and again. */
static void on_rejected(replicator_t *self, const peer_propose_reply_t *reply, outbox_t *out)
{
    pending_queue_t *queue = &self->forwarded;
    if (queue->count == 0) {
        return;
    }
    pending_t *items = queue->items + queue->head;
    size_t end = queue->count; /* ids ascend, and this is one of the last */
    while (end > queue->indexed && items[end - 1].id > reply->id) {
        end--;
    }
    size_t first = end;
    while (first > queue->indexed && items[first - 1].id == reply->id) {
        self->forwarded_bytes -= items[--first].bytes;
    }
    if (first < end) {
        replicator_tell_fate(MSG_REJECTED, items + first, end - first, reply->error, out);
        replicator_refuse_epoch(self, (refused_epoch_t){items[first].epoch, reply->error}, out);
        memmove(items + first, items + end, (queue->count - end) * sizeof *items);
        queue->count -= end - first;
    }
}

void replicator_on_unsent(replicator_t *self, const msg_unsent_t *unsent, outbox_t *out)
{
    for (size_t i = 0; i < unsent->count; i++) {
        peer_propose_reply_t reply = {.id = unsent->ids[i], .error = API_NO_LEADER};
        if (!on_change_reply(self, &reply, false, out)) {
            on_rejected(self, &reply, out);
        }
    }
}

static bool can_refuse(replicator_t *self, const msg_peer_t *peer)
{
    if (peer->content->incarnation != self->leader_run) {
        self->leader_run = peer->content->incarnation;
        self->unsure_to = self->forward_id;
    }
    return peer->content->u.propose_reply.id > self->unsure_to;
}

void replicator_on_forward_reply(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_propose_reply_t *reply = &peer->content->u.propose_reply;
    if (peer->member != self->leader) {
        return; /* given up meanwhile */
    }
    bool is_taken = peer->content->kind == PEER_PROPOSE_ACK;
    bool is_error = reply->error > API_NONE && reply->error < API_ERRORS_COUNT;
    if (is_taken ? reply->index == 0 : !is_error) {
        replicator_complain(self, peer, "ignored an invalid response to a forwarded proposal", out);
        return;
    }
    if (reply->id > self->forward_id) {
        return; /* to an earlier run of this member */
    }
    if (!is_taken && !can_refuse(self, peer)) {
        return; /* only the log can tell its outcome */
    }
    if (on_change_reply(self, reply, is_taken, out)) {
        return;
    }
    if (is_taken) {
        on_taken(self, reply, out);
    } else {
        on_rejected(self, reply, out);
    }
}

/* ---- at the leader ---- */

static origin_t *longest_silent(const replicator_t *self)
{
    origin_t *found = self->origins;
    for (size_t i = 1; i < self->origin_count; i++) {
        found = self->origins[i].heard_us < found->heard_us ? &self->origins[i] : found;
    }
    return found;
}

/* When there are too many, an active process must not be forgotten: its delayed forward would be taken out of order. */
static origin_t *origin_of(replicator_t *self, uint64_t member, uint64_t incarnation)
{
    for (size_t i = 0; i < self->origin_count; i++) {
        origin_t *origin = &self->origins[i];
        if (origin->member == member && origin->incarnation == incarnation) {
            origin->heard_us = self->now_us;
            return origin;
        }
    }
    if (!self->origins) {
        self->origins = xcalloc(LIMIT_FORWARD_ORIGINS, sizeof *self->origins);
    }
    origin_t *origin = self->origin_count < LIMIT_FORWARD_ORIGINS
                           ? &self->origins[self->origin_count++]
                           : longest_silent(self);
    *origin = (origin_t){.member = member, .incarnation = incarnation, .heard_us = self->now_us};
    return origin;
}

refused_epoch_t *replicator_refused_epoch(replicator_t *self, const batch_t *batch)
{
    return batch->from == ACTOR_PEER ? &origin_of(self, batch->member, batch->incarnation)->refused
                                     : &self->refused;
}

static bool is_sound(const peer_propose_t *propose)
{
    for (size_t i = 0; i < propose->count; i++) {
        const proposal_t *item = &propose->items[i];
        bool is_change = item->type == ENTRY_CONFIGURATION && propose->count == 1;
        if (bytes_len(item->payload) == 0 || (item->type != ENTRY_NORMAL && !is_change)) {
            return false;
        }
    }
    return propose->count > 0 && propose->id > 0;
}

void replicator_on_forward(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    peer_propose_t *propose = &peer->content->u.propose;
    if (!is_sound(propose)) {
        replicator_complain(self, peer, "ignored an invalid forwarded proposal", out);
        return;
    }
    origin_t *origin = origin_of(self, peer->member, peer->content->incarnation);
    if (propose->id <= origin->last_id) {
        return;
    }
    origin->last_id =
        propose->id; /* refused counts as well: a duplicate must not be taken after that */
    batch_t batch = {.from = ACTOR_PEER,
                     .member = peer->member,
                     .incarnation = peer->content->incarnation,
                     .id = propose->id,
                     .epoch = propose->epoch,
                     .items = propose->items,
                     .count = propose->count};
    propose->items = NULL;
    replicator_submit(self, &batch, out);
}

/* One answer for all that came in a burst. */
void replicator_taken(replicator_t *self, const batch_t *batch)
{
    assert(self->lead != 0 && batch->from == ACTOR_PEER);
    origin_t *origin = origin_of(self, batch->member, batch->incarnation);
    origin->acked_id = batch->id;
    origin->acked_index = raft_log_last_index(&self->log);
}

void replicator_say_taken(replicator_t *self, outbox_t *out)
{
    for (size_t i = 0; i < self->origin_count; i++) {
        origin_t *origin = &self->origins[i];
        if (origin->acked_id == 0 || !outbox_room(out, ACTOR_PEER)) {
            continue;
        }
        peer_msg_t *answer = peer_msg_new(PEER_PROPOSE_ACK, self->open);
        answer->u.propose_reply =
            (peer_propose_reply_t){.id = origin->acked_id, .index = origin->acked_index};
        origin->acked_id = 0;
        replicator_say(origin->member, &answer, out);
    }
}
