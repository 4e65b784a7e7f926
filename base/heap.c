#include "base/heap.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

void heap_deinit(heap_t *self)
{
    free(self->items);
    *self = (heap_t){0};
}

static uint8_t *item_at(const heap_t *self, const heap_order_t *order, size_t i)
{
    return self->items + i * order->item_bytes;
}

void heap_push(heap_t *self, const heap_order_t *order, const void *item)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, order->item_bytes);
    size_t hole = self->count++;
    while (hole > 0 && order->compare(item, item_at(self, order, (hole - 1) / 2)) < 0) {
        memcpy(item_at(self, order, hole), item_at(self, order, (hole - 1) / 2), order->item_bytes);
        hole = (hole - 1) / 2;
    }
    memcpy(item_at(self, order, hole), item, order->item_bytes);
}

void heap_pop(heap_t *self, const heap_order_t *order, void *item)
{
    assert(self->count > 0);
    memcpy(item, self->items, order->item_bytes);
    const uint8_t *last = item_at(self, order, --self->count);
    size_t hole = 0;
    for (size_t child = 1; child < self->count; child = 2 * hole + 1) {
        child += child + 1 < self->count &&
                 order->compare(item_at(self, order, child + 1), item_at(self, order, child)) < 0;
        if (order->compare(item_at(self, order, child), last) >= 0) {
            break;
        }
        memcpy(item_at(self, order, hole), item_at(self, order, child), order->item_bytes);
        hole = child;
    }
    memmove(item_at(self, order, hole), last, order->item_bytes);
}
