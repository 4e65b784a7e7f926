/* Invariants:
 *     1. A leader's proposals are bound to its term, so the replicator rejects those of a deposed leader.
 *     2. No policy runs before the first RESTORED, because there is no store yet.
 *     3. Everything that a policy needs is in the store, so a new leader can continue the work.
 *     4. No policy runs during a conflict: a sole voter would compact history that the operator may need. */
#include "actors/support/maintenance/maintenance.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/damage.h"

static const policy_t *const policies[] = {&compaction_policy, &consistency_policy,
                                           &fullness_policy, &space_alarm_policy,
                                           &future_time_policy};
enum { POLICIES = sizeof policies / sizeof *policies };

maintenance_t *maintenance_new(const maintenance_cfg_t *cfg, metrics_t *metrics)
{
    assert(cfg->history_ms == 0 || cfg->history_revisions == 0);
    maintenance_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.join.founders = (urls_t){0};
    urls_copy(&self->cfg.join.founders, &cfg->join.founders);
    self->metrics = metrics;
    self->conflict.own = cfg->conflict;
    metrics_set(metrics, METRIC_IN_CONFLICT, cfg->conflict != CONFLICT_NONE);
    metrics_set(metrics, METRIC_SECRET_EXPIRES, cfg->secret ? cfg->secret->built_in.expires_s : 0);
    self->overview.stats.blocks = cfg->all_metrics;
    self->overview.stats.extra_gateways = cfg->extra_gateways;
    return self;
}

static void maintenance_destroy(void **self_p)
{
    maintenance_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        space_alarm_deinit(self);
        fullness_deinit(self);
        maintenance_overview_deinit(&self->overview);
        top_deinit(&self->top);
        key_usage_deinit(&self->usage.keys);
        urls_deinit(&self->cfg.join.founders);
        bytes_unref(&self->conflict.others);
        shared_unref(&self->store);
        free(self);
    }
}

/* ---- services for policies ---- */

void maintenance_fail(const maintenance_t *self, outbox_t *out)
{
    const kv_t *kv = shared_object(self->store);
    outbox_fatal_with(out, kv_damage(kv), "the store cannot be read: %s",
                      kv_error_or(kv, DAMAGE_MALFORMED));
}

bool maintenance_view_open(maintenance_t *self, maintenance_view_t *view, outbox_t *out)
{
    view->snapshot = kv_snapshot_new(shared_object(self->store));
    view->reader = kv_snapshot_reader(view->snapshot);
    if (mvcc_head(view->reader, &view->head) != 0) {
        maintenance_fail(self, out);
        return false;
    }
    return true;
}

void maintenance_view_close(maintenance_view_t *view)
{
    kv_snapshot_destroy(&view->snapshot);
    *view = (maintenance_view_t){0};
}

uint64_t maintenance_read_time(maintenance_t *self, outbox_t *out)
{
    if (!outbox_room(out, ACTOR_REPLICATOR)) {
        return 0;
    }
    msg_t *msg = msg_new(MSG_READ);
    msg->u.read = (msg_read_t){.read_id = ++self->last_request_id, .expect_term = self->term};
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    return self->last_request_id;
}

uint64_t maintenance_propose(maintenance_t *self, uint32_t operation, slice_t request,
                             outbox_t *out)
{
    if (!outbox_room(out, ACTOR_REPLICATOR)) {
        return 0;
    }
    buf_t entry = {0};
    buf_field_bytes(&entry, operation, request);
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg_propose_t *propose = &msg->u.propose;
    propose->expect_term = self->term;
    propose->items = xcalloc(1, sizeof *propose->items);
    propose->items[propose->count++] =
        (proposal_t){.req_id = ++self->last_request_id, .payload = buf_bytes(&entry)};
    buf_deinit(&entry);
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    return self->last_request_id;
}

bool maintenance_has_failed(const msg_t *msg, uint64_t request_id)
{
    if (msg->kind == MSG_READ_FAIL) {
        return msg->u.read.read_id == request_id;
    }
    bool is_refusal = msg->kind == MSG_REJECTED || msg->kind == MSG_OUTCOME_UNKNOWN;
    for (size_t i = 0; is_refusal && i < msg->u.refusal.count; i++) {
        if (msg->u.refusal.req_ids[i] == request_id) {
            return true;
        }
    }
    return false;
}

