/* leveldb_manifest: random histories of tables against a model, with records that span blocks. test_kv_read_only.c
 * has the files that LevelDB itself writes. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "store/kv/leveldb_manifest.h"
#include "tests/support/manifest_bytes.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { TABLES = 16, RECORDS = 12, SEEDS = 40, TRIES = 50 };
enum { TAG_NEXT_FILE = 3, TAG_DELETED_TABLE = 6, TAG_NEW_TABLE = 7 };

typedef struct {
    buf_t file;
    size_t ends[RECORDS];   /* of each record in the file */
    uint32_t live[RECORDS]; /* one bit for each table that exists after it */
} history_t;

static void add_key(buf_t *record, prng_t *prng)
{
    size_t len = prng_below(prng, prng_below(prng, 8) == 0 ? 2 * MANIFEST_BLOCK : 40);
    buf_varint(record, len);
    for (size_t i = 0; i < len; i++) {
        buf_byte(record, 'k');
    }
}

static history_t history_new(prng_t *prng)
{
    history_t self = {0};
    buf_t record = {0};
    uint32_t live = 0;
    for (unsigned i = 0; i < RECORDS; i++) {
        buf_clear(&record);
        buf_varint(&record, TAG_NEXT_FILE);
        buf_varint(&record, TABLES + i);
        for (int change = 0; change < 2; change++) {
            uint64_t number = prng_below(prng, TABLES);
            live ^= 1u << number;
            buf_varint(&record, live >> number & 1 ? TAG_NEW_TABLE : TAG_DELETED_TABLE);
            buf_varint(&record, number % 7); /* level */
            buf_varint(&record, number);
            if (live >> number & 1) {
                buf_varint(&record, 1000 + number);
                add_key(&record, prng);
                add_key(&record, prng);
            }
        }
        manifest_append(&self.file, buf_slice(&record));
        self.ends[i] = self.file.len;
        self.live[i] = live;
    }
    buf_deinit(&record);
    return self;
}

/* The first `len` bytes must give the state after the last record that they hold completely. */
static void expect_prefix(const history_t *self, size_t len)
{
    size_t last = 0;
    while (last + 1 < RECORDS && self->ends[last + 1] <= len) {
        last++;
    }
    leveldb_manifest_t manifest;
    uint64_t offset = 0;
    assert_null(leveldb_manifest_parse(&manifest, slice(self->file.data, len), &offset));
    assert_int_equal(manifest.next_file, TABLES + last);
    uint32_t live = 0;
    for (size_t i = 0; i < manifest.table_count; i++) {
        live |= 1u << manifest.tables[i].number;
        assert_int_equal(manifest.tables[i].bytes, 1000 + manifest.tables[i].number);
    }
    assert_int_equal(live, self->live[last]);
    leveldb_manifest_deinit(&manifest);
}

static bool is_refused(const history_t *self)
{
    leveldb_manifest_t manifest;
    uint64_t offset = 0;
    const char *reason = leveldb_manifest_parse(&manifest, buf_slice(&self->file), &offset);
    leveldb_manifest_deinit(&manifest);
    return reason != NULL;
}

TEST(an_incomplete_last_record_is_ignored)
{
    for (uint64_t seed = 0; seed < SCALED(SEEDS); seed++) {
        prng_t prng = {.state = seed};
        history_t history = history_new(&prng);
        size_t len = history.file.len;
        for (int i = 0; i < TRIES; i++) {
            expect_prefix(&history, history.ends[0] + prng_below(&prng, len - history.ends[0]));
        }
        expect_prefix(&history, len);
        for (size_t zeros = prng_below(&prng, 2 * MANIFEST_BLOCK); zeros > 0; zeros--) {
            buf_byte(&history.file, 0);
        }
        expect_prefix(&history, history.file.len);
        buf_deinit(&history.file);
    }
}

