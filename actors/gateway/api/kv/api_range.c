/* Range. A single small value is answered at once, and everything else is described for the core (core/respond.h). */
#include "actors/gateway/api/kv/api_kv.h"
#include "messages/field_numbers.h"

bool api_is_short_range(const range_request_t *range)
{
    return range->range_end.len == 0 || range->count_only || range->limit == 1;
}

void api_range_observe(api_t *self, uint64_t since_us, bool success)
{
    self->clock_us = metrics_clock_us(self->metrics, self->now_us);
    metrics_observe_outcome(self->metrics, HISTOGRAM_RANGE, success,
                            metrics_elapsed_us(since_us, self->clock_us));
}

/* ---- one key, now ---- */

static bool is_simple(const range_request_t *range)
{
    return range->range_end.len == 0 && range->revision <= 0 && !range->keys_only &&
           range->min_mod_revision == 0 && range->max_mod_revision == 0 &&
           range->min_create_revision == 0 && range->max_create_revision == 0;
}

/* The answer for a key that is there, in one allocation. */
static bytes_t *found_answer(const api_t *self, const range_request_t *range,
                             const mvcc_record_t *record)
{
    uint8_t head[HEADER_BYTES_MAX];
    size_t head_len = header_write(&self->header, head, self->view->head.revision, self->role.term);
    size_t key_len = 1 + varint_size(range->key.len) + range->key.len;
    size_t kv_len = key_len + record->wire.len;
    size_t kvs_len = range->count_only ? 0 : 1 + varint_size(kv_len) + kv_len;
    uint8_t *at = NULL;
    bytes_t *answer = bytes_alloc(head_len + kvs_len + 2, &at);
    memcpy(at, head, head_len);
    at += head_len;
    if (!range->count_only) {
        *at++ = PB_RANGE_RESPONSE_KVS << 3 | 2;
        at += varint_write(at, kv_len);
        *at++ = PB_KEY_VALUE_KEY << 3 | 2;
        at += varint_write(at, range->key.len);
        memcpy(at, range->key.data, range->key.len);
        at += range->key.len;
        memcpy(at, record->wire.data, record->wire.len);
        at += record->wire.len;
    }
    *at++ = PB_RANGE_RESPONSE_COUNT << 3;
    *at++ = 1;
    return answer;
}

/* Returns false, without answering, if the value is large. */
static bool answer_simple(api_t *self, call_t *call)
{
    kv_value_t value;
    mvcc_record_t record;
    int rc =
        mvcc_get_latest(self->view->reader, &self->view->head, call->range.key, &value, &record);
    if (rc < 0) {
        api_broken(self, rc);
        return true;
    }
    if (rc == 0 && call->range.key.len + record.wire.len > api_small_response_bytes(self, call)) {
        kv_value_deinit(&value);
        return false;
    }
    bytes_t *answer = NULL;
    if (rc == 0) {
        answer = found_answer(self, &call->range, &record);
        kv_value_deinit(&value);
    } else {
        answer =
            header_wrap(&self->header, self->view->head.revision, self->role.term, slice(NULL, 0));
    }
    api_range_observe(self, self->clock_us, true);
    api_answer(self, call, &answer);
    return true;
}

/* ---- anything else ---- */

void api_range_read(api_t *self, call_t *call)
{
    metrics_add(self->metrics, METRIC_RANGES, 1);
    if (is_simple(&call->range) && answer_simple(self, call)) {
        return;
    }
    const mvcc_head_t *head = &self->view->head;
    int64_t revision = call->range.revision > 0 ? call->range.revision : head->revision;
    if (revision > head->revision || revision < head->compacted) {
        api_range_observe(self, self->clock_us, false);
        api_fail(self, call, revision > head->revision ? API_FUTURE_REVISION : API_COMPACTED);
        return;
    }
    mvcc_range_t range;
    range_to_mvcc(&range, &call->range);
    mvcc_response_t *fields = mvcc_response_new();
    mvcc_response_add_range(fields, &range, (mvcc_place_t){.revision = head->revision + 1});
    api_respond(self, call, &fields, self->view,
                RESPOND_IS_RANGE | (api_is_short_range(&call->range) ? RESPOND_FEW_KEYS : 0));
}

void api_on_range(api_t *self, call_t *call, request_t *request)
{
    if (self->is_learner && !request->range.serializable && !call->local) {
        api_fail(self, call, API_NOT_SUPPORTED_FOR_LEARNER);
        return;
    }
    api_error_t error = api_check_range(&request->range);
    if (error) {
        api_fail(self, call, error);
        return;
    }
    if (request->range.serializable && api_catches_up_to(self, call, request->range.revision)) {
        return;
    }
    call->range = request->range;
    call->request = bytes_take(&request->message);
    api_measure(self, call, HISTOGRAM_REQUEST_RANGE);
    api_read_soon(self, call, call->range.serializable);
}
