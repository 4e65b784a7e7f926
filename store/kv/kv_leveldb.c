/* kv_leveldb: store/kv/kv.h over LevelDB.
 *
 * 1. LevelDB's own log is never trusted: it is removed
 *    before opening, batches are written unsynced, and only kv_flush makes anything durable.
 * 2. Every error is fatal for the node, so every error is noticed: checksums are verified on all
 *    reads, and an iterator that has skipped a damaged block is not valid any more.
 * 3. Debian's build has assertions on: iterators go before the store, and the cache and the filter after it.
 * 4. LevelDB's snapshots are never used: merges of 1.23 bring deleted keys back under them (kv_leveldb_view.c). */
#include <assert.h>
#include <stdlib.h>

#include "base/memory/memory_shares.h"
#include "base/text/text.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "store/kv/key_index.h"
#include "store/kv/kv_leveldb_private.h"
#include "store/kv/kv_leveldb_verify.h"
#include "store/kv/kv_read_only.h"

/* Readers of LevelDB's memory table find entries through pointers that it publishes with release and
 * acquire, where ThreadSanitizer cannot see it: the library is not instrumented. Without this line
 * each read of what another thread has just written is reported. Only calls of memcpy and the like by
 * LevelDB, and by the C++ library that it copies batches with, are left out; what our code touches
 * stays under watch.
 *
 * The store joins its finished threads when it closes. A signal during startup or a fatal error exits without closing
 * it, which is not a thread leak. */
#if defined(__SANITIZE_THREAD__)
#define UNDER_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define UNDER_TSAN 1
#endif
#endif
#ifdef UNDER_TSAN
const char *__tsan_default_suppressions(void);
const char *__tsan_default_suppressions(void)
{
    return "called_from_lib:libleveldb.so\ncalled_from_lib:libstdc++.so\nthread:kv_leveldb_\n";
}
#endif

/* Measured under h2load, puts of 256 bytes on one key, 256 in flight, medians of three: with write buffers
 * of 4, 8 and 16 MiB a put costs 10.5, 9.9 and 9.1 us of CPU time in all, since fewer small tables are
 * merged. 16 MiB is what a start has to replay (some 0.1 s) and, twice, what memory may hold; it is
 * allocated only as writes come.
 *
 * Small tables, because the columns lie behind each other in one key space: a table that begins with the
 * newest history and ends with the log spans all older history, so that merging it rewrites that too. LevelDB
 * cuts a table before it would span more than ten tables of the level below. 800,000 puts as above: for
 * each byte flushed, merges write 5.6 bytes with tables of 16 MiB, 2.2 with 4, 1.8 with 2 and 1.2 with 1.
 *
 * No compression: an uncompressed block is read in place from the mapped file, without a copy and
 * without a place in the cache; for values that cannot be compressed nothing is lost. What it costs
 * is disk space for values that can. */
enum {
    WRITE_BUFFER_BYTES = 16 << 20,  /* what a start has to replay; at times twice that in memory */
    MERGING_TIMES = 4,              /* so much larger while all is merged (kv_leveldb_merge.c) */
    LEVELDB_BUFFER_BYTES = 1 << 30, /* the most that LevelDB accepts */
    CACHE_BYTES = 8 << 20,          /* used only for tables beyond those */
    MAPPED_TABLES = 1000,
    FILTER_BITS_PER_KEY = 10, /* 1 % false positives: a get reads one table, not one per level */
    TABLES_MAX =
        50000, /* kept open, the most that LevelDB allows; where no descriptor is left for one, it is
                                 opened for each block that is read */
};

/* ---- errors ---- */

/* To LevelDB a table that has gone, or is shorter than it was, is no corruption but an error of the file. */
static bool is_lost_table(const char *text)
{
    return text_ends_with(text, ".ldb: No such file or directory") ||
           text_ends_with(text, ".ldb: Invalid argument");
}

/* LevelDB knows the files of a read-only store by their links, but an operator needs the real path. */
static char *with_real_path(const store_t *self, const char *text)
{
    const char *at = self->mirror ? strstr(text, self->mirror) : NULL;
    const char *rest = at ? at + strlen(self->mirror) : NULL;
    return rest && strstr(rest, ".ldb")
               ? xasprintf("%.*s%s%s", (int)(at - text), text, self->path, rest)
               : xstrdup(text);
}

