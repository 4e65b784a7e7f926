/* Encodes and decodes the rows of the `log` column. From feature level 2 on, a row holds the only copy of the record
 * that its change wrote:
 *
 *     flags | [varint main, varint sub: superseded] | varint length, details | mvccpb.KeyValue
 *
 * The details are a StoredDetails message (messages/store.proto). The KeyValue is copied into responses unchanged. In
 * a compressed row, the fields that follow its key are replaced by their compressed form (mvcc_compression.h). */
#include "store/mvcc/mvcc_internal.h"

#include <assert.h>

#include "base/big_endian.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "store/mvcc/format/mvcc_compression.h"

enum { VARINT_MAX = 10 };
enum {
    ROW_DELETE = 1,
    ROW_SUPERSEDED = 2,
    ROW_HAS_KV = 4,
    ROW_IN_HISTORY = 8,
    ROW_COMPRESSED = 16,
    ROW_FLAGS = ROW_DELETE | ROW_SUPERSEDED | ROW_HAS_KV | ROW_IN_HISTORY | ROW_COMPRESSED,
};

/* ---- writing ---- */

static void write_start(buf_t *out, const mvcc_log_row_t *row, uint8_t flags)
{
    buf_clear(out);
    uint8_t *start = buf_reserve(out, 1 + 2 * VARINT_MAX);
    uint8_t *end = start;
    *end++ = (uint8_t)(flags | (row->is_delete ? ROW_DELETE : 0) |
                       (row->has_superseded ? ROW_SUPERSEDED : 0));
    if (row->has_superseded) {
        end += varint_write(end, (uint64_t)row->superseded.main);
        end += varint_write(end, (uint64_t)row->superseded.sub);
    }
    buf_advance(out, (size_t)(end - start));
}

void mvcc_log_row_write(buf_t *out, const mvcc_log_row_t *row)
{
    write_start(out, row, 0);
    buf_append(out, row->key.data, row->key.len);
}

static size_t text_size(slice_t text)
{
    return text.len ? 1 + varint_size(text.len) + text.len : 0;
}

static void write_text(buf_t *out, uint32_t field, slice_t text)
{
    if (text.len) {
        buf_field_bytes(out, field, text);
    }
}

/* Writes a varint field, unless the number is 0. Returns the number of bytes written. */
static size_t write_number(uint8_t *out, uint32_t field, uint64_t number)
{
    if (number == 0) {
        return 0;
    }
    *out = (uint8_t)(field << 3);
    return 1 + varint_write(out + 1, number);
}

static void write_details(buf_t *out, const mvcc_log_row_t *row)
{
    uint8_t details[3 * (1 + VARINT_MAX)];
    size_t len = write_number(details, PB_STORED_DETAILS_TIME_MS, row->time_ms);
    len += write_number(details + len, PB_STORED_DETAILS_CAUSE, row->removal.cause);
    len += write_number(details + len, PB_STORED_DETAILS_TTL_S, (uint64_t)row->removal.ttl_s);
    buf_varint(out, len + text_size(row->author.user) + text_size(row->author.address));
    buf_append(out, details, len);
    write_text(out, PB_STORED_DETAILS_USER, row->author.user);
    write_text(out, PB_STORED_DETAILS_ADDRESS, row->author.address);
}

void mvcc_log_row_write_record(buf_t *out, mvcc_log_row_t *row, const mvcc_record_t *record)
{
    write_start(out, row, (uint8_t)(ROW_HAS_KV | (row->in_history ? ROW_IN_HISTORY : 0)));
    write_details(out, row);
    size_t kv = out->len;
    buf_field_bytes(out, PB_KEY_VALUE_KEY, row->key);
    size_t wire = out->len;
    if (row->is_delete) {
        buf_field_u64(out, PB_KEY_VALUE_MOD_REVISION, (uint64_t)record->mod_revision);
    } else {
        mvcc_record_append_wire(out, record);
    }
    row->has_kv = true;
    row->kv = slice(out->data + kv, out->len - kv);
    row->wire = slice(out->data + wire, out->len - wire);
}

slice_t mvcc_log_row_compress(buf_t *scratch, slice_t plain, const mvcc_log_row_t *row,
                              const mvcc_record_t *record)
{
    if (record->value.len < LIMIT_COMPRESSED_VALUE_MIN_BYTES ||
        record->value.len > LIMIT_COMPRESSED_VALUE_BYTES) {
        return plain;
    }
    buf_clear(scratch);
    buf_append(scratch, plain.data, plain.len - row->wire.len);
    scratch->data[0] |= ROW_COMPRESSED;
    return mvcc_compress(scratch, row->wire) ? buf_slice(scratch) : plain;
}

