/* view: one snapshot of the store together with the head read from it, so that "is it applied",
 * "is it compacted" and header.revision can never disagree with the data.
 * Pure; counted references within one gateway's thread. Keeps its store open.
 *
 * An old view reads through an iterator that lives as long as the view (store/kv/kv_leveldb_view.c). Once it has been
 * near long keys, that iterator keeps megabytes of copies, and closing the reader's own iterators does not free them.
 * While memory is exhausted, responses therefore move to the newest view if they can, and other reads are refused. */
#pragma once

#include "actors/runtime/metrics.h"
#include "base/memory/shared.h"
#include "store/mvcc/mvcc_read.h"

typedef struct view view_t;
struct view {
    unsigned refs;
    shared_t *store;
    kv_snapshot_t *snapshot;
    const kv_reader_t *reader;
    mvcc_head_t head;
    bool is_copying; /* it shows an unfinished copy of etcd, whose newest revision may still grow */
    shared_t *rights; /* rights_t that count in it; NULL = everybody may do everything */
    metrics_t *metrics;
};

/* 0, or < 0 when the store is broken. Counted in `metrics` while it lives. */
int view_new(view_t **self_p, shared_t *store, metrics_t *metrics)
    __attribute__((warn_unused_result));
view_t *view_ref(view_t *self);
void view_unref(view_t **self_p);
/* Releases the gateway's current view. Permissions are only checked against that one, so the view loses its rights at
 * once. Otherwise each slow response could keep another copy of all users and roles. */
void view_retire(view_t **self_p);