/* LevelDB's texts start with the kind of error, and name a file at most. */
int store_fail(store_t *self, char **text_p)
{
    int error = strncmp(*text_p, "Corruption", strlen("Corruption")) == 0 ? KV_ECORRUPT : KV_EIO;
    bool is_lost = is_lost_table(*text_p);
    char *cause = with_real_path(self, *text_p);
    bool is_named = strstr(cause, self->path) != NULL;
    char *text = xasprintf("%s%s%s%s%s", is_named ? "" : self->path, is_named ? "" : ": ", cause,
                           is_lost ? " (the table is missing or truncated)" : "",
                           is_lost || error == KV_ECORRUPT ? DAMAGE_REMEDY : "");
    kv_fail_with(&self->kv, is_lost || error == KV_ECORRUPT, text);
    free(text);
    free(cause);
    leveldb_free(*text_p);
    *text_p = NULL;
    return error;
}

/* Tables on disk plus what waits in memory for the next table, so that an empty store has a size
 * and a write shows at once. The block cache is counted too: it is small and LevelDB does not tell
 * it apart. */
static uint64_t store_size_bytes(kv_t *kv)
{
    store_t *self = (store_t *)kv;
    static const char past_all_keys[] = "\xff\xff\xff\xff\xff\xff\xff\xff";
    const char *start = "";
    const char *limit = past_all_keys;
    size_t start_len = 0;
    size_t limit_len = sizeof past_all_keys - 1;
    uint64_t bytes = 0;
    leveldb_approximate_sizes(self->db, 1, &start, &start_len, &limit, &limit_len, &bytes);
    bytes += store_property(self, "leveldb.approximate-memory-usage");
    return bytes + record_log_bytes(self->records);
}

static void store_usage(kv_t *kv, kv_usage_t *usage)
{
    record_log_usage(((store_t *)kv)->records, usage);
}

static void store_close(kv_t *kv)
{
    store_t *self = (store_t *)kv;
    atomic_store(&self->is_closing, true);
    store_tables_close(self);
    store_gaps_end(self);
    store_defragment_end(self);
    store_reclaim_end(self);
    record_log_view_destroy(&self->latest.records);
    record_log_close(&self->records);
    if (self->db) {
        leveldb_close(self->db);
    }
    store_mirror_destroy(&self->mirror);
    leveldb_readoptions_destroy(self->latest.options);
    leveldb_writeoptions_destroy(self->write_options);
    leveldb_options_destroy(self->options);
    leveldb_cache_destroy(self->cache);
    leveldb_filterpolicy_destroy(self->filter);
    int in_use =
        pthread_mutex_destroy(&self->views_lock) | pthread_mutex_destroy(&self->defragment_lock) |
        pthread_mutex_destroy(&self->gaps.lock) | pthread_mutex_destroy(&self->merge_turn_lock) |
        pthread_mutex_destroy(&self->merge_lock) | pthread_mutex_destroy(&self->turn_lock) |
        pthread_mutex_destroy(&self->write_lock);
    assert(in_use == 0);
    store_gate_deinit(&self->gate);
    free(self->torn_manifest);
    free(self->path);
    kv_deinit(&self->kv);
    free(self);
}

static const kv_ops_t store_ops = {
    .snapshot = store_snapshot,
    .batch = store_batch,
    .write = store_write,
    .latest = store_latest,
    .flush = store_flush,
    .size_bytes = store_size_bytes,
    .usage = store_usage,
    .defragment = store_defragment,
    .defragmented = store_defragmented,
    .begin_reads = store_begin_reads,
    .end_reads = store_end_reads,
    .close = store_close,
};

void kv_leveldb_on_write(kv_t *kv, void (*on_write)(void *context, uint64_t micros), void *context)
{
    assert(kv->ops == &store_ops);
    store_t *self = (store_t *)kv;
    self->on_write = on_write;
    self->on_write_context = context;
}

/* ---- opening ---- */

static size_t memory_bytes_max(const kv_leveldb_cfg_t *cfg, size_t times)
{
    size_t most = LEVELDB_BUFFER_BYTES / STORE_MEMORY_ERROR;
    size_t bytes = cfg->write_buffer_bytes ? cfg->write_buffer_bytes : WRITE_BUFFER_BYTES;
    return bytes < most / times ? times * bytes : most;
}

