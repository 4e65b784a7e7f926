/* key_index never returns a record that is stale for the reader's snapshot, and gets through it agree with the
 * store. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/prng.h"
#include "messages/version.h"
#include "store/kv/key_index.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/mvcc_whole.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

static slice_t numbered(char storage[32], unsigned number)
{
    return slice(storage, (size_t)snprintf(storage, 32, "key%u", number));
}

static uint64_t found(const key_index_t *index, slice_t key)
{
    uint64_t revision = 0;
    uint64_t sub = 0;
    return key_index_find(index, key, &revision, &sub) ? revision * 100 + sub : 0;
}

TEST(a_key_is_found_where_it_was_written_last)
{
    key_index_t *index = key_index_new();
    slice_t key = slice_str("a");
    assert_int_equal(found(index, key), 0);
    key_index_set(index, key, 5, 0);
    key_index_set(index, slice_str("b"), 5, 1);
    assert_int_equal(found(index, key), 500);
    assert_int_equal(found(index, slice_str("b")), 501);
    key_index_set(index, key, 7, 3);
    assert_int_equal(found(index, key), 703);
    key_index_remove(index, key, 8);
    assert_int_equal(found(index, key), 0);
    assert_int_equal(found(index, slice_str("b")), 501);
    key_index_destroy(&index);
}

TEST(a_position_that_does_not_fit_replaces_the_older_one_by_none)
{
    key_index_t *index = key_index_new();
    slice_t key = slice_str("a");
    key_index_set(index, key, 5, 0);
    key_index_set(index, key, 6, 100000);
    assert_int_equal(found(index, key), 0);
    key_index_set(index, key, 7, 0);
    for (uint64_t i = 1; i < 100; i++) {
        key_index_set(index, key, i << 50, 0);
    }
    assert_int_equal(found(index, key), 0);
    key_index_destroy(&index);
}

TEST(every_key_of_a_full_transaction_is_found)
{
    key_index_t *index = key_index_new();
    char storage[32];
    for (unsigned sub = 0; sub < 128; sub++) {
        key_index_set(index, numbered(storage, sub), 5, sub);
        assert_int_equal(found(index, numbered(storage, sub)), 500 + sub);
    }
    key_index_destroy(&index);
}

TEST(keys_from_before_and_after_several_restores_are_found)
{
    static const uint64_t revisions[] = {5, 6300000000000, UINT64_C(1) << 43, 99000000000000};
    key_index_t *index = key_index_new();
    char storage[32];
    for (unsigned i = 0; i < 4; i++) {
        key_index_set(index, numbered(storage, i), revisions[i], i);
    }
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(found(index, numbered(storage, i)), revisions[i] * 100 + i);
    }
    key_index_destroy(&index);
}

TEST(what_was_read_in_a_view_counts_unless_something_was_written_since)
{
    key_index_t *index = key_index_new();
    slice_t key = slice_str("a");
    key_index_learn(index, key, 5, 0, 9);
    assert_int_equal(found(index, key), 500);
    key_index_remove(index, key, 10);
    key_index_learn(index, key, 5, 0, 9);
    assert_int_equal(found(index, key), 0);
    key_index_set(index, key, 11, 0);
    key_index_learn(index, key, 5, 0, 10);
    assert_int_equal(found(index, key), 1100);
    key_index_learn(index, slice_str("b"), 5, 0, 11);
    assert_int_equal(found(index, slice_str("b")), 500);
    key_index_destroy(&index);
}

TEST(keys_stay_known_while_the_table_grows)
{
    enum { KEYS = 300000 };
    key_index_t *index = key_index_new();
    char storage[32];
    for (unsigned i = 1; i <= KEYS; i++) {
        key_index_set(index, numbered(storage, i), i, 0);
    }
    unsigned known = 0;
    for (unsigned i = 1; i <= KEYS; i++) {
        known += found(index, numbered(storage, i)) == i * 100ull;
    }
    assert_in_range(known, KEYS / 100 * 95, KEYS);
    key_index_destroy(&index);
}

/* ---- gets through the index ---- */

static void put_value(mvcc_t *mvcc, uint64_t index, slice_t value)
{
    bool existed = false;
    mvcc_put_t put = {.key = slice_str("a"), .value = value};
    mvcc_entry_begin(mvcc, index, 1, 0);
    mvcc_raise_level(mvcc, FEATURE_LEVEL);
    assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
}

/* Large values are not indexed, because each put would then read the value that it replaces. */
TEST(a_large_value_is_searched_for)
{
    static const uint8_t large[1 << 20];
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    kv_t *kv = kv_memory_new();
    const key_index_t *keys = kv_latest(kv)->keys;
    slice_t key = slice_str("a");
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    put_value(mvcc, 1, slice_str("small"));
    assert_int_equal(found(keys, key), 200);
    put_value(mvcc, 2, slice(large, sizeof large));
    assert_int_equal(found(keys, key), 0);
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(mvcc_get_latest(kv_latest(kv), mvcc_current(mvcc), key, &value, &record), 0);
    assert_int_equal(record.value.len, sizeof large);
    kv_value_deinit(&value);
    assert_int_equal(found(keys, key), 0); /* a read does not add it either */
    mvcc_destroy(&mvcc);
    kv_close(&kv);
}