/* ---- reading ---- */

static int take_position(slice_t *rest, mvcc_position_t *at)
{
    uint64_t main = 0;
    uint64_t sub = 0;
    if (wire_varint(rest, &main) || wire_varint(rest, &sub)) {
        return KV_ECORRUPT;
    }
    *at = (mvcc_position_t){.main = (int64_t)main, .sub = (int64_t)sub};
    return 0;
}

static int take_details(slice_t *rest, mvcc_log_row_t *row)
{
    uint64_t len = 0;
    if (wire_varint(rest, &len) || len > rest->len) {
        return KV_ECORRUPT;
    }
    slice_t details = slice(rest->data, (size_t)len);
    *rest = slice(rest->data + len, rest->len - (size_t)len);
    wire_field_t field;
    uint64_t cause = 0;
    uint64_t ttl_s = 0;
    int rc = 0;
    while (details.len > 0 && (rc = wire_next(&details, &field)) == 0) {
        switch (field.number) {
        case PB_STORED_DETAILS_TIME_MS: row->time_ms = field.value; break;
        case PB_STORED_DETAILS_USER: row->author.user = field.data; break;
        case PB_STORED_DETAILS_ADDRESS: row->author.address = field.data; break;
        case PB_STORED_DETAILS_CAUSE: cause = field.value; break;
        case PB_STORED_DETAILS_TTL_S: ttl_s = field.value; break;
        default: break; /* a field from a later version */
        }
    }
    row->removal = removal_of(cause, ttl_s);
    return rc ? KV_ECORRUPT : 0;
}

static int take_kv(slice_t rest, mvcc_log_row_t *row)
{
    wire_field_t key;
    row->kv = rest;
    if (wire_next(&rest, &key) || key.number != PB_KEY_VALUE_KEY) {
        return KV_ECORRUPT;
    }
    row->key = key.data;
    row->wire = rest;
    return 0;
}

static int take_compressed(mvcc_log_row_t *row)
{
    size_t len = mvcc_decompressed_size(row->wire);
    row->compressed = row->wire;
    row->kv = (slice_t){.len = mvcc_kv_size(row->key, (slice_t){.len = len})};
    row->wire = (slice_t){.len = len};
    return len == 0 || row->is_delete ? KV_ECORRUPT : 0;
}

/* Field by field, because clearing the struct compiles to a string instruction, which slows ranges. */
static void clear_row(mvcc_log_row_t *row)
{
    row->is_delete = row->has_superseded = row->has_kv = row->in_history = false;
    row->superseded = (mvcc_position_t){0};
    row->time_ms = 0;
    row->author = (mvcc_author_t){0};
    row->removal = (removal_t){0};
    row->key = row->kv = row->wire = row->compressed = (slice_t){0};
}

int mvcc_log_row_parse(slice_t stored, mvcc_log_row_t *row)
{
    clear_row(row);
    if (stored.len == 0 || stored.data[0] > ROW_FLAGS) {
        return KV_ECORRUPT;
    }
    uint8_t flags = stored.data[0];
    row->is_delete = flags & ROW_DELETE;
    row->has_superseded = flags & ROW_SUPERSEDED;
    row->has_kv = flags & ROW_HAS_KV;
    row->in_history = flags & ROW_IN_HISTORY;
    slice_t rest = slice(stored.data + 1, stored.len - 1);
    if (row->has_superseded && take_position(&rest, &row->superseded)) {
        return KV_ECORRUPT;
    }
    if (!row->has_kv) {
        row->key = rest;
        return flags & (ROW_IN_HISTORY | ROW_COMPRESSED) ? KV_ECORRUPT : 0;
    }
    if (take_details(&rest, row) || take_kv(rest, row)) {
        return KV_ECORRUPT;
    }
    return flags & ROW_COMPRESSED ? take_compressed(row) : 0;
}

int mvcc_log_row_decompress(mvcc_log_row_t *row, kv_value_t *value)
{
    if (row->compressed.len == 0) {
        return 0;
    }
    uint8_t *kv = xmalloc(row->kv.len);
    uint8_t *wire = kv + mvcc_kv_write_key(kv, row->key);
    int rc = mvcc_decompress(row->compressed, wire, row->wire.len);
    kv_value_deinit(value);
    *value = (kv_value_t){.data = kv, .len = row->kv.len};
    if (rc) {
        kv_value_deinit(value);
        return rc;
    }
    row->kv.data = kv;
    row->wire.data = wire;
    return 0;
}

