/* Transactions, in three passes over the request:
 *
 *   choose    all compares, also those of nested transactions, against the state before; the
 *             outcomes, in the order in which the passes come along them, are the path
 *   check     what may be refused on that path; nothing has been changed yet
 *   execute   the operations in order, each seeing the effects of those before
 *
 * The path is the entry's plan (store/mvcc/write/mvcc_write.h). A transaction that is resumed after a crash follows its
 * stored path and only executes.
 *
 * The passes recurse into nested transactions: at most LIMIT_MESSAGE_DEPTH / 2 levels. */
#include <etcd/rpc.pb-c.h>

#include <assert.h>

#include "actors/applier/applier_state.h"
#include "base/encoding/scan.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/read/mvcc_compare.h"

enum { COMPARE_SLICE_ROWS = 20000 }; /* about a millisecond */

typedef struct {
    applier_t *applier;
    answer_t *answer;
    buf_t *literal;   /* of the response */
    buf_t *path;      /* outcome of each transaction's compares, one byte each */
    size_t path_next; /* in check and execute: the next transaction's outcome */
    size_t operations;
    size_t rows_left; /* of the slice of comparisons, which nested transactions share */
} run_t;

static slice_t pb_slice(ProtobufCBinaryData data)
{
    return slice(data.data, data.len);
}

typedef struct {
    Etcdserverpb__RequestOp **ops;
    size_t count;
} branch_t;

static branch_t branch_of(const Etcdserverpb__TxnRequest *txn, bool succeeded)
{
    return succeeded ? (branch_t){txn->success, txn->n_success}
                     : (branch_t){txn->failure, txn->n_failure};
}

/* ---- choose ---- */

/* Health checks pass as long as parts_written grows, so each slice of comparisons counts as a part. */
static int evaluate(run_t *run, const Etcdserverpb__TxnRequest *txn, bool *succeeded)
{
    mvcc_comparison_t comparison = {.reader = mvcc_reader(run->applier->mvcc), .txn = txn};
    int rc = 0;
    while ((rc = mvcc_comparison_step(&comparison, &run->rows_left)) == MVCC_MORE_WORK) {
        atomic_fetch_add_explicit(&run->applier->metrics->parts_written, 1, memory_order_relaxed);
        run->rows_left = COMPARE_SLICE_ROWS;
    }
    *succeeded = !comparison.failed;
    mvcc_comparison_deinit(&comparison);
    return rc;
}

static int choose(run_t *run, const Etcdserverpb__TxnRequest *txn)
{
    bool succeeded = false;
    int rc = evaluate(run, txn, &succeeded);
    if (rc) {
        return rc;
    }
    buf_byte(run->path, succeeded);
    branch_t branch = branch_of(txn, succeeded);
    for (size_t i = 0; i < branch.count; i++) {
        if (branch.ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            rc = choose(run, branch.ops[i]->request_txn);
            if (rc) {
                return rc;
            }
        }
    }
    return 0;
}

static bool next_outcome(run_t *run)
{
    assert(run->path_next < run->path->len);
    return run->path->data[run->path_next++];
}

/* ---- check ---- */

static mvcc_put_t put_of(const Etcdserverpb__PutRequest *put)
{
    return (mvcc_put_t){
        .key = pb_slice(put->key),
        .value = pb_slice(put->value),
        .lease = put->lease,
        .ignore_value = put->ignore_value,
        .ignore_lease = put->ignore_lease,
    };
}

/* Only 0 means "now": a negative revision is compared like any other. */
static int check_range(const run_t *run, const Etcdserverpb__RangeRequest *range)
{
    const mvcc_head_t *head = mvcc_current(run->applier->mvcc);
    if (range->revision > head->revision) {
        return API_FUTURE_REVISION;
    }
    return range->revision != 0 && range->revision < head->compacted ? API_COMPACTED : 0;
}

static int check(run_t *run, const Etcdserverpb__TxnRequest *txn)
{
    branch_t branch = branch_of(txn, next_outcome(run));
    for (size_t i = 0; i < branch.count; i++) {
        const Etcdserverpb__RequestOp *op = branch.ops[i];
        int rc = 0;
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            rc = check_range(run, op->request_range);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            mvcc_put_t put = put_of(op->request_put);
            rc = mvcc_put_check(run->applier->mvcc, &put);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            rc = check(run, op->request_txn);
        }
        if (rc) {
            return rc;
        }
    }
    return 0;
}

/* ---- execute ---- */

static int execute_range(run_t *run, const Etcdserverpb__RangeRequest *pb)
{
    metrics_add(run->applier->metrics, METRIC_RANGES, 1);
    if (!run->answer->wanted) {
        return 0;
    }
    mvcc_range_t range = {
        .interval = {.key = pb_slice(pb->key), .range_end = pb_slice(pb->range_end)},
        .limit = pb->limit,
        .revision = pb->revision,
        .sort_order = (mvcc_sort_order_t)pb->sort_order,
        .sort_target = (mvcc_sort_target_t)pb->sort_target,
        .keys_only = pb->keys_only,
        .count_only = pb->count_only,
        .min_mod_revision = pb->min_mod_revision,
        .max_mod_revision = pb->max_mod_revision,
        .min_create_revision = pb->min_create_revision,
        .max_create_revision = pb->max_create_revision,
    };
    answer_add_header(run->applier, run->answer);
    return answer_add_range(run->applier, run->answer, &range);
}

