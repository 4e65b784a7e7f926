/* Lease checkpoints. The leader records a lease's remaining TTL in the log, and the next leader starts from that value
 * instead of the full TTL. Every leader honors and clears checkpoints; its mode only decides which new ones it records
 * (checkpoint_policy.h).
 *
 * A checkpoint must never make a lease expire early:
 * 1. A keepalive is answered only after an entry that clears the lease's checkpoint is applied, and so committed. This
 *    includes a checkpoint that is still in flight.
 * 2. A new leader uses checkpoints only after it has applied all entries of earlier terms, because one of them may
 *    clear a checkpoint. A read index proves that (Raft dissertation, 6.4). Until then every lease has its full TTL.
 * 3. An entry carries the index that the leader had applied, and does not affect leases that were granted later. So a
 *    lease never inherits the checkpoint of a revoked lease with the same ID.
 * 4. Entries are proposed for one term only, and one at a time. After rule 2, the next checkpoint entry that is applied
 *    is therefore the one in flight.
 * 5. A forced cluster may have lost clears, so its first leader ignores and clears the checkpoints that it finds.
 *
 * Checkpoints are recorded in rounds, each of which visits all leases. */
#include <stdlib.h>

#include "actors/lease/lease_private.h"
#include "base/buf.h"
#include "base/containers/hash.h"
#include "base/min_max.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "base/time/time_units.h"

enum {
    SLOTS_PER_TURN = 16384, /* keepalives wait while a round scans the table */
    SCAN_PAUSE_US = 1000,
    RETRY_US = 100000,
};

/* The TTL that the next leader would give the lease. */
static int64_t recorded_ttl_s(const lease_entry_t *entry)
{
    return entry->remaining_s && !entry->is_stale ? entry->remaining_s : entry->ttl_s;
}

/* ---- using checkpoints ---- */

void lease_set_checkpoint(lease_t *self, int64_t id, int64_t remaining_s)
{
    lease_entry_t *entry = lease_table_find(&self->table, id);
    if (entry) {
        entry->remaining_s = remaining_s;
        entry->is_stale = remaining_s != 0 && self->cfg.may_lack_clears; /* rule 5 */
        self->has_checkpoints |= remaining_s != 0;
        self->has_long_leases |= checkpoint_policy_is_long(entry->ttl_s);
    }
}

uint64_t lease_resumed_deadline(const lease_t *self, const lease_entry_t *entry, uint64_t now_us)
{
    int64_t ttl_s =
        self->checkpoints.has_caught_up ? recorded_ttl_s(entry) : entry->ttl_s; /* rule 2 */
    return now_us + (uint64_t)ttl_s * US_PER_S + self->cfg.election_timeout_us;
}

void lease_catch_up(lease_t *self, uint64_t now_us)
{
    if (self->checkpoints.has_caught_up) {
        return;
    }
    self->checkpoints.has_caught_up = true;
    self->checkpoints.caught_up_us = now_us;
    self->cfg.may_lack_clears = false; /* later checkpoints are the forced cluster's own */
    if (!self->has_checkpoints) {
        return;
    }
    /* Leases that get the same deadline expire in the order in which they are moved. */
    lease_entry_t **sorted = lease_table_sorted(&self->table);
    for (size_t i = 0; i < self->table.heap.count; i++) {
        lease_entry_t *entry = sorted[i];
        if (entry->expiring) {
            continue;
        }
        uint64_t deadline_us = lease_resumed_deadline(self, entry, now_us);
        if (deadline_us < entry->deadline_us) {
            entry->has_grace = true;
            lease_table_move(&self->table, entry, deadline_us);
        }
    }
    free(sorted);
}

bool lease_needs_clearing(const lease_t *self, const lease_entry_t *entry)
{
    bool is_in_flight = entry->proposal && entry->proposal == self->checkpoints.in_flight;
    return entry->remaining_s || is_in_flight;
}

/* ---- rounds ---- */

static bool has_rounds(const lease_t *self)
{
    return self->cfg.checkpoints == CHECKPOINT_ALL ||
           (self->cfg.checkpoints == CHECKPOINT_LONG &&
            (self->has_long_leases || self->has_checkpoints));
}

