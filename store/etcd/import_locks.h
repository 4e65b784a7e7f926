/* import_locks: ends the locks and elections of a backup while it is imported. Pure apart from writing the store.
 *
 * A lock may have changed hands since the backup. Most clients check only that their own key exists, so the old holder
 * and the new one would both pass their guards. */
#pragma once

#include "store/etcd/import.h"
#include "store/mvcc/write/mvcc_load.h"

/* Deletes the keys of all holders and waiters at `revision`, and updates the counts in `out`. Call it after the last
 * change has been loaded. Returns 0 or < 0. */
int import_end_locks(mvcc_t *mvcc, kv_t *kv, int64_t revision, imported_t *out)
    __attribute__((warn_unused_result));
