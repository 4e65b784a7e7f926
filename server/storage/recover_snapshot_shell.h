/* recover_snapshot: saves the survivor's history before `quorald recover` compacts it. Touches files.
 *
 *     DIR/history.part               is being written; the next attempt overwrites it
 *     DIR/history-TIME-REVISION.db   the snapshot
 *
 * NOTE_RECOVERING holds the snapshot's path, so that repeating an interrupted recovery saves no second one. */
#pragma once

#include "store/data_dir/data_dir.h"
#include "store/mvcc/mvcc_read.h"

/* Saves a snapshot in `target`. Sets *path_p to its path, or to NULL if the store has no history. Returns NULL or an
 * error. The caller frees both. */
char *recover_snapshot_save(const data_dir_t *dir, kv_t *kv, const char *target, char **path_p)
    __attribute__((warn_unused_result));
