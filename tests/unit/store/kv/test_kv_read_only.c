/* kv_read_only: a store can be read, and found damaged, without any change to its directory. */
#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/big_endian.h"
#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "store/io/io.h"
#include "store/kv/kv_read_only.h"
#include "store/kv/leveldb_manifest.h"
#include "tests/support/manifest_bytes.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { FLUSHES = 3, FILE_BYTES_MAX = 1 << 16 };

typedef struct {
    char *root, *path, *scratch;
    kv_t *kv;
    char *error;
} fixture_t;

static slice_t appended_key(uint64_t number, uint8_t key[KV_APPENDED_KEY_BYTES])
{
    memset(key, 0, KV_APPENDED_KEY_BYTES);
    key[0] = 'R';
    write_be(key + 1, number, 8);
    return slice(key, KV_APPENDED_KEY_BYTES);
}

/* Sets "A" to the number, and appends a row to the record log. */
static void write_round(kv_t *kv, uint8_t number)
{
    uint8_t key[KV_APPENDED_KEY_BYTES];
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("A"), slice(&number, 1));
    kv_batch_append(batch, appended_key(number, key), slice_str("record"));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
}

static void assert_round(kv_t *kv, uint8_t number)
{
    uint8_t key[KV_APPENDED_KEY_BYTES];
    kv_value_t value;
    slice_t record;
    assert_int_equal(kv_get(kv_latest(kv), slice_str("A"), &value), 0);
    assert_int_equal(value.data[0], number);
    kv_value_deinit(&value);
    assert_int_equal(kv_appended(kv_latest(kv), appended_key(number, key), &record), 0);
    assert_int_equal(kv_appended(kv_latest(kv), appended_key(number + 1u, key), &record),
                     KV_ABSENT);
}

/* A closed store with FLUSHES flushed rounds and one unflushed round. */
static fixture_t fixture_new(void)
{
    fixture_t self = {.root = tmpdir_new_in_memory()};
    self.path = xasprintf("%s/store", self.root);
    self.scratch = xasprintf("%s/scratch", self.root);
    assert_int_equal(kv_leveldb_open(&self.kv, &(kv_leveldb_cfg_t){.path = self.path}, &self.error),
                     0);
    for (int round = 1; round <= FLUSHES; round++) {
        write_round(self.kv, (uint8_t)round);
        assert_int_equal(kv_flush(self.kv), 0);
    }
    write_round(self.kv, FLUSHES + 1);
    kv_close(&self.kv);
    return self;
}

static void fixture_deinit(fixture_t *self)
{
    kv_close(&self->kv);
    assert_int_not_equal(access(self->scratch, F_OK), 0);
    free(self->error);
    free(self->path);
    free(self->scratch);
    tmpdir_destroy(&self->root);
}

static int open_read_only(fixture_t *self, bool allows_lost_tables)
{
    kv_close(&self->kv);
    free(self->error);
    kv_read_only_cfg_t cfg = {.scratch = self->scratch, .allows_lost_tables = allows_lost_tables};
    return kv_leveldb_open_read_only(&self->kv, &(kv_leveldb_cfg_t){.path = self->path}, &cfg,
                                     &self->error);
}

static size_t read_file(const char *path, uint8_t data[FILE_BYTES_MAX])
{
    FILE *file = fopen(path, "rb");
    assert_non_null(file);
    size_t len = fread(data, 1, FILE_BYTES_MAX, file);
    assert_true(len < FILE_BYTES_MAX);
    assert_int_equal(fclose(file), 0);
    return len;
}