enum { KEYS = 40, ROUNDS = 4000, READERS = 2 };

typedef struct {
    kv_t *kv;
    atomic_bool stop;
    atomic_uint gets;
} store_t;

static void write_round(mvcc_t *mvcc, prng_t *prng, uint64_t index)
{
    char storage[32];
    mvcc_entry_begin(mvcc, index, 1, 0);
    for (unsigned i = 0; i < 3; i++) {
        slice_t key = numbered(storage, (unsigned)prng_below(prng, KEYS));
        if (prng_below(prng, 5) == 0) {
            int64_t deleted = 0;
            assert_int_equal(
                mvcc_delete_range(mvcc, &(mvcc_interval_t){.key = key}, &deleted, NULL), 0);
        } else {
            bool existed = false;
            assert_int_equal(
                mvcc_put(mvcc, &(mvcc_put_t){.key = key, .value = key}, NULL, &existed), 0);
        }
    }
    mvcc_entry_end(mvcc);
}

static int note_revision(void *context, slice_t key, const mvcc_record_t *record)
{
    (void)key;
    *(int64_t *)context = record->mod_revision;
    return 0;
}

/* The reference result. It uses a range of one key, because range reads bypass the index. */
static int64_t walked(const kv_reader_t *reader, slice_t key)
{
    char end[33];
    memcpy(end, key.data, key.len);
    end[key.len] = 0;
    int64_t revision = 0;
    mvcc_interval_t interval = {.key = key, .range_end = slice(end, key.len + 1)};
    return mvcc_each(reader, &interval, note_revision, &revision) == 0 ? revision : -1;
}

static int64_t got(const kv_reader_t *reader, slice_t key)
{
    mvcc_head_t head;
    kv_value_t value = {0};
    mvcc_record_t record = {0};
    int rc = mvcc_head(reader, &head);
    rc = rc ? rc : mvcc_get_latest(reader, &head, key, &value, &record);
    kv_value_deinit(&value);
    return rc == 0 ? record.mod_revision : rc == KV_ABSENT ? 0 : -1;
}

static void *read_on(void *context)
{
    store_t *store = context;
    prng_t prng = {.state = (uintptr_t)&prng};
    void *wrong = NULL;
    char storage[32];
    while (!wrong && !atomic_load(&store->stop)) {
        kv_snapshot_t *view = kv_snapshot_new(store->kv);
        const kv_reader_t *reader = kv_snapshot_reader(view);
        for (unsigned i = 0; i < 8; i++) {
            slice_t key = numbered(storage, (unsigned)prng_below(&prng, KEYS));
            wrong = got(reader, key) == walked(reader, key) ? wrong : "another record";
            atomic_fetch_add(&store->gets, 1);
        }
        kv_snapshot_destroy(&view);
    }
    if (wrong) { /* the writer can stop here */
        atomic_fetch_add(&store->gets, ROUNDS);
    }
    return wrong;
}

TEST(a_get_shows_the_record_that_its_view_has_while_others_are_written)
{
    char *path = tmpdir_new();
    store_t stores[2] = {{.kv = kv_memory_new()}, {0}};
    char *error = NULL;
    assert_int_equal(kv_leveldb_open(&stores[1].kv,
                                     &(kv_leveldb_cfg_t){.path = path,
                                                         .record_file_bytes = 16 << 10,
                                                         .write_buffer_bytes = 64 << 10},
                                     &error),
                     0);
    for (size_t s = 0; s < 2; s++) {
        mvcc_t *mvcc = NULL;
        assert_int_equal(mvcc_new(&mvcc, stores[s].kv, &error), 0);
        prng_t prng = {.state = 1};
        mvcc_entry_begin(mvcc, 1, 1, 0);
        mvcc_raise_level(mvcc, FEATURE_LEVEL);
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
        pthread_t readers[READERS];
        for (size_t i = 0; i < READERS; i++) {
            assert_int_equal(pthread_create(&readers[i], NULL, read_on, &stores[s]), 0);
        }
        for (uint64_t index = 2; index < ROUNDS || atomic_load(&stores[s].gets) < ROUNDS; index++) {
            write_round(mvcc, &prng, index);
            if (index % 3 == 0) {
                assert_int_equal(mvcc_commit(mvcc), 0);
            }
        }
        assert_int_equal(mvcc_commit(mvcc), 0);
        atomic_store(&stores[s].stop, true);
        for (size_t i = 0; i < READERS; i++) {
            void *wrong = NULL;
            assert_int_equal(pthread_join(readers[i], &wrong), 0);
            assert_null(wrong);
        }
        mvcc_destroy(&mvcc);
        kv_close(&stores[s].kv);
    }
    tmpdir_destroy(&path);
}
