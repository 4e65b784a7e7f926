/* The reads in the response to a transaction, a put or a delete. The applier makes them itself while they are cheap.
 * Once an entry has used up its budget, it only describes them, and the gateway reads them from a snapshot
 * (store/mvcc/read/mvcc_response.h). Both give the same bytes, and neither affects what is applied. */
#include "actors/applier/applier_state.h"
#include "messages/field_numbers.h"

_Static_assert(PB_RANGE_RESPONSE_HEADER == PB_TXN_RESPONSE_HEADER &&
                   PB_PUT_RESPONSE_HEADER == PB_TXN_RESPONSE_HEADER &&
                   PB_DELETE_RANGE_RESPONSE_HEADER == PB_TXN_RESPONSE_HEADER,
               "one function writes the header of all these responses");

/* An entry's reads may take about 0.1 ms, as a few dozen puts do. That is also the most that is wasted on a read which
 * turns out to be too large. Nothing makes these bytes wait for a client that reads slowly, and a connection can have
 * thousands of writes queued, so they must be few. */
enum { INLINE_ROWS = 512, INLINE_BYTES = 16 << 10 };

buf_t *answer_begin_response(const applier_t *self, answer_t *answer)
{
    mvcc_budget_t budget = self->cfg.inline_budget;
    answer->budget = (mvcc_budget_t){.keys = budget.keys ? budget.keys : INLINE_ROWS,
                                     .bytes = budget.bytes ? budget.bytes : INLINE_BYTES};
    answer->response = answer->response ? answer->response : mvcc_response_new();
    answer->has_response = true;
    answer->bytes_max = self->cfg.response_bytes_max ? self->cfg.response_bytes_max : SIZE_MAX;
    buf_t *literal = mvcc_response_literal(answer->response);
    buf_clear(literal);
    return literal;
}

/* The revision that a read at this point of the open entry reports. */
static int64_t revision_now(const applier_t *self)
{
    return mvcc_current(self->mvcc)->revision + mvcc_entry_changed(self->mvcc);
}

/* The place of the open entry's next change. */
static mvcc_place_t next_place(const applier_t *self)
{
    return (mvcc_place_t){mvcc_entry_revision(self->mvcc), mvcc_entry_changes(self->mvcc)};
}

/* Returns 0, < 0, or MVCC_MORE_WORK if the budget was too small; `out` is unchanged then. */
static int read_inline(applier_t *self, const mvcc_range_t *range, mvcc_budget_t *budget,
                       buf_t *out)
{
    if (budget->keys == 0 || budget->bytes == 0) {
        return MVCC_MORE_WORK;
    }
    mvcc_head_t head = *mvcc_current(self->mvcc);
    head.revision = revision_now(self);
    mvcc_cursor_t *cursor = NULL;
    size_t start = out->len;
    int rc = mvcc_cursor_new(&cursor, mvcc_reader(self->mvcc), &head, range);
    rc = rc ? rc : mvcc_cursor_run(cursor, budget, out);
    if (rc == 0) {
        mvcc_cursor_append_end(cursor, out);
    } else {
        out->len = start;
    }
    mvcc_cursor_destroy(&cursor);
    return rc;
}

int answer_add_range(applier_t *self, answer_t *answer, const mvcc_range_t *range)
{
    int rc = read_inline(self, range, &answer->budget, mvcc_response_literal(answer->response));
    if (rc == MVCC_MORE_WORK) {
        mvcc_response_add_range(answer->response, range, next_place(self));
        return 0;
    }
    return rc;
}

void answer_add_header(const applier_t *self, answer_t *answer)
{
    buf_t *out = mvcc_response_literal(answer->response);
    uint64_t revision = (uint64_t)revision_now(self);
    buf_field_header(out, PB_TXN_RESPONSE_HEADER, 1 + varint_size(revision));
    buf_field_u64(out, PB_RESPONSE_HEADER_REVISION, revision);
}

