/* import_locks: ends the locks and elections of a backup while it is imported. Pure apart from writing the store.
 *
 * A lock may have changed hands since the backup. Most clients check only that their own key exists, so the old holder
 * and the new one would both pass their guards. */
#pragma once

#include "store/etcd/import.h"
#include "store/mvcc/write/mvcc_load.h"

typedef struct {
    int (*on_key)(void *context, slice_t key);   /* of a holder or a waiter; returns 0 or < 0 */
    void (*on_lease)(void *context, int64_t id); /* after its keys, if all of them are lock keys */
    void *context;
} lock_visitor_t;

/* Visits the keys and leases that must be removed to end all locks. Returns 0 or < 0. */
int import_locks_visit(const kv_reader_t *reader, const lock_visitor_t *visitor)
    __attribute__((warn_unused_result));
/* Deletes the keys of all holders and waiters at `revision`, and updates the counts in `out`. Call it after the last
 * change has been loaded. Returns 0 or < 0. */
int import_end_locks(mvcc_t *mvcc, kv_t *kv, int64_t revision, imported_t *out)
    __attribute__((warn_unused_result));
