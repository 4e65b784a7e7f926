/* api_compare: measures the range comparisons of a Txn before it is proposed. Pure; the call owns an instance.
 *
 * Every member evaluates them while all later writes wait, and a committed entry cannot be refused. Counting the keys
 * is not enough: values vary in size, and a comparison ends at the first key that fails, so testing whether a huge
 * prefix is empty is cheap. The gateway therefore runs each of them on its own view. It includes both branches, because
 * the applier may take either. */
#pragma once

#include "messages/limits.h"
#include "store/mvcc/read/mvcc_compare.h"

/* Zero-initialized is empty. */
typedef struct {
    const Etcdserverpb__TxnRequest **txns; /* with range comparisons that are left to measure */
    size_t count, capacity;
    size_t ranges;
    bool has_values;
    mvcc_comparison_t comparison;
} compare_cost_t;

/* Borrows the transaction, and includes its nested ones. Allocates nothing if they compare only single keys. */
void compare_cost_add(compare_cost_t *self, const Etcdserverpb__TxnRequest *txn);
void compare_cost_deinit(compare_cost_t *self);
/* True if there is no need to measure in a store with this many keys. */
bool compare_cost_is_small(const compare_cost_t *self, uint64_t store_keys);
/* Returns 0 if the work is within LIMIT_COMPARE_ROWS, COMPARE_TOO_LARGE, MVCC_MORE_WORK or < 0. */
enum { COMPARE_TOO_LARGE = 1 };
int compare_cost_step(compare_cost_t *self, const kv_reader_t *reader, size_t *rows_left)
    __attribute__((warn_unused_result));