static void write_file(const char *path, const uint8_t *data, size_t len)
{
    FILE *file = fopen(path, "wb");
    assert_non_null(file);
    assert_int_equal(fwrite(data, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
}

/* A checksum of the names and contents of all files. */
static uint32_t fingerprint(const char *dir)
{
    static uint8_t data[FILE_BYTES_MAX];
    char **names = NULL;
    size_t count = 0;
    uint32_t crc = 0;
    assert_int_equal(io_list(io_posix(), dir, &names, &count), 0);
    for (size_t i = 0; i < count; i++) {
        char *path = xasprintf("%s/%s", dir, names[i]);
        crc = crc32c(crc32c(crc, path, strlen(path)), data, read_file(path, data));
        free(path);
    }
    io_names_free(&names, count);
    return crc;
}

/* The path of the last file whose name contains `part`. */
static char *find_file(const char *dir, const char *part)
{
    char **names = NULL;
    size_t count = 0;
    char *path = NULL;
    assert_int_equal(io_list(io_posix(), dir, &names, &count), 0);
    for (size_t i = count; i-- > 0 && !path;) {
        path = strstr(names[i], part) ? xasprintf("%s/%s", dir, names[i]) : NULL;
    }
    io_names_free(&names, count);
    assert_non_null(path);
    return path;
}

TEST(the_last_flush_is_read_and_nothing_changes)
{
    fixture_t f = fixture_new();
    uint32_t before = fingerprint(f.path);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES);
    kv_batch_t *batch = kv_batch_new(f.kv);
    kv_batch_put(batch, slice_str("A"), slice_str("no"));
    assert_int_equal(kv_write(f.kv, batch), KV_EIO);
    kv_batch_destroy(&batch);
    assert_int_equal(kv_flush(f.kv), KV_EIO);
    kv_close(&f.kv);
    assert_int_equal(fingerprint(f.path), before);
    fixture_deinit(&f);
}

TEST(a_store_made_writable_continues_after_its_last_flush)
{
    fixture_t f = fixture_new();
    assert_int_equal(open_read_only(&f, false), 0);
    assert_int_equal(kv_leveldb_make_writable(f.kv, &f.error), 0);
    assert_round(f.kv, FLUSHES);
    write_round(f.kv, FLUSHES + 1);
    assert_int_equal(kv_flush(f.kv), 0);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES + 1);
    fixture_deinit(&f);
}

TEST(every_flipped_bit_and_every_harmful_truncation_of_the_manifest_is_refused)
{
    static uint8_t data[FILE_BYTES_MAX];
    fixture_t f = fixture_new();
    uint32_t before = fingerprint(f.path);
    char *manifest = find_file(f.path, "MANIFEST-");
    size_t len = read_file(manifest, data);
    for (size_t bit = 0; bit < 8 * len; bit++) {
        data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        write_file(manifest, data, len);
        data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        assert_int_equal(open_read_only(&f, false), KV_ECORRUPT);
        assert_non_null(strstr(f.error, manifest));
    }
    for (size_t cut = 0; cut < len; cut++) {
        write_file(manifest, data, cut);
        int rc = open_read_only(&f, false);
        if (rc == 0) {
            /* kv_flush sometimes flushes a second, empty memtable. Its record can be lost without harm. */
            assert_round(f.kv, FLUSHES);
        } else {
            assert_int_equal(rc, KV_ECORRUPT);
            assert_non_null(strstr(f.error, manifest));
        }
    }
    write_file(manifest, data, len);
    assert_int_equal(fingerprint(f.path), before);
    free(manifest);
    fixture_deinit(&f);
}

/* It looks like a truncated MANIFEST: a table that is not named, and a newer log without the older one. */
TEST(a_crash_in_a_flush_and_another_in_the_next_start_are_no_damage)
{
    fixture_t f = fixture_new();
    static uint8_t data[FILE_BYTES_MAX];
    char *path = find_file(f.path, "MANIFEST-");
    leveldb_manifest_t manifest;
    uint64_t offset = 0;
    assert_null(leveldb_manifest_parse(&manifest, slice(data, read_file(path, data)), &offset));
    for (uint64_t number = 1; number <= manifest.next_file; number++) {
        char *log = xasprintf("%s/%06" PRIu64 ".log", f.path, number);
        assert_int_equal(io_remove(io_posix(), log), 0);
        free(log);
    }
    char *new_log = xasprintf("%s/%06" PRIu64 ".log", f.path, manifest.next_file + 1);
    char *new_table = xasprintf("%s/%06" PRIu64 ".ldb", f.path, manifest.next_file + 1);
    leveldb_manifest_deinit(&manifest);
    write_file(new_log, (const uint8_t *)"", 0);
    write_file(new_table, (const uint8_t *)"partial", 7);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES);
    free(path);
    free(new_log);
    free(new_table);
    fixture_deinit(&f);
}

