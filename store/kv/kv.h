/* kv: an ordered key-value store behind an interface.
 * Two implementations: LevelDB (production) and an ordered in-memory map (simulation); a
 * differential test keeps them equal. One writer; any number of threads may hold snapshots.
 * Every int returned: 0 = done, KV_ABSENT = no such key, < 0 = broken environment (KV_E*): the
 * caller stops the node. The text of the last failure is kv_error(). Nothing is ever retried. */
#pragma once

#include "base/memory/memory_budget.h"
#include "base/slice.h"
#include "messages/damage.h"
#include "store/kv_results.h"

typedef struct kv kv_t;
typedef struct kv_snapshot kv_snapshot_t;
typedef struct kv_iter kv_iter_t;
typedef struct kv_batch kv_batch_t;

/* A value handed out by a read: yours, free it with kv_value_deinit. */
typedef struct {
    uint8_t *data;
    size_t len;
} kv_value_t;
void kv_value_deinit(kv_value_t *value);
static inline slice_t kv_value_slice(const kv_value_t *value)
{
    return slice(value->data, value->len);
}

/* ---- reading: the same for a snapshot, the store as it is, and an overlay (store/kv/overlay.h) ---- */
typedef struct kv_reader kv_reader_t;
struct kv_reader {
    int (*get)(const kv_reader_t *self, slice_t key, kv_value_t *value);
    int (*appended)(const kv_reader_t *self, slice_t key, slice_t *value);
    /* this and the next: or NULL */
    void (*expect)(const kv_reader_t *self, const slice_t *keys, size_t count, kv_place_t *places);
    int (*expected)(const kv_reader_t *self, kv_place_t place, slice_t key, slice_t *value);
    slice_t (*peek)(kv_place_t place); /* or NULL */
    kv_iter_t *(*iter)(const kv_reader_t *self);
    struct key_index *keys; /* of the store: store/kv/key_index.h; or NULL */
};
int kv_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
    __attribute__((warn_unused_result));
/* The value of an appended row, in place. Good as long as the snapshot that is read; of the store as it is,
 * and of an overlay, until the next write to the store. A deleted row may be found until its room is needed. */
int kv_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
    __attribute__((warn_unused_result));
/* In two steps: many rows are on their way from memory at a time. The place is good as long as a value is. */
void kv_expect(const kv_reader_t *reader, const slice_t *keys, size_t count, kv_place_t *places);
int kv_expected(const kv_reader_t *reader, kv_place_t place, slice_t key, slice_t *value)
    __attribute__((warn_unused_result));
/* The value at a place, without verifying its checksum, which would read all of it. It may be damaged, so use it only
 * for sizes that a later read confirms. Empty if it is not available. */
static inline slice_t kv_peek(const kv_reader_t *reader, kv_place_t place)
{
    return reader->peek && place.file ? reader->peek(place) : slice(NULL, 0);
}

/* Iterators start invalid; key and value stay valid until the next move. Destroy them before the
 * snapshot they read. */
struct kv_iter {
    const struct kv_iter_ops *ops;
};
typedef struct kv_iter_ops {
    void (*seek)(kv_iter_t *self, slice_t key); /* first key >= `key` */
    void (*seek_last)(kv_iter_t *self);
    void (*next)(kv_iter_t *self);
    /* As next, but cheaper: what could not be read may be skipped, and only error() tells. Ask it
     * before anything is done with what has been read. */
    void (*step)(kv_iter_t *self);
    void (*prev)(kv_iter_t *self);
    bool (*valid)(const kv_iter_t *self);
    slice_t (*key)(const kv_iter_t *self);
    slice_t (*value)(const kv_iter_t *self);
    int (*error)(const kv_iter_t *self); /* 0 or < 0; check it whenever valid() turns false */
    void (*destroy)(kv_iter_t *self);
    /* May be NULL. Call it before the first seek. The iterator then shows an appended row whose checksum is wrong with
     * its key and an empty value, instead of failing. */
    void (*tolerate_damage)(kv_iter_t *self);
    void (*scan)(kv_iter_t *self); /* may be NULL; see kv_iter_scan */
} kv_iter_ops_t;
kv_iter_t *kv_iter_new(const kv_reader_t *reader);
/* Announces that the iterator will move forward over many appended rows. It may then read them through a buffer of a
 * few hundred KiB, which is faster for a store that is not in memory. */
void kv_iter_scan(kv_iter_t *self);
void kv_iter_destroy(kv_iter_t **self_p);

/* ---- snapshots: a view that no later write changes; thread-safe to take and release ---- */
kv_snapshot_t *kv_snapshot_new(kv_t *kv);
void kv_snapshot_destroy(kv_snapshot_t **self_p);
const kv_reader_t *kv_snapshot_reader(const kv_snapshot_t *self);

/* ---- for threads that must not block on a hung disk ----
 *
 * The store cannot be read while it switches memtables, which needs the disk. If kv_begin_reads returns true, no switch
 * starts before kv_end_reads. Meanwhile the thread must not sleep, or write, flush, defragment or close the store.
 * It waits for a switch that is under way, but returns false once that has lasted `patience_us` (UINT64_MAX = never).
 *
 * Sizes count as reads. Destroying a snapshot or an iterator does not. */
