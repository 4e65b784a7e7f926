/* Proposals, and who waits for what becomes of them.
 *
 * A gateway's batches enter the log in order. Once one with a ZeroMQ session's writes has been refused, so is the rest
 * of its epoch (msg_propose_t), and the gateway sends them all again. Otherwise the refused ones would fail. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- who waits ---- */

void replicator_push_pending(pending_queue_t *queue, const pending_t *proposal)
{
    if (queue->head > 1024 && queue->head > queue->capacity / 2) {
        memmove(queue->items, queue->items + queue->head, queue->count * sizeof *queue->items);
        queue->head = 0;
    }
    queue->items =
        xgrow(queue->items, &queue->capacity, queue->head + queue->count + 1, sizeof *queue->items);
    queue->items[queue->head + queue->count++] = *proposal;
}

void replicator_settle(pending_queue_t *queue, uint64_t delivered)
{
    while (queue->count && queue->items[queue->head].index <= delivered) {
        queue->head++;
        queue->count--;
    }
    if (queue->count == 0) {
        queue->head = 0;
    }
}

static void tell_each_actor(msg_kind_t kind, const pending_t *items, size_t count,
                            msg_refusal_t refusal, outbox_t *out)
{
    for (actor_id_t to = ACTOR_NONE + 1; to < gateway_at(outbox_gateway_count(out)); to++) {
        uint64_t *req_ids = NULL;
        size_t found = 0;
        for (size_t i = 0; i < count; i++) {
            if (items[i].from == to) {
                req_ids = req_ids ? req_ids : xcalloc(count, sizeof *req_ids);
                req_ids[found++] = items[i].req_id;
            }
        }
        if (found) {
            msg_t *msg = msg_new(kind);
            refusal.req_ids = req_ids;
            refusal.count = found;
            msg->u.refusal = refusal;
            outbox_put(out, to, &msg);
        }
    }
}

void replicator_tell_fate(msg_kind_t kind, const pending_t *items, size_t count, api_error_t error,
                          outbox_t *out)
{
    tell_each_actor(kind, items, count, (msg_refusal_t){.error = error}, out);
}

void replicator_tell_lost(const pending_t *items, size_t count, outbox_t *out)
{
    tell_each_actor(MSG_REJECTED, items, count,
                    (msg_refusal_t){.error = API_NO_LEADER, .is_lost = true}, out);
}

void replicator_give_up(pending_queue_t *queue, outbox_t *out)
{
    if (queue->count) {
        replicator_tell_fate(MSG_OUTCOME_UNKNOWN, queue->items + queue->head, queue->count,
                             API_TIMEOUT_LEADER_FAIL, out);
    }
    queue->head = 0;
    queue->count = 0;
}

/* ---- what comes in ---- */

static void refuse_forward(const replicator_t *self, const batch_t *batch, api_error_t error,
                           outbox_t *out)
{
    peer_msg_t *answer = peer_msg_new(PEER_PROPOSE_REJ, self->open);
    answer->u.propose_reply = (peer_propose_reply_t){.id = batch->id, .error = error};
    replicator_say(batch->member, &answer, out);
}

static void note_refusal(refused_epoch_t *newest, refused_epoch_t refused)
{
    *newest = refused.epoch > newest->epoch ? refused : *newest;
}

void replicator_refuse(replicator_t *self, batch_t *batch, api_error_t error, outbox_t *out)
{
    if (batch->epoch) {
        note_refusal(replicator_refused_epoch(self, batch), (refused_epoch_t){batch->epoch, error});
    }
    if (batch->from == ACTOR_PEER) {
        refuse_forward(self, batch, error, out);
    } else {
        msg_t *msg = msg_new(MSG_REJECTED);
        msg->u.refusal.error = error;
        msg->u.refusal.count = batch->count;
        msg->u.refusal.req_ids = xcalloc(batch->count, sizeof(uint64_t));
        for (size_t i = 0; i < batch->count; i++) {
            msg->u.refusal.req_ids[i] = batch->items[i].req_id;
        }
        outbox_put(out, batch->from, &msg);
    }
    proposals_free(&batch->items, batch->count);
}

/* While writes are slowed, a batch waits at most this long, so that the small writes behind it do not time out. */
enum { PACED_WAIT_US = 1000000 };

static size_t bytes_of(const batch_t *batch)
{
    size_t bytes = 0;
    for (size_t i = 0; i < batch->count; i++) {
        bytes += bytes_len(batch->items[i].payload) + LIMIT_ENTRY_OVERHEAD_BYTES;
    }
    return bytes;
}

