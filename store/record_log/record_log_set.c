#include "store/record_log/record_log_set.h"

#include <stdlib.h>

#include "base/xalloc.h"

/* ---- sets ---- */

record_set_t *record_set_copy(const record_set_t *self)
{
    size_t count = self ? self->count : 0;
    record_set_t *copy = xcalloc(1, sizeof *copy + (count + 1) * sizeof copy->items[0]);
    atomic_init(&copy->references, 1);
    copy->changed = self ? self->changed : 0;
    copy->count = count;
    for (size_t i = 0; i < count; i++) {
        const record_item_t *item = &self->items[i];
        copy->items[i] = (record_item_t){
            .first = item->first,
            .file = record_file_ref(item->file),
            .before = record_dead_ref(item->before),
            .now = record_dead_ref(item->now),
        };
    }
    return copy;
}

record_set_t *record_set_ref(record_set_t *self)
{
    atomic_fetch_add_explicit(&self->references, 1, memory_order_relaxed);
    return self;
}

static void item_deinit(record_item_t *item)
{
    record_file_unref(&item->file);
    record_dead_unref(&item->before);
    record_dead_unref(&item->now);
}

void record_set_unref(record_set_t **self_p)
{
    record_set_t *self = *self_p;
    *self_p = NULL;
    if (!self || atomic_fetch_sub_explicit(&self->references, 1, memory_order_acq_rel) > 1) {
        return;
    }
    for (size_t i = 0; i < self->count; i++) {
        item_deinit(&self->items[i]);
    }
    free(self);
}

/* Readers use a set without a lock, so only its sole owner may change it. */
static bool is_unshared(const record_set_t *self)
{
    return atomic_load_explicit(&self->references, memory_order_relaxed) == 1;
}

void record_set_append(record_set_t *self, record_file_t *file, record_position_t first)
{
    assert(is_unshared(self));
    self->items[self->count++] = (record_item_t){.first = first, .file = file};
}

void record_set_begin_deleting(record_set_t *self, uint64_t frame)
{
    assert(is_unshared(self));
    self->changed = frame;
    for (size_t i = 0; i < self->count; i++) {
        record_item_t *item = &self->items[i];
        record_dead_unref(&item->before);
        item->before = record_dead_ref(item->now);
    }
}

const record_item_t *record_set_find(const record_set_t *self, record_position_t at)
{
    size_t low = 0; /* all items before `low` start at or before `at` */
    size_t high = self->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (record_position_compare(self->items[middle].first, at) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low ? &self->items[low - 1] : NULL;
}

int record_set_delete(record_set_t *self, record_position_t at, const record_file_t **damaged)
{
    assert(is_unshared(self));
    record_item_t *item = (record_item_t *)(uintptr_t)record_set_find(self, at);
    if (!item) {
        return KV_ABSENT;
    }
    record_extent_t extent = record_file_extent(item->file);
    record_slot_t slot;
    int rc = record_file_seek(item->file, extent, at, &slot);
    if (rc == 0 && !record_file_rows(item->file, extent, slot.group)) {
        rc = KV_ECORRUPT;
    }
    if (rc != 0) {
        *damaged = rc == KV_ECORRUPT ? item->file : NULL;
        return rc;
    }
    if (record_dead_has(item->now, slot)) {
        return 0;
    }
    if (item->now == item->before || item->now->groups <= slot.group) {
        record_dead_t *dead = record_dead_new(item->now, extent.groups);
        record_dead_unref(&item->now);
        item->now = dead;
    }
    record_dead_add(item->now, item->file, extent, slot);
    return 0;
}

/* ---- replacing files ---- */

static void move_deletion(const record_item_t *item, record_slot_t from, record_item_t *to)
{
    record_extent_t extent = record_file_extent(to->file);
    record_position_t at = record_file_position(item->file, from);
    record_slot_t slot;
    if (record_file_seek(to->file, extent, at, &slot) != 0) {
        return; /* the file is damaged, which readers will report */
    }
    to->now = to->now ? to->now : record_dead_new(NULL, extent.groups);
    record_dead_add(to->now, to->file, extent, slot);
    if (record_dead_has(item->before, from)) {
        to->before = to->before ? to->before : record_dead_new(NULL, extent.groups);
        record_dead_add(to->before, to->file, extent, slot);
    }
}

/* Marks the rows that were deleted during the copy in the new file too. This blocks the writer, but they are usually
 * few. */
static void move_deletions(const record_item_t *item, const record_dead_t *dropped,
                           record_item_t *to)
{
    uint64_t groups = item->now ? item->now->groups : 0;
    for (uint64_t group = 0; group < groups; group++) {
        if (group % RECORD_DEAD_PIECE == 0 && record_dead_shares(item->now, dropped, group)) {
            group += RECORD_DEAD_PIECE - 1;
            continue;
        }
        unsigned rows = record_dead_group(item->now, group) & ~record_dead_group(dropped, group);
        for (unsigned row = 0; row < RECORD_GROUP_ROWS; row++) {
            if (rows >> row & 1) {
                move_deletion(item, (record_slot_t){group, row}, to);
            }
        }
    }
}

void record_set_exchange(record_set_t *self, size_t first, size_t count, record_file_t *file,
                         record_dead_t *const *dropped)
{
    assert(is_unshared(self) && count > 0 && first + count <= self->count);
    record_item_t *items = &self->items[first];
    record_item_t item = {.first = items[0].first, .file = file};
    for (size_t i = 0; i < count; i++) {
        if (file) {
            move_deletions(&items[i], dropped[i], &item);
        }
        item_deinit(&items[i]);
    }
    size_t left = file ? 1 : 0;
    items[0] = item;
    memmove(&items[left], &items[count], (self->count - first - count) * sizeof *items);
    self->count -= count - left;
}
