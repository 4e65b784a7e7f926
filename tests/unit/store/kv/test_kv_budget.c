/* What a LevelDB store takes from the memory budget. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/kv/key_index.h"
#include "store/kv/kv_budget.h"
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
