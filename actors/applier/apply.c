/* One entry: which operation it is, and what becomes of its answer. */
#include <inttypes.h>

#include "actors/applier/applier_state.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "messages/peer/load_report.h"
#include "messages/raft_log/entry_time.h"
#include "messages/version.h"

void results_add_commit_time(applier_t *self, uint64_t span_began_us)
{
    uint64_t entries_us = self->clock_us - span_began_us;
    uint64_t commit_us = metrics_clock_us(self->metrics, self->clock_us) - self->clock_us;
    double factor = entries_us ? (double)commit_us / (double)entries_us : 0;
    for (results_t *results = self->results; results < self->results + GATEWAYS_MAX; results++) {
        for (size_t i = 0; i < results->count; i++) {
            results->items[i].work_us +=
                (uint64_t)((double)results->items[i].work_us * factor + 0.5);
        }
    }
    atomic_store_explicit(&self->metrics->applying, 0, memory_order_relaxed);
}

static int apply_operation(applier_t *self, const envelope_t *envelope, answer_t *answer,
                           outbox_t *out)
{
    int rc = envelope->credential.len ? users_check_credential(self, envelope) : 0;
    if (rc) {
        answer->error = API_CREDENTIAL_REFUSED;
        return rc < 0 ? rc : 0;
    }
    if (migration_forbids(self, envelope->op)) {
        answer->error = API_COPYING;
        return 0;
    }
    switch (envelope->op) {
    case OP_PUT: return apply_put(self, envelope->request, answer);
    case OP_DELETE_RANGE: return apply_delete_range(self, envelope->request, answer);
    case OP_TXN: return apply_txn(self, envelope->request, answer);
    case OP_COMPACTION: return apply_compaction(self, envelope->request, answer);
    case OP_LEASE_GRANT: return apply_lease_grant(self, envelope->request, answer);
    case OP_LEASE_REVOKE: return apply_lease_revoke(self, envelope->request, answer, out);
    case OP_LEASE_CHECKPOINT: return apply_lease_checkpoint(self, envelope->request);
    case OP_ALARM: return apply_alarm(self, envelope->request, answer, out);
    case OP_CLUSTER_VERSION_SET: return apply_cluster_version(self, envelope->request);
    case OP_MEMBER_ATTR_SET: return apply_member_attributes(self, envelope->request);
    case OP_FEATURE_LEVEL_SET: return apply_feature_level(self, envelope->request);
    case OP_REPAIR: return apply_repair(self, envelope->request);
    case OP_RESTORE:
    case OP_RESTORE_KEYS: return apply_restoration(self, envelope->request, answer);
    case OP_MIGRATE: return apply_migration(self, envelope->request, answer, out);
    case OP_SECURE: return apply_secure(self, envelope->request, out);
    }
    if (envelope->op == OP_AUTHENTICATE || operation_changes_users(envelope->op)) {
        return apply_auth(self, envelope, answer);
    }
    return APPLY_MALFORMED; /* another version's operation: skipping it would make members differ */
}

static histogram_t duration_of(uint32_t op)
{
    switch (op) {
    case OP_PUT: return HISTOGRAM_APPLY_PUT;
    case OP_DELETE_RANGE: return HISTOGRAM_APPLY_DELETE_RANGE;
    case OP_TXN: return HISTOGRAM_APPLY_TXN;
    case OP_COMPACTION: return HISTOGRAM_APPLY_COMPACTION;
    case OP_LEASE_GRANT: return HISTOGRAM_APPLY_LEASE_GRANT;
    case OP_LEASE_REVOKE: return HISTOGRAM_APPLY_LEASE_REVOKE;
    case OP_LEASE_CHECKPOINT: return HISTOGRAM_APPLY_LEASE_CHECKPOINT;
    case OP_ALARM: return HISTOGRAM_APPLY_ALARM;
    case OP_CLUSTER_VERSION_SET: return HISTOGRAM_APPLY_VERSION_SET;
    case OP_MEMBER_ATTR_SET: return HISTOGRAM_APPLY_ATTR_SET;
    }
    return HISTOGRAM_COUNT; /* one that etcd does not have */
}

/* One reading per entry: where the one before ended, this one began. */
static void measure(applier_t *self, uint32_t op, api_error_t error)
{
    uint64_t since_us = self->clock_us;
    histogram_t duration = duration_of(op);
    self->clock_us = metrics_clock_us(self->metrics, since_us);
    self->answer.work_us = self->clock_us - since_us;
    bool success = error == API_NONE || error == API_COMPACTED; /* as etcd sees it */
    if (duration != HISTOGRAM_COUNT) {
        metrics_observe_outcome(self->metrics, duration, success, self->clock_us - since_us);
    }
}

/* The answer's buffer is reused, so it must not keep the memory of a large body. */
static bytes_t *take_body(const applier_t *self, answer_t *answer)
{
    buf_t *body = &answer->body;
    bool has_body = body->len && !answer->error;
    if (body->capacity <= self->span_bytes_max) {
        return has_body ? buf_bytes(body) : NULL;
    }
    bytes_t *taken = has_body ? buf_take_bytes(body) : NULL;
    buf_deinit(body);
    return taken;
}

