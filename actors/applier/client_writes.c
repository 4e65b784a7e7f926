/* Records when the history began and when a client last wrote. The peer actor needs both to tell a forced recovery from
 * a drill (docs/internals/consensus.md#who-yields). */
#include "actors/applier/applier_state.h"
#include "store/mvcc/meta/history_use.h"

/* The time of the last write advances in steps, so that most entries cost nothing. */
enum { STEP_MS = 100 };

int client_writes_load(applier_t *self)
{
    client_writes_t *state = &self->writes;
    uint64_t bound_ms = 0;
    int rc = history_use_read(kv_latest(self->kv), &state->use);
    rc = rc ? rc : time_bound_read(kv_latest(self->kv), &bound_ms);
    rc = rc ? rc : members_read_history_id(self, &state->history_id);
    /* An earlier version has applied entries without updating the row. Any of them may have been a client's. */
    if (state->history_id != 0 && state->use.bound_ms < bound_ms) {
        state->use.written_in = state->history_id;
        state->use.written_ms = bound_ms;
    }
    state->is_due = true;
    return rc;
}

/* Expiries, and the deletions with which a recovery ends locks, have no origin. A member proposes OP_SECURE itself. */
static bool is_client_write(const applier_t *self, const entry_t *entry, const envelope_t *envelope)
{
    return envelope->origin != 0 && envelope->op != OP_SECURE &&
           (mvcc_entry_changes(self->mvcc) > 0 || self->users.changed == entry->index);
}

int client_writes_note(applier_t *self, const entry_t *entry, const envelope_t *envelope)
{
    client_writes_t *state = &self->writes;
    if (state->history_id == 0 || entry->time_ms == 0) {
        return 0;
    }
    history_use_t *use = &state->use;
    bool has_changed = use->id != state->history_id || use->bound_ms != self->latest_ms;
    use->bound_ms = self->latest_ms;
    if (use->id != state->history_id) {
        use->id = state->history_id;
        use->began_ms = entry->time_ms;
    }
    if ((use->written_in != use->id || entry->time_ms >= use->written_ms + STEP_MS) &&
        is_client_write(self, entry, envelope)) {
        use->written_in = use->id;
        use->written_ms = entry->time_ms;
        has_changed = true;
    }
    state->is_due |= has_changed;
    return has_changed ? history_use_write(self->mvcc, use) : 0;
}

void client_writes_report(applier_t *self, outbox_t *out)
{
    client_writes_t *state = &self->writes;
    if (!state->has_caught_up && applier_has_caught_up(self)) {
        state->has_caught_up = state->is_due = true;
    }
    if (state->is_due && state->history_id != 0 && restore_is_replayed(self)) {
        state->is_due = false;
        applier_send_position(self, ACTOR_PEER, out);
    }
}
