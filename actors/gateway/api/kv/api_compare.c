#include "actors/gateway/api/kv/api_compare.h"

#include <stdlib.h>

#include "base/xalloc.h"

/* The number of keys says nothing about their length, so it vouches for only a few passes over them. */
enum { UNMEASURED_RANGES_MAX = 8 };

/* Decoding has bounded the depth. */
static void add_nested(compare_cost_t *self, Etcdserverpb__RequestOp *const *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            compare_cost_add(self, ops[i]->request_txn);
        }
    }
}

void compare_cost_add(compare_cost_t *self, const Etcdserverpb__TxnRequest *txn)
{
    size_t before = self->ranges;
    for (size_t i = 0; i < txn->n_compare; i++) {
        if (txn->compare[i]->range_end.len) {
            self->ranges++;
            self->has_values |= mvcc_compares_values(txn->compare[i]);
        }
    }
    if (self->ranges > before) {
        self->txns = xgrow(self->txns, &self->capacity, self->count + 1,
                           sizeof(const Etcdserverpb__TxnRequest *));
        self->txns[self->count++] = txn;
    }
    add_nested(self, txn->success, txn->n_success);
    add_nested(self, txn->failure, txn->n_failure);
}

void compare_cost_deinit(compare_cost_t *self)
{
    mvcc_comparison_deinit(&self->comparison);
    free(self->txns);
    *self = (compare_cost_t){0};
}

bool compare_cost_is_small(const compare_cost_t *self, uint64_t store_keys)
{
    return !self->has_values && self->ranges <= UNMEASURED_RANGES_MAX &&
           self->ranges * store_keys <= LIMIT_COMPARE_ROWS;
}

int compare_cost_step(compare_cost_t *self, const kv_reader_t *reader, size_t *rows_left)
{
    mvcc_comparison_t *comparison = &self->comparison;
    int rc = 0;
    while (rc == 0 && self->count) {
        const Etcdserverpb__TxnRequest *txn = self->txns[self->count - 1];
        if (comparison->txn != txn) {
            *comparison = (mvcc_comparison_t){
                .reader = reader, .txn = txn, .only_measures = true, .rows = comparison->rows};
        }
        rc = mvcc_comparison_step(comparison, rows_left);
        self->count -= rc == 0;
    }
    return rc >= 0 && comparison->rows > LIMIT_COMPARE_ROWS ? COMPARE_TOO_LARGE : rc;
}
