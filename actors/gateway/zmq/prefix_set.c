#include "actors/gateway/zmq/prefix_set.h"

#include <assert.h>

#include "base/xalloc.h"

static slice_t text_of(const prefix_node_t *item)
{
    return bytes_slice(item->text);
}

/* Number of items that are not greater than `text`. */
static size_t upper_bound(const prefix_set_t *self, slice_t text)
{
    size_t low = 0;
    size_t high = self->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (slice_compare(text_of(self->items[middle]), text) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static size_t common_length(slice_t a, slice_t b)
{
    size_t max = a.len < b.len ? a.len : b.len;
    size_t len = 0;
    while (len < max && a.data[len] == b.data[len]) {
        len++;
    }
    return len;
}

void *prefix_set_match(const prefix_set_t *self, slice_t text)
{
    size_t bound = upper_bound(self, text);
    if (bound == 0) {
        return NULL;
    }
    prefix_node_t *item = self->items[bound - 1];
    size_t common = common_length(text_of(item), text);
    while (item && bytes_len(item->text) > common) {
        item = item->parent;
    }
    return item;
}

void *prefix_set_find(const prefix_set_t *self, slice_t text)
{
    size_t bound = upper_bound(self, text);
    prefix_node_t *item = bound ? self->items[bound - 1] : NULL;
    return item && slice_equal(text_of(item), text) ? item : NULL;
}

/* The items that begin with `text` are adjacent, and start at `from`. */
static size_t end_of_descendants(const prefix_set_t *self, size_t from, slice_t text)
{
    size_t end = from;
    while (end < self->count && slice_starts_with(text_of(self->items[end]), text)) {
        end++;
    }
    return end;
}

size_t prefix_set_depth(const prefix_set_t *self, slice_t text)
{
    const prefix_node_t *parent = prefix_set_match(self, text);
    size_t deepest = parent ? parent->depth : 0;
    size_t from = upper_bound(self, text);
    size_t end = end_of_descendants(self, from, text);
    for (size_t i = from; i < end; i++) {
        deepest = self->items[i]->depth > deepest ? self->items[i]->depth : deepest;
    }
    return deepest;
}

void prefix_set_add(prefix_set_t *self, prefix_node_t *item, slice_t text)
{
    item->text = bytes_new(text.data, text.len);
    prefix_node_t *parent = prefix_set_match(self, text);
    item->parent = parent;
    item->depth = parent ? parent->depth + 1 : 1;
    size_t at = upper_bound(self, text);
    size_t end = end_of_descendants(self, at, text);
    for (size_t i = at; i < end; i++) {
        prefix_node_t *below = self->items[i];
        below->depth++;
        if (below->parent == item->parent) {
            below->parent = item;
        }
    }
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof(prefix_node_t *));
    memmove(self->items + at + 1, self->items + at, (self->count - at) * sizeof(prefix_node_t *));
    self->items[at] = item;
    self->count++;
}

void prefix_set_remove(prefix_set_t *self, prefix_node_t *item)
{
    size_t at = upper_bound(self, text_of(item)) - 1;
    assert(self->items[at] == item);
    size_t end = end_of_descendants(self, at + 1, text_of(item));
    for (size_t i = at + 1; i < end; i++) {
        prefix_node_t *below = self->items[i];
        below->depth--;
        if (below->parent == item) {
            below->parent = item->parent;
        }
    }
    self->count--;
    memmove(self->items + at, self->items + at + 1, (self->count - at) * sizeof(prefix_node_t *));
    bytes_unref(&item->text);
}
