/* Applies the entry that declares a member diverged from the majority (see docs/internals/consensus.md). Every member
 * records the repair in its store. The diverged member applies no later entry and serves no reads until a snapshot
 * replaces its store. It also marks the store, so that this state survives a restart. */

#include "actors/applier/applier_state.h"
#include "messages/raft_log/operations.h"
#include "store/mvcc/meta/repairs.h"

int apply_repair(applier_t *self, slice_t request)
{
    repair_t repair;
    repairs_t known;
    if (repair_decode(request, &repair)) {
        return APPLY_MALFORMED;
    }
    int rc = repairs_read(mvcc_reader(self->mvcc), repair.member, &known);
    if (rc || known.last != repair.after) {
        return rc; /* repairs run one at a time, and another one was committed first */
    }
    /* the entry that is being applied */
    uint64_t index = mvcc_current(self->mvcc)->applied_index + 1;
    rc = repairs_add(self->mvcc, repair.member, index);
    if (rc || repair.member != self->cfg.member_id) {
        return rc;
    }
    if (known.member) {
        return APPLY_DIFFERS_AGAIN;
    }
    self->is_in_repair = true;
    return repairs_mark_diverged(self->mvcc);
}

/* Notifies the gateways, which then send clients to other members, and the replicator, which asks the leader for a
 * snapshot. */
static void announce_repair(applier_t *self, outbox_t *out)
{
    for (unsigned i = 0; i < outbox_gateway_count(out); i++) {
        applier_send_position(self, gateway_at(i), out);
    }
    applier_send_position(self, ACTOR_REPLICATOR, out);
    self->is_repair_told = true;
    metrics_set(self->metrics, METRIC_IN_REPAIR, 1);
    outbox_log(out, LEVEL_ERROR,
               "this member's store has diverged from the majority: not serving clients until it "
               "is resynchronized from a snapshot",
               LOG_FIELDS(log_u64("applied-index", mvcc_current(self->mvcc)->applied_index)));
}

bool repair_withholds_store(applier_t *self, outbox_t *out)
{
    if (self->is_in_repair && !self->is_repair_told) {
        announce_repair(self, out);
        /* notify the keeper again: it does not know about the repair yet */
        self->has_keeper_store = false;
    }
    bool is_withheld = self->is_in_repair || self->is_compared_first;
    bool is_readable = !mvcc_current(self->mvcc)->is_partial;
    /* The keeper decides from the replayed store whether a restored member has served before. */
    bool is_needed = self->is_in_repair || (self->is_compared_first && restore_is_replayed(self));
    if (is_needed && is_readable && !self->has_keeper_store && outbox_room(out, ACTOR_KEEPER)) {
        self->has_keeper_store = true;
        restore_tell(self, ACTOR_KEEPER, out);
    }
    return is_withheld;
}

void repair_ended(applier_t *self)
{
    metrics_add(self->metrics, METRIC_REPAIRS, self->is_in_repair);
    self->is_in_repair = false;
    self->is_repair_told = false;
    self->is_compared_first = false;
    metrics_set(self->metrics, METRIC_IN_REPAIR, 0);
}
