/* RangeStream: chunks of a range at a pinned revision. Chunks start at
 * CHUNK_KEYS_FIRST keys and double or halve to stay near max_request_bytes. Only the last message has
 * header, more and count. The next chunk is read when the client has taken most of the one before;
 * while it does not, cursor and view are given up: a stalled client pins nothing but a revision.
 * Snapshots for native caches (api_native.c) are read the same way; theirs have a header everywhere. */
/* Without an order but with another target than the key, etcd sorts each chunk and goes on behind
 * its last key in that order: such streams read every chunk with a cursor of its own (`by_chunk`),
 * and count what lies behind the last one when a limit ends them. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/kv/api_native.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

enum {
    CHUNK_KEYS_FIRST = 10,
    CHUNK_KEYS_MAX = 1 << 20,
    SORTED_CHUNK_REQUESTS =
        4 /* times max_request_bytes: a larger sorted chunk is read again with fewer keys */
};

_Static_assert(PB_NATIVE_SNAPSHOT_RESPONSE_KVS == PB_RANGE_RESPONSE_KVS &&
                   PB_NATIVE_SNAPSHOT_RESPONSE_MORE == PB_RANGE_RESPONSE_MORE &&
                   PB_NATIVE_SNAPSHOT_RESPONSE_COUNT == PB_RANGE_RESPONSE_COUNT,
               "snapshot pages are encoded as RangeResponses");

typedef struct {
    view_t *view; /* while a cursor runs on it */
    mvcc_cursor_t *cursor;
    buf_t out;               /* the kvs of the next chunk */
    uint64_t started_us;     /* of that chunk, by the metrics clock */
    buf_t next_key;          /* where the next cursor starts */
    int64_t revision;        /* fixed by the first chunk; 0 before */
    int64_t header_revision; /* the store's, as the first chunk saw it */
    int64_t emitted;         /* keys of all earlier cursors */
    int64_t cursor_emitted;  /* keys of this cursor in chunks already sent */
    int64_t chunk_keys;      /* the next chunk ends at this many keys ... */
    size_t chunk_bytes;      /* ... or bytes */
    bool by_chunk;           /* each chunk is sorted separately */
    bool counting;           /* all keys are sent; counts what the limit has cut off */
} range_job_t;

static void drop_cursor(range_job_t *job)
{
    mvcc_cursor_destroy(&job->cursor);
    view_unref(&job->view);
}

void api_range_stream_destroy(api_t *self, call_t *call)
{
    (void)self;
    range_job_t *job = call->state;
    if (job) {
        drop_cursor(job);
        buf_deinit(&job->out);
        buf_deinit(&job->next_key);
        free(job);
    }
}

static void range_append_end(buf_t *out, bool more, int64_t count)
{
    buf_field_u64(out, PB_RANGE_RESPONSE_MORE, more);
    buf_field_u64(out, PB_RANGE_RESPONSE_COUNT, (uint64_t)count);
}

/* The cursor goes on behind the last key it has appended. */
static int open_cursor(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    mvcc_range_t range;
    range_to_mvcc(&range, &call->range);
    range.revision = job->revision;
    range.sort_target = job->by_chunk ? range.sort_target : SORT_KEY;
    if (job->next_key.len) {
        range.interval.key = buf_slice(&job->next_key);
    }
    int64_t left = range.limit > 0 ? range.limit - job->emitted : INT64_MAX;
    job->counting = job->counting || left == 0; /* it stalled just when the limit was reached */
    if (job->by_chunk && !job->counting) {
        range.limit = left < job->chunk_keys ? left : job->chunk_keys;
    } else if (range.limit > 0) {
        range.limit = left;
    }
    range.count_only = range.count_only || job->counting;
    job->cursor_emitted = 0;
    job->view = view_ref(self->view);
    return mvcc_cursor_new(&job->cursor, job->view->reader, &job->view->head, &range);
}

static void close_cursor(range_job_t *job)
{
    slice_t last = mvcc_cursor_last_key(job->cursor);
    if (mvcc_cursor_emitted(job->cursor) > 0) {
        buf_t next = {0};
        buf_append(&next, last.data, last.len);
        buf_byte(&next, 0);
        buf_deinit(&job->next_key);
        job->next_key = next;
    }
    job->emitted += mvcc_cursor_emitted(job->cursor);
    drop_cursor(job);
}

void api_range_stream_read(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    if (!job) {
        metrics_add(self->metrics, METRIC_RANGES, 1);
        job = call->state = xcalloc(1, sizeof *job);
        job->chunk_keys = CHUNK_KEYS_FIRST;
        job->by_chunk = call->range.sort_target != SORT_KEY &&
                        call->range.sort_order == SORT_NONE && !call->range.count_only;
    }
    job->chunk_bytes = api_stream_next(self, call);
    if (job->chunk_bytes == 0) {
        api_stream_wait(self, call, job->next_key.len);
        return;
    }
    if (job->revision == 0) {
        job->header_revision = self->view->head.revision;
        job->revision = call->range.revision > 0 ? call->range.revision : job->header_revision;
    }
    job->started_us = self->clock_us;
    int rc = open_cursor(self, call);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc > 0) {
        api_range_observe(self, job->started_us, false);
        api_fail(self, call, (api_error_t)rc);
    } else {
        api_read_activate(self, call);
    }
}

static void send_chunk(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    buf_t message = {0};
    buf_reserve(&message, job->out.len + 16);
    if (!api_is_snapshot(call)) {
        buf_field_header(&message, PB_RANGE_STREAM_RESPONSE_RANGE_RESPONSE, job->out.len);
    }
    buf_append(&message, job->out.data, job->out.len);
    bytes_t *bytes = buf_take_bytes(&message);
    buf_clear(&job->out);
    api_range_observe(self, job->started_us, true);
    job->started_us = self->clock_us;
    job->cursor_emitted = mvcc_cursor_emitted(job->cursor);
    api_stream_send(self, call, &bytes);
}

