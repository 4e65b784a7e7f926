/* mvcc_compare: evaluates the comparisons of one Txn, without its nested transactions, in slices and with one value in
 * memory at a time. Pure; the applier and the gateways each own their instances.
 *
 * A comparison over a range holds if it holds for every key, and an empty range is like one missing key.
 *
 * Work is counted in rows. A row is the time that it takes to step over one short key. */
#pragma once

#include <etcd/rpc.pb-c.h>

#include "store/mvcc/mvcc_read.h"

enum { MVCC_COMPARE_ROW_BYTES = 256 }; /* verifying and decompressing these counts as one row */

typedef struct mvcc_compare_scan mvcc_compare_scan_t;

/* The owner sets the first three fields and zeroes the rest. */
typedef struct {
    const kv_reader_t *reader; /* must not change between steps */
    const Etcdserverpb__TxnRequest *txn;
    bool only_measures; /* skips single keys, and continues after a comparison that fails */
    bool failed;
    uint64_t rows; /* the work so far, which does not depend on what is cached */
    size_t next;
    mvcc_compare_scan_t *scan;
} mvcc_comparison_t;

/* Subtracts its work from *rows_left. Returns 0 once `failed` is final, MVCC_MORE_WORK or < 0. */
int mvcc_comparison_step(mvcc_comparison_t *self, size_t *rows_left)
    __attribute__((warn_unused_result));
void mvcc_comparison_deinit(mvcc_comparison_t *self); /* before the reader; may be called twice */

static inline bool mvcc_compares_values(const Etcdserverpb__Compare *compare)
{
    return compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
}
