#include "store/kv/kv_budget.h"

#include <assert.h>

#include "base/memory/memory_shares.h"
#include "store/kv/key_index.h"
#include "store/kv/kv_impl.h"

static size_t long_keys_cost(const kv_t *kv)
{
    int64_t live = atomic_load(&kv->long_keys.live);
    return live > 0 ? (size_t)live : 0;
}

size_t kv_budget_used(const kv_t *kv)
{
    return atomic_load_explicit(&kv->memtable_bytes, memory_order_relaxed) +
           key_index_bytes(kv->keys) + long_keys_cost(kv);
}

/* A key ends a table with a probability of its length divided by the table's, and each table has two bounds. A zero
 * byte counts twice, because deleting a key writes it to the history with such bytes escaped. */
size_t kv_key_cost(slice_t key)
{
    if (key.len <= LIMIT_SHORT_KEY_BYTES) {
        return 0;
    }
    uint64_t len = key.len;
    for (size_t i = 0; i < key.len; i++) {
        len += key.data[i] == 0;
    }
    return (size_t)(len < KV_TABLE_BYTES ? 2 * len * len / KV_TABLE_BYTES : 2 * len);
}

/* In a small store, one compaction can copy all bounds, including those of tombstones. A compaction covers only a few
 * dozen tables, so in a large store the five copies at startup set the limit. */
size_t kv_long_keys_limit(const memory_budget_t *memory)
{
    enum { SMALL_BUDGET_BYTES = 1 << 30 };
    size_t budget = memory_cluster_limit(memory);
    size_t small = budget < SMALL_BUDGET_BYTES ? budget : SMALL_BUDGET_BYTES;
    return small / SHARE_LONG_KEYS + (budget - small) / SHARE_LONG_KEYS_LARGE;
}

bool kv_long_keys_need_merge(const kv_t *kv, const memory_budget_t *memory)
{
    return atomic_load(&kv->long_keys.deleted) > kv_long_keys_limit(memory) / 2;
}

/* Members do not see each other's reservations, so each takes only its share of what is free, or else a single write.
 * Reservations are read first, because the cost of a write reaches the store before it is released. */
kv_reservation_t kv_long_keys_reserve(kv_t *kv, const memory_budget_t *memory, size_t members,
                                      size_t cost)
{
    size_t reserved = atomic_fetch_add(&kv->long_keys.reserved, cost);
    size_t stored = long_keys_cost(kv);
    size_t limit = kv_long_keys_limit(memory);
    size_t left = limit > stored ? limit - stored : 0;
    /* Deleted rows stay in tables until they are merged. One cleanup deletes each key twice: from the latest keys, and
     * from the history. With more than that, writers are outrunning the merge. */
    bool is_merge_behind = atomic_load(&kv->long_keys.deleted) / 2 > limit;
    if (cost <= left && !is_merge_behind && (reserved == 0 || reserved + cost <= left / members)) {
        return KV_KEYS_RESERVED;
    }
    kv_long_keys_release(kv, cost);
    return cost <= left ? KV_KEYS_BUSY : KV_KEYS_FULL;
}

void kv_long_keys_release(kv_t *kv, size_t cost)
{
    size_t reserved = atomic_fetch_sub(&kv->long_keys.reserved, cost);
    assert(cost <= reserved); /* each reservation is released once, to the store that made it */
}
