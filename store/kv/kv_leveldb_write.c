/* kv_leveldb_write: builds and writes batches. */
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "store/kv/kv_budget.h"
#include "store/kv/kv_leveldb_private.h"

enum { DELETED_ROW_BYTES = 32 }; /* overhead of a row and its tombstone, with a small value */

typedef struct {
    kv_batch_t base;
    store_t *store;
    leveldb_writebatch_t *batch;
    size_t added_cost, deleted_cost; /* of long keys */
    int error;                       /* from looking them up */
    size_t memory_bytes;             /* estimated size in the memtable */
    size_t deleted_bytes; /* estimated size in tables of deleted rows and their tombstones */
    appended_batch_t appended;
} store_batch_t;

/* While LevelDB writes a table, it builds the table's index in a string that grows by doubling. The index has one key
 * for each block, so it is negligible for short keys, but holds every key that fills a block. */
static size_t row_memory(slice_t key)
{
    enum { BLOCK_BYTES = 4096, INDEX_COPIES = 3 };
    size_t in_index = key.len < BLOCK_BYTES ? key.len * key.len / BLOCK_BYTES : key.len;
    return key.len + INDEX_COPIES * in_index + STORE_ROW_MEMORY;
}

/* The store's users write a key at most once in a batch, so the store shows whether its row exists. */
static void count_long_key(store_batch_t *self, slice_t key, bool is_put)
{
    if (key.len <= LIMIT_SHORT_KEY_BYTES) {
        return;
    }
    kv_value_t value = {0};
    int rc = store_get_row(self->store, key, &value);
    kv_value_deinit(&value);
    if (rc < 0) {
        self->error = rc;
    } else if (is_put && rc == KV_ABSENT) {
        self->added_cost += kv_key_cost(key);
    } else if (!is_put && rc == 0) {
        self->deleted_cost += kv_key_cost(key);
    }
}

static void batch_put(kv_batch_t *base, slice_t key, slice_t value)
{
    store_batch_t *self = (store_batch_t *)base;
    leveldb_writebatch_put(self->batch, (const char *)key.data, key.len, (const char *)value.data,
                           value.len);
    self->memory_bytes += row_memory(key) + value.len;
    count_long_key(self, key, true);
}

static void batch_append(kv_batch_t *base, slice_t key, slice_t value)
{
    store_batch_t *self = (store_batch_t *)base;
    appended_batch_add(&self->appended, self->store, key, value);
}

static void batch_remove(kv_batch_t *base, slice_t key)
{
    store_batch_t *self = (store_batch_t *)base;
    if (!appended_batch_delete(&self->appended, self->store, key)) {
        leveldb_writebatch_delete(self->batch, (const char *)key.data, key.len);
        self->memory_bytes += row_memory(key);
        self->deleted_bytes += 2 * key.len + DELETED_ROW_BYTES;
        count_long_key(self, key, false);
    }
}

static void batch_clear(store_batch_t *self)
{
    leveldb_writebatch_clear(self->batch);
    appended_batch_clear(&self->appended, self->store);
    self->memory_bytes = 0;
    self->deleted_bytes = 0;
    self->added_cost = 0;
    self->deleted_cost = 0;
}

static void batch_destroy(kv_batch_t *base)
{
    store_batch_t *self = (store_batch_t *)base;
    leveldb_writebatch_destroy(self->batch);
    appended_batch_deinit(&self->appended);
    free(self);
}

kv_batch_t *store_batch(kv_t *kv)
{
    store_batch_t *self = xcalloc(1, sizeof *self);
    self->base = (kv_batch_t){
        .kv = kv,
        .put = batch_put,
        .append = batch_append,
        .remove = batch_remove,
        .destroy = batch_destroy,
    };
    self->store = (store_t *)kv;
    self->batch = leveldb_writebatch_create();
    return &self->base;
}

/* After a failure, the record log may have a frame that LevelDB does not refer to, and a later batch would make its
 * rows visible. So the caller rejects all further writes. */
static int write_batch(store_t *self, const store_batch_t *batch)
{
    appended_t next;
    char *text = NULL;
    record_log_view_destroy(&self->latest.records);
    int rc = appended_batch_write(&batch->appended, self, batch->batch, &next);
    if (rc) {
        return rc;
    }
    store_views_before_write(self, &next);
    leveldb_write(self->db, self->write_options, batch->batch, &text);
    store_views_after_write(self);
    self->memory_bytes += batch->memory_bytes;
    atomic_store_explicit(&self->kv.memtable_bytes, self->memory_bytes, memory_order_relaxed);
    self->deleted_bytes += batch->deleted_bytes;
    if (!text && (batch->added_cost || batch->deleted_cost)) {
        atomic_fetch_add(&self->kv.long_keys.live,
                         (int64_t)batch->added_cost - (int64_t)batch->deleted_cost);
        atomic_fetch_add(&self->kv.long_keys.deleted, batch->deleted_cost);
        store_reclaim_begin(self);
    }
    return text ? store_fail(self, &text) : 0;
}

int store_write(kv_t *kv, kv_batch_t *base)
{
    store_t *self = (store_t *)kv;
    store_batch_t *batch = (store_batch_t *)base;
    uint64_t start_us = self->on_write ? clock_monotonic_us() : 0;
    store_lock_writes(self);
    if (self->write_error == 0) {
        self->write_error = batch->error ? batch->error : store_switch_memtable_if_full(self);
    }
    if (self->write_error == 0) {
        self->write_error = write_batch(self, batch);
    }
    int rc = self->write_error;
    store_unlock_writes(self);
    if (self->on_write) {
        self->on_write(self->on_write_context, clock_monotonic_us() - start_us);
    }
    batch_clear(batch);
    rc = rc ? rc : atomic_load_explicit(&self->tables_error, memory_order_relaxed);
    return rc ? rc : atomic_load_explicit(&self->reclaim_error, memory_order_relaxed);
}