/* A leader without rounds needs one read index too, for rule 2. */
static uint64_t round_due_us(const lease_t *self)
{
    const checkpoints_t *state = &self->checkpoints;
    bool may_shorten = self->has_checkpoints || self->deadlines.count;
    bool is_wanted = has_rounds(self) || (may_shorten && !state->has_caught_up);
    bool is_busy = state->is_confirming || state->slots_left;
    return is_wanted && !is_busy && self->table.heap.count ? state->next_round_us : DEADLINE_NONE;
}

/* This internal request takes the same path as a client's. When it completes, this member has caught up and knows the
 * cluster's current feature level. */
static void request_read_index(lease_t *self, uint64_t now_us, outbox_t *out)
{
    self->checkpoints.is_confirming = true;
    self->checkpoints.next_round_us = now_us + RETRY_US;
    question_t question = {.from = ACTOR_LEASE, .op = LEASE_OP_TIME_TO_LIVE};
    lease_queue(self, &self->asked, &question, out);
}

static void schedule_round(lease_t *self, uint64_t now_us)
{
    uint64_t tenure_us = now_us - self->checkpoints.caught_up_us;
    self->checkpoints.next_round_us =
        now_us + checkpoint_policy_interval_us(self->cfg.checkpoints, tenure_us);
}

/* The starting position varies, so that short-lived leaders do not all stop before the same leases. */
void lease_begin_round(lease_t *self, uint64_t now_us)
{
    checkpoints_t *state = &self->checkpoints;
    state->is_confirming = false;
    schedule_round(self, now_us);
    if (has_rounds(self) && self->level >= LEVEL_CHECKPOINTS && !self->keeps_leases) {
        state->round_us = now_us;
        state->slot = (size_t)(hash_u64(self->term) >> 32);
        state->slots_left = self->table.by_id.slot_count;
    }
}

/* Rounded up, and at least 1 because 0 means "no checkpoint". The extra election timeout is left out, since the next
 * leader adds its own. */
static int64_t remaining_ttl_s(const lease_t *self, const lease_entry_t *entry, uint64_t now_us)
{
    uint64_t end_us = entry->deadline_us - (entry->has_grace ? self->cfg.election_timeout_us : 0);
    return end_us > now_us ? (int64_t)((end_us - now_us + US_PER_S - 1) / US_PER_S) : 1;
}

/* ---- proposals ---- */

static void add_lease(buf_t *request, int64_t id, int64_t remaining_s)
{
    buf_t lease = {0};
    buf_field_u64(&lease, PB_LEASE_CHECKPOINT_ID, (uint64_t)id);
    buf_field_u64(&lease, PB_LEASE_CHECKPOINT_REMAINING_TTL, (uint64_t)remaining_s);
    buf_field_bytes(request, OP_CHECKPOINT_LEASE, buf_slice(&lease));
    buf_deinit(&lease);
}

static void add_clears(lease_t *self, buf_t *request)
{
    self->checkpoints.clears_in_flight = earlier(self->clearing.count, LIMIT_CHECKPOINTS_PER_ENTRY);
    for (size_t i = 0; i < self->checkpoints.clears_in_flight; i++) {
        add_lease(request, self->clearing.items[i].id, 0);
    }
}

/* Continues the round. If the table has changed meanwhile, a lease may be missed until the next round. The order of
 * the slots depends on the hash key. That is harmless: only the leader chooses, and all members apply its entry. */
