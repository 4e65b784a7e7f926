/* The file consists of 32 KiB blocks. A record is split into fragments that do not cross a block boundary:
 *
 *   masked CRC-32C of type and payload (4) | payload length (2) | type (1) | payload      little-endian
 *
 * A record is a sequence of tagged fields (LevelDB 1.23: doc/log_format.md, db/version_edit.cc). */
#include "store/kv/leveldb_manifest.h"

#include <stdlib.h>

#include "base/buf.h"
#include "base/crc32c.h"
#include "base/wire.h"
#include "base/xalloc.h"

enum { BLOCK_BYTES = 32768, HEADER_BYTES = 7, LENGTH_AT = 4, TYPE_AT = 6, LEVELS = 7 };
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

static void add_table(leveldb_manifest_t *self, leveldb_table_t table)
{
    size_t at = find_table(self, table.number);
    if (at == self->table_count || self->tables[at].number != table.number) {
        self->tables =
            xgrow(self->tables, &self->table_capacity, self->table_count + 1, sizeof table);
        memmove(&self->tables[at + 1], &self->tables[at], (self->table_count - at) * sizeof table);
        self->table_count++;
    }
    self->tables[at] = table;
}

static void delete_table(leveldb_manifest_t *self, leveldb_table_t table)
{
    size_t at = find_table(self, table.number);
    if (at < self->table_count && self->tables[at].number == table.number &&
        self->tables[at].level == table.level) {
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

static bool skip_string(slice_t *rest)
{
    uint64_t len = 0;
    if (!take_number(rest, &len) || len > rest->len) {
        return false;
    }
    *rest = slice_skip(*rest, (size_t)len);
    return true;
}

static bool apply_field(leveldb_manifest_t *self, uint64_t tag, slice_t *rest)
{
    leveldb_table_t table = {0};
    uint64_t unused = 0;
    switch (tag) {
    case TAG_COMPARATOR: return skip_string(rest);
    case TAG_LOG_NUMBER: return take_number(rest, &self->log_number);
    case TAG_NEXT_FILE: return take_number(rest, &self->next_file);
    case TAG_LAST_SEQUENCE:
    case TAG_PREVIOUS_LOG: return take_number(rest, &unused);
    case TAG_COMPACT_POINTER: return take_level(rest, &table.level) && skip_string(rest);
    case TAG_DELETED_TABLE:
        if (!take_level(rest, &table.level) || !take_number(rest, &table.number)) {
            return false;
        }
        delete_table(self, table);
        return true;
    case TAG_NEW_TABLE:
        if (!take_level(rest, &table.level) || !take_number(rest, &table.number) ||
            !take_number(rest, &table.bytes) || !skip_string(rest) /* smallest key */) {
            return false;
        }
        add_table(self, table);
        return skip_string(rest); /* largest key */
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
    uint32_t masked = (uint32_t)header[0] | (uint32_t)header[1] << 8 | (uint32_t)header[2] << 16 |
                      (uint32_t)header[3] << 24;
    uint32_t rotated = masked - 0xa282ead8u;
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
        size_t len = rest.data[LENGTH_AT] | (size_t)rest.data[LENGTH_AT + 1] << 8;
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
    free(self->tables);
    *self = (leveldb_manifest_t){0};
}