int answer_put(applier_t *self, answer_t *answer, const mvcc_put_t *put, bool prev_kv,
               bool with_header)
{
    mvcc_place_t place = next_place(self);
    bool is_inline = answer->wanted && prev_kv && answer->budget.bytes > 0;
    bool existed = false;
    buf_t previous = {0};
    int rc = mvcc_put(self->mvcc, put, is_inline ? &previous : NULL, &existed);
    if (answer->wanted && with_header) {
        answer_add_header(self, answer);
    }
    if (answer->wanted && prev_kv && existed) {
        if (is_inline && previous.len <= answer->budget.bytes) {
            answer->budget.bytes -= previous.len;
            buf_field_bytes(mvcc_response_literal(answer->response), PB_PUT_RESPONSE_PREV_KV,
                            buf_slice(&previous));
        } else {
            answer->budget.bytes = 0;
            mvcc_response_add_previous(answer->response, PB_PUT_RESPONSE_PREV_KV, place, 1);
        }
    }
    buf_deinit(&previous);
    return rc;
}

int answer_delete(applier_t *self, answer_t *answer, const mvcc_interval_t *interval, bool prev_kv,
                  bool with_header)
{
    mvcc_place_t place = next_place(self);
    int64_t deleted = 0;
    mvcc_previous_t previous = {.bytes_max = answer->budget.bytes,
                                .is_too_large = answer->budget.bytes == 0};
    bool wants_previous = answer->wanted && prev_kv;
    int rc = mvcc_delete_range(self->mvcc, interval, &deleted, wants_previous ? &previous : NULL);
    if (answer->wanted) {
        if (with_header) {
            answer_add_header(self, answer);
        }
        buf_t *out = mvcc_response_literal(answer->response);
        buf_field_u64(out, PB_DELETE_RANGE_RESPONSE_DELETED, (uint64_t)deleted);
        buf_append(out, previous.kvs.data, previous.kvs.len);
        answer->budget.bytes -= previous.kvs.len;
    }
    if (wants_previous && previous.is_too_large && deleted > 0) {
        answer->budget.bytes = 0;
        mvcc_response_add_previous(answer->response, PB_DELETE_RANGE_RESPONSE_PREV_KVS, place,
                                   deleted);
    }
    buf_deinit(&previous.kvs);
    return rc;
}

static void destroy_response(void *object)
{
    mvcc_response_t *response = object;
    mvcc_response_destroy(&response);
}

void answer_end_response(applier_t *self, answer_t *answer, result_t *result)
{
    buf_t *literal = mvcc_response_literal(answer->response);
    api_error_t too_large = mvcc_entry_changed(self->mvcc) ? API_APPLIED_RESPONSE_TOO_LARGE
                                                           : API_UNCHANGED_RESPONSE_TOO_LARGE;
    self->result_bytes += literal->len;
    if (mvcc_response_has_reads(answer->response)) {
        /* The response may wait for long, and abandoned reads have enlarged its buffer. */
        buf_t enlarged = *literal;
        *literal = (buf_t){0};
        buf_append(literal, enlarged.data, enlarged.len);
        buf_deinit(&enlarged);
        mvcc_response_limit(answer->response, answer->bytes_max, too_large);
        result->too_large = too_large;
        result->deferred = shared_new(answer->response, destroy_response);
        answer->response = NULL;
    } else if (literal->len > answer->bytes_max) {
        result->error = too_large;
    } else if (literal->len > 0) {
        result->body = buf_bytes(literal);
    }
}

/* A compaction later in the span has only changed the head so far, because rows are deleted between spans.
 * Each snapshot costs the next write a LevelDB iterator, so a gateway's results share one. */
void results_pin(applier_t *self)
{
    for (unsigned gateway = 0; gateway < GATEWAYS_MAX; gateway++) {
        const results_t *results = &self->results[gateway];
        mvcc_response_t *first = NULL;
        for (size_t i = 0; i < results->count; i++) {
            shared_t *deferred = results->items[i].deferred;
            if (deferred && first) {
                mvcc_response_share_pin(shared_object(deferred), first);
            } else if (deferred) {
                first = shared_object(deferred);
                mvcc_response_pin(first, self->cfg.store, mvcc_current(self->mvcc));
            }
        }
    }
}