TEST(a_flipped_bit_never_changes_the_result_silently)
{
    for (uint64_t seed = 0; seed < SCALED(SEEDS); seed++) {
        prng_t prng = {.state = seed};
        history_t history = history_new(&prng);
        for (int i = 0; i < TRIES; i++) {
            size_t header = history.ends[prng_below(&prng, RECORDS - 1)];
            size_t at = i % 2 ? prng_below(&prng, history.file.len)
                              : header + prng_below(&prng, MANIFEST_HEADER);
            uint8_t bit = (uint8_t)(1u << prng_below(&prng, 8));
            history.file.data[at] ^= bit;
            if (!is_refused(&history)) { /* the padding at the end of a block */
                expect_prefix(&history, history.file.len);
            }
            history.file.data[at] ^= bit;
        }
        buf_deinit(&history.file);
    }
}

TEST(a_block_of_zeros_before_further_records_is_refused)
{
    int tried = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        history_t history = history_new(&(prng_t){.state = seed});
        if (history.file.len > 3 * MANIFEST_BLOCK) {
            memset(history.file.data + MANIFEST_BLOCK, 0, MANIFEST_BLOCK);
            assert_true(is_refused(&history));
            tried++;
        }
        buf_deinit(&history.file);
    }
    assert_true(tried > 0);
}

static int compare_bounds(const bytes_t *a, const bytes_t *b)
{
    return slice_compare(leveldb_bound_key(a), leveldb_bound_key(b));
}

static int compare_items(const void *a, const void *b)
{
    return compare_bounds(*(bytes_t *const *)a, *(bytes_t *const *)b);
}

static bytes_t *random_bound(prng_t *prng)
{
    uint8_t key[20];
    for (size_t i = 0; i < sizeof key; i++) {
        key[i] = (uint8_t)(prng_below(prng, 4) - 2); /* neighbors, and both ends of a byte's range */
    }
    return bytes_new(key, sizeof key - prng_below(prng, 12));
}

TEST(shortened_bounds_enclose_their_tables_and_keep_them_apart)
{
    size_t shortened = 0;
    for (uint64_t seed = 0; seed < SCALED(1000); seed++) {
        prng_t prng = {.state = seed};
        bytes_t *keys[2 * TABLES];
        for (size_t i = 0; i < 2 * TABLES; i++) {
            keys[i] = random_bound(&prng);
        }
        qsort(keys, 2 * TABLES, sizeof(bytes_t *), compare_items);
        leveldb_manifest_t manifest = {
            .next_file = TABLES, .log_number = 3, .last_sequence = seed, .table_count = TABLES};
        manifest.tables = xcalloc(TABLES, sizeof *manifest.tables);
        for (size_t i = 0; i < TABLES; i++) {
            manifest.tables[TABLES - 1 - i] =
                (leveldb_table_t){.number = i,
                                  .level = 1 + (uint32_t)prng_below(&prng, 2),
                                  .smallest = bytes_ref(keys[2 * i]),
                                  .largest = bytes_ref(keys[2 * i + 1])};
        }
        buf_t file = {0};
        uint64_t offset = 0;
        leveldb_manifest_shorten(&manifest, seed % 3);
        leveldb_manifest_write(&manifest, &file);
        leveldb_manifest_deinit(&manifest);
        assert_null(leveldb_manifest_parse(&manifest, buf_slice(&file), &offset));
        assert_int_equal(manifest.table_count, TABLES);
        assert_int_equal(manifest.last_sequence, seed);
        for (size_t i = 0; i < TABLES; i++) {
            const leveldb_table_t *table = &manifest.tables[i];
            assert_true(compare_bounds(table->smallest, keys[2 * i]) <= 0);
            assert_true(compare_bounds(table->largest, keys[2 * i + 1]) >= 0);
            shortened += bytes_len(table->largest) < bytes_len(keys[2 * i + 1]);
            for (size_t j = i + 1; j < TABLES; j++) {
                int order = compare_bounds(table->largest, manifest.tables[j].smallest);
                bool touched = compare_bounds(keys[2 * i + 1], keys[2 * j]) == 0;
                assert_true(table->level != manifest.tables[j].level ||
                            (touched ? order == 0 : order < 0));
            }
            bytes_unref(&keys[2 * i]);
            bytes_unref(&keys[2 * i + 1]);
        }
        leveldb_manifest_deinit(&manifest);
        buf_deinit(&file);
    }
    assert_true(shortened > 0);
}
