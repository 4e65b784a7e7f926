/* heap: a binary min-heap of fixed-size items. It sorts in small steps, for work that must not hold up its thread.
 * Pure; embedded in its owner. */
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct {
    uint8_t *items; /* in no useful order */
    size_t count, capacity;
} heap_t; /* zero-initialized is empty */

/* Every call for one heap must pass the same order. */
typedef struct {
    size_t item_bytes;
    int (*compare)(const void *a,
                   const void *b); /* as for qsort; equal items come out in any order */
} heap_order_t;

void heap_deinit(heap_t *self);
void heap_push(heap_t *self, const heap_order_t *order, const void *item);
/* Moves the smallest item to `item`. The heap must not be empty. */
void heap_pop(heap_t *self, const heap_order_t *order, void *item);
