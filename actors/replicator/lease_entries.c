/* Grants are not tracked, because a grant cannot change a lease that exists. */
#include "actors/replicator/lease_entries.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"

void lease_entries_deinit(lease_entries_t *self)
{
    free(self->revokes);
    *self = (lease_entries_t){0};
}

static void require(uint64_t *unlisted_index, uint64_t index)
{
    *unlisted_index = index > *unlisted_index ? index : *unlisted_index;
}

/* The last ID wins, as in the applier. A malformed entry stops the applier, so its result here does not matter. */
static int64_t revoked_id(slice_t request)
{
    return (int64_t)wire_get_u64(request, PB_LEASE_REVOKE_REQUEST_ID);
}

static void examine(lease_entries_t *self, const entry_t *entry)
{
    slice_t payload = bytes_slice(entry->payload);
    for (wire_field_t field; entry->type == ENTRY_NORMAL && wire_next(&payload, &field) == 0;) {
        if (field.number == OP_LEASE_REVOKE) {
            self->revokes =
                xgrow(self->revokes, &self->capacity, self->count + 1, sizeof *self->revokes);
            self->revokes[self->count++] =
                (lease_revoke_t){.index = entry->index, .id = revoked_id(field.data)};
        } else if (field.number == OP_LEASE_CHECKPOINT) {
            if (entry->term != self->checkpoint_term) {
                require(&self->unlisted_index, self->checkpoint_index);
            }
            self->checkpoint_index = entry->index;
            self->checkpoint_term = entry->term;
        }
        if (field.number != OP_ID && field.number != OP_HEADER) {
            return; /* an entry has one operation */
        }
    }
}

/* Entries before the log's base come from a snapshot or from the disk, and could be anything. */
static void scan(lease_entries_t *self, const raft_log_t *log, uint64_t commit)
{
    if (self->scanned < log->base_index) {
        self->scanned = log->base_index;
        require(&self->unlisted_index, log->base_index);
    }
    while (self->scanned < commit) {
        examine(self, raft_log_at(log, ++self->scanned));
    }
}

static size_t first_above(const lease_entries_t *self, uint64_t index)
{
    size_t first = self->count;
    while (first > 0 && self->revokes[first - 1].index > index) {
        first--;
    }
    return first;
}

void lease_entries_forget(lease_entries_t *self, const raft_log_t *log, uint64_t applied)
{
    scan(self, log, applied);
    size_t first = first_above(self, applied);
    if (first > 0) {
        require(&self->unlisted_index, self->revokes[first - 1].index);
        self->count -= first;
        memmove(self->revokes, self->revokes + first, self->count * sizeof *self->revokes);
    }
}

/* The lease actor keeps track of the checkpoints that it has proposed in its own term. */
lease_revokes_t *lease_entries_list(lease_entries_t *self, const raft_log_t *log, uint64_t after,
                                    uint64_t commit, uint64_t term)
{
    scan(self, log, commit);
    size_t first = first_above(self, after);
    lease_revokes_t *list = xmalloc(sizeof *list + (self->count - first) * sizeof *list->items);
    *list = (lease_revokes_t){.unlisted_index = self->unlisted_index};
    require(&list->unlisted_index, self->checkpoint_term == term ? 0 : self->checkpoint_index);
    for (size_t i = first; i < self->count; i++) {
        list->items[list->count++] = self->revokes[i];
    }
    return list;
}
