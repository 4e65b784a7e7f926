/* The file consists of 32 KiB blocks. A record is split into fragments that do not cross a block boundary:
 *
 *   masked CRC-32C of type and payload (4) | payload length (2) | type (1) | payload      little-endian
 *
 * A record is a sequence of tagged fields (LevelDB 1.23: doc/log_format.md, db/version_edit.cc). */
#include "store/kv/leveldb_manifest.h"

#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/little_endian.h"
#include "base/wire.h"
#include "base/xalloc.h"

enum { BLOCK_BYTES = 32768, HEADER_BYTES = 7, LENGTH_AT = 4, TYPE_AT = 6, LEVELS = 7 };
enum { SEQUENCE_BYTES = 8 }; /* at the end of an internal key */
#define CRC_MASK 0xa282ead8u
enum { TYPE_ZERO, TYPE_FULL, TYPE_FIRST, TYPE_MIDDLE, TYPE_LAST };
enum {
    TAG_COMPARATOR = 1,
    TAG_LOG_NUMBER = 2,
    TAG_NEXT_FILE = 3,
    TAG_LAST_SEQUENCE = 4,
    TAG_COMPACT_POINTER = 5,
    TAG_DELETED_TABLE = 6,
    TAG_NEW_TABLE = 7,
    TAG_PREVIOUS_LOG = 9
};

/* ---- the set of tables ---- */

