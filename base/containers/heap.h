/* heap: a binary min-heap of fixed-size items. It orders deadlines, and sorts in small steps for work that must not
 * hold up its thread. Pure; embedded in its owner. It is inline so that the compiler can specialize it for an order.
 *
 * The containers in this folder are embedded in their owner and take no locks, because an actor's state belongs to one
 * thread. A table whose keys come from clients must use the keyed functions of hash.h. */
#pragma once

#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

typedef struct {
    uint8_t *items; /* in no useful order */
    size_t count, capacity;
} heap_t; /* zero-initialized is empty */

/* Every call for one heap must pass the same order. */
typedef struct {
    size_t item_bytes;
    int (*compare)(const void *a,
                   const void *b); /* as for qsort; equal items come out in any order */
    /* Optional. Reports an item's new index, which heap_fix and heap_remove need. */
    void (*moved)(void *item, size_t index);
} heap_order_t;

/* The smallest item has index 0. The pointer is valid until the heap changes. */
static inline void *heap_at(const heap_t *self, const heap_order_t *order, size_t index)
{
    return self->items + index * order->item_bytes;
}

static inline void heap_deinit(heap_t *self)
{
    free(self->items);
    *self = (heap_t){0};
}

static inline void heap_place(heap_t *self, const heap_order_t *order, size_t index,
                              const void *item)
{
    void *placed = memcpy(heap_at(self, order, index), item, order->item_bytes);
    if (order->moved) {
        order->moved(placed, index);
    }
}

/* Moves the hole up or down until `item` fits there. `item` must not point to one of the heap's current items. */
static inline void heap_fill(heap_t *self, const heap_order_t *order, size_t hole, const void *item)
{
    size_t start = hole;
    while (hole > 0 && order->compare(item, heap_at(self, order, (hole - 1) / 2)) < 0) {
        heap_place(self, order, hole, heap_at(self, order, (hole - 1) / 2));
        hole = (hole - 1) / 2;
    }
    for (size_t child = 2 * hole + 1; hole >= start && child < self->count; child = 2 * hole + 1) {
        child += child + 1 < self->count &&
                 order->compare(heap_at(self, order, child + 1), heap_at(self, order, child)) < 0;
        if (order->compare(heap_at(self, order, child), item) >= 0) {
            break;
        }
        heap_place(self, order, hole, heap_at(self, order, child));
        hole = child;
    }
    heap_place(self, order, hole, item);
}

static inline void heap_push(heap_t *self, const heap_order_t *order, const void *item)
{
    /* heap_fix needs a spare slot. */
    self->items = xgrow(self->items, &self->capacity, self->count + 2, order->item_bytes);
    heap_fill(self, order, self->count++, item);
}

/* Restores the order after the key of the item at `index` has changed. */
static inline void heap_fix(heap_t *self, const heap_order_t *order, size_t index)
{
    assert(index < self->count);
    void *spare = heap_at(self, order, self->count);
    memcpy(spare, heap_at(self, order, index), order->item_bytes);
    heap_fill(self, order, index, spare);
}

static inline void heap_remove(heap_t *self, const heap_order_t *order, size_t index)
{
    assert(index < self->count);
    if (index < --self->count) {
        heap_fill(self, order, index, heap_at(self, order, self->count));
    }
}

/* Moves the smallest item to `item`. The heap must not be empty. */
static inline void heap_pop(heap_t *self, const heap_order_t *order, void *item)
{
    assert(self->count > 0);
    memcpy(item, self->items, order->item_bytes);
    heap_remove(self, order, 0);
}
