/* kv_budget: what a store takes from the memory budget. Pure; any thread may call these functions.
 *
 * LevelDB keeps the first and the last key of every table in memory, and makes up to six more copies of these bounds
 * while it compacts tables or opens the store. That is negligible for short keys, but a few dozen keys of 1 MB can
 * exhaust a small member. So long keys have a cost, and gateways limit its sum. */
#pragma once

#include "messages/limits.h"
#include "store/kv/kv.h"

enum { KV_TABLE_BYTES = 1 << 20 }; /* at least; kv_leveldb.c explains the size */

/* Returns an estimate of the store's memory, for the metrics. */
size_t kv_budget_used(const kv_t *kv);

/* Returns how many bytes of bounds a row with this key adds on average. */
size_t kv_key_cost(slice_t key);
/* Returns the total cost that the smallest voter can afford. */
size_t kv_long_keys_limit(const memory_budget_t *memory);
/* Returns true if the tables should be merged to remove deleted long keys. */
bool kv_long_keys_need_merge(const kv_t *kv, const memory_budget_t *memory);

typedef enum {
    KV_KEYS_RESERVED,
    KV_KEYS_BUSY, /* it may fit after other writes, or after a merge */
    KV_KEYS_FULL
} kv_reservation_t;
/* Reserves the cost of a write, while the other `members` may do the same. Release it once the write is applied. */
kv_reservation_t kv_long_keys_reserve(kv_t *kv, const memory_budget_t *memory, size_t members,
                                      size_t cost);
void kv_long_keys_release(kv_t *kv, size_t cost);