static void pace(replicator_t *self, size_t bytes)
{
    enum { BURST_US = 10000 }; /* makes up for timers that fire late */
    self->lagging.appended_bytes += bytes;
    if (self->lagging.bytes_per_s) {
        uint64_t *paced_us = &self->held.paced_us;
        uint64_t from_us =
            *paced_us + BURST_US > self->now_us ? *paced_us : self->now_us - BURST_US;
        *paced_us = earlier(from_us + bytes * 1000000 / self->lagging.bytes_per_s,
                            self->now_us + PACED_WAIT_US);
    }
}

static void append_batch(replicator_t *self, batch_t *batch, outbox_t *out)
{
    assert(self->lead != 0 && self->lead == self->fence);
    uint64_t before = raft_log_last_index(&self->log);
    uint64_t time_ms = replicator_next_time(self);
    pace(self, bytes_of(batch));
    for (size_t i = 0; i < batch->count; i++) {
        if (batch->items[i].type == ENTRY_CONFIGURATION) {
            replicator_submit_change(self, batch, &batch->items[i], out);
            continue;
        }
        entry_t entry = {.index = raft_log_last_index(&self->log) + 1,
                         .term = self->lead,
                         .type = ENTRY_NORMAL,
                         .time_ms = time_ms,
                         .payload = batch->items[i].payload};
        replicator_append(self, &entry);
        if (batch->from != ACTOR_PEER) {
            pending_t proposal = {
                .index = entry.index, .req_id = batch->items[i].req_id, .from = batch->from};
            replicator_push_pending(&self->pending, &proposal);
        }
    }
    if (batch->from == ACTOR_PEER && raft_log_last_index(&self->log) > before) {
        replicator_taken(self, batch);
    }
    proposals_free(&batch->items, batch->count);
}

/* Its gateway did not know yet that a term had ended with open proposals, which may have to be sent again first. */
static bool may_overtake(const replicator_t *self, const batch_t *batch)
{
    return batch->known_term != 0 && batch->known_term <= self->outcomes.kept_term;
}

static void dispatch(replicator_t *self, batch_t *batch, outbox_t *out)
{
    if (may_overtake(self, batch) || (self->lead && replicator_awaits_time(self))) {
        replicator_refuse(self, batch, API_NO_LEADER, out); /* they are proposed again */
        return;
    }
    if (self->lead) {
        append_batch(self, batch, out);
    } else if (self->leader && batch->from != ACTOR_PEER &&
               !replicator_lacks_space_to_forward(self, batch->from)) {
        replicator_forward(self, batch, out);
    } else {
        replicator_refuse(self, batch, API_NO_LEADER, out);
    }
}

/* ---- held proposals ----
 *
 * A leader that has too many unapplied entries, or slows writes for a follower, holds proposals instead of refusing
 * them, which keeps them in order. The gateways' windows then close, so the queue rarely overflows. */

static bool must_hold_all(const replicator_t *self)
{
    return (replicator_is_handing_over(self) && !self->handover.is_settling) ||
           self->is_leader_handing_over || self->pause_round != 0 ||
           replicator_lacks_space_to_lead(self) ||
           (self->lead && self->commit > self->applied + LIMIT_APPLY_BACKLOG);
}

static uint64_t paced_until_us(const replicator_t *self, uint64_t held_us)
{
    return self->lagging.bytes_per_s ? earlier(self->held.paced_us, held_us + PACED_WAIT_US) : 0;
}

static bool must_hold(const replicator_t *self, uint64_t held_us)
{
    return must_hold_all(self) ||
           (self->lead && (self->unapplied_bytes > replicator_cluster_share(self) ||
                           self->now_us < paced_until_us(self, held_us)));
}

uint64_t replicator_held_due_us(const replicator_t *self)
{
    uint64_t due_us = self->held.count ? paced_until_us(self, self->held.items[0].held_us) : 0;
    return due_us > self->now_us ? due_us : DEADLINE_NONE;
}

/* A small batch need not wait for large ones. It never overtakes one from its own sender: a client's writes stay in
 * order, and PROPOSE_ACK covers all earlier forwards. */
static bool is_express(const replicator_t *self, const batch_t *batch)
{
    const held_batches_t *held = &self->held;
    size_t bytes_max =
        memory_fraction(self->cfg.memory, SHARE_EXPRESS_PROPOSALS, MEMORY_LIGHT_BYTES);
    if (must_hold_all(self) || held->express_bytes + bytes_of(batch) > bytes_max) {
        return false;
    }
    for (size_t i = 0; i < held->count; i++) {
        if (held->items[i].from == batch->from && held->items[i].member == batch->member) {
            return false;
        }
    }
    return true;
}