int mvcc_log_row_record(mvcc_log_row_t *row, mvcc_position_t at, kv_value_t *value,
                        mvcc_record_t *record)
{
    if (row->is_delete || (row->compressed.len && mvcc_log_row_decompress(row, value)) ||
        mvcc_record_parse_wire(row->wire, record)) {
        kv_value_deinit(value);
        return KV_ECORRUPT;
    }
    record->sub = at.sub;
    record->in_log = true;
    record->compressed = row->compressed;
    return 0;
}

bool mvcc_is_appended(slice_t stored, slice_t value)
{
    return mvcc_in_column(stored, COLUMN_LOG) && value.len > 0 && value.data[0] & ROW_HAS_KV;
}

/* ---- lookup by position ---- */

typedef struct {
    uint8_t bytes[KV_APPENDED_KEY_BYTES];
} log_row_key_t;

static slice_t row_key(mvcc_position_t at, log_row_key_t *key)
{
    key->bytes[0] = COLUMN_LOG;
    write_be(key->bytes + 1, (uint64_t)at.main, 8);
    write_be(key->bytes + 9, (uint64_t)at.sub, 4);
    return slice(key->bytes, sizeof key->bytes);
}

static int get_row(const kv_reader_t *reader, kv_place_t place, mvcc_position_t at,
                   mvcc_log_row_t *row)
{
    log_row_key_t key;
    slice_t stored;
    int rc = kv_expected(reader, place, row_key(at, &key), &stored);
    rc = rc ? rc : mvcc_log_row_parse(stored, row);
    return rc ? rc : row->has_kv ? 0 : KV_ABSENT;
}

int mvcc_log_row_get(const kv_reader_t *reader, mvcc_position_t at, mvcc_log_row_t *row)
{
    return get_row(reader, (kv_place_t){0}, at, row);
}

int mvcc_log_row_peek(const kv_reader_t *reader, kv_place_t place, mvcc_position_t at,
                      mvcc_log_row_t *row)
{
    if (!place.file) {
        mvcc_log_expect(reader, &at, 1, &place);
    }
    bool is_plausible =
        mvcc_log_row_parse(kv_peek(reader, place), row) == 0 && row->has_kv && !row->is_delete;
    return is_plausible ? 0 : get_row(reader, place, at, row);
}

static int load(const kv_reader_t *reader, kv_place_t place, mvcc_position_t at, kv_value_t *value,
                mvcc_record_t *record)
{
    mvcc_log_row_t row;
    int rc = get_row(reader, place, at, &row);
    return rc ? rc : mvcc_log_row_record(&row, at, value, record);
}

void mvcc_log_expect(const kv_reader_t *reader, const mvcc_position_t *at, size_t count,
                     kv_place_t *places)
{
    assert(count > 0 && count <= KV_EXPECT_MAX);
    log_row_key_t bytes[KV_EXPECT_MAX];
    slice_t keys[KV_EXPECT_MAX];
    for (size_t i = 0; i < count; i++) {
        keys[i] = row_key(at[i], &bytes[i]);
    }
    kv_expect(reader, keys, count, places);
}

int mvcc_record_load(const kv_reader_t *reader, kv_value_t *value, mvcc_record_t *record)
{
    if (!record->in_log || record->wire.len > 0) {
        return 0;
    }
    int rc = load(reader, record->place, mvcc_record_position(record), value, record);
    return rc == KV_ABSENT ? KV_ECORRUPT : rc;
}

int mvcc_record_at(const kv_reader_t *reader, slice_t key, mvcc_position_t at, kv_value_t *value,
                   mvcc_record_t *record)
{
    *value = (kv_value_t){0};
    int rc = load(reader, (kv_place_t){0}, at, value, record);
    if (rc != KV_ABSENT) {
        return rc;
    }
    buf_t stored = {0};
    mvcc_key_history(&stored, key, at);
    rc = kv_get(reader, buf_slice(&stored), value);
    buf_deinit(&stored);
    if (rc == 0 && mvcc_record_parse(kv_value_slice(value), record)) {
        kv_value_deinit(value);
        rc = KV_ECORRUPT;
    }
    return rc;
}
