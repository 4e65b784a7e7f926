/* kv_leveldb_long_keys: recovers the cost of long keys (kv_budget.h) after startup. Writes then keep it up to date.
 *
 * The cost is not stored, because an older version would not update it. Counting reads every key, so it is done only if
 * some table shows signs of long keys. Keys that are too rare for that take no memory. */
#include <endian.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/kv/kv_budget.h"
#include "store/kv/kv_leveldb_private.h"

/* A table ends with its index block, that block's trailer, and the footer. The index has one restart point for each
 * data block, and ends with their number (LevelDB 1.23: doc/table_format.md). Read errors are left to LevelDB. */
static uint64_t mean_block_bytes(const store_t *self, const leveldb_table_t *table)
{
    enum { FROM_END_BYTES = 4 + 5 + 48 };
    if (table->bytes <= LIMIT_SHORT_KEY_BYTES) {
        return 0;
    }
    char *path = xasprintf("%s/%06" PRIu64 ".ldb", self->path, table->number);
    uint32_t blocks = 0;
    size_t len = 0;
    int rc =
        io_read_file(io_posix(), path, &blocks, sizeof blocks, table->bytes - FROM_END_BYTES, &len);
    free(path);
    return rc == 0 && len == sizeof blocks && blocks > 0 ? table->bytes / le32toh(blocks) : 0;
}

static size_t bytes_if_long(const bytes_t *bound)
{
    size_t len = leveldb_bound_key(bound).len;
    return len > LIMIT_SHORT_KEY_BYTES ? len : 0;
}

uint64_t store_long_keys_find(store_t *self, const leveldb_manifest_t *manifest)
{
    uint64_t products = 0;
    for (size_t i = 0; i < manifest->table_count; i++) {
        const leveldb_table_t *table = &manifest->tables[i];
        size_t bounds_bytes = bytes_if_long(table->smallest) + bytes_if_long(table->largest);
        /* A flushed memtable reaches from one column to another, so its bounds say nothing about its keys. */
        slice_t first = leveldb_bound_key(table->smallest);
        slice_t last = leveldb_bound_key(table->largest);
        bool spans_columns = first.len > 0 && !slice_starts_with(last, slice(first.data, 1));
        uint64_t key_bytes = bounds_bytes > 0 || spans_columns ? mean_block_bytes(self, table) : 0;
        key_bytes = key_bytes > bounds_bytes ? key_bytes : bounds_bytes;
        products += key_bytes > LIMIT_SHORT_KEY_BYTES ? key_bytes * table->bytes : 0;
        self->bounds_bytes += (int64_t)bounds_bytes;
    }
    self->has_long_keys = products > 0;
    atomic_store(&self->kv.long_keys.live, self->bounds_bytes);
    return products;
}

/* Damage is left to the reads that need the damaged rows. */
bool store_long_keys_count(store_t *self)
{
    leveldb_iterator_t *it = self->uncounted;
    int64_t cost = 0;
    for (leveldb_iter_seek_to_first(it); leveldb_iter_valid(it) && !atomic_load(&self->is_closing);
         leveldb_iter_next(it)) {
        size_t len = 0;
        const char *key = leveldb_iter_key(it, &len);
        cost += (int64_t)kv_key_cost(slice(key, len));
    }
    atomic_fetch_add(&self->kv.long_keys.live, cost - self->bounds_bytes);
    if (self->bounds_bytes > 2 * cost && !atomic_load(&self->is_closing)) {
        /* Most bounds are those of deleted rows, so the last run ended before its merge. */
        store_lock_writes(self);
        atomic_fetch_add(&self->kv.long_keys.deleted, (size_t)(self->bounds_bytes - cost));
        store_reclaim_begin(self);
        store_unlock_writes(self);
    }
    char *text = NULL;
    leveldb_iter_get_error(it, &text);
    bool is_complete = !text;
    leveldb_free(text);
    leveldb_iter_destroy(it);
    self->uncounted = NULL;
    return is_complete;
}
