/* Txn: those that may write are validated and proposed; those that only read are evaluated here, on
 * one view: the compares in slices, and then the core produces the ranges of the chosen branch. */
#include "actors/gateway/api/kv/api_txn.h"

#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/kv/api_compare.h"
#include "actors/gateway/api/kv/api_kv.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

typedef struct {
    txn_t *txn;
    view_t *view;
    mvcc_comparison_t comparison; /* of one that only reads */
    bytes_t *write;               /* the request of one that may write, while it is measured */
    compare_cost_t cost;
    size_t charged_bytes; /* beyond what admission has counted; 0 unless it compares ranges */
} txn_job_t;

static void drop_progress(txn_job_t *job)
{
    mvcc_comparison_deinit(&job->comparison);
    compare_cost_deinit(&job->cost);
    view_unref(&job->view);
}

static void job_destroy(txn_job_t **job_p)
{
    txn_job_t *job = *job_p;
    *job_p = NULL;
    if (!job) {
        return;
    }
    drop_progress(job);
    bytes_unref(&job->write);
    txn_destroy(&job->txn);
    free(job);
}

void api_txn_destroy(api_t *self, call_t *call)
{
    (void)self;
    txn_job_t *job = call->state;
    job_destroy(&job);
}

/* ---- may it write? must it wait? ---- */

typedef struct {
    bool reads_only;
    bool serializable;
    int64_t revision; /* the highest that a serializable range asks for */
} txn_kind_t;

static void look_at(txn_kind_t *kind, Etcdserverpb__RequestOp *const *ops, size_t count)
{
    for (size_t i = 0; i < count && kind->reads_only; i++) {
        if (ops[i]->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            kind->reads_only = false;
        } else if (!ops[i]->request_range->serializable) {
            kind->serializable = false;
        } else if (ops[i]->request_range->revision > kind->revision) {
            kind->revision = ops[i]->request_range->revision;
        }
    }
}

static txn_kind_t kind_of(const Etcdserverpb__TxnRequest *txn)
{
    txn_kind_t kind = {.reads_only = true, .serializable = true};
    look_at(&kind, txn->success, txn->n_success);
    look_at(&kind, txn->failure, txn->n_failure);
    return kind;
}

static write_cost_t cost_of(const Etcdserverpb__TxnRequest *txn);

/* Transactions in it count, too. Their depth was bounded by decoding. */
static write_cost_t cost_of_ops(Etcdserverpb__RequestOp *const *ops, size_t count)
{
    write_cost_t cost = {0};
    for (size_t i = 0; i < count; i++) {
        if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            const Etcdserverpb__PutRequest *put = ops[i]->request_put;
            api_kv_add_put(&cost, slice(put->key.data, put->key.len), put->value.len, put->lease);
        } else if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            write_cost_t nested = cost_of(ops[i]->request_txn);
            cost.disk_bytes += nested.disk_bytes;
            cost.long_keys += nested.long_keys;
        }
    }
    return cost;
}

static write_cost_t cost_of(const Etcdserverpb__TxnRequest *txn)
{
    write_cost_t then = cost_of_ops(txn->success, txn->n_success);
    write_cost_t other = cost_of_ops(txn->failure, txn->n_failure);
    return (write_cost_t){
        .disk_bytes = then.disk_bytes > other.disk_bytes ? then.disk_bytes : other.disk_bytes,
        .long_keys = then.long_keys > other.long_keys ? then.long_keys : other.long_keys};
}

static bool compares_ranges(const Etcdserverpb__TxnRequest *txn)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        if (txn->compare[i]->range_end.len) {
            return true;
        }
    }
    return false;
}

/* Takes `write`, which is NULL if the transaction only reads. */
static void start_job(api_t *self, call_t *call, txn_t **txn_p, bytes_t *write, bool serializable)
{
    txn_job_t *job = xcalloc(1, sizeof *job);
    call->state = job;
    job->txn = *txn_p;
    *txn_p = NULL;
    job->write = write;
    /* Comparisons of ranges can wait for minutes, and hold up to ten times the size of their packed request. */
    if (write || compares_ranges(txn_request(job->txn))) {
        job->charged_bytes = txn_held_bytes(job->txn) + (write ? bytes_len(write) : 0);
        api_hold(self, call, API_SHARE_REQUESTS,
                 call->shares[API_SHARE_REQUESTS] + job->charged_bytes);
    }
    api_read_soon(self, call, serializable);
}

/* ---- memory ----
 *
 * Between slices, a comparison keeps its view's memtables and several copies of its current key. While memory is low,
 * only one per gateway may do so. The others start again later, one at a time. */

static void pause_comparing(api_t *self, call_t *call)
{
    api_kv_state_t *all = call->service;
    if (all->comparing_id == 0) {
        all->comparing_id = call->id;
    } else if (all->comparing_id != call->id && memory_is_low(self->cfg.memory)) {
        drop_progress(call->state);
        call_list_leave(call);
        call_list_add(&all->postponed, PHASE_SERVICE, call);
    }
}