/* An open table that is not mapped has its index and filter on the heap, and they can be as large as its keys. With a
 * small budget, LevelDB therefore closes tables instead of opening more than it can map. */
static size_t tables_max(const kv_leveldb_cfg_t *cfg)
{
    const size_t ample_bytes = (size_t)2 << 30;
    return memory_fraction(cfg->memory, 1, ample_bytes) < ample_bytes ? MAPPED_TABLES : TABLES_MAX;
}

static void size_from_budget(store_t *self, const kv_leveldb_cfg_t *cfg)
{
    const memory_budget_t *memory = self->memory = cfg->memory;
    self->memory_bytes_max = memory_fraction(memory, SHARE_MEMTABLE, memory_bytes_max(cfg, 1));
    self->merging_bytes_max =
        memory_fraction(memory, SHARE_MEMTABLE_MERGING, memory_bytes_max(cfg, MERGING_TIMES));
    self->cache = leveldb_cache_create_lru(memory_fraction(
        memory, SHARE_BLOCK_CACHE, cfg->cache_bytes ? cfg->cache_bytes : CACHE_BYTES));
    key_index_limit(self->kv.keys, memory);
    /* LevelDB's cache of tables has 16 shards, so it starts to close tables before it is full. */
    size_t never_closed = tables_max(cfg) / 2;
    size_t open_tables = cfg->open_tables ? cfg->open_tables : MAPPED_TABLES;
    self->open_tables = open_tables < never_closed ? open_tables : never_closed;
}

static leveldb_options_t *options_new(const store_t *self, const kv_leveldb_cfg_t *cfg)
{
    leveldb_options_t *options = leveldb_options_create();
    leveldb_options_set_paranoid_checks(options, 1);
    leveldb_options_set_cache(options, self->cache);
    leveldb_options_set_filter_policy(options, self->filter);
    leveldb_options_set_write_buffer_size(options, self->merging_bytes_max * STORE_MEMORY_ERROR);
    leveldb_options_set_max_open_files(options, (int)tables_max(cfg));
    leveldb_options_set_compression(options, leveldb_no_compression);
    return options;
}

static store_t *store_new(const kv_leveldb_cfg_t *cfg)
{
    store_t *self = xcalloc(1, sizeof *self);
    kv_init(&self->kv, &store_ops);
    int no_lock = pthread_mutex_init(&self->views_lock, NULL) |
                  pthread_mutex_init(&self->defragment_lock, NULL) |
                  pthread_mutex_init(&self->gaps.lock, NULL) |
                  pthread_mutex_init(&self->merge_turn_lock, NULL) |
                  pthread_mutex_init(&self->merge_lock, NULL) |
                  pthread_mutex_init(&self->turn_lock, NULL) |
                  pthread_mutex_init(&self->write_lock, NULL);
    assert(no_lock == 0);
    store_gate_init(&self->gate);
    self->path = xstrdup(cfg->path);
    self->expected_bytes = cfg->expected_bytes;
    size_from_budget(self, cfg);
    self->filter = leveldb_filterpolicy_create_bloom(FILTER_BITS_PER_KEY);
    self->options = options_new(self, cfg);
    self->write_options = leveldb_writeoptions_create();
    leveldb_writeoptions_set_sync(self->write_options, 0);
    store_latest_init(&self->latest, self);
    self->on_write = cfg->on_write;
    self->on_write_context = cfg->on_write_context;
    return self;
}

static int open_leveldb(store_t *self, const char *path, char **error_p)
{
    char *text = NULL;
    self->db = leveldb_open(self->options, path, &text);
    if (!text) {
        return 0;
    }
    int error = store_fail(self, &text);
    *error_p = xstrdup(kv_error(&self->kv));
    return error;
}

static int prepare_tables(store_t *self, bool is_new, char **error_p)
{
    store_inventory_t inventory = {0};
    int error = is_new ? 0 : store_inventory_read(&inventory, self->path, NULL, error_p);
    if (error == 0 && inventory.condensed.len > 0) {
        store_manifest_replace(self->path, inventory.manifest_name,
                               buf_slice(&inventory.condensed));
    }
    if (error == 0) {
        store_tables_prepare(self, &inventory.manifest);
    }
    store_inventory_deinit(&inventory);
    return error;
}

