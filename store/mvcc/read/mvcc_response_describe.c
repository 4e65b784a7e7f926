/* Builds the description of a response, without reading the store. */
#include <assert.h>

#include "base/xalloc.h"
#include "store/mvcc/read/mvcc_response_private.h"

buf_t *mvcc_response_literal(mvcc_response_t *self)
{
    return &self->literal;
}

static void insert_item(mvcc_response_t *self, size_t index, const response_item_t *item)
{
    assert(!self->reader);
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *item);
    memmove(self->items + index + 1, self->items + index, (self->count - index) * sizeof *item);
    self->items[index] = *item;
    self->count++;
}

void mvcc_response_add_range(mvcc_response_t *self, const mvcc_range_t *range, mvcc_place_t place)
{
    response_item_t item = {
        .kind = ITEM_RANGE, .offset = self->literal.len, .place = place, .range = *range};
    item.interval_bytes = xmalloc(range->interval.key.len + range->interval.range_end.len + 1);
    item.range.interval = mvcc_interval_copy(&range->interval, item.interval_bytes);
    insert_item(self, self->count, &item);
}

void mvcc_response_add_previous(mvcc_response_t *self, uint32_t field, mvcc_place_t first,
                                int64_t count)
{
    response_item_t item = {.kind = ITEM_PREVIOUS,
                            .offset = self->literal.len,
                            .field = field,
                            .place = first,
                            .count = count};
    insert_item(self, self->count, &item);
}

void mvcc_response_add_lease_keys(mvcc_response_t *self, uint32_t field, int64_t lease)
{
    response_item_t item = {
        .kind = ITEM_LEASE_KEYS, .offset = self->literal.len, .field = field, .lease = lease};
    insert_item(self, self->count, &item);
}

mvcc_response_mark_t mvcc_response_mark(const mvcc_response_t *self)
{
    return (mvcc_response_mark_t){.offset = self->literal.len, .items = self->count};
}

void mvcc_response_enclose(mvcc_response_t *self, mvcc_response_mark_t mark, uint32_t field)
{
    buf_t *literal = &self->literal;
    size_t len = literal->len - mark.offset;
    if (self->count > mark.items) {
        response_item_t item = {.kind = ITEM_FIELD,
                                .offset = mark.offset,
                                .field = field,
                                .len = len,
                                .inner_items = self->count - mark.items};
        insert_item(self, mark.items, &item);
        return;
    }
    size_t header_len = field_header_size(field, len);
    buf_reserve(literal, header_len);
    uint8_t *start = literal->data + mark.offset;
    memmove(start + header_len, start, len);
    start += varint_write(start, (uint64_t)field << 3 | 2);
    varint_write(start, len);
    buf_advance(literal, header_len);
}

bool mvcc_response_has_reads(const mvcc_response_t *self)
{
    return self->count > 0;
}

bool mvcc_response_sorts(const mvcc_response_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const mvcc_range_t *range = &self->items[i].range;
        if (range->interval.range_end.len && range->limit != 1 && !range->count_only &&
            (range->sort_target != SORT_KEY || range->sort_order == SORT_DESCEND)) {
            return true;
        }
    }
    return false;
}

void mvcc_response_limit(mvcc_response_t *self, size_t bytes_max, api_error_t error)
{
    self->bytes_max = bytes_max;
    self->too_large = error;
}
