/* A heap sort, because it can stop after any record and needs no second array. With a limit, the heap has the last
 * record on top while records are added, so that a better one can replace it. mvcc_sorter_finish then rebuilds the heap
 * with the first record on top. */
#include "store/mvcc/mvcc_sort.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum {
    CHILDREN = 4,             /* they share cache lines, so this is faster than a binary heap */
    COMPARISONS_PER_ROW = 16, /* take about as long as one row of a walk */
    VALUE_STEP_BYTES = 256,   /* of two values, which count as one comparison */
    MALLOC_OVERHEAD_BYTES = 16,
};

typedef struct {
    uint32_t extra_len, value_len;
    uint8_t bytes[]; /* the extra bytes, then the value if it is not in the log */
} sort_copy_t;

typedef struct {
    union {
        int64_t number;
        const uint8_t *value; /* for SORT_VALUE */
    };
    uint64_t sequence; /* in key order */
    int64_t main;
    uint32_t sub, value_len;
    sort_copy_t *copy; /* or NULL */
} sort_item_t;

struct mvcc_sorter {
    mvcc_sort_target_t target;
    bool descending;
    size_t limit; /* 0 = none */
    sort_item_t *items;
    size_t count, capacity;
    size_t count_max; /* the array's pages stay resident up to here */
    size_t copied_bytes;
    uint64_t added;
    bool is_finishing;
    size_t unordered;   /* while finishing: the items below this index have not been sifted yet */
    size_t comparisons; /* that have not been charged yet */
};

mvcc_sorter_t *mvcc_sorter_new(mvcc_sort_target_t target, mvcc_sort_order_t order, int64_t limit)
{
    mvcc_sorter_t *self = xcalloc(1, sizeof *self);
    self->target = target;
    self->descending = order == SORT_DESCEND;
    self->limit = limit > 0 ? (size_t)limit : 0;
    return self;
}

void mvcc_sorter_destroy(mvcc_sorter_t **self_p)
{
    mvcc_sorter_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        for (size_t i = 0; self->copied_bytes && i < self->count; i++) {
            free(self->items[i].copy);
        }
        free(self->items);
        free(self);
    }
}

size_t mvcc_sorter_bytes(const mvcc_sorter_t *self)
{
    return self->count_max * sizeof *self->items + self->copied_bytes;
}

size_t mvcc_sorter_count(const mvcc_sorter_t *self)
{
    return self->count;
}

bool mvcc_sorter_more(const mvcc_sorter_t *self)
{
    return self->limit && self->added > self->limit;
}

/* ---- the heap ---- */

static void charge(mvcc_sorter_t *self, size_t *rows_left)
{
    mvcc_spend(rows_left, self->comparisons / COMPARISONS_PER_ROW);
    self->comparisons %= COMPARISONS_PER_ROW;
}

/* Compares in steps, so that a long common prefix is charged for. */
static int compare_values(mvcc_sorter_t *self, const sort_item_t *a, const sort_item_t *b)
{
    size_t common = a->value_len < b->value_len ? a->value_len : b->value_len;
    for (size_t at = 0; at < common; at += VALUE_STEP_BYTES) {
        size_t len = common - at < VALUE_STEP_BYTES ? common - at : VALUE_STEP_BYTES;
        self->comparisons++;
        int order = memcmp(a->value + at, b->value + at, len);
        if (order) {
            return order;
        }
    }
    return (a->value_len > b->value_len) - (a->value_len < b->value_len);
}

static bool is_above(mvcc_sorter_t *self, const sort_item_t *a, const sort_item_t *b)
{
    self->comparisons++;
    int order = self->target == SORT_VALUE ? compare_values(self, a, b)
                                           : (a->number > b->number) - (a->number < b->number);
    bool comes_first = order ? (order < 0) != self->descending : a->sequence < b->sequence;
    return comes_first == self->is_finishing;
}

static void sift_down(mvcc_sorter_t *self, size_t at, sort_item_t item)
{
    sort_item_t *items = self->items;
    for (size_t first = at * CHILDREN + 1; first < self->count; first = at * CHILDREN + 1) {
        size_t top = first;
        for (size_t child = first + 1; child < first + CHILDREN && child < self->count; child++) {
            top = is_above(self, &items[child], &items[top]) ? child : top;
        }
        if (!is_above(self, &items[top], &item)) {
            break;
        }
        items[at] = items[top];
        at = top;
    }
    items[at] = item;
}

