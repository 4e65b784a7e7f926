/* Invariants:
 * 1. Only a leader proposes an expiry, and only for its own term.
 * 2. A lease never ends before its TTL has passed since the grant or the last keepalive answered. For a
 *    lease with a fixed deadline, the quorum's clocks decide that, and keepalives do not count (lease_deadlines.c).
 * 3. A question is answered only when everything its asker has seen applied has come in here too:
 *    grants and questions travel different ways, as with watches.
 * 4. A keepalive of a lease that is being revoked waits for the outcome.
 * 5. After a pause longer than an election timeout, in which others may have been elected and have kept
 *    leases alive, nothing counts as expired until a read index, asked for after the pause, has confirmed the
 *    leadership: leases then have their full time again, or the time of their checkpoint.
 * 6. A keepalive is answered only when the log has no checkpoint that predates it (lease_checkpoints.c).
 * 7. A lease does not expire while a keepalive that came in time waits for the applier.
 * 8. A conflict or an unfinished restore counts as a pause, because the gateways accept no keepalives meanwhile.
 * 9. No lease expires during a live move from etcd, and all have their full time when it finishes. */
#include <assert.h>
#include <stdlib.h>

#include "actors/lease/lease_private.h"
#include "base/buf.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

enum {
    EXPIRY_CHECK_US = 20000, /* leases that expire within this time share a proposal */
    /* The time before a term's first check for expired leases, and between two attempts to end a suspension. */
    EXPIRY_INTERVAL_US = 500000,
    /* The next batch of expiries waits until the previous one is applied, so clients' writes queue behind at most one
     * batch. Larger batches delay those writes, and smaller ones spend more time waiting for the disks. */
    EXPIRY_BATCH_MAX = 250,
    /* The longest wait for the previous batch, which may have been lost. Even then, 1,000 leases expire per second. */
    EXPIRY_BATCH_WAIT_US = 250000,
    REPROPOSE_US = 5000000, /* a revoke that was not applied by then is proposed again */
};

lease_t *lease_new(const lease_cfg_t *cfg, metrics_t *metrics)
{
    assert(cfg->election_timeout_us > 0 && cfg->request_timeout_us > 0);
    lease_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->metrics = metrics;
    self->first_forward = peer_first_id(cfg->first_forward);
    return self;
}

static void lease_destroy(void **self_p)
{
    lease_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        lease_table_deinit(&self->table);
        questions_deinit(&self->asked);
        questions_deinit(&self->confirming);
        questions_deinit(&self->applying);
        questions_deinit(&self->waiting);
        questions_deinit(&self->clearing);
        free(self->forwards);
        free(self->listed);
        lease_reports_deinit(self);
        free(self);
    }
}

static uint64_t end_of(int64_t ttl_s, uint64_t now_us)
{
    return now_us +
           (uint64_t)ttl_s * 1000000u; /* TTLs are at most 9e9 s: no overflow for 292,000 years */
}

static bool is_overdue(const lease_t *self, const lease_entry_t *entry, uint64_t now_us)
{
    return entry->deadline_us <= now_us && !self->keeps_leases;
}

/* ---- what the log says ---- */

static void on_revoked(lease_t *self, int64_t id, outbox_t *out)
{
    lease_entry_t *entry = lease_table_find(&self->table, id);
    if (entry) {
        if (entry->expiring) {
            metrics_add(self->metrics, METRIC_LEASES_EXPIRED, 1);
        }
        if (entry->expiring && id == self->last_expiring_id && !self->suspended) {
            self->next_expiry_us = earlier(self->next_expiry_us, self->next_batch_us);
        }
        lease_forget_deadline(self, entry, out);
        lease_table_remove(&self->table, entry);
        lease_release_waiting(self, id, out);
    }
}

/* A list of all leases begins or has ended: what is not in it is gone (the store was replaced by another
 * member's). Who is in it keeps his deadline. */
static void begin_list(lease_t *self)
{
    self->listing = true;
    for (size_t i = 0; i < self->table.heap.count; i++) {
        lease_table_at(&self->table, i)->unlisted = true;
    }
}

