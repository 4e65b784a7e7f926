/* A heap sort, because it can stop after any record and needs no second array. With a limit, the heap has the last
 * record on top while records are added, so that a better one can replace it. mvcc_sorter_finish then rebuilds the heap
 * with the first record on top. */
#include "store/mvcc/read/mvcc_sort.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/mvcc/format/mvcc_compression.h"

enum {
    CHILDREN = 4,             /* they share cache lines, so this is faster than a binary heap */
    COMPARISONS_PER_ROW = 16, /* take about as long as one row of a walk */
    VALUE_STEP_BYTES = 256,   /* of two values, which count as one comparison */
    PREFIX_BYTES = 256,       /* of a compressed record, which decide most comparisons */
    /* Memory comes in blocks, because growing one large array or freeing a million small copies takes too long. */
    BLOCK_ITEMS = 1024,
    POOL_BYTES = 32 << 10,
};

typedef struct {
    uint32_t extra_len, value_len;
    bool is_pooled;
    uint8_t bytes[]; /* the extra bytes, then the value if it is not in the log */
} sort_copy_t;

typedef struct {
    union {
        int64_t number;
        const uint8_t *value; /* for SORT_VALUE */
    };
    uint64_t sequence; /* in key order */
    int64_t main;
    uint32_t sub;
    uint32_t value_len : 31;
    bool is_compressed : 1; /* `value` is the compressed record in the log */
    sort_copy_t *copy;      /* or NULL */
} sort_item_t;

/* Compressed values are decompressed for each comparison, so that the sorter's memory does not depend on their size. */
typedef struct {
    const uint8_t *compressed;
    buf_t wire; /* the part that has been decompressed */
    slice_t value;
} sort_operand_t;

struct mvcc_sorter {
    mvcc_sort_target_t target;
    bool descending;
    size_t limit; /* 0 = none */
    sort_item_t **blocks;
    size_t block_count, block_capacity;
    size_t count;
    uint8_t **pools; /* for copies */
    size_t pool_count, pool_capacity, pool_left;
    size_t bytes;
    size_t unpooled_copies;
    uint64_t added;
    bool is_finishing;
    size_t unordered;   /* while finishing: the items below this index have not been sifted yet */
    size_t comparisons; /* that have not been charged yet */
    sort_operand_t operands[2];
};

mvcc_sorter_t *mvcc_sorter_new(mvcc_sort_target_t target, mvcc_sort_order_t order, int64_t limit)
{
    mvcc_sorter_t *self = xcalloc(1, sizeof *self);
    self->target = target;
    self->descending = order == SORT_DESCEND;
    self->limit = limit > 0 ? (size_t)limit : 0;
    return self;
}

static sort_item_t *item_at(const mvcc_sorter_t *self, size_t index)
{
    return &self->blocks[index / BLOCK_ITEMS][index % BLOCK_ITEMS];
}

static size_t copy_bytes(size_t len)
{
    size_t alignment = _Alignof(sort_copy_t);
    return (sizeof(sort_copy_t) + len + alignment - 1) / alignment * alignment;
}

static void free_copy(mvcc_sorter_t *self, const sort_item_t *item)
{
    if (item->copy && !item->copy->is_pooled) {
        self->bytes -= copy_bytes(item->copy->extra_len + item->copy->value_len);
        self->unpooled_copies--;
        free(item->copy);
    }
}

void mvcc_sorter_destroy(mvcc_sorter_t **self_p)
{
    mvcc_sorter_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; self->unpooled_copies && i < self->count; i++) {
        free_copy(self, item_at(self, i));
    }
    for (size_t i = 0; i < self->block_count; i++) {
        free(self->blocks[i]);
    }
    for (size_t i = 0; i < self->pool_count; i++) {
        free(self->pools[i]);
    }
    buf_deinit(&self->operands[0].wire);
    buf_deinit(&self->operands[1].wire);
    free(self->blocks);
    free(self->pools);
    free(self);
}

