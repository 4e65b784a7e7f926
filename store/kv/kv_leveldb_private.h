/* kv_leveldb_private: declarations shared by the kv_leveldb*.c files, and private to them. Callers free the strings
 * returned through `error_p` and `text_p`.
 *
 *     kv_leveldb.c            opening, closing and errors
 *     kv_leveldb_write.c      write batches
 *     kv_leveldb_flush.c      switching memtables, and detecting when they are durable
 *     kv_leveldb_gate.c       keeping readers from blocking on such a switch
 *     kv_leveldb_read.c       reads of the latest state
 *     kv_leveldb_iter.c       iterators
 *     kv_leveldb_view.c       snapshots
 *     kv_leveldb_appended.c   appended rows, which are stored in the record log
 *     kv_leveldb_reclaim.c    reclaiming disk space in the background
 *     kv_leveldb_merge.c      manual compaction of LevelDB's tables
 *     kv_leveldb_gaps.c       merging the deleted rows that slow iterators down
 *     kv_leveldb_tables.c     sizing tables, and opening them after startup
 *     kv_leveldb_long_keys.c  finding and counting long keys after startup
 *     kv_leveldb_files.c      direct access to the store's directory
 *     kv_leveldb_verify.c     checks of CURRENT and the MANIFEST before LevelDB reads them
 *     kv_leveldb_mirror.c     the scratch directory of a read-only store */
#pragma once

#include <leveldb/c.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "base/buf.h"
#include "store/kv/kv.h"
#include "store/kv/kv_impl.h"
#include "store/kv/leveldb_manifest.h"
#include "store/record_log/record_log.h"

struct store;

/* The range of appended rows in one state of the store. `column` is 0 if no row was ever appended. */
typedef struct {
    uint8_t column;          /* the first byte of their keys */
    record_position_t first; /* the first row ever appended; smaller keys are in LevelDB */
    record_log_end_t end;
} appended_t;

/* The reader of the latest state. */
typedef struct {
    kv_reader_t reader;
    struct store *store;
    leveldb_readoptions_t *options;
    record_log_view_t *records; /* created lazily, and destroyed by the next write */
} store_latest_t;
typedef struct store_view store_view_t;

typedef struct {
    pthread_mutex_t lock; /* among the iterators that report */
    pthread_t thread;
    bool has_thread;
    atomic_bool is_busy; /* the thread owns the remaining fields */
    uint64_t wasted_us;  /* in slow moves since the thread last ran */
    uint64_t delay_us;   /* how much more than the minimum they may waste */
    buf_t end;           /* the key that the last one reached; empty if there was none */
} store_gaps_t;

typedef struct {
    pthread_mutex_t lock; /* guards all fields; never held during a call of LevelDB */
    pthread_cond_t changed;
    size_t readers;
    bool is_closed; /* a switch runs, or waits for the readers */
    uint64_t closed_us;
    leveldb_iterator_t **unused; /* destroyed when the gate opens */
    size_t unused_count, unused_capacity;
} store_gate_t;