static void end_list(lease_t *self, outbox_t *out)
{
    int64_t *gone = xcalloc(self->table.heap.count, sizeof *gone);
    size_t count = 0;
    for (size_t i = 0; self->listing && i < self->table.heap.count; i++) {
        if (lease_table_at(&self->table, i)->unlisted) {
            gone[count++] = lease_table_at(&self->table, i)->id;
        }
    }
    for (size_t i = 0; i < count; i++) {
        on_revoked(self, gone[i], out);
    }
    free(gone);
    self->listing = false;
    lease_recheck_deadlines(self);
}

static void on_granted(lease_t *self, const lease_change_t *change, uint64_t now_us, outbox_t *out)
{
    lease_entry_t *entry = lease_table_find(&self->table, change->id);
    if (entry && (entry->ttl_s != change->ttl_s || entry->fixed_ms != change->fixed_ms)) {
        on_revoked(self, change->id, out); /* another one, by the same id */
        entry = NULL;
    }
    if (entry) {
        entry->unlisted = false;
    } else {
        entry =
            lease_table_add(&self->table, change->id, change->ttl_s, end_of(change->ttl_s, now_us));
        entry->fixed_ms = change->fixed_ms;
        self->deadlines.count += change->fixed_ms != 0;
    }
    lease_set_checkpoint(self, change->id, change->remaining_s);
}

/* Their full time again, or that of their checkpoints; what ended first before ends first again among equal TTLs. */
static void refresh(lease_t *self, bool also_expiring, uint64_t now_us)
{
    lease_entry_t **sorted = lease_table_sorted(&self->table);
    for (size_t i = 0; i < self->table.heap.count; i++) {
        uint64_t deadline_us = lease_resumed_deadline(self, sorted[i], now_us);
        if (also_expiring || (!sorted[i]->expiring && deadline_us >= sorted[i]->deadline_us)) {
            sorted[i]->expiring = false;
            sorted[i]->has_grace = true;
            lease_table_move(&self->table, sorted[i], deadline_us);
        }
    }
    free(sorted);
    self->refreshed_us = now_us;
    lease_recheck_deadlines(self);
}

static void on_lease_applied(lease_t *self, const msg_lease_applied_t *applied, uint64_t now_us,
                             outbox_t *out)
{
    if (applied->is_first) {
        begin_list(self);
    }
    for (size_t i = 0; i < applied->count; i++) {
        const lease_change_t *change = &applied->items[i];
        switch (change->type) {
        case LEASE_GRANTED: on_granted(self, change, now_us, out); break;
        case LEASE_REVOKED: on_revoked(self, change->id, out); break;
        case LEASE_CHECKPOINTED: lease_set_checkpoint(self, change->id, change->remaining_s); break;
        case LEASE_CHECKPOINTS_END: lease_on_checkpoints_applied(self, now_us, out); break;
        case LEASE_REVOKE_FAILED: break;
        }
    }
    if (self->keeps_leases && !applied->keeps_leases) {
        refresh(self, false, now_us);
    }
    self->keeps_leases = applied->keeps_leases;
    self->changes_index = applied->index;
    self->has_new_changes = true;
}

/* ---- leadership ---- */

/* A revocation proposed in an earlier term is either below this term's first entry, and then applied before
 * any question of this term is answered, or it is lost. */
static void on_role(lease_t *self, const msg_role_t *role, uint64_t now_us, outbox_t *out)
{
    if (role->term != self->role.term || role->leader != self->role.leader) {
        lease_return_forwards(self, out);
    }
    self->role = *role;
    uint64_t term = role->role == ROLE_LEADER ? role->term : 0;
    if (term == self->term) {
        return;
    }
    lease_fail_questions(self, out);
    self->term = term;
    self->checkpoints = (checkpoints_t){0};
    self->suspended = term && self->is_in_conflict;
    if (term) {
        refresh(self, true, now_us);
        self->next_expiry_us = now_us + EXPIRY_INTERVAL_US;
    }
}

/* ---- pauses ---- */

/* A pause may have begun right after the last step, so the sleep since then has to count as part of it. Short sleeps
 * limit that error to a tenth of an election timeout, which is also the default interval between heartbeats. */
static uint64_t look_interval_us(const lease_t *self)
{
    return self->cfg.election_timeout_us / 10;
}

