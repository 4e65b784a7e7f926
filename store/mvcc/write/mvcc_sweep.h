/* mvcc_sweep: compacts the history of keys that have damaged rows in the log, without reading those rows. Pure; owned
 * by the writer (mvcc_t), and driven by mvcc_compact_step.
 *
 * A row of the log names its key and the row that it superseded. When it is damaged, the key is found through whatever
 * refers to the row's position: `latest`, a tombstone or signpost in `history`, or the row that superseded it. All
 * earlier rows of that key are then obsolete. This takes three passes over the store, in bounded steps. Nothing is
 * recorded on disk: compaction does not pass a damaged row before the sweep is done, so a restart repeats it. */
#pragma once

#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/write/mvcc_write.h"

typedef struct mvcc_sweep mvcc_sweep_t;

/* Creates a sweep for all damaged rows up to and including the revision `target`. */
mvcc_sweep_t *mvcc_sweep_new(int64_t target);
void mvcc_sweep_destroy(mvcc_sweep_t **self_p);
/* Accepts NULL. */
bool mvcc_sweep_is_running(const mvcc_sweep_t *self);
/* Returns true if a finished sweep has dealt with the damaged row at `at`, so that a compaction up to `target` may pass
 * it. Accepts NULL. */
bool mvcc_sweep_has_handled(const mvcc_sweep_t *self, mvcc_position_t at, int64_t target);
/* Advances the writer's running sweep by about `max_rows` rows and writes its deletions. Adds the number of deleted
 * records to *removed. Returns 0 or < 0. */
int mvcc_sweep_step(mvcc_t *mvcc, size_t max_rows, size_t *removed)
    __attribute__((warn_unused_result));

/* Returns an iterator over the store that shows a damaged log row with an empty value. No intact row is empty. */
kv_iter_t *mvcc_sweep_iter(kv_t *kv);
/* Returns how many damaged rows compaction has found since the last call. */
size_t mvcc_compact_take_damaged(mvcc_t *mvcc);
