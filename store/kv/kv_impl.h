/* kv_impl: what an implementation of store/kv/kv.h provides. Included by kv*.c and by tests that fake a
 * store, nobody else. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/memory/shared.h"
#include "store/kv/kv.h"

typedef struct {
    uint64_t version;
    shared_t *object; /* or NULL */
} kv_memo_t;

/* Each implementation embeds these as first member of its own structs. */
struct kv {
    const struct kv_ops *ops;
    struct key_index *keys; /* for all readers */
    _Atomic(char *) error;  /* text of the first failure; never replaced, so readers need no lock */
    atomic_bool is_damaged; /* some failure was due to a corrupt or missing file */
    _Atomic uint64_t other_rows;
    _Atomic size_t memtable_bytes; /* as of the last write */
    /* Sums of kv_key_cost (kv_budget.h). */
    struct {
        _Atomic int64_t live;   /* negative if keys are deleted that were not counted at startup */
        _Atomic size_t deleted; /* and possibly still in tables */
        _Atomic size_t reserved;
    } long_keys;
    shared_t *group; /* the open group of batches (store/kv/kv_group.c), or NULL */
    pthread_mutex_t
        group_lock; /* only the writer changes `group`, so it reads it without the lock */

    kv_memo_t memos[2]; /* newest first (kv_memo.h) */
    pthread_mutex_t memo_lock;
};

struct kv_snapshot {
    const kv_reader_t *reader;
    void (*destroy)(kv_snapshot_t *self);
};

struct kv_batch {
    const kv_t *kv; /* whose batch this is: writing it elsewhere is a programming error */
    void (*put)(kv_batch_t *self, slice_t key, slice_t value);
    void (*append)(kv_batch_t *self, slice_t key, slice_t value);
    void (*remove)(kv_batch_t *self, slice_t key);
    void (*destroy)(kv_batch_t *self);
};

typedef struct kv_ops {
    kv_snapshot_t *(*snapshot)(kv_t *self);
    kv_batch_t *(*batch)(kv_t *self);
    int (*write)(kv_t *self, kv_batch_t *batch);
    const kv_reader_t *(*latest)(kv_t *self);
    int (*flush)(kv_t *self);
    uint64_t (*size_bytes)(kv_t *self);
    void (*usage)(kv_t *self, kv_usage_t *usage); /* what is known of appended rows; or NULL */
    void (*defragment)(
        kv_t *self); /* this and the next: or NULL, where deleted rows take no room */
    int (*defragmented)(kv_t *self);
    bool (*begin_reads)(kv_t *self, uint64_t patience_us); /* or NULL */
    void (*end_reads)(kv_t *self);                         /* or NULL */
    void (*close)(kv_t *self);
} kv_ops_t;

void kv_init(kv_t *self, const kv_ops_t *ops);
void kv_deinit(kv_t *self);
/* Keeps the text of the first failure. Thread-safe. */
void kv_fail(kv_t *self, const char *text);
/* Like kv_fail, for a failure that may be due to a corrupt or missing file. */
void kv_fail_with(kv_t *self, bool is_damage, const char *text);
