#include "base/containers/table.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum { SLOTS_FIRST = 32 };

void table_deinit(table_t *self)
{
    free(self->slots);
    *self = (table_t){0};
}

void *table_next(const table_t *self, uint64_t hash, size_t *cursor)
{
    if (self->slot_count == 0) {
        return NULL;
    }
    size_t mask = self->slot_count - 1;
    while (true) {
        const table_slot_t *slot = &self->slots[(hash + (*cursor)++) & mask];
        if (!slot->item) {
            return NULL;
        }
        if (slot->hash == hash) {
            return slot->item;
        }
    }
}

static void place(table_t *self, uint64_t hash, void *item)
{
    size_t mask = self->slot_count - 1;
    size_t at = hash & mask;
    while (self->slots[at].item) {
        at = (at + 1) & mask;
    }
    self->slots[at] = (table_slot_t){.hash = hash, .item = item};
}

void table_add(table_t *self, uint64_t hash, void *item)
{
    assert(item);
    if ((self->count + 1) * 2 > self->slot_count) {
        table_slot_t *old = self->slots;
        size_t old_count = self->slot_count;
        self->slot_count = old_count ? old_count * 2 : SLOTS_FIRST;
        self->slots = xcalloc(self->slot_count, sizeof *self->slots);
        for (size_t i = 0; i < old_count; i++) {
            if (old[i].item) {
                place(self, old[i].hash, old[i].item);
            }
        }
        free(old);
    }
    place(self, hash, item);
    self->count++;
}

void table_remove(table_t *self, uint64_t hash, const void *item)
{
    size_t mask = self->slot_count - 1;
    size_t at = hash & mask;
    while (self->slots[at].item != item) {
        assert(self->slots[at].item);
        at = (at + 1) & mask;
    }
    self->slots[at].item = NULL;
    self->count--;
    for (at = (at + 1) & mask; self->slots[at].item; at = (at + 1) & mask) {
        table_slot_t moved = self->slots[at];
        self->slots[at].item = NULL;
        place(self, moved.hash, moved.item);
    }
}

void *table_each(const table_t *self, size_t *cursor)
{
    while (*cursor < self->slot_count) {
        void *item = self->slots[(*cursor)++].item;
        if (item) {
            return item;
        }
    }
    return NULL;
}
