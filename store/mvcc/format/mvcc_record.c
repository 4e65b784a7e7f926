/* Records as they are stored, and how one becomes mvccpb.KeyValue. */
#include "store/mvcc/mvcc_internal.h"

#include <assert.h>

#include "messages/field_numbers.h"

/* Tags of mvccpb.KeyValue: field number << 3 | wire type. */
enum {
    TAG_KEY = PB_KEY_VALUE_KEY << 3 | 2,
    TAG_CREATE_REVISION = PB_KEY_VALUE_CREATE_REVISION << 3,
    TAG_MOD_REVISION = PB_KEY_VALUE_MOD_REVISION << 3,
    TAG_VERSION = PB_KEY_VALUE_VERSION << 3,
    TAG_VALUE = PB_KEY_VALUE_VALUE << 3 | 2,
    TAG_IN_LOG = PB_KEY_VALUE_VALUE << 3, /* alone, in place of the value */
    TAG_LEASE = PB_KEY_VALUE_LEASE << 3
};
enum { VARINT_MAX = 10 };

/* Like wire_varint, but inlined, because a range parses two records for each key. */
static inline int take_varint(slice_t *rest, int64_t *value)
{
    uint64_t number = 0;
    for (size_t i = 0; i < rest->len && i < VARINT_MAX - 1; i++) {
        number |= (uint64_t)(rest->data[i] & 0x7f) << (7 * i);
        if (rest->data[i] < 0x80) {
            *rest = slice(rest->data + i + 1, rest->len - i - 1);
            *value = (int64_t)number;
            return 0;
        }
    }
    slice_t copy = *rest; /* lets the caller keep `rest` in registers */
    if (wire_varint(&copy, &number)) {
        return KV_ECORRUPT;
    }
    *rest = copy;
    *value = (int64_t)number;
    return 0;
}

/* The field may be missing: proto3 leaves out zero. */
static inline int take_field(slice_t *rest, uint8_t tag, int64_t *value)
{
    if (rest->len == 0 || rest->data[0] != tag) {
        *value = 0;
        return 0;
    }
    *rest = slice(rest->data + 1, rest->len - 1);
    return take_varint(rest, value);
}

static uint8_t *write_wire(uint8_t *end, const mvcc_record_t *record)
{
    *end++ = TAG_CREATE_REVISION;
    end += varint_write(end, (uint64_t)record->create_revision);
    *end++ = TAG_MOD_REVISION;
    end += varint_write(end, (uint64_t)record->mod_revision);
    *end++ = TAG_VERSION;
    end += varint_write(end, (uint64_t)record->version);
    if (record->in_log) {
        *end++ = TAG_IN_LOG;
    } else if (record->value.len) {
        *end++ = TAG_VALUE;
        end += varint_write(end, record->value.len);
        memcpy(end, record->value.data, record->value.len);
        end += record->value.len;
    }
    if (record->lease) {
        *end++ = TAG_LEASE;
        end += varint_write(end, (uint64_t)record->lease);
    }
    return end;
}

static size_t room_for(const mvcc_record_t *record)
{
    return (size_t)6 * (1 + VARINT_MAX) + (record->in_log ? 0 : record->value.len);
}

void mvcc_record_write(buf_t *out, const mvcc_record_t *record)
{
    buf_clear(out);
    uint8_t *start = buf_reserve(out, room_for(record));
    uint8_t *end = write_wire(start + varint_write(start, (uint64_t)record->sub), record);
    buf_advance(out, (size_t)(end - start));
}

void mvcc_record_append_wire(buf_t *out, const mvcc_record_t *record)
{
    uint8_t *start = buf_reserve(out, room_for(record));
    buf_advance(out, (size_t)(write_wire(start, record) - start));
}

static int take_value(slice_t *rest, mvcc_record_t *record)
{
    if (rest->len > 0 && rest->data[0] == TAG_IN_LOG) {
        *rest = slice(rest->data + 1, rest->len - 1);
        record->in_log = true;
        record->wire = slice(NULL, 0);
        return 0;
    }
    int64_t len = 0;
    if (take_field(rest, TAG_VALUE, &len) || len < 0 || (uint64_t)len > rest->len) {
        return KV_ECORRUPT;
    }
    record->value = slice(rest->data, (size_t)len);
    *rest = slice_skip(*rest, (size_t)len);
    return 0;
}

int mvcc_record_parse_wire(slice_t wire, mvcc_record_t *record)
{
    /* Field by field, because clearing the struct compiles to a string instruction, which slows ranges. */
    record->create_revision = record->mod_revision = record->version = record->lease = 0;
    record->sub = 0;
    record->wire = wire;
    record->value = record->compressed = (slice_t){0};
    record->in_log = false;
    record->place = (kv_place_t){0};
    slice_t rest = wire;
    if (take_field(&rest, TAG_CREATE_REVISION, &record->create_revision) ||
        take_field(&rest, TAG_MOD_REVISION, &record->mod_revision) ||
        take_field(&rest, TAG_VERSION, &record->version) || take_value(&rest, record) ||
        take_field(&rest, TAG_LEASE, &record->lease) || rest.len != 0) {
        return KV_ECORRUPT;
    }
    return 0;
}

int mvcc_record_parse(slice_t stored, mvcc_record_t *record)
{
    int64_t sub = 0;
    if (take_varint(&stored, &sub) || mvcc_record_parse_wire(stored, record)) {
        *record = (mvcc_record_t){0};
        return KV_ECORRUPT;
    }
    record->sub = sub;
    return 0;
}

size_t mvcc_kv_size(slice_t key, slice_t wire)
{
    return 1 + varint_size(key.len) + key.len + wire.len;
}

size_t mvcc_kv_write_key(uint8_t *out, slice_t key)
{
    uint8_t *end = out;
    *end++ = TAG_KEY;
    end += varint_write(end, key.len);
    if (key.len) {
        memcpy(end, key.data, key.len);
    }
    return (size_t)(end - out) + key.len;
}

static size_t write_kv(uint8_t *out, slice_t key, slice_t wire)
{
    size_t key_field = mvcc_kv_write_key(out, key);
    memcpy(out + key_field, wire.data, wire.len);
    return key_field + wire.len;
}

void mvcc_kv_append(buf_t *out, slice_t key, slice_t wire)
{
    buf_advance(out, write_kv(buf_reserve(out, 1 + VARINT_MAX + key.len + wire.len), key, wire));
}

void mvcc_kv_field(buf_t *out, uint32_t field, slice_t key, slice_t wire)
{
    assert(field < 16); /* a tag of one byte */
    uint8_t *start = buf_reserve(out, 2 + 2 * VARINT_MAX + key.len + wire.len);
    uint8_t *end = start;
    *end++ = (uint8_t)(field << 3 | 2);
    end += varint_write(end, mvcc_kv_size(key, wire));
    end += write_kv(end, key, wire);
    buf_advance(out, (size_t)(end - start));
}

size_t mvcc_kv_field_size(slice_t key, slice_t wire)
{
    size_t size = mvcc_kv_size(key, wire);
    return 1 + varint_size(size) + size;
}

bytes_t *mvcc_kv_bytes(slice_t key, slice_t wire, size_t *key_offset)
{
    uint8_t *room = NULL;
    bytes_t *bytes = bytes_alloc(mvcc_kv_size(key, wire), &room);
    write_kv(room, key, wire);
    *key_offset = 1 + varint_size(key.len);
    return bytes;
}

void mvcc_tombstone_wire(buf_t *out, int64_t revision)
{
    buf_clear(out);
    buf_field_u64(out, PB_KEY_VALUE_MOD_REVISION, (uint64_t)revision);
}