static bool minds_pauses(const lease_t *self)
{
    return self->term && (self->table.heap.count || self->asked.count || self->confirming.count ||
                          self->applying.count || self->suspended);
}

static void suspend(lease_t *self, uint64_t now_us, outbox_t *out)
{
    lease_fail_questions(self, out);
    self->suspended = true;
    self->suspended_after = self->last_read;
    self->next_expiry_us = now_us; /* ask at once */
}

static void mind_pause(lease_t *self, uint64_t now_us, outbox_t *out)
{
    if (!minds_pauses(self) || now_us - self->last_step_us <= self->cfg.election_timeout_us) {
        return;
    }
    outbox_log(
        out, LEVEL_WARN, "lease processing was paused for longer than an election timeout",
        LOG_FIELDS(log_u64("pause-us", now_us - self->last_step_us), log_u64("term", self->term)));
    suspend(self, now_us, out);
}

static void on_conflict(lease_t *self, const msg_conflict_t *conflict, uint64_t now_us,
                        outbox_t *out)
{
    self->is_in_conflict = conflict->own != CONFLICT_NONE || conflict->is_restoring;
    if (self->term) {
        suspend(self, now_us, out);
    }
}

/* In doubt, the replicator is asked now and then until it confirms, or a ROLE comes. */
static bool looks_again(lease_t *self, uint64_t now_us)
{
    if (!self->suspended || now_us < self->next_expiry_us) {
        return false;
    }
    self->next_expiry_us = now_us + EXPIRY_INTERVAL_US;
    return true;
}

/* A revocation on its way may still be applied: such a lease doesn't live again. */
void lease_resume(lease_t *self, uint64_t now_us)
{
    self->suspended = false;
    refresh(self, false, now_us);
    self->next_expiry_us = now_us + EXPIRY_INTERVAL_US;
}

/* ---- expiry ---- */

static bytes_t *encode_revoke(int64_t id)
{
    buf_t body = {0};
    buf_t entry = {0};
    buf_field_u64(&body, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)id);
    buf_field_bytes(&entry, PB_INTERNAL_RAFT_REQUEST_LEASE_REVOKE, buf_slice(&body));
    bytes_t *payload = buf_bytes(&entry);
    buf_deinit(&body);
    buf_deinit(&entry);
    return payload;
}

/* Proposed with the term: refused unless this member still leads it (etcd issue 15247). */
static void propose_expired(lease_t *self, uint64_t now_us, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg_propose_t *propose = &msg->u.propose;
    propose->expect_term = self->term;
    propose->items = xcalloc(EXPIRY_BATCH_MAX, sizeof *propose->items);
    lease_entry_t *first = NULL;
    while (propose->count < EXPIRY_BATCH_MAX && (first = lease_table_first(&self->table)) &&
           first->deadline_us <= now_us) {
        propose->items[propose->count++].payload = encode_revoke(first->id);
        first->expiring = true;
        self->last_expiring_id = first->id;
        lease_table_move(&self->table, first, now_us + REPROPOSE_US);
    }
    if (propose->count) {
        self->next_expiry_us = now_us + EXPIRY_BATCH_WAIT_US;
        self->next_batch_us = now_us + (propose->count < EXPIRY_BATCH_MAX ? EXPIRY_CHECK_US : 0);
        outbox_put(out, ACTOR_REPLICATOR, &msg);
    }
    msg_free(&msg);
}

static void renew_for_waiting(lease_t *self, const questions_t *queue, uint64_t now_us)
{
    for (size_t i = 0; i < queue->count; i++) {
        if (queue->items[i].is_on_time) {
            (void)lease_renew(self, &queue->items[i], now_us);
        }
    }
}

static void expire(lease_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->term == 0 || self->suspended || now_us < self->next_expiry_us) {
        return;
    }
    self->next_expiry_us = now_us + EXPIRY_CHECK_US;
    const lease_entry_t *first = lease_table_first(&self->table);
    if (first && is_overdue(self, first, now_us) && outbox_room(out, ACTOR_REPLICATOR)) {
        renew_for_waiting(self, &self->applying, now_us); /* invariant 7 */
        renew_for_waiting(self, &self->clearing, now_us);
        propose_expired(self, now_us, out);
    }
}