/* The index of the first table whose number is not below `number`. */
static size_t find_table(const leveldb_manifest_t *self, uint64_t number)
{
    size_t low = 0;
    size_t high = self->table_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (self->tables[middle].number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void table_deinit(leveldb_table_t *table)
{
    bytes_unref(&table->smallest);
    bytes_unref(&table->largest);
}

static void add_table(leveldb_manifest_t *self, leveldb_table_t table)
{
    size_t at = find_table(self, table.number);
    if (at == self->table_count || self->tables[at].number != table.number) {
        self->tables =
            xgrow(self->tables, &self->table_capacity, self->table_count + 1, sizeof table);
        memmove(&self->tables[at + 1], &self->tables[at], (self->table_count - at) * sizeof table);
        self->table_count++;
    } else {
        table_deinit(&self->tables[at]);
    }
    self->tables[at] = table;
}

static void delete_table(leveldb_manifest_t *self, leveldb_table_t table)
{
    size_t at = find_table(self, table.number);
    if (at < self->table_count && self->tables[at].number == table.number &&
        self->tables[at].level == table.level) {
        table_deinit(&self->tables[at]);
        self->table_count--;
        memmove(&self->tables[at], &self->tables[at + 1], (self->table_count - at) * sizeof table);
    }
}

/* ---- records ---- */

static bool take_number(slice_t *rest, uint64_t *number)
{
    return wire_varint(rest, number) == 0;
}

static bool take_level(slice_t *rest, uint32_t *level)
{
    uint64_t number = 0;
    bool is_valid = take_number(rest, &number) && number < LEVELS;
    *level = (uint32_t)number;
    return is_valid;
}

static bool take_string(slice_t *rest, slice_t *string)
{
    uint64_t len = 0;
    if (!take_number(rest, &len) || len > rest->len) {
        return false;
    }
    *string = slice(rest->data, (size_t)len);
    *rest = slice_skip(*rest, (size_t)len);
    return true;
}

static bool apply_field(leveldb_manifest_t *self, uint64_t tag, slice_t *rest)
{
    leveldb_table_t table = {0};
    slice_t unused;
    slice_t smallest;
    slice_t largest;
    switch (tag) {
    case TAG_COMPARATOR: return take_string(rest, &unused);
    case TAG_LOG_NUMBER: return take_number(rest, &self->log_number);
    case TAG_NEXT_FILE: return take_number(rest, &self->next_file);
    case TAG_LAST_SEQUENCE: return take_number(rest, &self->last_sequence);
    case TAG_PREVIOUS_LOG: return take_number(rest, &self->previous_log);
    case TAG_COMPACT_POINTER: return take_level(rest, &table.level) && take_string(rest, &unused);
    case TAG_DELETED_TABLE:
        if (!take_level(rest, &table.level) || !take_number(rest, &table.number)) {
            return false;
        }
        delete_table(self, table);
        return true;
    case TAG_NEW_TABLE:
        if (!take_level(rest, &table.level) || !take_number(rest, &table.number) ||
            !take_number(rest, &table.bytes) || !take_string(rest, &smallest) ||
            !take_string(rest, &largest)) {
            return false;
        }
        table.smallest = bytes_new(smallest.data, smallest.len);
        table.largest = bytes_new(largest.data, largest.len);
        add_table(self, table);
        return true;
    default: return false;
    }
}

/* A record that adds tables either deletes others (a compaction) or moves on to a newer log (a flush). One that does
 * neither is LevelDB's retry of a flush whose first record was written, but could not be synced. */
static const char *apply_record(leveldb_manifest_t *self, slice_t rest)
{
    uint64_t log_number = self->log_number;
    bool adds = false;
    bool deletes = false;
    while (rest.len > 0) {
        uint64_t tag = 0;
        if (!take_number(&rest, &tag) || !apply_field(self, tag, &rest)) {
            return "a record is malformed";
        }
        adds |= tag == TAG_NEW_TABLE;
        deletes |= tag == TAG_DELETED_TABLE;
    }
    self->has_repeated_flush = adds && !deletes && log_number > 0 && self->log_number == log_number;
    return self->has_repeated_flush ? "a flush is recorded twice" : NULL;
}

/* ---- fragments ---- */

static uint32_t stored_crc(const uint8_t *header)
{
    uint32_t rotated = (uint32_t)read_le(header, 4) - CRC_MASK;
    return rotated >> 17 | rotated << 15;
}

/* `rest` starts with a fragment that claims to extend beyond the end of the file. If the checksum matches some
 * shorter payload, the fragment was written completely and its length field is damaged. */
static bool has_wrong_length(slice_t rest)
{
    uint32_t expected = stored_crc(rest.data);
    uint32_t crc = 0;
    for (size_t i = TYPE_AT; i < rest.len; i++) {
        crc = crc32c(crc, rest.data + i, 1);
        if (crc == expected) {
            return true;
        }
    }
    return false;
}

static bool is_all_zeros(slice_t bytes)
{
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.data[i] != 0) {
            return false;
        }
    }
    return true;
}

typedef struct {
    leveldb_manifest_t *manifest;
    buf_t record; /* the fragments read so far */
    bool is_in_record;
} manifest_parser_t;

static const char *add_fragment(manifest_parser_t *self, uint8_t type, slice_t payload)
{
    bool continues = type == TYPE_MIDDLE || type == TYPE_LAST;
    if (type == TYPE_ZERO || type > TYPE_LAST || continues != self->is_in_record) {
        return "a record's fragments are out of order";
    }
    if (!continues) {
        buf_clear(&self->record);
    }
    buf_append(&self->record, payload.data, payload.len);
    self->is_in_record = type == TYPE_FIRST || type == TYPE_MIDDLE;
    return self->is_in_record ? NULL : apply_record(self->manifest, buf_slice(&self->record));
}

