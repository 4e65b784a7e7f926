/* Applies the keeper's verdicts on unverified rows: rows that version 0.1.0 may have deleted and then resurrected.
 * Watchers get no event when such a row is deleted here, because its real deletion is an old entry in the log. */
#include "actors/applier/applier_state.h"
#include "store/migrate/unverified.h"

enum { LOGGED_KEYS_MAX = 20 }; /* the most keys logged per batch */

void verdicts_deinit(applier_t *self)
{
    bytes_unref(&self->settle.returned);
    bytes_unref(&self->settle.settled);
}

void verdicts_on_message(applier_t *self, msg_settle_t *verdicts)
{
    verdicts_deinit(self); /* the keeper asks again about rows that stay unverified */
    self->settle = *verdicts;
    verdicts->returned = NULL;
    verdicts->settled = NULL;
}

static int resolve_rows(applier_t *self, slice_t list, bool is_returned, outbox_t *out)
{
    unverified_row_t row;
    unsigned logged = 0;
    while (unverified_next(&list, &row) == 0) {
        unverified_deletion_t deletion;
        int rc = unverified_resolve(self->mvcc, &row, is_returned, self->settle.since, &deletion);
        if (rc) {
            return rc;
        }
        if (deletion.key.len > 0 && logged++ < LOGGED_KEYS_MAX) {
            outbox_log(out, LEVEL_WARN, "a deleted key had reappeared and was deleted again",
                       LOG_FIELDS(log_slice("key", deletion.key)));
        }
        if (deletion.lease) {
            apply_note_lease(self, (lease_change_t){.type = LEASE_REVOKED, .id = deletion.lease});
        }
    }
    return 0;
}

void verdicts_step(applier_t *self, outbox_t *out)
{
    msg_settle_t *verdicts = &self->settle;
    if ((!verdicts->returned && !verdicts->settled) || self->restore.phase != RESTORE_SERVING ||
        mvcc_current(self->mvcc)->applied_index < verdicts->index) {
        return;
    }
    int rc = resolve_rows(self, bytes_slice(verdicts->returned), true, out);
    rc = rc ? rc : resolve_rows(self, bytes_slice(verdicts->settled), false, out);
    rc = rc ? rc : mvcc_commit(self->mvcc);
    if (rc) {
        applier_fail(self, out, rc);
    } else {
        applier_tell_gateways(self, out); /* makes the gateways take a new view of the store */
    }
    verdicts_deinit(self);
}
