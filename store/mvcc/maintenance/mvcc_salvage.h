/* mvcc_salvage: makes a scratch copy of a damaged store (store/kv/kv_rescue.h) usable. Pure over kv.h; it writes in
 * bounded batches, and nothing else may use the copy meanwhile. Functions return 0 or < 0. */
#pragma once

#include "store/kv/kv_damage.h"
#include "store/mvcc/mvcc.h"

/* Rebuilds the rows of `latest`, `count` and `attached` that were lost in gaps, so that entries can be applied. Rows of
 * `latest` are only rebuilt from a record log that is known to be exact: otherwise a key's last row might be a stale
 * one. *has_all_keys reports whether every live key is now known; if not, keys in the gaps may be missing. */
int mvcc_salvage_rebuild(kv_t *copy, const kv_damage_t *damage, bool *has_all_keys)
    __attribute__((warn_unused_result));

/* Compacts the copy to `revision` without relying on the rows up to there being complete: a value stays only if
 * `latest` or a later row refers to it. All rows after `revision` must be present. Afterwards the copy is only usable
 * for export (store/etcd/export.h). */
int mvcc_salvage_trim(kv_t *copy, int64_t revision) __attribute__((warn_unused_result));
