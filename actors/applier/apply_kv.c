/* Puts, deletes, compactions. */
#include "actors/applier/applier_state.h"

void apply_prefetch(applier_t *self, const entry_t *entries, size_t count)
{
    slice_t keys[KV_EXPECT_MAX];
    size_t puts = 0;
    for (size_t i = 0; i < count && i < KV_EXPECT_MAX; i++) {
        envelope_t envelope;
        op_put_t put;
        if (entries[i].type == ENTRY_NORMAL &&
            envelope_decode(bytes_slice(entries[i].payload), &envelope) == 0 &&
            envelope.op == OP_PUT && op_put_decode(envelope.request, &put) == 0) {
            keys[puts++] = put.key;
        }
    }
    mvcc_expect(kv_latest(self->kv), keys, puts);
}

int apply_put(applier_t *self, slice_t request, answer_t *answer)
{
    op_put_t op;
    if (op_put_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    mvcc_put_t put = {
        .key = op.key,
        .value = op.value,
        .lease = op.lease,
        .ignore_value = op.ignore_value,
        .ignore_lease = op.ignore_lease,
    };
    int rc = self->users.state.is_enabled ? users_check_put(self, &op) : 0;
    if (rc == 0 && (put.lease || put.ignore_value || put.ignore_lease)) {
        rc = mvcc_put_check(self->mvcc, &put);
    }
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    metrics_add(self->metrics, METRIC_PUTS, 1);
    metrics_add(self->metrics, METRIC_PUT_BYTES, op.key.len + op.value.len);
    bool existed = false;
    if (!answer->wanted || !op.prev_kv) {
        return mvcc_put(self->mvcc, &put, NULL, &existed);
    }
    answer_begin_response(self, answer);
    answer->bytes_max = SIZE_MAX; /* --max-response-bytes never refuses a single value */
    return answer_put(self, answer, &put, true, false);
}

int apply_delete_range(applier_t *self, slice_t request, answer_t *answer)
{
    op_delete_range_t op;
    if (op_delete_range_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    mvcc_interval_t interval = {.key = op.key, .range_end = op.range_end};
    int rc = self->users.state.is_enabled ? users_check_delete(self, &interval, op.prev_kv) : 0;
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    metrics_add(self->metrics, METRIC_DELETES, 1);
    answer_begin_response(self, answer);
    return answer_delete(self, answer, &interval, op.prev_kv, false);
}

int apply_compaction(applier_t *self, slice_t request, answer_t *answer)
{
    op_numbers_t op;
    if (op_numbers_decode(request, &op)) {
        return APPLY_MALFORMED;
    }
    int rc = users_check_named_root(self);
    rc = rc ? rc : mvcc_compact(self->mvcc, op.first);
    if (rc > 0) {
        answer->error = (api_error_t)rc;
        return 0;
    }
    answer->until_compacted = op.second != 0;
    return rc;
}
