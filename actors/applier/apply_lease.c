/* Lease grants, checkpoints and revocations. The lease actor hears of them in log order. */
#include "actors/applier/applier_state.h"
#include "base/time/time_units.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "messages/version.h"

void apply_note_lease(applier_t *self, lease_change_t change)
{
    self->lease_changes = xgrow(self->lease_changes, &self->lease_change_capacity,
                                self->lease_change_count + 1, sizeof *self->lease_changes);
    self->lease_changes[self->lease_change_count++] = change;
}

void apply_note_deadline(applier_t *self, uint64_t fixed_ms)
{
    if (fixed_ms) {
        atomic_store(&self->metrics->has_fixed_leases, true);
    }
}

/* Members below LEVEL_DEADLINES ignore the request for a fixed deadline, so all do until the cluster has that level. */
static uint64_t fixed_deadline_ms(const applier_t *self, slice_t request, int64_t ttl_s)
{
    bool is_fixed = wire_get_u64(request, PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE) &&
                    mvcc_current(self->mvcc)->level >= LEVEL_DEADLINES && self->entry_ms;
    return is_fixed ? self->entry_ms + (uint64_t)ttl_s * MS_PER_S : 0;
}

/* The gateway has chosen an id and raised the TTL to the minimum before it proposed: both are in the
 * entry, so that every member applies the same. */
int apply_lease_grant(applier_t *self, slice_t request, answer_t *answer)
{
    op_numbers_t op;
    if (op_numbers_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    int64_t ttl_s = op.first;
    int64_t id = op.second;
    if (id == 0) {
        answer->error = API_LEASE_NOT_FOUND;
        return 0;
    }
    if (ttl_s > LIMIT_LEASE_TTL_S) {
        answer->error = API_LEASE_TTL_TOO_LARGE;
        return 0;
    }
    lease_change_t change = {.type = LEASE_GRANTED, .id = id, .ttl_s = ttl_s < 0 ? 0 : ttl_s};
    change.fixed_ms = fixed_deadline_ms(self, request, change.ttl_s);
    int rc = mvcc_lease_grant_until(self->mvcc, id, change.ttl_s, change.fixed_ms);
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    apply_note_lease(self, change);
    apply_note_deadline(self, change.fixed_ms);
    metrics_add(self->metrics, METRIC_LEASES_GRANTED, 1);
    metrics_observe(self->metrics, HISTOGRAM_LEASE_TTL, (uint64_t)change.ttl_s);
    if (answer->wanted) {
        buf_field_u64(&answer->body, PB_LEASE_GRANT_RESPONSE_ID, (uint64_t)id);
        buf_field_u64(&answer->body, PB_LEASE_GRANT_RESPONSE_TTL, (uint64_t)ttl_s);
    }
    return 0;
}

static int expire(applier_t *self, int64_t id, outbox_t *out)
{
    expired_t expired = {0};
    mvcc_lease_visitor_t visitor = {.on_key = expiries_note_key, .context = &expired};
    int rc = mvcc_lease_expire(self->mvcc, id, &visitor);
    return rc ? rc : expiries_count(self, &expired, visitor.ttl_s, out);
}

/* What no client has asked for the leader has: the lease's time is over. */
int apply_lease_revoke(applier_t *self, slice_t request, answer_t *answer, outbox_t *out)
{
    op_numbers_t op;
    if (op_numbers_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    int64_t before = mvcc_entry_changes(self->mvcc);
    int rc = self->users.state.is_enabled ? users_check_lease(self, op.first) : 0;
    if (rc == 0) {
        rc = self->users.is_own ? expire(self, op.first, out)
                                : mvcc_lease_revoke(self->mvcc, op.first);
    }
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        apply_note_lease(self, (lease_change_t){.type = LEASE_REVOKE_FAILED, .id = op.first});
        return rc < 0 ? rc : 0;
    }
    apply_note_lease(self, (lease_change_t){.type = LEASE_REVOKED, .id = op.first});
    metrics_add(self->metrics, METRIC_LEASES_REVOKED, 1);
    metrics_add(self->metrics, METRIC_DELETES, (uint64_t)(mvcc_entry_changes(self->mvcc) - before));
    return 0;
}

static int checkpoint_lease(applier_t *self, slice_t request, uint64_t as_of)
{
    op_numbers_t op;
    if (op_numbers_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    lease_change_t change = {.type = LEASE_CHECKPOINTED, .id = op.first, .remaining_s = op.second};
    int rc = mvcc_lease_checkpoint(self->mvcc, change.id, as_of, &change.remaining_s);
    if (rc == 0) {
        apply_note_lease(self, change);
        metrics_add(self->metrics, METRIC_LEASE_CHECKPOINTS, change.remaining_s != 0);
    }
    return rc < 0 ? rc : 0; /* the lease may have been revoked since the leader proposed this */
}

/* Only the leader proposes checkpoints. Renewals wait for them, so neither alarms nor authentication may refuse one. */
int apply_lease_checkpoint(applier_t *self, slice_t request)
{
    wire_field_t field;
    uint64_t as_of = 0;
    int rc = 0;
    for (slice_t rest = request; (rc = wire_next(&rest, &field)) == 0;) {
        as_of = field.number == OP_CHECKPOINT_AS_OF ? field.value : as_of;
    }
    if (rc != WIRE_END || mvcc_current(self->mvcc)->level < LEVEL_CHECKPOINTS) {
        return APPLY_MALFORMED;
    }
    rc = 0;
    while (rc == 0 && wire_next(&request, &field) == 0) {
        rc = field.number == OP_CHECKPOINT_LEASE ? checkpoint_lease(self, field.data, as_of) : 0;
    }
    apply_note_lease(self, (lease_change_t){.type = LEASE_CHECKPOINTS_END});
    return rc;
}