/* Opens the real directory, in which LevelDB deletes every file that its MANIFEST does not name. */
static int open_in_place(store_t *self, char **error_p)
{
    bool is_new = false;
    int error = store_dir_prepare(self->path, &is_new, error_p);
    /* LevelDB takes any failure to look at CURRENT for a missing one, and would make an empty store of a full one. */
    leveldb_options_set_create_if_missing(self->options, is_new);
    error = error ? error : prepare_tables(self, is_new, error_p);
    error = error ? error : open_leveldb(self, self->path, error_p);
    /* LevelDB syncs the manifest it has just written, but not the rename that names it. */
    return error ? error : store_dir_sync(self->path, error_p);
}

static int open_records(store_t *self, const kv_leveldb_cfg_t *cfg, char **error_p)
{
    int error = store_records_open(self, cfg);
    *error_p = error ? xstrdup(kv_error(&self->kv)) : NULL;
    return error;
}

int kv_leveldb_open(kv_t **kv_p, const kv_leveldb_cfg_t *cfg, char **error_p)
{
    *kv_p = NULL;
    *error_p = NULL;
    store_t *self = store_new(cfg);
    int error = open_in_place(self, error_p);
    error = error ? error : open_records(self, cfg, error_p);
    if (error != 0) {
        store_close(&self->kv);
        return error;
    }
    store_tables_open(self);
    *kv_p = &self->kv;
    return 0;
}

/* ---- read-only ---- */

static int refuse_flush(kv_t *kv)
{
    kv_fail(kv, "the store is open read-only");
    return KV_EIO;
}

static int refuse_write(kv_t *kv, kv_batch_t *batch)
{
    (void)batch;
    return refuse_flush(kv);
}

static const kv_ops_t read_only_ops = {
    .snapshot = store_snapshot,
    .batch = store_batch,
    .write = refuse_write,
    .latest = store_latest,
    .flush = refuse_flush,
    .size_bytes = store_size_bytes,
    .usage = store_usage,
    .begin_reads = store_begin_reads,
    .end_reads = store_end_reads,
    .close = store_close,
};

static int make_mirror(store_t *self, const kv_read_only_cfg_t *cfg, char **error_p)
{
    store_inventory_t inventory;
    int error = store_inventory_read(&inventory, self->path, cfg->manifest, error_p);
    if (error == 0 && !cfg->allows_lost_tables) {
        error = store_inventory_check_tables(&inventory, self->path, error_p);
    }
    if (error == 0) {
        self->mirror = store_mirror_new(&inventory, self->path, cfg->scratch, error_p);
        error = self->mirror ? 0 : KV_EIO;
    }
    if (inventory.intact_bytes > 0) {
        self->torn_manifest = xasprintf("%s/%s", self->path, inventory.manifest_name);
        self->manifest_bytes = inventory.intact_bytes;
    }
    store_inventory_deinit(&inventory);
    return error;
}

int kv_leveldb_open_read_only(kv_t **kv_p, const kv_leveldb_cfg_t *cfg,
                              const kv_read_only_cfg_t *read_only, char **error_p)
{
    *kv_p = NULL;
    *error_p = NULL;
    store_t *self = store_new(cfg);
    self->kv.ops = &read_only_ops;
    int error = make_mirror(self, read_only, error_p);
    error = error ? error : open_leveldb(self, self->mirror, error_p);
    error = error || read_only->skips_record_log ? error : open_records(self, cfg, error_p);
    if (error != 0) {
        store_close(&self->kv);
        return error;
    }
    *kv_p = &self->kv;
    return 0;
}

int kv_leveldb_make_writable(kv_t *kv, char **error_p)
{
    assert(kv->ops == &read_only_ops);
    store_t *self = (store_t *)kv;
    *error_p = NULL;
    leveldb_close(self->db);
    self->db = NULL;
    store_mirror_destroy(&self->mirror);
    /* This comes before the removal of the logs, which show that the rest of the MANIFEST is from a failed flush. */
    int error = self->torn_manifest
                    ? store_file_truncate(self->torn_manifest, self->manifest_bytes, error_p)
                    : 0;
    error = error ? error : open_in_place(self, error_p);
    error = error ? error : record_log_make_writable(self->records, error_p);
    if (error == 0) {
        kv->ops = &store_ops;
        store_tables_open(self);
    }
    return error;
}