static void add_result(applier_t *self, const envelope_t *envelope, answer_t *answer)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    result_t result = {
        .req_id = envelope->request_id,
        .error = answer->error,
        .revision = head->revision,
        .work_us = answer->work_us,
        .body = take_body(self, answer),
    };
    if (answer->error == API_PERMISSION_DENIED) {
        result.body = bytes_new(&self->users.denial, sizeof self->users.denial);
    }
    self->result_bytes += bytes_len(result.body);
    if (answer->has_response) {
        answer_end_response(self, answer, &result);
    }
    if (answer->until_compacted && !answer->error) {
        compaction_hold(self, answer->gateway, &result, head->compacted);
        result =
            (result_t){.req_id = result.req_id, .revision = result.revision, .will_follow = true};
    }
    results_add(&self->results[answer->gateway], &result);
}

static answer_t *begin_answer(applier_t *self, const envelope_t *asked)
{
    answer_t *answer = &self->answer;
    answer->gateway = 0;
    while (answer->gateway < GATEWAYS_MAX && self->cfg.origins[answer->gateway] &&
           self->cfg.origins[answer->gateway] != asked->origin) {
        answer->gateway++;
    }
    answer->wanted = self->restore.phase == RESTORE_SERVING && answer->gateway < GATEWAYS_MAX &&
                     self->cfg.origins[answer->gateway];
    answer->error = API_NONE;
    answer->until_compacted = false;
    answer->work_us = 0;
    answer->has_response = false;
    buf_clear(&answer->body);
    return answer;
}

/* The answer is empty: the gateway lists the members itself. */
static int apply_change_of_members(applier_t *self, const entry_t *entry)
{
    envelope_t asked = {0};
    int rc = apply_configuration(self, bytes_slice(entry->payload), &asked);
    rc = rc ? rc : client_writes_note(self, entry, &asked);
    if (rc) {
        return rc;
    }
    mvcc_entry_end(self->mvcc);
    answer_t *answer = begin_answer(self, &asked);
    if (answer->wanted) {
        add_result(self, &asked, answer);
    }
    return 0;
}

static int apply_normal(applier_t *self, const entry_t *entry, outbox_t *out)
{
    slice_t payload = bytes_slice(entry->payload);
    if (payload.len == 0) { /* a leader's first entry */
        int rc = client_writes_note(self, entry, &(envelope_t){0});
        mvcc_entry_end(self->mvcc);
        return rc;
    }
    envelope_t envelope;
    if (envelope_decode(payload, &envelope)) {
        return APPLY_MALFORMED;
    }
    answer_t *answer = begin_answer(self, &envelope);
    atomic_store_explicit(&self->metrics->applying,
                          load_request_tag(envelope.origin, envelope.request_id),
                          memory_order_relaxed);
    users_begin_entry(self, &envelope);
    int rc = apply_operation(self, &envelope, answer, out);
    rc = rc ? rc : client_writes_note(self, entry, &envelope);
    if (rc) {
        return rc;
    }
    mvcc_entry_end(self->mvcc);
    measure(self, envelope.op, answer->error);
    if (answer->wanted) {
        add_result(self, &envelope, answer);
    }
    return 0;
}

/* Returns 0 or < 0. */
static int begin_entry(applier_t *self, const entry_t *entry, outbox_t *out)
{
    uint64_t unix_ms = entry_time_unix_ms(entry->time_ms);
    if (entry_time_era(entry->time_ms) > entry_time_era(self->latest_ms)) {
        outbox_log(out, LEVEL_WARN,
                   "the cluster's clocks were set back; earlier writes keep their timestamps",
                   LOG_FIELDS(log_u64("from-time-ms", entry_time_unix_ms(self->latest_ms)),
                              log_u64("to-time-ms", unix_ms)));
    }
    self->entry_ms = unix_ms;
    mvcc_entry_begin(self->mvcc, entry->index, entry->term, unix_ms);
    return time_bound_raise(self->mvcc, entry->time_ms, &self->latest_ms);
}

bool apply_entry(applier_t *self, const entry_t *entry, outbox_t *out)
{
    int rc = begin_entry(self, entry, out);
    rc = rc ? rc : apply_first_members(self);
    if (rc == 0) {
        rc = entry->type == ENTRY_CONFIGURATION ? apply_change_of_members(self, entry)
                                                : apply_normal(self, entry, out);
    }
    if (rc == APPLY_DIFFERS_AGAIN) {
        self->failed = true;
        outbox_fatal_with(out, DAMAGE_FILES,
                          "this member's store has diverged from the majority again after a "
                          "repair: its disk or memory may be faulty" DAMAGE_REMEDY);
    } else if (rc == APPLY_LATER_VERSION) {
        self->failed = true;
        outbox_fatal(out,
                     "entry %" PRIu64 " of term %" PRIu64
                     " raises the cluster's feature level above %d, the highest that this version "
                     "supports: run a newer version; no further entries are applied",
                     entry->index, entry->term, FEATURE_LEVEL);
    } else if (rc > 0) {
        self->failed = true;
        outbox_fatal(out,
                     "entry %" PRIu64 " of term %" PRIu64
                     " cannot be applied by this version; no further entries are applied",
                     entry->index, entry->term);
    } else if (rc < 0) {
        applier_fail(self, out, rc);
    }
    return rc == 0;
}
