/* Builds WALs in etcd's format, and checks whether they are found to be ahead of a database. */
#include "store/etcd/etcd_wal.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "store/etcd/wal_scan.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { METADATA = 1, ENTRY = 2, STATE = 3, CRC = 4, SNAPSHOT = 5, ZEROS = 1024 };

typedef struct {
    buf_t bytes; /* of the segment that is being written */
    uint32_t crc;
} writer_t;

static void add_record(writer_t *self, uint64_t type, slice_t data)
{
    buf_t record = {0};
    if (type != CRC) {
        self->crc = crc32c(self->crc, data.data, data.len);
    }
    buf_field_u64(&record, 1, type);
    buf_byte(&record, 2 << 3); /* proto2 writes a zero, too */
    buf_varint(&record, self->crc);
    if (data.len) {
        buf_field_bytes(&record, 3, data);
    }
    uint64_t padding = (8 - record.len % 8) % 8;
    uint64_t field = record.len | (padding ? (0x80 | padding) << 56 : 0);
    buf_append(&self->bytes, &field, sizeof field);
    buf_append(&self->bytes, record.data, record.len);
    buf_append(&self->bytes, "\0\0\0\0\0\0\0", padding);
    buf_deinit(&record);
}

static void begin(writer_t *self)
{
    add_record(self, CRC, slice(NULL, 0));
    add_record(self, METADATA, slice_str("\x08\x01\x10\x02"));
}

/* Writes a record with up to three integer fields, which covers all types but entries. */
static void add_numbers(writer_t *self, uint64_t type, uint64_t first, uint64_t second,
                        uint64_t third)
{
    buf_t data = {0};
    buf_field_u64(&data, 1, first);
    buf_field_u64(&data, 2, second);
    buf_field_u64(&data, 3, third);
    add_record(self, type, buf_slice(&data));
    buf_deinit(&data);
}

static void add_entry(writer_t *self, uint64_t index, const char *content)
{
    buf_t data = {0};
    buf_field_u64(&data, 2, 1);
    buf_field_u64(&data, 3, index);
    if (content) {
        buf_field_bytes(&data, 4, slice_str(content));
    }
    add_record(self, ENTRY, buf_slice(&data));
    buf_deinit(&data);
}

static void end(writer_t *self)
{
    memset(buf_reserve(&self->bytes, ZEROS), 0, ZEROS);
    buf_advance(&self->bytes, ZEROS);
}

/* Scans the written bytes as the last segment. */
static wal_scan_t scan(const writer_t *writer, uint64_t applied)
{
    wal_scan_t scan;
    wal_scan_begin(&scan, applied);
    assert_null(wal_scan_segment(&scan, buf_slice(&writer->bytes), true));
    return scan;
}

static void expect_ahead(const writer_t *writer, uint64_t applied, bool is_ahead)
{
    wal_scan_t result = scan(writer, applied);
    assert_int_equal(wal_scan_is_ahead(&result), is_ahead);
}

TEST(entries_missing_from_the_database_are_found)
{
    writer_t writer = {0};
    begin(&writer);
    add_entry(&writer, 1, "a");
    add_entry(&writer, 2, "b");
    add_numbers(&writer, STATE, 1, 1, 1);
    add_entry(&writer, 3, NULL); /* a new leader's empty entry */
    end(&writer);
    expect_ahead(&writer, 3, false);
    expect_ahead(&writer, 2, false);
    expect_ahead(&writer, 1, true);
    assert_int_equal(scan(&writer, 1).last, 3);
    buf_deinit(&writer.bytes);
}

/* etcd 3.4 and earlier do not advance the database's applied index for these. */
TEST(requests_that_change_no_data_do_not_count)
{
    static const struct {
        const char *request;
        bool changes;
    } cases[] = {
        {"\x08\x01\x22\x03\x0a\x01k", true},               /* put */
        {"\x08\x01\x1a\x03\x0a\x01k", false},              /* range */
        {"\x08\x01\xc2\x3e\x02\x08\x01", true},            /* auth enable */
        {"\x08\x01\xa2\x51\x02\x08\x01", false},           /* version of the cluster */
        {"\x08\x01\x12\x03PUT\x1a\x02/0\x22\x01{", false}, /* API before v3 */
        {"\x08\x01\x22", true},                            /* cannot be read */
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        writer_t writer = {0};
        begin(&writer);
        add_entry(&writer, 1, cases[i].request);
        expect_ahead(&writer, 0, cases[i].changes);
        buf_deinit(&writer.bytes);
    }
}

TEST(an_entry_replaces_those_that_follow_its_index)
{
    writer_t writer = {0};
    begin(&writer);
    for (uint64_t i = 1; i <= 5; i++) {
        add_entry(&writer, i, "a");
    }
    add_entry(&writer, 3, NULL);
    expect_ahead(&writer, 2, false);
    expect_ahead(&writer, 1, true);
    assert_int_equal(scan(&writer, 2).last, 3);
    add_entry(&writer, 4, "b");
    expect_ahead(&writer, 3, true);
    buf_deinit(&writer.bytes);
}

/* A snapshot from the leader stays in a separate file until etcd applies it at the next start. */
TEST(a_snapshot_counts_when_it_was_committed)
{
    writer_t writer = {0};
    begin(&writer);
    add_entry(&writer, 1, "a");
    add_numbers(&writer, SNAPSHOT, 90, 2, 0);
    expect_ahead(&writer, 1, false);
    add_numbers(&writer, STATE, 2, 0, 90);
    expect_ahead(&writer, 1, true);
    add_entry(&writer, 91, "b");
    expect_ahead(&writer, 91, false);
    buf_deinit(&writer.bytes);
}

