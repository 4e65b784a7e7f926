/* mvcc_sum: computes etcd's HashKV, a CRC-32C over the history up to a revision, in the format of etcd's bucket `key`.
 * Rows that the last compaction has deleted or will delete are excluded, so the result depends only on the history and
 * the compacted revision. Pure; works on any reader, in bounded steps and bounded memory. */
#pragma once

#include "store/mvcc/mvcc_read.h"

typedef struct mvcc_sum mvcc_sum_t;

/* `revision` must be readable. `reader` belongs to a snapshot that outlives this object, and `head` is that snapshot's
 * head. Uses up to `bytes` of memory, or twice that if the store has records from below feature level 2. */
mvcc_sum_t *mvcc_sum_new(const kv_reader_t *reader, const mvcc_head_t *head, int64_t revision,
                         size_t bytes);
void mvcc_sum_destroy(mvcc_sum_t **self_p);
/* Processes about `rows` rows. Returns 0 when done, MVCC_MORE_WORK, or < 0. */
int mvcc_sum_step(mvcc_sum_t *self, size_t rows) __attribute__((warn_unused_result));
uint32_t mvcc_sum_result(const mvcc_sum_t *self);
