#include "store/mvcc/read/mvcc_lowest.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

typedef struct {
    int64_t main;
    uint32_t sub, key_len;
    size_t key; /* offset in `keys` */
} lowest_item_t;

struct mvcc_lowest {
    size_t bytes;
    mvcc_position_t from, end; /* only positions in [from, end) are accepted */
    lowest_item_t *items;
    size_t count, capacity, next;
    bool is_ended;
    buf_t keys;
};

mvcc_lowest_t *mvcc_lowest_new(size_t bytes)
{
    mvcc_lowest_t *self = xcalloc(1, sizeof *self);
    self->bytes = bytes;
    mvcc_lowest_begin(self, (mvcc_position_t){0});
    return self;
}

void mvcc_lowest_destroy(mvcc_lowest_t **self_p)
{
    mvcc_lowest_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        free(self->items);
        buf_deinit(&self->keys);
        free(self);
    }
}

void mvcc_lowest_begin(mvcc_lowest_t *self, mvcc_position_t from)
{
    self->from = from;
    self->end = (mvcc_position_t){.main = INT64_MAX};
    self->count = self->next = 0;
    self->is_ended = false;
    buf_clear(&self->keys);
}

static mvcc_position_t position_of(const lowest_item_t *item)
{
    return (mvcc_position_t){.main = item->main, .sub = item->sub};
}

static slice_t key_of(const mvcc_lowest_t *self, const lowest_item_t *item)
{
    return slice(item->key_len ? self->keys.data + item->key : NULL, item->key_len);
}

static int compare(const void *a, const void *b)
{
    return mvcc_position_compare(position_of(a), position_of(b));
}

static void sort(mvcc_lowest_t *self)
{
    if (self->count) {
        qsort(self->items, self->count, sizeof *self->items, compare);
    }
}

static void drop_upper_half(mvcc_lowest_t *self)
{
    sort(self);
    self->count /= 2;
    self->end = position_of(&self->items[self->count]);
    buf_t keys = {0};
    for (size_t i = 0; i < self->count; i++) {
        lowest_item_t *item = &self->items[i];
        slice_t key = key_of(self, item);
        item->key = keys.len;
        buf_append(&keys, key.data, key.len);
    }
    buf_deinit(&self->keys);
    self->keys = keys;
}

void mvcc_lowest_add(mvcc_lowest_t *self, mvcc_position_t at, slice_t key)
{
    if (mvcc_position_compare(at, self->from) < 0 || mvcc_position_compare(at, self->end) >= 0) {
        return;
    }
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    self->items[self->count++] = (lowest_item_t){
        .main = at.main,
        .sub = (uint32_t)at.sub,
        .key_len = (uint32_t)key.len,
        .key = self->keys.len,
    };
    buf_append(&self->keys, key.data, key.len);
    if (self->count > 1 && self->count * sizeof *self->items + self->keys.len > self->bytes) {
        drop_upper_half(self);
    }
}

void mvcc_lowest_end(mvcc_lowest_t *self)
{
    sort(self);
    self->is_ended = true;
}

bool mvcc_lowest_first(const mvcc_lowest_t *self, mvcc_position_t *at, slice_t *key)
{
    if (!self->is_ended || self->next == self->count) {
        return false;
    }
    const lowest_item_t *item = &self->items[self->next];
    *at = position_of(item);
    *key = key_of(self, item);
    return true;
}

void mvcc_lowest_drop(mvcc_lowest_t *self)
{
    assert(self->next < self->count);
    self->next++;
}

bool mvcc_lowest_is_complete(const mvcc_lowest_t *self, mvcc_position_t *from)
{
    *from = self->end;
    return self->end.main == INT64_MAX;
}