static void sift_up(mvcc_sorter_t *self, size_t at)
{
    sort_item_t item = self->items[at];
    while (at > 0 && is_above(self, &item, &self->items[(at - 1) / CHILDREN])) {
        self->items[at] = self->items[(at - 1) / CHILDREN];
        at = (at - 1) / CHILDREN;
    }
    self->items[at] = item;
}

/* ---- items ---- */

static size_t copy_bytes(const sort_copy_t *copy)
{
    return MALLOC_OVERHEAD_BYTES + sizeof *copy + copy->extra_len + copy->value_len;
}

/* A record from below feature level 2 lies under an iterator, so its value cannot be compared in place. */
static void keep_copy(mvcc_sorter_t *self, sort_item_t *item, slice_t extra, bool is_in_log)
{
    uint32_t value_len = is_in_log ? 0 : item->value_len;
    if (extra.len + value_len == 0) {
        return;
    }
    sort_copy_t *copy = item->copy = xmalloc(sizeof *copy + extra.len + value_len);
    copy->extra_len = (uint32_t)extra.len;
    copy->value_len = value_len;
    if (extra.len) {
        memcpy(copy->bytes, extra.data, extra.len);
    }
    if (value_len) {
        item->value = memcpy(copy->bytes + extra.len, item->value, value_len);
    }
    self->copied_bytes += copy_bytes(copy);
}

static void free_copy(mvcc_sorter_t *self, const sort_item_t *item)
{
    if (item->copy) {
        self->copied_bytes -= copy_bytes(item->copy);
        free(item->copy);
    }
}

static sort_item_t item_of(const mvcc_sorter_t *self, const mvcc_record_t *record)
{
    sort_item_t item = {
        .sequence = self->added, .main = record->mod_revision, .sub = (uint32_t)record->sub};
    switch (self->target) {
    case SORT_KEY: item.number = (int64_t)self->added; break;
    case SORT_VERSION: item.number = record->version; break;
    case SORT_CREATE: item.number = record->create_revision; break;
    case SORT_MOD: item.number = record->mod_revision; break;
    case SORT_VALUE:
        item.value = record->value.data;
        item.value_len = (uint32_t)record->value.len;
        break;
    }
    return item;
}

void mvcc_sorter_add(mvcc_sorter_t *self, const mvcc_record_t *record, slice_t extra,
                     size_t *rows_left)
{
    assert(!self->is_finishing);
    sort_item_t item = item_of(self, record);
    self->added++;
    if (!self->limit || self->count < self->limit) {
        keep_copy(self, &item, extra, record->in_log);
        self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
        self->items[self->count++] = item;
        self->count_max = self->count;
        if (self->limit) {
            sift_up(self, self->count - 1);
        }
    } else if (is_above(self, &self->items[0], &item)) {
        free_copy(self, &self->items[0]);
        keep_copy(self, &item, extra, record->in_log);
        sift_down(self, 0, item);
    }
    charge(self, rows_left);
}

int mvcc_sorter_finish(mvcc_sorter_t *self, size_t *rows_left)
{
    if (!self->is_finishing) {
        self->is_finishing = true;
        self->unordered = (self->count + CHILDREN - 2) / CHILDREN; /* the items with children */
    }
    while (self->unordered > 0) {
        if (*rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        self->unordered--;
        sift_down(self, self->unordered, self->items[self->unordered]);
        charge(self, rows_left);
    }
    return 0;
}

mvcc_sorted_t mvcc_sorter_at(const mvcc_sorter_t *self, size_t index)
{
    assert(self->is_finishing && self->unordered == 0 && index < self->count);
    const sort_item_t *item = &self->items[index];
    return (mvcc_sorted_t){
        .at = {.main = item->main, .sub = item->sub},
        .extra = item->copy ? slice(item->copy->bytes, item->copy->extra_len) : slice(NULL, 0),
    };
}

void mvcc_sorter_drop(mvcc_sorter_t *self, size_t *rows_left)
{
    assert(self->is_finishing && self->unordered == 0 && self->count > 0);
    free_copy(self, &self->items[0]);
    self->count--;
    sift_down(self, 0, self->items[self->count]);
    charge(self, rows_left);
}