/* Flow control does not limit small requests, so a heavy client's queued comparisons could keep the memory that the
 * store needs. Refusing one is safe, because nothing has been proposed. Returns true if the call has ended. */
static bool refuse_if_memory_is_short(api_t *self, call_t *call)
{
    size_t other_bytes = call->client->used[API_SHARE_REQUESTS] - call->shares[API_SHARE_REQUESTS];
    if (call->local || other_bytes <= MEMORY_LIGHT_BYTES || memory_room(self->cfg.memory) > 0 ||
        api_request_bytes(self) <=
            memory_fraction(self->cfg.memory, SHARE_QUEUED_REQUESTS, SIZE_MAX)) {
        return false;
    }
    api_refuse(self, call);
    return true;
}

void api_txn_resume(api_t *self, void *state)
{
    api_kv_state_t *all = state;
    for (call_t *call = all->postponed.first, *after = NULL;
         call && memory_room(self->cfg.memory) == 0; call = after) {
        after = call->next;
        (void)refuse_if_memory_is_short(self, call);
    }
    const call_t *current = all->comparing_id ? api_find_call(self, all->comparing_id) : NULL;
    const txn_job_t *job = current ? current->state : NULL;
    if (job && job->txn) {
        return;
    }
    call_t *next = call_list_take(&all->postponed);
    all->comparing_id = next ? next->id : 0;
    if (next) {
        api_read_soon(self, next, true); /* a newer view also satisfies its read index */
    }
}

/* ---- writing ---- */

static uint64_t store_keys(const api_t *self)
{
    const metrics_t *applier = self->cfg.applier;
    return applier ? atomic_load_explicit(&applier->values[METRIC_KEYS], memory_order_relaxed) : 0;
}

static void write_or_measure(api_t *self, call_t *call, txn_t **txn_p)
{
    slice_t plain = txn_plain(*txn_p);
    compare_cost_t cost = {0};
    compare_cost_add(&cost, txn_request(*txn_p));
    if (cost.ranges == 0 || compare_cost_is_small(&cost, store_keys(self))) {
        api_kv_write(self, call, OP_TXN, plain, cost_of(txn_request(*txn_p)));
    } else {
        start_job(self, call, txn_p, bytes_new(plain.data, plain.len), true);
    }
    compare_cost_deinit(&cost);
}

/* The write window charges a transaction by its client's earlier results. Without this estimate, it would admit a
 * client's first expensive transactions all at once. */
static void expect_work(api_client_t *client, uint64_t rows)
{
    enum { ROWS_PER_US = 20, LEAST_US = 1000, MOST_US = 1000000 };
    uint64_t work_us = earlier(rows / ROWS_PER_US, MOST_US);
    if (work_us >= LEAST_US && work_us > client->work_us) {
        client->work_us = work_us;
    }
}

static void write_measured(api_t *self, call_t *call)
{
    txn_job_t *job = call->state;
    expect_work(call->client, job->cost.comparison.rows);
    api_hold(self, call, API_SHARE_REQUESTS, call->shares[API_SHARE_REQUESTS] - job->charged_bytes);
    call->state = NULL; /* the call may end below */
    call_list_leave(call);
    api_set_timeout(self, call, self->now_us);
    if (api_may_txn(self, call, txn_request(job->txn))) { /* permissions may have changed */
        api_kv_write(self, call, OP_TXN, bytes_slice(job->write), cost_of(txn_request(job->txn)));
    }
    job_destroy(&job);
}

static void measure_slice(api_t *self, call_t *call, size_t *rows_left)
{
    txn_job_t *job = call->state;
    int rc = compare_cost_step(&job->cost, job->view->reader, rows_left);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc == 0) {
        write_measured(self, call);
    } else if (rc == COMPARE_TOO_LARGE) {
        char text[256];
        (void)snprintf(text, sizeof text,
                       "quoral: the comparisons of this transaction would block all writes for too "
                       "long (the limit is %u keys, where each value and every %d bytes count as "
                       "another key): compare fewer or smaller ranges",
                       LIMIT_COMPARE_ROWS, MVCC_COMPARE_ROW_BYTES);
        api_finish(self, call, GRPC_INVALID_ARGUMENT, text);
    } else {
        pause_comparing(self, call);
    }
}

void api_on_txn(api_t *self, call_t *call, request_t *request)
{
    txn_t *txn = request->txn;
    api_error_t error = api_check_txn(txn_request(txn), self->cfg.max_txn_ops);
    if (!error) {
        error = api_check_txn_writes(txn_request(txn));
    }
    txn_kind_t kind = kind_of(txn_request(txn));
    if (error) {
        api_fail(self, call, error);
    } else if (!kind.reads_only) {
        if (api_may_txn(self, call, txn_request(txn))) {
            write_or_measure(self, call, &txn);
        }
    } else {
        api_leave_order(self, call);
        if (!kind.serializable || !api_catches_up_to(self, call, kind.revision)) {
            start_job(self, call, &txn, NULL, kind.serializable);
        }
    }
    txn_destroy(&txn);
}