static const char *read_fragments(manifest_parser_t *self, slice_t file, uint64_t *offset)
{
    for (*offset = 0; *offset + HEADER_BYTES <= file.len;) {
        slice_t rest = slice_skip(file, (size_t)*offset);
        size_t in_block = BLOCK_BYTES - (size_t)(*offset % BLOCK_BYTES);
        if (in_block < HEADER_BYTES) {
            *offset += in_block;
            continue;
        }
        size_t len = read_le(rest.data + LENGTH_AT, 2);
        uint8_t type = rest.data[TYPE_AT];
        if (type == TYPE_ZERO && len == 0) {
            /* A power failure can leave zeros at the end. LevelDB would resume at the next block. */
            bool is_end = rest.len <= in_block || is_all_zeros(slice_skip(rest, in_block));
            return is_end ? NULL : "records have been overwritten with zeros";
        }
        if (HEADER_BYTES + len > in_block) {
            return "a record's length is wrong";
        }
        if (HEADER_BYTES + len > rest.len) {
            return has_wrong_length(rest) ? "a record's length is wrong" : NULL;
        }
        if (crc32c(0, rest.data + TYPE_AT, 1 + len) != stored_crc(rest.data)) {
            return "a record's checksum is wrong";
        }
        const char *reason = add_fragment(self, type, slice(rest.data + HEADER_BYTES, len));
        if (reason) {
            return reason;
        }
        *offset += HEADER_BYTES + len;
    }
    return NULL;
}

const char *leveldb_manifest_parse(leveldb_manifest_t *self, slice_t file, uint64_t *offset)
{
    *self = (leveldb_manifest_t){0};
    manifest_parser_t parser = {.manifest = self};
    const char *reason = read_fragments(&parser, file, offset);
    buf_deinit(&parser.record);
    return reason || self->next_file > 0 ? reason : "it has been truncated";
}

void leveldb_manifest_deinit(leveldb_manifest_t *self)
{
    for (size_t i = 0; i < self->table_count; i++) {
        table_deinit(&self->tables[i]);
    }
    free(self->tables);
    *self = (leveldb_manifest_t){0};
}

/* ---- shorter bounds ----
 *
 * LevelDB records a table's first and last key, but only uses them to find the tables that may have a key or overlap a
 * range. A wider range serves as well, unless it overlaps another table of the same level above level 0. */

slice_t leveldb_bound_key(const bytes_t *bound)
{
    slice_t key = bytes_slice(bound);
    return slice(key.data, key.len > SEQUENCE_BYTES ? key.len - SEQUENCE_BYTES : 0);
}

/* Keeps the bytes up to the index `last`. An upper bound continues to a byte that can be incremented. */
static void shorten_bound(bytes_t **bound_p, size_t last, bool is_upper)
{
    slice_t key = leveldb_bound_key(*bound_p);
    last += is_upper;
    while (is_upper && last < key.len && key.data[last] == UINT8_MAX) {
        last++;
    }
    if (last + 1 >= key.len) {
        return;
    }
    uint8_t *data = NULL;
    bytes_t *shorter = bytes_alloc(last + 1 + SEQUENCE_BYTES, &data);
    memcpy(data, key.data, last);
    data[last] = (uint8_t)(key.data[last] + is_upper);
    memcpy(data + last + 1, key.data + key.len, SEQUENCE_BYTES);
    bytes_unref(bound_p);
    *bound_p = shorter;
}

/* Returns the index of the byte that tells two neighboring tables apart, or 0 if they may overlap. */
static size_t first_difference(const leveldb_table_t *left, const leveldb_table_t *right)
{
    if (left->level == 0 || left->level != right->level) {
        return 0;
    }
    slice_t a = leveldb_bound_key(left->largest);
    slice_t b = leveldb_bound_key(right->smallest);
    size_t at = 0;
    while (at < a.len && at < b.len && a.data[at] == b.data[at]) {
        at++;
    }
    return at;
}

static int compare_ranges(const void *a, const void *b)
{
    const leveldb_table_t *left = *(leveldb_table_t *const *)a;
    const leveldb_table_t *right = *(leveldb_table_t *const *)b;
    if (left->level != right->level) {
        return left->level < right->level ? -1 : 1;
    }
    return slice_compare(leveldb_bound_key(left->smallest), leveldb_bound_key(right->smallest));
}