size_t mvcc_sorter_bytes(const mvcc_sorter_t *self)
{
    return self->bytes;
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

/* Returns the start of the value, given the start of a record. */
static slice_t find_value(slice_t wire)
{
    enum { TAG_VALUE = PB_KEY_VALUE_VALUE << 3 | 2 };
    uint64_t tag = 0;
    uint64_t number = 0; /* the fields before the value are varints, and so is its length */
    while (wire_varint(&wire, &tag) == 0 && wire_varint(&wire, &number) == 0) {
        if (tag == TAG_VALUE) {
            return slice(wire.data, number < wire.len ? (size_t)number : wire.len);
        }
    }
    return slice(NULL, 0);
}

/* Returns the item's value, or at least as much of it as is in the first `len` bytes of its record. A record that was
 * damaged after it was added sorts as an empty value, and emitting it reports the damage. */
static slice_t value_of(mvcc_sorter_t *self, const sort_item_t *item, sort_operand_t *operand,
                        size_t len)
{
    slice_t stored = slice(item->value, item->value_len);
    if (!item->is_compressed) {
        return stored;
    }
    size_t size = mvcc_decompressed_size(stored);
    len = len < size ? len : size;
    if (operand->compressed != stored.data || operand->wire.len < len) {
        buf_clear(&operand->wire);
        int rc = mvcc_decompress(stored, buf_reserve(&operand->wire, len), len);
        buf_advance(&operand->wire, rc ? 0 : len);
        operand->compressed = stored.data;
        operand->value = find_value(buf_slice(&operand->wire));
        self->comparisons += len / VALUE_STEP_BYTES;
    }
    return operand->value;
}

/* Compares as many bytes as both have. It works in steps, so that a long common prefix is charged for. */
static int compare_common(mvcc_sorter_t *self, slice_t a, slice_t b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    for (size_t at = 0; at < common; at += VALUE_STEP_BYTES) {
        size_t len = common - at < VALUE_STEP_BYTES ? common - at : VALUE_STEP_BYTES;
        self->comparisons++;
        int order = memcmp(a.data + at, b.data + at, len);
        if (order) {
            return order;
        }
    }
    return 0;
}

static int compare_values(mvcc_sorter_t *self, const sort_item_t *left, const sort_item_t *right)
{
    size_t len = left->is_compressed || right->is_compressed ? PREFIX_BYTES : SIZE_MAX;
    for (;; len = SIZE_MAX) {
        slice_t a = value_of(self, left, &self->operands[0], len);
        slice_t b = value_of(self, right, &self->operands[1], len);
        int order = compare_common(self, a, b);
        if (order || len == SIZE_MAX) {
            return order ? order : (a.len > b.len) - (a.len < b.len);
        }
    }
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
    for (size_t first = at * CHILDREN + 1; first < self->count; first = at * CHILDREN + 1) {
        size_t top = first;
        for (size_t child = first + 1; child < first + CHILDREN && child < self->count; child++) {
            top = is_above(self, item_at(self, child), item_at(self, top)) ? child : top;
        }
        if (!is_above(self, item_at(self, top), &item)) {
            break;
        }
        *item_at(self, at) = *item_at(self, top);
        at = top;
    }
    *item_at(self, at) = item;
}

static void sift_up(mvcc_sorter_t *self, size_t at)
{
    sort_item_t item = *item_at(self, at);
    while (at > 0 && is_above(self, &item, item_at(self, (at - 1) / CHILDREN))) {
        *item_at(self, at) = *item_at(self, (at - 1) / CHILDREN);
        at = (at - 1) / CHILDREN;
    }
    *item_at(self, at) = item;
}

/* ---- items ---- */

/* A pool is only freed as a whole, so copies that replace others cannot use it. */
static sort_copy_t *new_copy(mvcc_sorter_t *self, size_t len)
{
    size_t bytes = copy_bytes(len);
    bool is_pooled = !mvcc_sorter_more(self) && bytes <= POOL_BYTES / 16;
    if (is_pooled && self->pool_left < bytes) {
        self->pools =
            xgrow(self->pools, &self->pool_capacity, self->pool_count + 1, sizeof *self->pools);
        self->pools[self->pool_count++] = xmalloc(POOL_BYTES);
        self->pool_left = POOL_BYTES;
    }
    sort_copy_t *copy = NULL;
    if (is_pooled) {
        self->pool_left -= bytes;
        copy = (void *)(self->pools[self->pool_count - 1] + self->pool_left);
    } else {
        self->unpooled_copies++;
        copy = xmalloc(bytes);
    }
    copy->is_pooled = is_pooled;
    self->bytes += bytes;
    return copy;
}

/* A record from below feature level 2 lies under an iterator, so its value cannot be compared in place. */
static void keep_copy(mvcc_sorter_t *self, sort_item_t *item, slice_t extra, bool is_in_log)
{
    uint32_t value_len = is_in_log ? 0 : item->value_len;
    if (extra.len + value_len == 0) {
        return;
    }
    sort_copy_t *copy = item->copy = new_copy(self, extra.len + value_len);
    copy->extra_len = (uint32_t)extra.len;
    copy->value_len = value_len;
    if (extra.len) {
        memcpy(copy->bytes, extra.data, extra.len);
    }
    if (value_len) {
        item->value = memcpy(copy->bytes + extra.len, item->value, value_len);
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
    case SORT_VALUE: {
        item.is_compressed = record->compressed.len > 0;
        slice_t stored = item.is_compressed ? record->compressed : record->value;
        item.value = stored.data;
        item.value_len = stored.len & INT32_MAX;
        break;
    }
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
        if (self->count == self->block_count * BLOCK_ITEMS) {
            self->blocks = xgrow(self->blocks, &self->block_capacity, self->block_count + 1,
                                 sizeof(sort_item_t *));
            self->blocks[self->block_count++] = xmalloc(BLOCK_ITEMS * sizeof item);
        }
        *item_at(self, self->count++) = item;
        self->bytes += sizeof item;
        if (self->limit) {
            sift_up(self, self->count - 1);
        }
    } else if (is_above(self, item_at(self, 0), &item)) {
        free_copy(self, item_at(self, 0));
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
        sift_down(self, self->unordered, *item_at(self, self->unordered));
        charge(self, rows_left);
    }
    return 0;
}

mvcc_sorted_t mvcc_sorter_at(const mvcc_sorter_t *self, size_t index)
{
    assert(self->is_finishing && self->unordered == 0 && index < self->count);
    const sort_item_t *item = item_at(self, index);
    return (mvcc_sorted_t){
        .at = {.main = item->main, .sub = item->sub},
        .extra = item->copy ? slice(item->copy->bytes, item->copy->extra_len) : slice(NULL, 0),
    };
}

void mvcc_sorter_drop(mvcc_sorter_t *self, size_t *rows_left)
{
    assert(self->is_finishing && self->unordered == 0 && self->count > 0);
    free_copy(self, item_at(self, 0));
    self->count--;
    sift_down(self, 0, *item_at(self, self->count));
    charge(self, rows_left);
}
