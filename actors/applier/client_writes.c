/* Records where the histories forked and where a client last wrote. The peer actor needs both to decide which of two
 * clusters yields (docs/internals/consensus.md#who-yields). */
#include "actors/applier/applier_state.h"
#include "store/mvcc/meta/history_use.h"

/* The time of the last write advances in steps, and the peer actor hears of new entries about that often. */
enum { STEP_MS = 100 };

/* If an earlier version has applied entries without updating the row, the last of them may have been a client's. If it
 * has also applied a fork, the parent's end is missing or too early. Either keeps an ancestor serving. */
static int load_positions(applier_t *self, uint64_t bound_ms)
{
    client_writes_t *state = &self->writes;
    history_positions_t *positions = &state->positions;
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    int rc = history_positions_read(kv_latest(self->kv), positions);
    uint64_t index = positions->count ? positions->ends[positions->count - 1].position.index : 0;
    if (state->history_id != 0 && index != head->applied_index) {
        positions->written = (history_position_t){.index = head->applied_index, .term = head->term};
        history_positions_advance(positions, (history_end_t){.id = state->history_id,
                                                             .position = positions->written,
                                                             .time_ms = bound_ms});
    }
    return rc;
}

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
    return rc ? rc : load_positions(self, bound_ms);
}

/* Expiries, and the deletions with which a recovery ends locks, have no origin. A member proposes OP_SECURE itself. */
static bool is_client_write(const applier_t *self, const entry_t *entry, const envelope_t *envelope)
{
    return envelope->origin != 0 && envelope->op != OP_SECURE &&
           (mvcc_entry_changes(self->mvcc) > 0 || self->users.changed == entry->index);
}

static int note_use(applier_t *self, const entry_t *entry, bool is_write)
{
    client_writes_t *state = &self->writes;
    history_use_t *use = &state->use;
    bool has_changed = use->id != state->history_id || use->bound_ms != self->latest_ms;
    use->bound_ms = self->latest_ms;
    if (use->id != state->history_id) {
        use->id = state->history_id;
        use->began_ms = entry->time_ms;
    }
    if ((use->written_in != use->id || entry->time_ms >= use->written_ms + STEP_MS) && is_write) {
        use->written_in = use->id;
        use->written_ms = entry->time_ms;
        has_changed = true;
    }
    state->is_due |= has_changed;
    return has_changed ? history_use_write(self->mvcc, use) : 0;
}

int client_writes_note(applier_t *self, const entry_t *entry, const envelope_t *envelope)
{
    client_writes_t *state = &self->writes;
    if (state->history_id == 0) {
        return 0;
    }
    const history_end_t end = {.id = state->history_id,
                               .position = {.index = entry->index, .term = entry->term},
                               .time_ms = entry->time_ms};
    bool is_write = is_client_write(self, entry, envelope);
    if (is_write) {
        state->positions.written = end.position;
    }
    history_positions_advance(&state->positions, end);
    int rc = history_positions_write(self->mvcc, &state->positions);
    return rc || entry->time_ms == 0 ? rc : note_use(self, entry, is_write);
}

void client_writes_report(applier_t *self, uint64_t now_us, outbox_t *out)
{
    client_writes_t *state = &self->writes;
    if (!state->has_caught_up && applier_has_caught_up(self)) {
        state->has_caught_up = state->is_due = true;
    }
    uint64_t index = mvcc_current(self->mvcc)->applied_index;
    if (state->history_id == 0 || !restore_is_replayed(self)) {
        state->report_us = 0;
    } else if (state->is_due || (state->report_us != 0 && now_us >= state->report_us)) {
        state->is_due = false;
        state->report_us = 0;
        state->reported_index = index;
        applier_send_position(self, ACTOR_PEER, out);
    } else if (state->report_us == 0 && state->reported_index != index) {
        state->report_us = now_us + STEP_MS * 1000ull;
    }
}