static void add_checkpoints(lease_t *self, buf_t *request, uint64_t proposal, uint64_t now_us)
{
    checkpoints_t *state = &self->checkpoints;
    uint64_t count = 0;
    checkpoint_facts_t facts = {
        .tenure_s = (int64_t)((state->round_us - state->caught_up_us) / US_PER_S),
        .undisturbed_s = (int64_t)((now_us - self->refreshed_us) / US_PER_S),
        .is_out_of_space = self->is_out_of_space};
    size_t stop = state->slots_left - earlier(state->slots_left, SLOTS_PER_TURN);
    for (; state->slots_left > stop && count < LIMIT_CHECKPOINTS_PER_ENTRY; state->slots_left--) {
        lease_entry_t *entry =
            self->table.by_id.slots[state->slot++ % self->table.by_id.slot_count].item;
        if (!entry || entry->expiring) {
            continue;
        }
        facts.ttl_s = entry->ttl_s;
        facts.recorded_s = recorded_ttl_s(entry);
        facts.remaining_s = remaining_ttl_s(self, entry, now_us);
        int64_t remaining_s = checkpoint_policy_decide(self->cfg.checkpoints, &facts);
        if (remaining_s || entry->is_stale) {
            add_lease(request, entry->id, remaining_s);
            entry->proposal = proposal;
            count++;
        }
    }
    state->next_record_us =
        now_us + larger(count * US_PER_S / LIMIT_CHECKPOINTS_PER_SECOND, SCAN_PAUSE_US);
    schedule_round(self, now_us);
}

static void send_proposal(lease_t *self, buf_t *request, outbox_t *out)
{
    buf_t entry = {0};
    buf_field_u64(request, OP_CHECKPOINT_AS_OF, self->applied_index);
    buf_field_bytes(&entry, OP_LEASE_CHECKPOINT, buf_slice(request));
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = (msg_propose_t){
        .items = xcalloc(1, sizeof(proposal_t)), .count = 1, .expect_term = self->term};
    msg->u.propose.items[0].req_id = self->checkpoints.in_flight;
    msg->u.propose.items[0].payload = buf_bytes(&entry);
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    buf_deinit(&entry);
}

/* Clients wait for clears, so those go first and have no rate limit. */
static void propose(lease_t *self, uint64_t now_us, outbox_t *out)
{
    if (!outbox_room(out, ACTOR_REPLICATOR)) {
        self->checkpoints.retry_us = now_us + RETRY_US;
        return;
    }
    buf_t request = {0};
    uint64_t proposal = ++self->last_proposal;
    if (self->clearing.count) {
        add_clears(self, &request);
    } else {
        add_checkpoints(self, &request, proposal, now_us);
    }
    if (request.len) {
        self->checkpoints.in_flight = proposal;
        send_proposal(self, &request, out);
    }
    buf_deinit(&request);
}

static uint64_t proposal_due_us(const lease_t *self)
{
    const checkpoints_t *state = &self->checkpoints;
    if (state->in_flight || (self->clearing.count == 0 && state->slots_left == 0)) {
        return DEADLINE_NONE;
    }
    return larger(state->retry_us, self->clearing.count ? 0 : state->next_record_us);
}

/* The keepalives are processed again, so that their TTLs count from the answer. */
void lease_on_checkpoints_applied(lease_t *self, uint64_t now_us, outbox_t *out)
{
    size_t count = self->checkpoints.clears_in_flight;
    question_t *cleared = xmemdup(self->clearing.items, count * sizeof *cleared);
    questions_drop_first(&self->clearing, count);
    self->checkpoints.clears_in_flight = 0;
    self->checkpoints.in_flight = 0;
    for (size_t i = 0; i < count; i++) {
        lease_answer_now(self, &cleared[i], now_us, out);
    }
    free(cleared);
}

/* A rejected entry is not in the log. An unknown outcome needs no handling, because it ends the term. */
void lease_on_rejected(lease_t *self, const msg_refusal_t *refusal, uint64_t now_us)
{
    checkpoints_t *state = &self->checkpoints;
    if (state->in_flight && refusal->count == 1 && refusal->req_ids[0] == state->in_flight) {
        state->in_flight = 0;
        state->clears_in_flight = 0;
        state->retry_us = now_us + RETRY_US;
    }
}

void lease_run_checkpoints(lease_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->term == 0 || self->suspended) {
        return;
    }
    if (now_us >= round_due_us(self)) {
        request_read_index(self, now_us, out);
    }
    if (now_us >= proposal_due_us(self)) {
        propose(self, now_us, out);
    }
}

uint64_t lease_checkpoints_deadline(const lease_t *self)
{
    if (self->term == 0 || self->suspended) {
        return DEADLINE_NONE;
    }
    return earlier(round_due_us(self), proposal_due_us(self));
}