bool kv_begin_reads(kv_t *kv, uint64_t patience_us) __attribute__((warn_unused_result));
void kv_end_reads(kv_t *kv);

/* ---- writing: atomically, not synced (the WAL is the only log) ---- */
kv_batch_t *kv_batch_new(kv_t *kv);
void kv_batch_destroy(kv_batch_t **self_p);
/* No key begins with a zero byte: those are the implementation's own. */
void kv_batch_put(kv_batch_t *batch, slice_t key, slice_t value);
/* Adds a row behind all others: its key is greater than all that the store has had, and greater than any that
 * will ever be put. It is written once. It can be deleted, but never replaced. The keys of all such rows begin with the
 * same byte. */
void kv_batch_append(kv_batch_t *batch, slice_t key, slice_t value);
enum {
    KV_APPENDED_KEY_BYTES = 13
}; /* a column byte and a position above 0: 8 + 4 bytes, big-endian */
void kv_batch_delete(kv_batch_t *batch, slice_t key);
int kv_write(kv_t *kv, kv_batch_t *batch) __attribute__((warn_unused_result)); /* and empties it */

const kv_reader_t *kv_latest(kv_t *kv); /* reads what is written now; writer's thread only */
/* 0: everything written before the call is in synced table files. KV_LATER: it is not, since the store found no
 * descriptor, no inode or no room to begin with. Nothing is lost and writing goes on; ask again in a while.
 * Blocks: keeper only. */
int kv_flush(kv_t *kv) __attribute__((warn_unused_result));
uint64_t kv_size_bytes(kv_t *kv);
/* Any thread; takes some microseconds, as kv_size_bytes. */
void kv_usage(kv_t *kv, kv_usage_t *usage);
/* So many rows are there that neither are appended nor lead to such: a store cannot tell them from what it has deleted
 * and not merged yet. Writer's thread only. */
void kv_note_rows(kv_t *kv, uint64_t rows);
/* Begins to give back all room that deleted rows take, unless that is under way. The store does most of it by itself.
 * It may take as long as writing the store anew, in a thread of its own. Any thread. */
void kv_defragment(kv_t *kv);
/* KV_LATER: it goes on. 0: all is done. KV_NO_SPACE: for a part there was no room on the disk, or no descriptor. */
int kv_defragmented(kv_t *kv) __attribute__((warn_unused_result));
const char *kv_error(const kv_t *kv);
/* The same, or `otherwise` when the store itself has not failed: then what it holds is malformed. */
const char *kv_error_or(const kv_t *kv, const char *otherwise);
/* Classifies the failure after a call has returned < 0. As in kv_error_or, a store that has not failed itself holds
 * malformed rows, which is damage too. */
damage_t kv_damage(const kv_t *kv);
/* Closes the store. All snapshots and iterators must be gone. */
void kv_close(kv_t **self_p);

/* ---- implementations ---- */
typedef struct {
    const char *path;
    struct io *io;              /* for the files of appended rows; NULL = the real file system */
    uint64_t record_file_bytes; /* at which such a file is finished; 0 = default */
    size_t write_buffer_bytes;  /* bounds start-up time and memory; 0 = default */
    size_t cache_bytes;         /* block cache; 0 = default */
    uint64_t memory_bytes;      /* for the process and its page cache; 0 = unlimited */
    uint64_t expected_bytes;    /* what will be written at once; 0 = nothing of that kind */
    size_t open_tables; /* how many LevelDB can keep open; 0 = those that it maps into memory */
    /* Told how long each write took, on the writer's thread; or NULL. */
    void (*on_write)(void *context, uint64_t micros);
    void *on_write_context;
    memory_budget_t *memory;
} kv_leveldb_cfg_t;
/* Opens or creates. Removes LevelDB's own *.log files first: they may have holes after a power cut.
 * On failure returns < 0 and *error_p is a text that is yours. */
int kv_leveldb_open(kv_t **kv_p, const kv_leveldb_cfg_t *cfg, char **error_p);
/* Sets cfg's on_write later: by the next writer's thread, before it writes. */
void kv_leveldb_on_write(kv_t *kv, void (*on_write)(void *context, uint64_t micros), void *context);
/* Stops LevelDB from writing to its LOG file, if possible. It writes there while it holds the mutex that every read
 * needs, and reads alone can start a compaction, so a hung disk would block all threads that use the store. */
void kv_leveldb_discard_diagnostics(kv_t *kv);

kv_t *kv_memory_new(void);
/* The next `count` flushes do nothing and say KV_LATER. */
void kv_memory_put_off(kv_t *kv, uint32_t count);
/* While `is_stalled`, kv_begin_reads returns false unless its patience has no limit. */
void kv_memory_stall(kv_t *kv, bool is_stalled);
/* Simulated crash: the store as it was at some batch boundary between the last completed flush and
 * now, chosen by `pick` (taken modulo the number of boundaries). No snapshot may be open. */
void kv_memory_crash(kv_t *kv, uint64_t pick);