/* ---- reading ---- */

int api_txn_check_read(const api_t *self, const call_t *call, const rights_t *rights,
                       const principal_t *who)
{
    const txn_job_t *job = call->state;
    /* The applier checks the keys of the leases that a write uses. */
    const kv_reader_t *reader = job->write ? NULL : self->view->reader;
    return rights_check_txn(rights, who, reader, txn_request(job->txn));
}

typedef struct {
    Etcdserverpb__RequestOp *const *ops;
    size_t count;
} branch_t;

static branch_t chosen_branch(const txn_job_t *job)
{
    const Etcdserverpb__TxnRequest *txn = txn_request(job->txn);
    return job->comparison.failed ? (branch_t){txn->failure, txn->n_failure}
                                  : (branch_t){txn->success, txn->n_success};
}

/* Unlike elsewhere a negative revision is one that is compacted, once anything is. */
static api_error_t check_revisions(const txn_job_t *job, branch_t branch)
{
    const mvcc_head_t *head = &job->view->head;
    for (size_t i = 0; i < branch.count; i++) {
        int64_t revision = branch.ops[i]->request_range->revision;
        if (revision > head->revision) {
            return API_FUTURE_REVISION;
        }
        if (revision != 0 && revision < head->compacted) {
            return API_COMPACTED;
        }
    }
    return API_NONE;
}

void api_txn_read(api_t *self, call_t *call)
{
    txn_job_t *job = call->state;
    if (job->charged_bytes && refuse_if_memory_is_short(self, call)) {
        return;
    }
    job->view = view_ref(self->view);
    if (job->write) {
        compare_cost_add(&job->cost, txn_request(job->txn));
    } else if (!job->comparison.txn) { /* not again after it was postponed */
        metrics_add(self->metrics, METRIC_TXNS, 1);
        api_measure(self, call, HISTOGRAM_REQUEST_READONLY_TXN);
    }
    job->comparison =
        (mvcc_comparison_t){.reader = job->view->reader, .txn = txn_request(job->txn)};
    api_read_activate(self, call);
    /* A flood that waited for its first slices would keep hundreds of old views (core/view.h). */
    (void)api_txn_slice(self, call);
}

static void respond(api_t *self, call_t *call, branch_t branch)
{
    static const header_t nobody = {0}; /* inner headers carry the revision only */
    txn_job_t *job = call->state;
    int64_t revision = job->view->head.revision;
    unsigned flags = RESPOND_FEW_KEYS;
    mvcc_response_t *fields = mvcc_response_new();
    buf_field_u64(mvcc_response_literal(fields), PB_TXN_RESPONSE_SUCCEEDED,
                  !job->comparison.failed);
    for (size_t i = 0; i < branch.count; i++) {
        range_request_t request;
        mvcc_range_t range;
        range_from_pb(&request, branch.ops[i]->request_range);
        range_to_mvcc(&range, &request);
        flags = api_is_short_range(&request) ? flags : 0;
        mvcc_response_mark_t mark = mvcc_response_mark(fields);
        header_append(&nobody, mvcc_response_literal(fields), revision, 0);
        mvcc_response_add_range(fields, &range, (mvcc_place_t){.revision = revision + 1});
        mvcc_response_enclose(fields, mark, PB_RESPONSE_OP_RESPONSE_RANGE);
        mvcc_response_enclose(fields, mark, PB_TXN_RESPONSE_RESPONSES);
    }
    api_respond(self, call, &fields, job->view, flags);
    view_unref(&job->view);
    txn_destroy(&job->txn);
}

static void compare_slice(api_t *self, call_t *call, size_t *rows_left)
{
    txn_job_t *job = call->state;
    int rc = mvcc_comparison_step(&job->comparison, rows_left);
    rc = rc ? rc : (int)check_revisions(job, chosen_branch(job));
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc == 0) {
        respond(self, call, chosen_branch(job));
    } else if (rc == MVCC_MORE_WORK) {
        pause_comparing(self, call);
    } else {
        api_fail(self, call, (api_error_t)rc);
    }
}

size_t api_txn_slice(api_t *self, call_t *call)
{
    if (call->response) { /* also of a transaction that has written */
        return api_response_slice(self, call);
    }
    const txn_job_t *job = call->state;
    /* On the current view, pause_comparing limits the comparisons that keep iterators. */
    if (job->view != self->view && api_refuse_if_exhausted(self, call)) {
        return 1;
    }
    size_t rows_left = LIMIT_RANGE_SLICE_KEYS;
    if (job->write) {
        measure_slice(self, call, &rows_left);
    } else {
        compare_slice(self, call, &rows_left);
    }
    return 1 + LIMIT_RANGE_SLICE_KEYS - rows_left;
}