typedef struct store {
    kv_t kv;
    leveldb_t *db;
    char *path;   /* the store's directory */
    char *mirror; /* the directory that LevelDB uses while the store is read-only; else NULL */
    /* The path of a MANIFEST that must be truncated to manifest_bytes before LevelDB opens it; else NULL. */
    char *torn_manifest;
    uint64_t manifest_bytes;
    const memory_budget_t *memory;
    leveldb_options_t *options;
    leveldb_cache_t *cache;
    leveldb_filterpolicy_t *filter;
    leveldb_writeoptions_t *write_options;
    store_latest_t latest;
    void (*on_write)(void *context, uint64_t micros);
    void *on_write_context;
    pthread_mutex_t views_lock;
    LIST_HEAD(, store_view) unpinned_views; /* views that no write has pinned yet */
    bool is_writing;
    record_log_t *records;
    appended_t appended; /* threads other than the writer need views_lock */
    /* `appended` after the current write; under views_lock */
    appended_t next;
    pthread_mutex_t turn_lock, write_lock; /* see store_lock_writes */
    size_t memory_bytes;                   /* estimated size of the memtable */
    size_t memory_bytes_max;               /* a larger memtable is switched */
    size_t merging_bytes_max;              /* replaces that limit while is_merging */
    int write_error;                       /* if negative, all further writes fail */
    uint64_t table_frame;                  /* the record log's last frame when the memtable began */
    uint64_t flushed_frame;                /* synced tables cover all frames up to this one */
    uint64_t reclaimed_frame;              /* flushed_frame as of the last reclaim pass */
    store_gate_t gate;
    uint64_t log;          /* the oldest one before the last attempt to switch */
    uint64_t previous_log; /* the same for the last switch that succeeded */
    pthread_t reclaim_thread;
    bool has_reclaim_thread;
    atomic_bool is_reclaiming;
    atomic_int reclaim_error;     /* if negative, the next write returns it */
    atomic_bool is_defragmenting; /* requested and not yet finished */
    pthread_mutex_t
        defragment_lock; /* guards the next two fields: several gateways may ask at once */
    pthread_t defragment_thread;
    bool has_defragment_thread;
    atomic_int defragmented; /* the last result: 0, KV_NO_SPACE or < 0 */
    store_gaps_t gaps;
    /* Two merges take turns by parts, as writers do in store_lock_writes. */
    pthread_mutex_t merge_turn_lock, merge_lock;
    bool is_merging;         /* a manual compaction is running */
    uint64_t deleted_bytes;  /* estimated garbage in tables since the last full merge */
    uint64_t expected_bytes; /* as in kv_leveldb_cfg_t */
    buf_t first_keys;        /* of the tables at startup, each after its length as a varint */
    bool has_long_keys;      /* the tables at startup show signs of them */
    int64_t
        bounds_bytes; /* of those tables; stands in for the cost of long keys until they are counted */
    leveldb_iterator_t *uncounted; /* the state at startup, until its long keys are counted */
    pthread_t tables_thread;
    bool has_tables_thread;
    atomic_bool is_closing, tables_are_open;
    atomic_size_t tables;    /* the highest number of tables, at startup or at a flush */
    size_t open_tables;      /* how many tables LevelDB can keep open */
    atomic_int tables_error; /* negative if a table cannot be opened; the next write returns it */
} store_t;

/* Records LevelDB's error message for kv_error, if it is the first, then frees it and nulls the pointer. Returns KV_EIO
 * or KV_ECORRUPT. */
int store_fail(store_t *self, char **text_p);

/* ---- kv_leveldb_write.c ---- */
/* The average memtable overhead per row: 10 bytes of header, 19 for the skip list node, and some padding. A node can
 * take 104 bytes and a quarter of an arena block can stay unused, but the real size never exceeds the estimate by the
 * factor STORE_MEMORY_ERROR. */
enum { STORE_ROW_MEMORY = 32, STORE_MEMORY_ERROR = 8 };
kv_batch_t *store_batch(kv_t *kv);
int store_write(kv_t *kv, kv_batch_t *base);

/* ---- kv_leveldb_read.c ---- */
void store_latest_init(store_latest_t *self, store_t *store);
const kv_reader_t *store_latest(kv_t *kv);
/* Gets the latest value of a row that is stored in LevelDB. Any thread. */
int store_get_row(store_t *self, slice_t key, kv_value_t *value);
/* Returns a copy that the caller releases with kv_value_deinit. */
kv_value_t store_value_copy(slice_t value);
/* Implements a get by seeking `iter`. Returns 0, KV_ABSENT or < 0. */
int store_get_by_seek(kv_iter_t *iter, slice_t key, kv_value_t *value);
/* Implements a get of an appended row by copying the result of reader->appended. */
int store_copy_appended(const kv_reader_t *reader, slice_t key, kv_value_t *value);