/* ---- the core ---- */

static void begin(maintenance_t *self, uint64_t now_us)
{
    for (size_t i = 0; self->store && i < POLICIES; i++) {
        policies[i]->begin(self, now_us);
    }
}

static void on_role(maintenance_t *self, const msg_role_t *role, uint64_t now_us)
{
    uint64_t term = role->role == ROLE_LEADER ? role->term : 0;
    self->overview.role = *role;
    if (term != self->term) {
        self->term = term;
        begin(self, now_us);
    }
}

static void on_restored(maintenance_t *self, msg_restored_t *restored, uint64_t now_us)
{
    /* never the last reference: the keeper holds one until all others are gone */
    shared_unref(&self->store);
    self->store = restored->store;
    restored->store = NULL;
    fullness_deinit(self);
    begin(self, now_us);
}

static void on_conflict(maintenance_t *self, msg_conflict_t *conflict, uint64_t now_us)
{
    if (conflict->own != self->conflict.own) {
        begin(self, now_us);
    }
    bytes_unref(&self->conflict.others);
    self->conflict = *conflict;
    conflict->others = NULL;
    uint64_t count = 0;
    for (slice_t rest = bytes_slice(self->conflict.others); rest.len > 0; count++) {
        (void)slice_take_until(&rest, '\n');
    }
    metrics_set(self->metrics, METRIC_IN_CONFLICT, conflict->own != CONFLICT_NONE);
    metrics_set(self->metrics, METRIC_CONFLICTING_PEERS, count);
}

static void step_policies(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    for (size_t i = 0; self->store && !self->conflict.own && i < POLICIES; i++) {
        policies[i]->step(self, msg, now_us, out);
    }
}

static void maintenance_step(void *context, const step_in_t *in, outbox_t *out)
{
    maintenance_t *self = context;
    if (!in->msg) {
        step_policies(self, NULL, in->now_us, out);
        top_step(self, in->now_us, out);
        credential_usage_step(self, in->now_us, out);
        maintenance_overview_step(self, in->now_us, out);
        return;
    }
    switch (in->msg->kind) {
    case MSG_ROLE:
        on_role(self, &in->msg->u.role, in->now_us);
        maintenance_resume_compared(self, in->now_us, out);
        break;
    case MSG_BEHIND:
        self->overview.behind = in->msg->u.behind;
        self->space.due_us = in->now_us;
        break;
    case MSG_RESTORED: on_restored(self, &in->msg->u.restored, in->now_us); break;
    case MSG_CONFLICT: on_conflict(self, &in->msg->u.conflict, in->now_us); break;
    case MSG_COMPARED: maintenance_on_compared(self, &in->msg->u.compared, in->now_us, out); break;
    case MSG_ALARM_CLEARED:
    case MSG_REJECTED:
    case MSG_OUTCOME_UNKNOWN:
    case MSG_READ_AT:
    case MSG_READ_FAIL: step_policies(self, in->msg, in->now_us, out); break;
    case MSG_OVERVIEW_ASK:
        maintenance_on_overview_ask(self, in->msg->from, &in->msg->u.overview, in->now_us, out);
        break;
    case MSG_LOAD: top_on_load(&self->top, &in->msg->u.load.report, in->now_us); break;
    case MSG_KEY_USAGE:
        credential_usage_add(&self->usage, shared_object(in->msg->u.key_usage.changes));
        break;
    case MSG_PEER: maintenance_on_peer(self, &in->msg->u.peer, in->now_us, out); break;
    case MSG_CREDIT: break; /* the runtime has counted it; work resumes at the end of the burst */
    case MSG_STOP: outbox_stopped(out); break;
    default: assert(!"a message that the wiring table does not send to maintenance");
    }
}

static uint64_t maintenance_deadline(const void *context)
{
    const maintenance_t *self = context;
    uint64_t due_us = self->top.scan ? 0 : maintenance_overview_deadline(self);
    due_us = earlier(due_us, credential_usage_deadline(self));
    for (size_t i = 0; self->store && !self->conflict.own && i < POLICIES; i++) {
        due_us = earlier(due_us, policies[i]->deadline(self));
    }
    return due_us;
}

const core_ops_t maintenance_ops = {
    .step = maintenance_step,
    .deadline = maintenance_deadline,
    .destroy = maintenance_destroy,
};
