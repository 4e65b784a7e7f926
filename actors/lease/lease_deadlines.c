/* Fixed deadlines. A lease that has one is never renewed. Otherwise it is timed like any other, on the monotonic clock,
 * and gets its TTL or its checkpoint again after an election or a pause. The leader then takes that extension back, as
 * soon as a read index tells it the time of the quorum's clocks (replicator_time.c). So:
 *
 * 1. The quorum's time only ever shortens a lease. With clocks that are behind, it ends like an ordinary one.
 * 2. The leader has applied all entries of earlier terms by then, so it never revokes a later lease with the same ID.
 * 3. The leader keeps asking for the time. Its first reading may have come from a slow clock, because the other members
 *    had not responded yet, and the monotonic clock of a suspended machine stands still.
 *
 * A request for the TTL of LEASE_OVERDUE is answered once the leases that were found overdue are gone. Gateways wait
 * for that before they serve keys under a new leader (api_overdue.h). */
#include <stdlib.h>

#include "actors/lease/lease_private.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"

enum {
    ASK_INTERVAL_US = US_PER_S,
    /* The clocks of the members differ, and their readings are delayed. Neither may end a lease early. */
    TOLERANCE_MS = 500,
};

void lease_observe_time(lease_t *self, uint64_t time_ms, uint64_t now_us)
{
    uint64_t local_ms = now_us / US_PER_MS + TOLERANCE_MS;
    self->deadlines.epoch_ms = time_ms > local_ms ? time_ms - local_ms : 0;
    if (self->checkpoints.has_caught_up) {
        lease_enforce_deadlines(self, now_us);
    }
}

static void enforce(lease_t *self, lease_entry_t *entry, uint64_t now_us)
{
    uint64_t local_ms = entry->fixed_ms - earlier(entry->fixed_ms, self->deadlines.epoch_ms);
    if (!entry->expiring && local_ms < entry->deadline_us / US_PER_MS) {
        entry->has_grace = false;
        lease_table_move(&self->table, entry, local_ms * US_PER_MS);
    }
    if (!entry->is_overdue && local_ms <= now_us / US_PER_MS) {
        entry->is_overdue = true;
        self->deadlines.overdue_count++;
    }
}

void lease_enforce_deadlines(lease_t *self, uint64_t now_us)
{
    deadlines_t *state = &self->deadlines;
    if (state->count == 0 || self->term == 0 || self->suspended ||
        state->epoch_ms <= state->enforced_epoch_ms + TOLERANCE_MS) {
        return;
    }
    state->enforced_epoch_ms = state->epoch_ms;
    lease_entry_t **sorted = lease_table_sorted(&self->table);
    for (size_t i = 0; i < self->table.heap.count; i++) {
        if (sorted[i]->fixed_ms) {
            enforce(self, sorted[i], now_us);
        }
    }
    free(sorted);
    self->next_expiry_us = now_us;
}

void lease_recheck_deadlines(lease_t *self)
{
    self->deadlines.enforced_epoch_ms = 0;
    self->deadlines.next_ask_us = 0;
}

void lease_forget_deadline(lease_t *self, const lease_entry_t *entry, outbox_t *out)
{
    self->deadlines.count -= entry->fixed_ms != 0;
    if (entry->is_overdue && --self->deadlines.overdue_count == 0) {
        lease_release_waiting(self, LEASE_OVERDUE, out);
    }
}

uint64_t lease_time_due_us(const lease_t *self)
{
    bool is_needed = self->term && !self->suspended && self->deadlines.count;
    return is_needed ? self->deadlines.next_ask_us : DEADLINE_NONE;
}

bool lease_asks_time(lease_t *self, uint64_t now_us)
{
    if (now_us < lease_time_due_us(self)) {
        return false;
    }
    self->deadlines.next_ask_us = now_us + ASK_INTERVAL_US;
    return true;
}
