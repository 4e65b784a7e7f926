/* kv_leveldb_tables: chooses the size of tables, and detects missing ones.
 *
 * LevelDB opens tables lazily, and leveldb_get reports the keys of a missing table as absent. So a thread opens all
 * tables after startup. Until it has finished, every miss is confirmed with an iterator, which does report the error.
 * LevelDB opens new tables as soon as it has written them, and an open table stays readable even if it is unlinked.
 *
 * LevelDB maps 1,000 tables and keeps descriptors for some more (actors/runtime/descriptors.h). It reopens the rest by
 * name for each block. With that many tables, misses are always confirmed. */
#include <assert.h>

#include "base/memory/memory_shares.h"
#include "base/wire.h"
#include "store/kv/kv_budget.h"
#include "store/kv/kv_leveldb_private.h"

/* LevelDB maps at most 1,000 tables. Reading any other table costs an extra system call and copy, about twice the time.
 * Aiming at 500 lets the store double before the next start. Tables above 64 MiB would make compactions too large for a
 * member that is also serving requests. */
enum { TABLES_AT_START = 500, TABLE_BYTES_MAX = 64 << 20 };

/* The bounds of S bytes of keys of length L, in tables of size T, take memory in proportion to S * L / T. Building a
 * table's index takes memory in proportion to T. The sum is smallest when T is about the square root of S * L, which
 * lets a store with too many long keys be cleaned up. */
static size_t choose_table_bytes(const store_t *self, uint64_t existing, uint64_t size_times_length)
{
    uint64_t bytes = existing > self->expected_bytes ? existing : self->expected_bytes;
    size_t larger = memory_fraction(self->memory, SHARE_LONG_KEY_TABLE, TABLE_BYTES_MAX);
    size_t table_bytes = KV_TABLE_BYTES;
    while ((bytes / table_bytes > TABLES_AT_START && table_bytes < TABLE_BYTES_MAX) ||
           ((uint64_t)table_bytes * table_bytes < size_times_length && 2 * table_bytes <= larger)) {
        table_bytes *= 2;
    }
    return table_bytes;
}

void store_tables_prepare(store_t *self, const leveldb_manifest_t *manifest)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < manifest->table_count; i++) {
        /* A truncated key may miss its table, but counting the long keys then opens all tables. */
        slice_t key = leveldb_bound_key(manifest->tables[i].smallest);
        size_t len = key.len < LIMIT_SHORT_KEY_BYTES ? key.len : LIMIT_SHORT_KEY_BYTES;
        buf_varint(&self->first_keys, len);
        buf_append(&self->first_keys, key.data, len);
        bytes += manifest->tables[i].bytes;
    }
    atomic_store(&self->tables, manifest->table_count);
    uint64_t size_times_length = store_long_keys_find(self, manifest);
    leveldb_options_set_max_file_size(self->options,
                                      choose_table_bytes(self, bytes, size_times_length));
}

/* Returns 0 if all tables were opened or the store is closing, else < 0. */
static int open_all(store_t *self)
{
    kv_iter_t *iter = store_iter_new(self, NULL, true);
    slice_t rest = buf_slice(&self->first_keys);
    uint64_t len = 0;
    int error = 0;
    while (error == 0 && !atomic_load(&self->is_closing) && wire_varint(&rest, &len) == 0) {
        iter->ops->seek(iter, slice(rest.data, (size_t)len));
        error = iter->ops->error(iter);
        rest = slice_skip(rest, (size_t)len);
    }
    buf_deinit(&self->first_keys);
    kv_iter_destroy(&iter);
    return error;
}

static void *open_tables(void *context)
{
    store_t *self = context;
    int error = open_all(self);
    atomic_store(&self->tables_error, error);
    bool is_counted = !self->uncounted || store_long_keys_count(self);
    atomic_store(&self->tables_are_open, error == 0 && is_counted);
    return NULL;
}

void store_tables_open(store_t *self)
{
    if (self->has_long_keys) {
        self->uncounted = leveldb_create_iterator(self->db, self->latest.options);
    }
    int error = pthread_create(&self->tables_thread, NULL, open_tables, self);
    self->has_tables_thread = error == 0; /* without the thread, misses are always confirmed */
}

void store_tables_close(store_t *self)
{
    if (self->has_tables_thread) {
        int error = pthread_join(self->tables_thread, NULL);
        assert(error == 0);
        self->has_tables_thread = false;
    } else if (self->uncounted) {
        leveldb_iter_destroy(self->uncounted);
    }
    buf_deinit(&self->first_keys);
}

bool store_tables_are_open(store_t *self)
{
    return atomic_load_explicit(&self->tables_are_open, memory_order_acquire) &&
           atomic_load_explicit(&self->tables, memory_order_relaxed) <= self->open_tables;
}