/* LevelDB retries a flush that fails during a compaction, and appends the next record after the incomplete one. */
TEST(records_after_the_incomplete_record_of_a_failed_flush_are_discarded)
{
    static uint8_t data[FILE_BYTES_MAX];
    fixture_t f = fixture_new();
    assert_int_equal(open_read_only(&f, false), 0);
    assert_int_equal(kv_leveldb_make_writable(f.kv, &f.error), 0); /* leaves exactly one log */
    kv_close(&f.kv);
    char *path = find_file(f.path, "MANIFEST-");
    size_t len = read_file(path, data);
    /* The first record serves as the one that fails, and as its retry. */
    size_t first = 7 + data[4] + 256 * (size_t)data[5];
    memcpy(data + len, data, first / 2);
    memcpy(data + len + first / 2, data, first);
    write_file(path, data, len + first / 2 + first);
    assert_int_equal(open_read_only(&f, false), KV_ECORRUPT); /* no flush was in progress */

    char *new_log = xasprintf("%s/000099.log", f.path);
    write_file(new_log, (const uint8_t *)"", 0);
    uint32_t before = fingerprint(f.path);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES);
    assert_int_equal(fingerprint(f.path), before);
    assert_int_equal(kv_leveldb_make_writable(f.kv, &f.error), 0);
    write_round(f.kv, FLUSHES + 1);
    assert_int_equal(kv_flush(f.kv), 0);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES + 1);
    free(path);
    free(new_log);
    fixture_deinit(&f);
}

static leveldb_manifest_t read_manifest(const char *path, buf_t *file)
{
    buf_advance(file, read_file(path, buf_reserve(file, FILE_BYTES_MAX)));
    leveldb_manifest_t manifest;
    uint64_t offset = 0;
    assert_null(leveldb_manifest_parse(&manifest, buf_slice(file), &offset));
    return manifest;
}

/* If only the sync of a flush's record fails, the retry adds a second table with the same keys to the same level.
 * LevelDB aborts when it reads that MANIFEST. */
TEST(the_retry_of_a_flush_whose_record_is_complete_is_discarded)
{
    static uint8_t data[FILE_BYTES_MAX];
    fixture_t f = fixture_new();
    char *path = find_file(f.path, "MANIFEST-");
    buf_t file = {0};
    leveldb_manifest_t manifest = read_manifest(path, &file);
    leveldb_table_t table = manifest.tables[0];
    assert_true(table.level > 0); /* tables may overlap only in level 0 */
    char *original = xasprintf("%s/%06" PRIu64 ".ldb", f.path, table.number);
    char *copy = xasprintf("%s/%06" PRIu64 ".ldb", f.path, manifest.next_file);
    write_file(copy, data, read_file(original, data));
    enum { LOG_NUMBER = 2, NEXT_FILE = 3, NEW_TABLE = 7 };
    const uint64_t numbers[] = {LOG_NUMBER, manifest.log_number, NEXT_FILE,          manifest.next_file + 1,
                                NEW_TABLE,  table.level,         manifest.next_file, table.bytes};
    buf_t record = {0};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        buf_varint(&record, numbers[i]);
    }
    for (int i = 0; i < 2; i++) { /* the smallest and the largest key, each with a type and a sequence number */
        buf_append(&record, "\11A\1\1\0\0\0\0\0\0", 10);
    }
    manifest_append(&file, buf_slice(&record));
    write_file(path, file.data, file.len);

    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES);
    assert_int_equal(kv_leveldb_make_writable(f.kv, &f.error), 0);
    assert_round(f.kv, FLUSHES);
    leveldb_manifest_deinit(&manifest);
    buf_deinit(&record);
    buf_deinit(&file);
    free(copy);
    free(original);
    free(path);
    fixture_deinit(&f);
}