static int execute_put(run_t *run, const Etcdserverpb__PutRequest *pb)
{
    mvcc_put_t put = put_of(pb);
    metrics_add(run->applier->metrics, METRIC_PUTS, 1);
    metrics_add(run->applier->metrics, METRIC_PUT_BYTES, put.key.len + put.value.len);
    return answer_put(run->applier, run->answer, &put, pb->prev_kv, true);
}

static int execute_delete_range(run_t *run, const Etcdserverpb__DeleteRangeRequest *pb)
{
    metrics_add(run->applier->metrics, METRIC_DELETES, 1);
    mvcc_interval_t interval = {.key = pb_slice(pb->key), .range_end = pb_slice(pb->range_end)};
    return answer_delete(run->applier, run->answer, &interval, pb->prev_kv, true);
}

static int execute(run_t *run, const Etcdserverpb__TxnRequest *txn);

/* The header of a nested transaction's answer is there and empty. */
static int execute_txn(run_t *run, const Etcdserverpb__TxnRequest *txn)
{
    if (run->answer->wanted) {
        buf_field_header(run->literal, PB_TXN_RESPONSE_HEADER, 0);
    }
    return execute(run, txn);
}

/* One operation; its answer is appended as a ResponseOp. */
static int execute_op(run_t *run, const Etcdserverpb__RequestOp *op)
{
    mvcc_response_t *response = run->answer->response;
    mvcc_response_mark_t mark = mvcc_response_mark(response);
    uint32_t field = 0;
    int rc = 0;
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        field = PB_RESPONSE_OP_RESPONSE_RANGE;
        rc = execute_range(run, op->request_range);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        field = PB_RESPONSE_OP_RESPONSE_PUT;
        rc = execute_put(run, op->request_put);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        field = PB_RESPONSE_OP_RESPONSE_DELETE_RANGE;
        rc = execute_delete_range(run, op->request_delete_range);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        field = PB_RESPONSE_OP_RESPONSE_TXN;
        rc = execute_txn(run, op->request_txn);
        break;
    default: break; /* gateways refuse it; an empty answer keeps the order */
    }
    run->operations++;
    if (run->answer->wanted) {
        if (field) {
            mvcc_response_enclose(response, mark, field);
        }
        mvcc_response_enclose(response, mark, PB_TXN_RESPONSE_RESPONSES);
    }
    return rc;
}

static int execute(run_t *run, const Etcdserverpb__TxnRequest *txn)
{
    if (run->path_next == run->path->len) {
        return KV_ECORRUPT; /* the stored path belongs to another transaction */
    }
    bool succeeded = next_outcome(run);
    if (run->answer->wanted) {
        buf_field_u64(run->literal, PB_TXN_RESPONSE_SUCCEEDED, succeeded);
    }
    branch_t branch = branch_of(txn, succeeded);
    for (size_t i = 0; i < branch.count; i++) {
        int rc = execute_op(run, branch.ops[i]);
        if (rc) {
            return rc;
        }
    }
    return 0;
}

/* 0, the reason for refusing the transaction, or < 0. */
static int prepare(run_t *run, const Etcdserverpb__TxnRequest *txn)
{
    int rc = run->applier->users.state.is_enabled ? users_check_txn(run->applier, txn) : 0;
    rc = rc ? rc : choose(run, txn);
    return rc ? rc : check(run, txn);
}

static int run_all(run_t *run, const Etcdserverpb__TxnRequest *txn, answer_t *answer)
{
    mvcc_t *mvcc = run->applier->mvcc;
    int rc = mvcc_entry_is_resumed(mvcc) ? 0 : prepare(run, txn);
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    run->path_next = 0;
    run->literal = answer_begin_response(run->applier, answer);
    rc = execute(run, txn);
    if (run->operations > 1) {
        metrics_add(run->applier->metrics, METRIC_TXNS, 1);
    }
    return rc > 0 ? KV_ECORRUPT : rc; /* what check has let through cannot be refused */
}

int apply_txn(applier_t *self, slice_t request, answer_t *answer)
{
    static const scan_limits_t limits = {.depth = LIMIT_MESSAGE_DEPTH,
                                         .fields = LIMIT_MESSAGE_FIELDS};
    if (scan_message(request, &etcdserverpb__txn_request__descriptor, &limits)) {
        return APPLY_MALFORMED;
    }
    Etcdserverpb__TxnRequest *txn =
        etcdserverpb__txn_request__unpack(NULL, request.len, request.data);
    if (!txn) {
        return APPLY_MALFORMED;
    }
    run_t run = {.applier = self,
                 .answer = answer,
                 .path = mvcc_entry_plan(self->mvcc),
                 .rows_left = COMPARE_SLICE_ROWS};
    int rc = run_all(&run, txn, answer);
    etcdserverpb__txn_request__free_unpacked(txn, NULL);
    return rc;
}