/* ---- kv_leveldb_iter.c ---- */
/* Creates an iterator over the current state. `appended` gives the record log's rows, or is NULL for LevelDB's rows
 * only. If `is_exact` is false, `appended` includes a write in progress that the iterator may or may not see. */
kv_iter_t *store_iter_new(store_t *store, const appended_t *appended, bool is_exact);
/* Returns the exact range of appended rows in the iterator's state. The iterator needs a seek afterwards. */
const appended_t *store_iter_appended(kv_iter_t *base);
const record_log_view_t *store_iter_records(const kv_iter_t *base); /* borrowed */

/* ---- kv_leveldb_view.c ---- */
kv_snapshot_t *store_snapshot(kv_t *kv);
/* Call these around every write, so that existing views keep showing their state. */
void store_views_before_write(store_t *store, const appended_t *next);
void store_views_after_write(store_t *store);

/* ---- kv_leveldb_appended.c ---- */
void appended_key(const appended_t *self, record_position_t at, uint8_t out[KV_APPENDED_KEY_BYTES]);
/* Whether `key` is in the record log's range. If so, sets *at to its position. */
bool appended_has(const appended_t *self, slice_t key, record_position_t *at);
/* Whether `key` is after all of LevelDB's rows. If so, sets *at to the first position at or after `key`. */
bool appended_seek_position(const appended_t *self, slice_t key, record_position_t *at);
/* The hidden LevelDB row that records where the record log ends. appended_parse returns false if it is damaged. */
slice_t appended_row_key(void);
bool appended_parse(appended_t *self, slice_t row);
int store_end_damaged(store_t *self); /* records the error; returns KV_ECORRUPT */

/* The part of a batch that goes to the record log. */
typedef struct {
    buf_t rows, deleted;
    appended_t begun; /* set if the batch has the first row ever appended */
} appended_batch_t;   /* zero-initialised is empty */
void appended_batch_add(appended_batch_t *self, const store_t *store, slice_t key, slice_t value);
/* Returns false, and does nothing, if the row is stored in LevelDB. */
bool appended_batch_delete(appended_batch_t *self, const store_t *store, slice_t key);
void appended_batch_clear(appended_batch_t *self, const store_t *store);
void appended_batch_deinit(appended_batch_t *self);
/* Writes the rows to the record log, and adds the updated hidden row to `batch`. Sets *next to the resulting state. */
int appended_batch_write(const appended_batch_t *self, store_t *store, leveldb_writebatch_t *batch,
                         appended_t *next);

int store_records_open(store_t *self, const kv_leveldb_cfg_t *cfg);
int store_records_sync(store_t *self, char **text_p); /* sets *text_p with KV_LATER */
/* Syncs without the write lock, so that a following store_records_sync blocks the writer for less time. */
int store_records_sync_ahead(store_t *self);
/* See kv_expect. */
int store_record_get_prefetched(store_t *self, const record_log_view_t *view, kv_place_t place,
                                slice_t key, slice_t *value);
int store_record_get(store_t *self, const record_log_view_t *view, record_position_t at,
                     slice_t *value);

/* ---- kv_leveldb_reclaim.c ---- */
/* Starts the reclaim thread if work is due. Call it after a flush, with the write lock held. */
void store_reclaim_begin(store_t *self);
void store_reclaim_end(store_t *self);
void store_defragment(kv_t *kv);
void store_defragment_end(store_t *self);
int store_defragmented(kv_t *kv);

/* ---- kv_leveldb_merge.c ---- */
/* Whether about half of the data in LevelDB's tables is deleted, or many long keys are. Needs the write lock. */
bool store_wants_merge(const store_t *self);
/* Compacts all tables, one key range at a time. Returns 0, KV_NO_SPACE or < 0. Stops early if the store is closing. */
int store_merge(store_t *self);
/* The same for the keys from `first` to `last`. */
int store_merge_between(store_t *self, slice_t first, slice_t last);
slice_t store_end_of_all(void); /* a key after all rows */