/* After a failed write or sync, the flush's record can be complete and a later one incomplete. */
TEST(an_incomplete_record_is_discarded_only_if_exactly_the_two_logs_of_a_flush_exist)
{
    fixture_t f = fixture_new();
    assert_int_equal(open_read_only(&f, false), 0);
    assert_int_equal(kv_leveldb_make_writable(f.kv, &f.error), 0); /* leaves exactly one log */
    kv_close(&f.kv);
    char *path = find_file(f.path, "MANIFEST-");
    buf_t file = {0};
    leveldb_manifest_t manifest = read_manifest(path, &file);
    manifest_append(&file, slice_str("\4\1"));
    file.len--;
    manifest_append(&file, slice_str("\4\1"));
    write_file(path, file.data, file.len);
    char *old_log = xasprintf("%s/000001.log", f.path);
    char *new_log = xasprintf("%s/000099.log", f.path);
    assert_int_equal(open_read_only(&f, false), KV_ECORRUPT);
    write_file(old_log, (const uint8_t *)"", 0);
    assert_int_equal(open_read_only(&f, false), 0);
    assert_round(f.kv, FLUSHES);
    /* LevelDB begins no log after an error. Three mean that it could not remove one, and has continued. */
    write_file(new_log, (const uint8_t *)"", 0);
    assert_int_equal(open_read_only(&f, false), KV_ECORRUPT);
    leveldb_manifest_deinit(&manifest);
    buf_deinit(&file);
    free(old_log);
    free(new_log);
    free(path);
    fixture_deinit(&f);
}

TEST(damage_to_a_completed_flush_is_refused_even_during_another_flush)
{
    static uint8_t data[FILE_BYTES_MAX];
    fixture_t f = fixture_new();
    char *path = find_file(f.path, "MANIFEST-");
    char *new_log = xasprintf("%s/000099.log", f.path);
    write_file(new_log, (const uint8_t *)"", 0);
    size_t len = read_file(path, data);
    for (size_t at = 0; at < len; at++) {
        data[at] ^= 1;
        write_file(path, data, len);
        data[at] ^= 1;
        assert_int_equal(open_read_only(&f, false), KV_ECORRUPT);
    }
    free(path);
    free(new_log);
    fixture_deinit(&f);
}

/* Reads that have to look into several tables make LevelDB compact them. */
TEST(leveldb_writes_no_table_into_the_scratch_directory)
{
    static uint8_t diary[FILE_BYTES_MAX];
    fixture_t f = fixture_new();
    assert_int_equal(open_read_only(&f, false), 0);
    char *path = xasprintf("%s/LOG", f.scratch);
    size_t len = 0;
    while (!memmem(diary, len, "compacted to", strlen("compacted to"))) {
        kv_value_t value;
        assert_int_equal(kv_get(kv_latest(f.kv), slice_str("0"), &value), KV_ABSENT);
        len = read_file(path, diary);
    }
    assert_null(memmem(diary, len, "Generated table", strlen("Generated table")));
    assert_round(f.kv, FLUSHES);
    free(path);
    fixture_deinit(&f);
}

TEST(a_missing_table_is_refused_or_fails_the_reads_that_need_it)
{
    fixture_t f = fixture_new();
    char *table = xasprintf("%s/000005.ldb", f.path); /* the oldest */
    assert_int_equal(unlink(table), 0);
    assert_int_equal(open_read_only(&f, false), KV_ECORRUPT);
    assert_non_null(strstr(f.error, table));
    assert_int_equal(open_read_only(&f, true), 0);
    assert_round(f.kv, FLUSHES);
    kv_value_t value;
    assert_true(kv_get(kv_latest(f.kv), slice_str("0"), &value) < 0);
    assert_non_null(strstr(kv_error(f.kv), table));
    free(table);
    fixture_deinit(&f);
}

TEST(a_directory_without_a_store_is_absent)
{
    fixture_t f = {.root = tmpdir_new_in_memory()};
    f.path = xstrdup(f.root);
    f.scratch = xasprintf("%s/scratch", f.root);
    assert_int_equal(open_read_only(&f, false), KV_ABSENT);
    fixture_deinit(&f);
}
