#include "store/mvcc/meta/repairs.h"

#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

#define META_REPAIRS "repairs"
#define META_DIFFERS "differs"

typedef struct {
    uint64_t member, index;
} repair_item_t;

/* Returns 0, KV_ABSENT at the end of the list, or KV_ECORRUPT. */
static int next_item(slice_t *rest, repair_item_t *item)
{
    wire_field_t field;
    int rc = wire_next(rest, &field);
    if (rc) {
        return rc == WIRE_END ? KV_ABSENT : KV_ECORRUPT;
    }
    item->member = wire_get_u64(field.data, PB_STORED_REPAIR_MEMBER);
    item->index = wire_get_u64(field.data, PB_STORED_REPAIR_INDEX);
    return wire_is_valid(field.data) && item->member && item->index ? 0 : KV_ECORRUPT;
}

int repairs_read(const kv_reader_t *reader, uint64_t member, repairs_t *repairs)
{
    *repairs = (repairs_t){0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_REPAIRS, &value);
    slice_t rest = kv_value_slice(&value);
    repair_item_t item;
    while (rc == 0 && (rc = next_item(&rest, &item)) == 0) {
        repairs->last = item.index;
        repairs->member = item.member == member ? item.index : repairs->member;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

static void append_item(buf_t *list, const repair_item_t *item)
{
    buf_field_header(list, PB_STORED_REPAIRS_REPAIRS,
                     2 + varint_size(item->member) + varint_size(item->index)); /* 2 = the tags */
    buf_field_u64(list, PB_STORED_REPAIR_MEMBER, item->member);
    buf_field_u64(list, PB_STORED_REPAIR_INDEX, item->index);
}

static size_t count_items(slice_t rest)
{
    size_t count = 0;
    repair_item_t item;
    while (next_item(&rest, &item) == 0) {
        count++;
    }
    return count;
}

/* Members that have since been replaced stay in the list. The oldest items are dropped beyond LIMIT_REPAIRS. */
int repairs_add(mvcc_t *mvcc, uint64_t member, uint64_t index)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(mvcc_reader(mvcc), META_REPAIRS, &value);
    if (rc < 0) {
        return rc;
    }
    slice_t rest = kv_value_slice(&value);
    size_t count = count_items(rest);
    buf_t list = {0};
    repair_item_t item;
    while (next_item(&rest, &item) == 0) {
        if (count-- < LIMIT_REPAIRS) {
            append_item(&list, &item);
        }
    }
    append_item(&list, &(repair_item_t){.member = member, .index = index});
    kv_value_deinit(&value);
    rc = mvcc_meta_put(mvcc, META_REPAIRS, buf_slice(&list));
    buf_deinit(&list);
    return rc;
}

int repairs_mark_diverged(mvcc_t *mvcc)
{
    static const uint8_t yes[] = {1};
    return mvcc_meta_put(mvcc, META_DIFFERS, slice(yes, sizeof yes));
}

int repairs_is_diverged(const kv_reader_t *reader, bool *yes)
{
    return mvcc_meta_has(reader, META_DIFFERS, yes);
}
