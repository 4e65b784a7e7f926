#include "actors/lease/lease_table.h"

#include <assert.h>
#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/xalloc.h"

int lease_entry_compare(const lease_entry_t *a, const lease_entry_t *b)
{
    if (a->deadline_us != b->deadline_us) {
        return a->deadline_us < b->deadline_us ? -1 : 1;
    }
    return a->order < b->order ? -1 : a->order > b->order;
}

static int by_deadline(const void *a, const void *b)
{
    return lease_entry_compare(*(lease_entry_t *const *)a, *(lease_entry_t *const *)b);
}

static void moved(void *item, size_t index)
{
    (*(lease_entry_t **)item)->heap_slot = index;
}

static const heap_order_t deadline_order = {sizeof(lease_entry_t *), by_deadline, moved};

lease_entry_t *lease_table_at(const lease_table_t *self, size_t index)
{
    return *(lease_entry_t **)heap_at(&self->heap, &deadline_order, index);
}

void lease_table_deinit(lease_table_t *self)
{
    for (size_t i = 0; i < self->heap.count; i++) {
        free(lease_table_at(self, i));
    }
    heap_deinit(&self->heap);
    table_deinit(&self->by_id);
    *self = (lease_table_t){0};
}

lease_entry_t *lease_table_find(const lease_table_t *self, int64_t id)
{
    uint64_t hash = hash_id((uint64_t)id);
    size_t cursor = 0;
    lease_entry_t *entry = NULL;
    while ((entry = table_next(&self->by_id, hash, &cursor))) {
        if (entry->id == id) {
            return entry;
        }
    }
    return NULL;
}

lease_entry_t *lease_table_add(lease_table_t *self, int64_t id, int64_t ttl_s, uint64_t deadline_us)
{
    assert(!lease_table_find(self, id));
    lease_entry_t *entry = xcalloc(1, sizeof *entry);
    entry->id = id;
    entry->ttl_s = ttl_s;
    entry->deadline_us = deadline_us;
    entry->order = ++self->last_order;
    table_add(&self->by_id, hash_id((uint64_t)id), entry);
    heap_push(&self->heap, &deadline_order, &entry);
    return entry;
}

void lease_table_move(lease_table_t *self, lease_entry_t *entry, uint64_t deadline_us)
{
    entry->deadline_us = deadline_us;
    entry->order = ++self->last_order;
    heap_fix(&self->heap, &deadline_order, entry->heap_slot);
}

void lease_table_remove(lease_table_t *self, lease_entry_t *entry)
{
    heap_remove(&self->heap, &deadline_order, entry->heap_slot);
    table_remove(&self->by_id, hash_id((uint64_t)entry->id), entry);
    free(entry);
}

lease_entry_t *lease_table_first(const lease_table_t *self)
{
    return self->heap.count ? lease_table_at(self, 0) : NULL;
}

lease_entry_t **lease_table_sorted(const lease_table_t *self)
{
    lease_entry_t **sorted = xmemdup(self->heap.items, self->heap.count * sizeof(lease_entry_t *));
    if (self->heap.count) {
        qsort(sorted, self->heap.count, sizeof(lease_entry_t *), by_deadline);
    }
    return sorted;
}
