/* What a LevelDB store takes from the memory budget. */
#include <stdlib.h>

#include "store/kv/key_index.h"
#include "store/kv/kv_budget.h"
#include "store/kv/kv_leveldb_private.h"
#include "store/kv/kv_leveldb_verify.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

FIXTURE(tmpdir_set_up, tmpdir_tear_down)

static memory_budget_t memory = {.limit = 16 << 20};

static kv_t *open_store(void)
{
    kv_t *kv = NULL;
    char *error = NULL;
    const kv_leveldb_cfg_t cfg = {.path = tmpdir, .memory = &memory};
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    return kv;
}

TEST(the_memtable_and_the_key_index_stay_within_their_part_of_the_budget)
{
    kv_t *kv = open_store();
    kv_batch_t *batch = kv_batch_new(kv);
    for (uint32_t i = 1; i <= 40000; i++) {
        const uint32_t key[] = {UINT32_MAX, i};
        kv_batch_put(batch, slice(key, sizeof key), slice_str("value"));
        key_index_set(kv_latest(kv)->keys, slice(key, sizeof key), i, 0);
        if (i % 100 == 0) {
            assert_int_equal(kv_write(kv, batch), 0);
            assert_in_range(kv_budget_used(kv), 1, memory.limit / 30);
        }
    }
    kv_batch_destroy(&batch);
    kv_close(&kv);
}

enum { KEY_BYTES = 200000 };

static slice_t long_key(int number)
{
    static uint8_t key[KEY_BYTES];
    memset(key, 'K', sizeof key);
    key[1] = (uint8_t)(1 + number);
    return slice(key, sizeof key);
}

static void write_key(kv_t *kv, slice_t key, bool is_put)
{
    kv_batch_t *batch = kv_batch_new(kv);
    if (is_put) {
        kv_batch_put(batch, key, slice_str("value"));
    } else {
        kv_batch_delete(batch, key);
    }
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
}

static kv_t *reopen(kv_t *kv)
{
    assert_int_equal(kv_flush(kv), 0);
    kv_close(&kv);
    kv = open_store();
    store_tables_close((store_t *)kv); /* waits until the keys are counted */
    return kv;
}

TEST(a_long_key_between_short_ones_counts_once_until_it_is_deleted)
{
    kv_t *kv = open_store();
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("A"), slice_str("value"));
    kv_batch_put(batch, long_key(0), slice_str("value"));
    kv_batch_put(batch, slice_str("M"), slice_str("value"));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
    kv = reopen(kv);
    write_key(kv, long_key(0), true);
    write_key(kv, long_key(1), false);
    assert_int_equal(kv->long_keys.live, kv_key_cost(long_key(0)));
    write_key(kv, long_key(0), false);
    assert_int_equal(kv->long_keys.live, 0);
    kv_close(&kv);
}

static bool has_large_manifest(void)
{
    store_inventory_t inventory;
    char *error = NULL;
    assert_int_equal(store_inventory_read(&inventory, tmpdir, NULL, &error), 0);
    bool is_large = inventory.condensed.len > 0;
    store_inventory_deinit(&inventory);
    return is_large;
}

static void expect_key(kv_t *kv, int number, int rc)
{
    kv_value_t value = {0};
    assert_int_equal(kv_get(kv_latest(kv), long_key(number), &value), rc);
    kv_value_deinit(&value);
}

TEST(a_store_with_too_many_long_keys_opens_with_short_bounds_and_can_be_cleaned_up)
{
    enum { KEYS = 8 };
    size_t cost = kv_key_cost(long_key(0));
    kv_t *kv = open_store();
    for (int i = 0; i < KEYS; i++) {
        write_key(kv, long_key(i), true);
    }
    assert_int_equal(kv_flush(kv), 0);
    assert_true(has_large_manifest());
    kv = reopen(kv);
    assert_false(has_large_manifest());
    assert_int_equal(kv_long_keys_reserve(kv, &memory, 1, cost), KV_KEYS_FULL);
    for (int i = 0; i < KEYS; i += 2) {
        write_key(kv, long_key(i), false);
    }
    store_reclaim_end((store_t *)kv); /* waits for the merge */
    assert_int_equal(kv->long_keys.deleted, 0);
    assert_int_equal(kv_long_keys_reserve(kv, &memory, 1, cost), KV_KEYS_RESERVED);
    for (int i = 0; i < KEYS; i++) {
        expect_key(kv, i, i % 2 ? 0 : KV_ABSENT);
    }
    kv_close(&kv);
}

TEST(a_member_reserves_its_share_of_what_the_smallest_voter_affords)
{
    const memory_budget_t large = {.limit = 1 << 30, .smallest_limit = memory.limit};
    size_t limit = kv_long_keys_limit(&memory);
    kv_t *kv = kv_memory_new();
    assert_int_equal(kv_long_keys_reserve(kv, &large, 3, limit + 1), KV_KEYS_FULL);
    assert_int_equal(kv_long_keys_reserve(kv, &large, 3, limit), KV_KEYS_RESERVED);
    kv_long_keys_release(kv, limit);
    assert_int_equal(kv_long_keys_reserve(kv, &large, 3, limit / 6), KV_KEYS_RESERVED);
    assert_int_equal(kv_long_keys_reserve(kv, &large, 3, limit / 6), KV_KEYS_RESERVED);
    assert_int_equal(kv_long_keys_reserve(kv, &large, 3, limit / 6), KV_KEYS_BUSY);
    kv_close(&kv);
}
