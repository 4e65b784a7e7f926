/* mvcc_load: imports a history from elsewhere into an empty store. The columns latest, history, log, count and attached
 * end up as if the changes had been applied here. Pure; one owner. Functions that return int return 0 or < 0.
 *
 *     mvcc_load_begin    opens the single entry that holds the whole import. Add leases (before the changes), alarms
 *                        and other state with the functions of mvcc_write.h.
 *     mvcc_load_change   adds one change; call it in revision order
 *     mvcc_load_end      sets the revision and compacts the store
 *
 * The data is written in batches, so a store whose import was not finished is unusable. */
#pragma once

#include "store/mvcc/write/mvcc_write.h"

typedef struct {
    int64_t main, sub; /* ascending, with gaps allowed; main >= 1, sub <= LOAD_SUB_MAX */
    bool is_delete;
    slice_t key;
    /* Only for a put: */
    slice_t value;
    int64_t create_revision, version;
    /* If the lease does not exist, the key keeps the id but is not attached, so it survives the end of a later lease
     * with the same id. */
    int64_t lease;
} mvcc_load_change_t;

#define LOAD_SUB_MAX UINT32_MAX

/* The index and term of the import's entry. A new, empty cluster starts with an entry at index 1. If the import used
 * the same index, a restored member would consider an empty member up to date, and send it only later entries. */
enum { LOAD_INDEX = 2, LOAD_TERM = 1 };

void mvcc_load_begin(mvcc_t *self);
/* Writes the pending rows if they fill a batch. Call it between other operations; mvcc_load_change calls it itself. */
int mvcc_load_write(mvcc_t *self) __attribute__((warn_unused_result));
/* Writes all pending rows, so that a snapshot of the store shows them. */
int mvcc_load_flush(mvcc_t *self) __attribute__((warn_unused_result));
/* A key's first change may have any version, since earlier versions may have been compacted. */
int mvcc_load_change(mvcc_t *self, const mvcc_load_change_t *change)
    __attribute__((warn_unused_result));
/* Attaches a live key to its lease, if it has one. Grants a missing lease with a fixed deadline that has passed, and
 * then sets *granted to its id. */
int mvcc_load_attach(mvcc_t *self, slice_t key, int64_t ttl_s, int64_t *granted)
    __attribute__((warn_unused_result));
/* Removes a lease that exists. Any keys stay attached to its id. */
void mvcc_load_drop_lease(mvcc_t *self, int64_t id);
/* `revision` is at least that of the last change. `compacted` is -1, or at most `revision`. */
int mvcc_load_end(mvcc_t *self, int64_t revision, int64_t compacted)
    __attribute__((warn_unused_result));

/* ---- for `quorald recover` ---- */

/* Raises the revision of a store that is in use, and compacts it there. No entry records this, so no other member may
 * ever replay the log up to this point. */
int mvcc_load_raise_revision(mvcc_t *self, int64_t revision) __attribute__((warn_unused_result));

/* ---- for the live move, which adds a history to a store that is in use, in ordinary entries ---- */

/* Adds a change after all earlier ones. Its revision becomes the store's, and may be continued by a later entry. The
 * change is not collected for watchers. Its key is attached even if the lease does not exist: most leases in a history
 * have ended, and the others are granted later. */
int mvcc_load_live_change(mvcc_t *self, const mvcc_load_change_t *change)
    __attribute__((warn_unused_result));
/* Raises the store's revision, and compacts up to the lower of the two values unless that is already done. */
void mvcc_load_live_revisions(mvcc_t *self, int64_t revision, int64_t compacted);