void leveldb_manifest_shorten(leveldb_manifest_t *self, size_t keep_bytes)
{
    size_t count = self->table_count;
    leveldb_table_t **sorted = xcalloc(count + 1, sizeof(leveldb_table_t *));
    for (size_t i = 0; i < count; i++) {
        sorted[i] = &self->tables[i];
    }
    qsort(sorted, count, sizeof(leveldb_table_t *), compare_ranges);
    /* In a store from 0.1.0, tables can start with the same key, and only their sequence numbers order them. */
    bool is_ordered = true;
    for (size_t i = 1; i < count; i++) {
        is_ordered &= sorted[i]->level == 0 || compare_ranges(&sorted[i - 1], &sorted[i]) < 0;
    }
    size_t last = keep_bytes;
    for (size_t i = 0; is_ordered && i < count; i++) {
        shorten_bound(&sorted[i]->smallest, last, false);
        last = i + 1 < count ? first_difference(sorted[i], sorted[i + 1]) : 0;
        last = last > keep_bytes ? last : keep_bytes;
        shorten_bound(&sorted[i]->largest, last, true);
    }
    free(sorted);
}

/* ---- writing ---- */

static void append_fragment(buf_t *file, uint8_t type, slice_t payload)
{
    uint32_t crc = crc32c(crc32c(0, &type, 1), payload.data, payload.len);
    uint32_t masked = (crc >> 15 | crc << 17) + CRC_MASK;
    uint64_t header =
        masked | (uint64_t)payload.len << 8 * LENGTH_AT | (uint64_t)type << 8 * TYPE_AT;
    write_le(buf_reserve(file, HEADER_BYTES), header, HEADER_BYTES);
    buf_advance(file, HEADER_BYTES);
    buf_append(file, payload.data, payload.len);
}

/* Moves the record into the file. */
static void append_record(buf_t *file, buf_t *record)
{
    static const uint8_t types[2][2] = {{TYPE_MIDDLE, TYPE_LAST}, {TYPE_FIRST, TYPE_FULL}};
    slice_t rest = buf_slice(record);
    for (bool is_first = true; rest.len > 0; is_first = false) {
        while (BLOCK_BYTES - file->len % BLOCK_BYTES < HEADER_BYTES) {
            buf_byte(file, 0);
        }
        size_t space = BLOCK_BYTES - file->len % BLOCK_BYTES - HEADER_BYTES;
        size_t len = rest.len < space ? rest.len : space;
        append_fragment(file, types[is_first][len == rest.len], slice(rest.data, len));
        rest = slice_skip(rest, len);
    }
    buf_clear(record);
}

static void append_number(buf_t *record, uint64_t tag, uint64_t number)
{
    buf_varint(record, tag);
    buf_varint(record, number);
}

static void append_bound(buf_t *record, const bytes_t *bound)
{
    buf_varint(record, bytes_len(bound));
    buf_append(record, bytes_slice(bound).data, bytes_len(bound));
}

/* Each table has its own record, because LevelDB copies a record twice while it reads it. The file numbers come last,
 * so that a truncated file is invalid. The comparator's name and the compaction pointers are optional. */
void leveldb_manifest_write(const leveldb_manifest_t *self, buf_t *file)
{
    buf_t record = {0};
    for (size_t i = 0; i < self->table_count; i++) {
        const leveldb_table_t *table = &self->tables[i];
        append_number(&record, TAG_NEW_TABLE, table->level);
        buf_varint(&record, table->number);
        buf_varint(&record, table->bytes);
        append_bound(&record, table->smallest);
        append_bound(&record, table->largest);
        append_record(file, &record);
    }
    append_number(&record, TAG_LOG_NUMBER, self->log_number);
    append_number(&record, TAG_PREVIOUS_LOG, self->previous_log);
    append_number(&record, TAG_NEXT_FILE, self->next_file);
    append_number(&record, TAG_LAST_SEQUENCE, self->last_sequence);
    append_record(file, &record);
    buf_deinit(&record);
}