void replicator_hold(replicator_t *self, batch_t *batch, outbox_t *out)
{
    held_batches_t *held = &self->held;
    size_t bytes = bytes_of(batch);
    size_t shares = bytes <= MEMORY_LIGHT_BYTES ? 2 : 1;
    if (held->count >= LIMIT_HELD_BATCHES || held->bytes >= shares * replicator_own_share(self)) {
        replicator_refuse(self, batch, API_TOO_MANY_REQUESTS, out);
        return;
    }
    held->items = xgrow(held->items, &held->capacity, held->count + 1, sizeof *held->items);
    batch->held_us = self->now_us;
    held->items[held->count++] = *batch;
    held->bytes += bytes;
}

void replicator_submit(replicator_t *self, batch_t *batch, outbox_t *out)
{
    replicator_release_held(self, out);
    const refused_epoch_t *refused = batch->epoch ? replicator_refused_epoch(self, batch) : NULL;
    if (refused && batch->epoch <= refused->epoch) {
        replicator_refuse(self, batch, refused->error, out);
    } else if (!must_hold(self, self->now_us)) {
        self->held.express_bytes = 0;
        dispatch(self, batch, out);
    } else if (is_express(self, batch)) {
        self->held.express_bytes += bytes_of(batch);
        dispatch(self, batch, out);
    } else {
        replicator_hold(self, batch, out);
    }
}

void replicator_release_held(replicator_t *self, outbox_t *out)
{
    held_batches_t *held = &self->held;
    size_t released = 0;
    while (released < held->count && !must_hold(self, held->items[released].held_us)) {
        batch_t *batch = &held->items[released++];
        held->bytes -= bytes_of(batch);
        dispatch(self, batch, out);
    }
    if (released) {
        held->express_bytes = 0;
        held->count -= released;
        memmove(held->items, held->items + released, held->count * sizeof *held->items);
    }
}

typedef bool batch_test_t(const batch_t *batch, uint64_t epoch);

static void refuse_held(replicator_t *self, batch_test_t *is_refused, refused_epoch_t refused,
                        outbox_t *out)
{
    held_batches_t *held = &self->held;
    size_t kept = 0;
    for (size_t i = 0; i < held->count; i++) {
        batch_t *batch = &held->items[i];
        if (is_refused(batch, refused.epoch)) {
            held->bytes -= bytes_of(batch);
            replicator_refuse(self, batch, refused.error, out);
        } else {
            held->items[kept++] = *batch;
        }
    }
    held->count = kept;
}

static bool is_forward(const batch_t *batch, uint64_t epoch)
{
    (void)epoch;
    return batch->from == ACTOR_PEER;
}

void replicator_refuse_held_forwards(replicator_t *self, outbox_t *out)
{
    refuse_held(self, is_forward, (refused_epoch_t){.error = API_NO_LEADER}, out);
}

static bool is_own_in_epoch(const batch_t *batch, uint64_t epoch)
{
    return batch->from != ACTOR_PEER && batch->epoch && batch->epoch <= epoch;
}

void replicator_refuse_epoch(replicator_t *self, refused_epoch_t refused, outbox_t *out)
{
    note_refusal(&self->refused, refused);
    refuse_held(self, is_own_in_epoch, refused, out);
}

/* A proposal that names a term, such as a lease expiry, is the leader's own. It is never held, because another member
 * may lead by then, and it has room above the limit that stops clients' writes. */
void replicator_on_propose(replicator_t *self, msg_t *msg, outbox_t *out)
{
    msg_propose_t *propose = &msg->u.propose;
    batch_t batch = {.from = msg->from,
                     .items = propose->items,
                     .count = propose->count,
                     .epoch = propose->epoch,
                     .known_term = propose->known_term};
    propose->items = NULL;
    if (!propose->expect_term) {
        replicator_submit(self, &batch, out);
    } else if (propose->expect_term != self->lead || replicator_is_handing_over(self)) {
        replicator_refuse(self, &batch, API_NOT_LEADER, out);
    } else if (self->unapplied_bytes > 2 * (size_t)LIMIT_INFLIGHT_BYTES) {
        replicator_refuse(self, &batch, API_TOO_MANY_REQUESTS, out);
    } else {
        dispatch(self, &batch, out);
    }
}