/* ---- kv_leveldb_gaps.c ---- */
enum { STORE_SLOW_MOVE_US = 250 }; /* enough to step over a few thousand rows */
/* Reports a slow forward move that `it` has just made. Any thread; it does not wait for the merge. */
void store_gaps_note(store_t *self, const leveldb_iterator_t *it, uint64_t move_us);
void store_gaps_end(store_t *self); /* joins the thread */

/* ---- kv_leveldb_tables.c ---- */
/* Chooses the size of new tables, and notes the existing ones. Call it before LevelDB opens the store. */
void store_tables_prepare(store_t *self, const leveldb_manifest_t *manifest);
/* Starts a thread that opens every table. store_tables_close joins it. */
void store_tables_open(store_t *self);
void store_tables_close(store_t *self);
/* Whether LevelDB has every table open. Only then does a leveldb_get that starts afterwards and finds nothing prove
 * that the key is absent. */
bool store_tables_are_open(store_t *self);

/* ---- kv_leveldb_long_keys.c ---- */
/* Sets has_long_keys, and returns the size of the tables with such keys times the rough length of those keys. */
uint64_t store_long_keys_find(store_t *self, const leveldb_manifest_t *manifest);
/* Counts the long keys of `uncounted`, and destroys it. Returns true if it has read every table. */
bool store_long_keys_count(store_t *self);

/* ---- kv_leveldb_flush.c ---- */
int store_flush(kv_t *kv);
/* Every write to LevelDB must hold this lock. */
void store_lock_writes(store_t *self);
void store_unlock_writes(store_t *self);
/* Switches to a new memtable if the current one is full. */
int store_switch_memtable_if_full(store_t *self);
/* Waits until LevelDB can switch memtables without waiting for its background thread, and closes the gate. The caller
 * holds the write lock, and opens the gate after the switch. */
void store_prepare_switch(store_t *self);
/* Updates the bookkeeping after LevelDB has switched memtables. The caller holds the write lock. */
void store_memtable_switched(store_t *self);
/* Returns one of LevelDB's numeric properties, which takes its mutex. */
uint64_t store_property(const store_t *self, const char *name);
/* Returns any error of LevelDB's background thread. LevelDB reports those only to writers, so this writes an empty
 * batch. */
int store_background_error(store_t *self);

/* ---- kv_leveldb_gate.c ---- */
void store_gate_init(store_gate_t *self);
void store_gate_deinit(store_gate_t *self);
bool store_begin_reads(kv_t *kv, uint64_t patience_us);
void store_end_reads(kv_t *kv);
/* Like leveldb_iter_destroy, but never waits for a switch. */
void store_destroy_iterator(store_t *store, leveldb_iterator_t *it);
/* Call these around a switch, with the write lock held. The first returns when the last reader has left. */
void store_gate_close(store_gate_t *self);
void store_gate_open(store_gate_t *self);

/* ---- kv_leveldb_files.c ---- */
/* Creates the directory if necessary, and removes LevelDB's logs from it. Sets *is_new if it contains no store. Returns
 * 0, or < 0 with *error_p. */
int store_dir_prepare(const char *path, bool *is_new, char **error_p);
int store_dir_sync(const char *path, char **error_p);
int store_file_truncate(const char *path, uint64_t bytes, char **error_p);
void store_manifest_replace(const char *path, const char *name, slice_t content);
/* A summary of LevelDB's files. store_dir_list returns 0, KV_LATER if the process is out of descriptors or memory, or <
 * 0 with *error_p. */
typedef struct {
    uint64_t oldest_log, newest_log; /* file numbers; 0 if there is no log */
    size_t tables;
} store_files_t;
int store_dir_list(const char *path, store_files_t *files, char **error_p);