/* ---- answers ---- */

lease_entry_t *lease_renew(lease_t *self, const question_t *question, uint64_t now_us)
{
    lease_entry_t *entry = lease_table_find(&self->table, question->id);
    if (!entry || entry->expiring || entry->fixed_ms ||
        (is_overdue(self, entry, now_us) && !question->is_on_time)) {
        return NULL;
    }
    lease_table_move(&self->table, entry, end_of(entry->ttl_s, now_us));
    entry->has_grace = false;
    return entry;
}

/* In whole seconds, rounded down. */
static int64_t time_left_s(const lease_t *self, const lease_entry_t *entry, uint64_t now_us)
{
    if (self->keeps_leases) {
        return entry->ttl_s;
    }
    bool is_over = entry->expiring || entry->deadline_us <= now_us;
    return is_over ? 0 : (int64_t)((entry->deadline_us - now_us) / 1000000u);
}

static void time_to_live(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out)
{
    bool may_be_overdue =
        self->deadlines.overdue_count || (self->suspended && self->deadlines.count);
    if (question->id == LEASE_OVERDUE && may_be_overdue && !self->keeps_leases) {
        questions_push(&self->waiting, question);
        return;
    }
    msg_lease_answer_t fields = {.ttl_s = -1};
    const lease_entry_t *entry = lease_table_find(&self->table, question->id);
    if (entry) {
        fields.granted_ttl_s = entry->ttl_s;
        fields.ttl_s = time_left_s(self, entry, now_us);
    }
    lease_answer(self, question, fields, out);
}

/* A keepalive of a fixed lease reports the time left. In the last second it waits, because 0 means that it is gone. */
void lease_keep_alive(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out)
{
    lease_entry_t *entry = lease_table_find(&self->table, question->id);
    if (!entry) {
        lease_answer(self, question, (msg_lease_answer_t){0}, out);
    } else if (entry->fixed_ms && time_left_s(self, entry, now_us) > 0) {
        time_to_live(self, question, now_us, out);
    } else if (!lease_renew(self, question, now_us)) {
        questions_push(&self->waiting, question);
    } else if (lease_needs_clearing(self, entry)) {
        questions_push(&self->clearing, question);
    } else {
        metrics_add(self->metrics, METRIC_LEASES_RENEWED, 1);
        lease_answer(self, question,
                     (msg_lease_answer_t){.ttl_s = entry->ttl_s, .granted_ttl_s = entry->ttl_s},
                     out);
    }
}

/* Keepalives wait while this sorts, so list requests that arrive together share one sort. */
static void list(lease_t *self, const question_t *question, outbox_t *out)
{
    size_t count = self->table.heap.count;
    if (!self->listed) {
        self->listed = xcalloc(count + 1, sizeof *self->listed);
        lease_entry_t **sorted = lease_table_sorted(&self->table);
        for (size_t i = 0; i < count; i++) {
            self->listed[i] = sorted[i]->id;
        }
        free(sorted);
    }
    int64_t *ids = xmemdup(self->listed, (count + 1) * sizeof *ids);
    lease_answer(self, question, (msg_lease_answer_t){.ids = ids, .id_count = count}, out);
}

void lease_answer_now(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out)
{
    if (question->op != LEASE_OP_LIST) {
        lease_catch_up(self, now_us);
        lease_enforce_deadlines(self, now_us);
    }
    if (question->from == ACTOR_LEASE) {
        lease_begin_round(self, now_us);
        return;
    }
    switch (question->op) {
    case LEASE_OP_KEEPALIVE: lease_keep_alive(self, question, now_us, out); break;
    case LEASE_OP_TIME_TO_LIVE: time_to_live(self, question, now_us, out); break;
    case LEASE_OP_LIST: list(self, question, out); break;
    default: assert(!"an unknown lease operation");
    }
}

void lease_answer(lease_t *self, const question_t *question, msg_lease_answer_t answer,
                  outbox_t *out)
{
    if (question->from == ACTOR_LEASE) { /* it has failed, and will be asked again */
        self->checkpoints.is_confirming = false;
        return;
    }
    if (question->from == ACTOR_PEER) {
        lease_reply(self, question, &answer, out);
        return;
    }
    msg_t *msg = msg_new(MSG_LEASE_ANSWER);
    answer.req_id = question->req_id;
    answer.op = question->op;
    answer.id = question->id;
    msg->u.lease_answer = answer;
    outbox_put(out, question->from, &msg);
}

