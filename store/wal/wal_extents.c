#include "store/wal/wal_extents.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

/* Batches share an extent up to this size, so a GiB of log needs about 128 KiB of extents. */
enum { EXTENT_BYTES = 256 << 10 };

void wal_extents_deinit(wal_extents_t *self)
{
    free(self->items);
    *self = (wal_extents_t){0};
}

void wal_extents_add(wal_extents_t *self, wal_extent_t *batch, uint64_t index)
{
    wal_extent_t *last = self->count ? &self->items[self->count - 1] : NULL;
    uint32_t end = batch->offset + batch->len;
    if (self->count && index == self->last_index + 1 && last->sequence == batch->sequence &&
        (last->offset == batch->offset || end - last->offset <= EXTENT_BYTES)) {
        last->len = end - last->offset;
    } else {
        while (self->count > 0 && self->items[self->count - 1].first_index >= index) {
            self->count--;
        }
        self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
        batch->first_index = index;
        self->items[self->count++] = *batch;
    }
    self->last_index = index;
    batch->ordinal++;
}

void wal_extents_drop_before(wal_extents_t *self, uint64_t sequence)
{
    size_t count = 0;
    while (count < self->count && self->items[count].sequence < sequence) {
        count++;
    }
    if (count > 0) {
        self->count -= count;
        memmove(self->items, self->items + count, self->count * sizeof *self->items);
    }
}

const wal_extent_t *wal_extents_find(const wal_extents_t *self, uint64_t index,
                                     uint64_t *last_index)
{
    if (self->count == 0 || index < self->items[0].first_index || index > self->last_index) {
        return NULL;
    }
    size_t low = 0;
    size_t high = self->count - 1;
    while (low < high) {
        size_t middle = high - (high - low) / 2;
        if (self->items[middle].first_index <= index) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    *last_index = low + 1 < self->count ? self->items[low + 1].first_index - 1 : self->last_index;
    return &self->items[low];
}