static void expect_damage(writer_t *writer, bool is_last, const char *text)
{
    wal_scan_t result;
    wal_scan_begin(&result, 0);
    char *error = wal_scan_segment(&result, buf_slice(&writer->bytes), is_last);
    assert_non_null(error);
    assert_non_null(strstr(error, text));
    free(error);
    buf_deinit(&writer->bytes);
    *writer = (writer_t){0};
}

TEST(damage_is_reported)
{
    writer_t writer = {0};
    begin(&writer);
    add_entry(&writer, 1, "a");
    add_entry(&writer, 3, "a");
    expect_damage(&writer, true, "entries are missing: entry 3 follows entry 1");
    begin(&writer);
    add_record(&writer, METADATA, slice_str("\x08\x05"));
    expect_damage(&writer, true, "the segment belongs to another member");
    begin(&writer);
    add_entry(&writer, 1, "a");
    writer.bytes.data[writer.bytes.len - 8] ^= 1;
    expect_damage(&writer, true, "a record has a wrong checksum, at byte");
    add_entry(&writer, 1, "a");
    expect_damage(&writer, true, "the record that starts the checksum chain is missing or misplaced");
    begin(&writer);
    add_entry(&writer, 1, "a");
    writer.bytes.len -= 8;
    expect_damage(&writer, false, "a record is truncated");
}

/* After a power failure, any subset of the last write's sectors may be on disk. */
TEST(a_torn_last_write_ends_the_log)
{
    for (uint64_t seed = 0; seed < 300; seed++) {
        prng_t prng = {.state = seed};
        writer_t writer = {0};
        char content[3000];
        size_t len = 1200 + prng_below(&prng, sizeof content - 1201);
        memset(content, 'x', len);
        content[len] = 0;
        begin(&writer);
        add_entry(&writer, 1, "a");
        size_t begin_of_last = writer.bytes.len;
        add_entry(&writer, 2, content);
        size_t sector = (begin_of_last / 512 + 1 + prng_below(&prng, len / 512 - 1)) * 512;
        memset(writer.bytes.data + sector, 0, 512);
        end(&writer);
        assert_int_equal(scan(&writer, 1).last, 1);
        writer.bytes.len = begin_of_last + 1 + prng_below(&prng, len);
        assert_int_equal(scan(&writer, 1).last, 1);
        buf_deinit(&writer.bytes);
    }
}

/* ---- directories ---- */

static void write_segment(const char *dir, writer_t *writer, uint64_t number)
{
    char *path = xasprintf("%s/%016llx-%016x.wal", dir, (unsigned long long)number, 0);
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(fwrite(writer->bytes.data, 1, writer->bytes.len, file), writer->bytes.len);
    assert_int_equal(fclose(file), 0);
    free(path);
    buf_clear(&writer->bytes);
}

static int compare(const char *dir, uint64_t applied, uint64_t *last, const char *text)
{
    etcd_wal_t log;
    char *error = NULL;
    int rc = etcd_wal_compare(io_posix(), dir, applied, &log, &error);
    assert_true(text ? strstr(error, text) != NULL : error == NULL);
    free(error);
    *last = rc >= 0 ? log.last : 0;
    return rc;
}

TEST(the_log_continues_across_segments)
{
    char *dir = tmpdir_new();
    writer_t writer = {0};
    uint64_t last;
    assert_int_equal(compare(dir, 1, &last, "no write-ahead log found"), ETCD_WAL_DAMAGED);
    for (uint64_t number = 7; number < 10; number++) { /* older ones were deleted */
        begin(&writer);
        add_entry(&writer, number, "a");
        end(&writer);
        write_segment(dir, &writer, number);
    }
    assert_int_equal(compare(dir, 9, &last, NULL), 0);
    assert_int_equal(last, 9);
    assert_int_equal(compare(dir, 8, &last, NULL), ETCD_WAL_AHEAD);
    assert_int_equal(last, 9);
    assert_int_equal(compare(dir, 10, &last, "they do not belong together"), ETCD_WAL_DAMAGED);
    writer.crc++;
    begin(&writer);
    write_segment(dir, &writer, 10);
    assert_int_equal(compare(dir, 9, &last, "a record has a wrong checksum"), ETCD_WAL_DAMAGED);
    write_segment(dir, &writer, 12);
    assert_int_equal(compare(dir, 9, &last, "wrong checksum"), ETCD_WAL_DAMAGED);
    tmpdir_destroy(&dir);
    assert_int_equal(compare("/nowhere", 9, &last, "/nowhere"), -ENOENT);
    buf_deinit(&writer.bytes);
}

TEST(a_missing_segment_is_reported)
{
    char *dir = tmpdir_new();
    writer_t writer = {0};
    uint64_t last;
    for (uint64_t number = 1; number < 4; number += 2) {
        begin(&writer);
        add_entry(&writer, number, "a");
        write_segment(dir, &writer, number);
    }
    assert_int_equal(compare(dir, 1, &last, "is missing"), ETCD_WAL_DAMAGED);
    tmpdir_destroy(&dir);
    buf_deinit(&writer.bytes);
}