/* ---- the core ---- */

static void on_applied(lease_t *self, uint64_t index, uint64_t level, uint64_t now_us,
                       outbox_t *out)
{
    self->applied_index = index;
    self->changes_index = index;
    self->has_new_changes = true;
    self->level = level;
    lease_release_applied(self, now_us, out);
}

static void handle(lease_t *self, msg_t *msg, uint64_t now_us, outbox_t *out)
{
    switch (msg->kind) {
    case MSG_LEASE_APPLIED: on_lease_applied(self, &msg->u.lease_applied, now_us, out); break;
    case MSG_ROLE: on_role(self, &msg->u.role, now_us, out); break;
    case MSG_CONFLICT: on_conflict(self, &msg->u.conflict, now_us, out); break;
    case MSG_LEASE_ASK: lease_on_ask(self, msg, now_us, out); break;
    case MSG_REPORT: lease_on_report(self, &msg->u.report); break;
    case MSG_REPORTS_ASK: lease_on_reports_ask(self, msg, now_us); break;
    case MSG_PEER: lease_on_peer(self, &msg->u.peer, out); break;
    case MSG_READ_AT: lease_on_read_at(self, &msg->u.read, now_us, out); break;
    case MSG_READ_FAIL: lease_on_read_fail(self, &msg->u.read, out); break;
    case MSG_REJECTED: lease_on_rejected(self, &msg->u.refusal, now_us); break;
    case MSG_OUTCOME_UNKNOWN: break; /* the lease stays due; REPROPOSE_US brings it up again */
    case MSG_APPLIED:
        self->is_awaiting = false;
        self->is_out_of_space = msg->u.applied.alarms & alarm_bit(ALARM_NOSPACE);
        on_applied(self, msg->u.applied.index, msg->u.applied.level, now_us, out);
        break;
    case MSG_RESTORED:
        end_list(self, out);
        on_applied(self, msg->u.restored.index, msg->u.restored.level, now_us, out);
        break;
    case MSG_STOP: outbox_stopped(out); break;
    default: assert(!"a message that the wiring table does not send to lease");
    }
}

static void lease_step(void *context, const step_in_t *in, outbox_t *out)
{
    lease_t *self = context;
    if (!in->msg || in->msg->kind != MSG_LEASE_ASK) { /* anything else may change the table */
        free(self->listed);
        self->listed = NULL;
    }
    mind_pause(self, in->now_us, out);
    if (in->msg) {
        handle(self, in->msg, in->now_us, out);
    } else {
        lease_release_early(self, in->now_us, out);
        expire(self, in->now_us, out);
        lease_run_checkpoints(self, in->now_us, out);
        lease_mind_forwards(self, in->now_us, out);
        lease_ask_read(self, looks_again(self, in->now_us) || lease_asks_time(self, in->now_us),
                       out);
        lease_run_reports(self, in->now_us, out);
        lease_await(self, out);
    }
    metrics_set(self->metrics, METRIC_LEASES, self->table.heap.count);
    self->last_step_us = in->now_us;
}

static uint64_t lease_deadline(const void *context)
{
    const lease_t *self = context;
    uint64_t due_us = earlier(lease_forward_deadline(self), lease_reports_deadline(self));
    due_us = earlier(due_us, lease_checkpoints_deadline(self));
    due_us = earlier(due_us, lease_time_due_us(self));
    if (!minds_pauses(self)) {
        return due_us;
    }
    due_us = earlier(due_us, self->last_step_us + look_interval_us(self));
    const lease_entry_t *first = self->keeps_leases ? NULL : lease_table_first(&self->table);
    if (self->suspended || (first && first->deadline_us <= self->next_expiry_us)) {
        return earlier(due_us, self->next_expiry_us);
    }
    return first ? earlier(due_us, first->deadline_us) : due_us;
}

const core_ops_t lease_ops = {
    .step = lease_step,
    .deadline = lease_deadline,
    .destroy = lease_destroy,
};