static void adapt_chunk(const api_t *self, range_job_t *job)
{
    if (job->out.len < self->cfg.max_request_bytes / 2 && job->chunk_keys < CHUNK_KEYS_MAX) {
        job->chunk_keys *= 2;
    } else if (job->out.len > self->cfg.max_request_bytes * 2 && job->chunk_keys > 1) {
        job->chunk_keys /= 2;
    }
}

/* The last chunk: with the rest of the kvs, and what only the end knows. */
static void send_last(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    buf_t last = {0};
    header_append(&self->header, &last, job->header_revision, self->role.term);
    buf_append(&last, job->out.data, job->out.len);
    /* The cursor has counted from its own first key on. */
    int64_t counted = mvcc_cursor_count(job->cursor);
    bool more = job->counting ? job->by_chunk || counted > 0 : mvcc_cursor_more(job->cursor);
    range_append_end(&last, more, job->emitted + counted);
    buf_deinit(&job->out);
    job->out = last;
    send_chunk(self, call);
    drop_cursor(job);
    buf_deinit(&job->out);
    api_stream_end(self, call);
}

/* A chunk is full: send it, and go on at once only if the client keeps up. */
static void end_chunk(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    adapt_chunk(self, job);
    if (api_is_snapshot(call)) {
        header_append(&self->header, &job->out, job->header_revision, self->role.term);
        range_append_end(&job->out, true, 0);
    }
    send_chunk(self, call);
    job->chunk_bytes = api_stream_next(self, call);
    if (job->chunk_bytes == 0) {
        close_cursor(job);
        buf_deinit(&job->out);
        api_stream_wait(self, call, job->next_key.len);
    }
}

/* The cursor of one sorted chunk has ended: what comes next is read from a fresh view. */
static void end_sorted_chunk(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    int64_t emitted = job->emitted + mvcc_cursor_emitted(job->cursor);
    if (job->counting || !mvcc_cursor_more(job->cursor)) {
        send_last(self, call);
        return;
    }
    job->counting = call->range.limit > 0 && emitted >= call->range.limit;
    if (!job->counting) {
        adapt_chunk(self, job);
        send_chunk(self, call);
        buf_deinit(&job->out);
    }
    close_cursor(job);
    call_list_leave(call);
    api_read_soon(self, call, true);
}

/* A sorted chunk cannot be cut short, because the next one starts after its last key. */
static void shrink_sorted_chunk(api_t *self, call_t *call)
{
    range_job_t *job = call->state;
    job->chunk_keys = mvcc_cursor_emitted(job->cursor) / SORTED_CHUNK_REQUESTS + 1;
    drop_cursor(job);
    buf_deinit(&job->out);
    call_list_leave(call);
    api_read_soon(self, call, true);
}

size_t api_range_stream_slice(api_t *self, call_t *call)
{
    if (api_refuse_if_exhausted(self, call)) {
        return 1;
    }
    range_job_t *job = call->state;
    int64_t in_chunk = mvcc_cursor_emitted(job->cursor) - job->cursor_emitted;
    int64_t wanted = job->by_chunk ? LIMIT_RANGE_SLICE_KEYS : job->chunk_keys - in_chunk;
    mvcc_budget_t budget = {
        .keys = wanted < LIMIT_RANGE_SLICE_KEYS ? (size_t)wanted : LIMIT_RANGE_SLICE_KEYS,
        .bytes = job->chunk_bytes < LIMIT_RANGE_SLICE_BYTES ? job->chunk_bytes
                                                            : LIMIT_RANGE_SLICE_BYTES};
    size_t len_before = job->out.len;
    int rc = mvcc_cursor_step(job->cursor, budget, &job->out);
    size_t cost = api_slice_cost(budget.keys, job->out.len - len_before);
    if (rc < 0) {
        api_broken(self, rc);
        return LIMIT_TURN_KEYS;
    }
    api_stream_hold(self, call, job->out.len + mvcc_cursor_held_bytes(job->cursor));
    in_chunk = mvcc_cursor_emitted(job->cursor) - job->cursor_emitted;
    if (job->by_chunk) {
        if (rc == 0) {
            end_sorted_chunk(self, call);
        } else if (in_chunk > 1 &&
                   job->out.len > SORTED_CHUNK_REQUESTS * self->cfg.max_request_bytes) {
            shrink_sorted_chunk(self, call);
        }
    } else if (rc == 0) {
        send_last(self, call);
    } else if (in_chunk >= job->chunk_keys || job->out.len >= job->chunk_bytes) {
        end_chunk(self, call);
    }
    return cost;
}

void api_on_range_stream(api_t *self, call_t *call, request_t *request)
{
    const range_request_t *range = &request->range;
    api_error_t error = api_check_range(range);
    bool default_order = range->sort_order == SORT_NONE ||
                         (range->sort_order == SORT_ASCEND && range->sort_target == SORT_KEY);
    if (!error && !default_order) {
        error = API_STREAM_SORT;
    }
    if (!error && (range->min_mod_revision || range->max_mod_revision ||
                   range->min_create_revision || range->max_create_revision)) {
        error = API_STREAM_FILTER;
    }
    if (error) {
        api_fail(self, call, error);
        return;
    }
    if (range->serializable && api_catches_up_to(self, call, range->revision)) {
        return;
    }
    call->range = *range;
    call->request = bytes_take(&request->message);
    api_read_soon(self, call, range->serializable);
}
