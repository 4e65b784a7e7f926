/* An entry that changes too much for one batch is written in several parts, so that the writer's memory stays bounded.
 * The entry is still one atomic revision:
 *
 * - Readers see none of the parts until the last one is written (store/kv/kv_group.h).
 * - A crash can leave only the first parts on disk. Each part therefore stores the entry's progress in the `head` row.
 *   When the entry is replayed, the writer skips the operations that are complete and continues with the next one. A
 *   delete that was interrupted simply runs again, since the keys that it has deleted are gone.
 *
 * Where an entry is split has no effect on the rows that the store ends up with. */
#include "store/mvcc/write/mvcc_write.h"

#include <assert.h>
#include <stdatomic.h>

#include "messages/version.h"
#include "store/kv/kv_group.h"
#include "store/mvcc/write/mvcc_state.h"

/* What the overlay needs for a row in addition to its key and value. */
enum { ROW_OVERHEAD_BYTES = 96 };

static size_t overlay_memory(const mvcc_t *self)
{
    return overlay_bytes(self->overlay) + overlay_count(self->overlay) * ROW_OVERHEAD_BYTES;
}

void mvcc_limit_entry_bytes(mvcc_t *self, size_t bytes)
{
    assert(bytes > 0);
    self->entry_bytes_max = bytes;
}

void mvcc_count_parts(mvcc_t *self, _Atomic uint64_t *counter)
{
    self->parts.counter = counter;
}

/* ---- progress: varint changes, varint complete operations, then the plan ---- */

void mvcc_parts_append_progress(const mvcc_t *self, buf_t *head_row)
{
    if (self->head.is_partial) {
        buf_varint(head_row, self->parts.written_changes);
        buf_varint(head_row, self->parts.written_operations);
        buf_append(head_row, self->parts.plan.data, self->parts.plan.len);
    }
}

int mvcc_parts_load(mvcc_t *self)
{
    if (!self->head.is_partial) {
        return 0;
    }
    mvcc_parts_t *parts = &self->parts;
    buf_t stored = {0};
    int rc = mvcc_head_progress(kv_latest(self->kv), &stored);
    slice_t rest = buf_slice(&stored);
    if (rc == 0 &&
        (wire_varint(&rest, &parts->written_changes) ||
         wire_varint(&rest, &parts->written_operations) || parts->written_changes > UINT32_MAX)) {
        rc = KV_ECORRUPT;
    }
    buf_append(&parts->plan, rest.data, rest.len);
    buf_deinit(&stored);
    return rc;
}

/* ---- the open entry ---- */

void mvcc_parts_begin_entry(mvcc_t *self)
{
    mvcc_parts_t *parts = &self->parts;
    parts->is_resumed = self->head.is_partial;
    parts->operations = 0;
    parts->memory_before = overlay_memory(self);
    if (parts->is_resumed) {
        parts->is_split = true;
        self->next_sub = (int64_t)parts->written_changes;
    } else {
        parts->written_operations = 0;
        buf_clear(&parts->plan);
    }
}

bool mvcc_entry_is_resumed(const mvcc_t *self)
{
    assert(self->in_entry);
    return self->parts.is_resumed;
}

bool mvcc_entry_was_split(const mvcc_t *self)
{
    return self->parts.is_split;
}

buf_t *mvcc_entry_plan(mvcc_t *self)
{
    assert(self->in_entry);
    return &self->parts.plan;
}

bool mvcc_parts_begin_operation(mvcc_t *self)
{
    return ++self->parts.operations > self->parts.written_operations;
}

int mvcc_parts_write_if_full(mvcc_t *self)
{
    mvcc_parts_t *parts = &self->parts;
    assert(self->in_entry && parts->operations > 0);
    if (self->next_sub == 0 ||
        overlay_memory(self) < parts->memory_before + self->entry_bytes_max) {
        return 0;
    }
    kv_group_begin(self->kv);
    self->head.is_partial = true;
    parts->is_split = true;
    parts->written_changes = (uint64_t)self->next_sub;
    parts->written_operations = parts->operations - 1;
    parts->memory_before = 0;
    int rc = mvcc_write_batch(self);
    if (rc == 0 && parts->counter) {
        atomic_fetch_add_explicit(parts->counter, 1, memory_order_relaxed);
    }
    return rc;
}

/* Versions before LEVEL_ENTRY_PARTS refuse a store whose head is partial. While a rollback to them is possible, the
 * last part is flushed at once, so that a clean stop never leaves such a store. */
int mvcc_parts_finish(mvcc_t *self)
{
    if (!self->parts.is_split) {
        return 0;
    }
    self->parts.is_split = false;
    kv_group_end(self->kv);
    int rc = self->head.level < LEVEL_ENTRY_PARTS ? kv_flush(self->kv) : 0;
    return rc == KV_LATER ? 0 : rc;
}
