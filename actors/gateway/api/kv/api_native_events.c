/* Native/Events (docs/reference/protocol.md): what a subscriber has missed, from history. Read in slices, each from
 * a view of its own, so that a stalled client pins nothing; pages stay below the largest request, but
 * for a single event that is larger. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/kv/api_native.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/mvcc/read/mvcc_age.h"

enum { PAGE_FULL = 1 };

typedef struct {
    mvcc_place_t next; /* first place that has not been read */
    uint64_t since_ms; /* the first place is that of this time; 0 = it is known */
    int64_t to;        /* last revision that is told; -1 = not known yet: what the store has then */
    int64_t compacted; /* if the time that was asked for may include compacted revisions */
    bool want_previous;
    uint64_t removed_ms; /* deletions of so long alone; 0 = everything */
    uint64_t time_ms;    /* for them: what time it is */
    buf_t place;         /* for them: where to go on */
    size_t page_bytes;
    buf_t out; /* events of the next page */
} events_job_t;

void api_native_events_destroy(api_t *self, call_t *call)
{
    (void)self;
    events_job_t *job = call->state;
    if (!job) {
        return;
    }
    buf_deinit(&job->out);
    buf_deinit(&job->place);
    free(job);
}

/* ---- pages ---- */

static void append_details(buf_t *out, uint32_t field, const mvcc_event_t *event)
{
    buf_t content = {0};
    native_details_write(&content, event->time_ms, event->removal);
    native_author_write(&content, event->author.user, event->author.address);
    if (content.len) {
        buf_field_bytes(out, field, buf_slice(&content));
    }
    buf_deinit(&content);
}

static size_t field_size(slice_t content)
{
    return 1 + varint_size(content.len) + content.len;
}

/* One PositionedEvent. In front of it the page ends if it would get too large. */
static int on_event(void *context, const mvcc_event_t *event)
{
    events_job_t *job = context;
    size_t size = (event->is_delete ? 2 : 0) + field_size(event->kv) +
                  (event->prev_kv.len ? field_size(event->prev_kv) : 0);
    if (job->out.len && job->out.len + size > job->page_bytes) {
        return PAGE_FULL;
    }
    buf_t beside = {0}; /* the event */
    native_position_write(
        &beside, PB_NATIVE_POSITIONED_EVENT_POSITION,
        (native_position_t){.revision = event->revision, .sub = (uint32_t)event->sub});
    append_details(&beside, PB_NATIVE_POSITIONED_EVENT_DETAILS, event);
    buf_field_header(&job->out, PB_NATIVE_EVENTS_RESPONSE_EVENTS,
                     beside.len + 1 + varint_size(size) + size);
    buf_append(&job->out, beside.data, beside.len);
    buf_field_header(&job->out, PB_NATIVE_POSITIONED_EVENT_EVENT, size);
    buf_field_u64(&job->out, PB_EVENT_TYPE, event->is_delete);
    buf_field_bytes(&job->out, PB_EVENT_KV, event->kv);
    if (event->prev_kv.len) {
        buf_field_bytes(&job->out, PB_EVENT_PREV_KV, event->prev_kv);
    }
    buf_deinit(&beside);
    return 0;
}

static void send_page(api_t *self, call_t *call, bool more)
{
    events_job_t *job = call->state;
    buf_t *out = &job->out;
    header_append(&self->header, out, self->view->head.revision, self->role.term);
    if (more) {
        buf_field_u64(out, PB_NATIVE_EVENTS_RESPONSE_MORE, true);
    } else {
        native_position_write(out, PB_NATIVE_EVENTS_RESPONSE_COMPLETE,
                              (native_position_t){.revision = job->to, .sub = NATIVE_SUB_MAX});
        buf_field_u64(out, PB_NATIVE_EVENTS_RESPONSE_TIME_MS, job->time_ms);
        buf_field_u64(out, PB_NATIVE_EVENTS_RESPONSE_COMPACTED, (uint64_t)job->compacted);
    }
    bytes_t *message = buf_take_bytes(out);
    api_stream_send(self, call, &message);
}

/* ---- the call ---- */

static void fail_compacted(api_t *self, call_t *call)
{
    metrics_add(self->metrics, METRIC_NATIVE_REPAIRS_COMPACTED, 1);
    api_fail(self, call, API_COMPACTED);
}

/* A page is full, or all has been read. */
static void end_page(api_t *self, call_t *call, bool is_full)
{
    if (!is_full) {
        metrics_add(self->metrics, METRIC_NATIVE_REPAIRS, 1);
        send_page(self, call, false);
        api_stream_end(self, call);
        return;
    }
    send_page(self, call, true);
    events_job_t *job = call->state;
    job->page_bytes = api_stream_next(self, call);
}

/* The next rows; all that there are: the place is behind the last revision. */
static int read_rows(const view_t *view, events_job_t *job, const mvcc_interval_t *keys)
{
    if (!job->removed_ms) {
        return mvcc_events_from(view->reader, &view->head, &job->next, job->to, keys,
                                job->want_previous, LIMIT_CATCHUP_EVENTS, on_event, job);
    }
    int rc = mvcc_removals(view->reader, &view->head, keys, job->next.revision, job->to,
                           LIMIT_CATCHUP_EVENTS, on_event, job, &job->place);
    if (rc == 0 && job->place.len == 0) {
        job->next.revision = job->to + 1;
    }
    return rc;
}

size_t api_native_events_slice(api_t *self, call_t *call)
{
    events_job_t *job = call->state;
    int rc = api_refresh_view(self);
    if (rc == 0 && self->view->rights && !api_may_read(self, call)) {
        return 1;
    }
    size_t len_before = job->out.len;
    if (rc == 0) {
        mvcc_interval_t interval = {.key = call->range.key, .range_end = call->range.range_end};
        rc = read_rows(self->view, job, &interval);
    }
    if (rc < 0) {
        api_broken(self, rc);
        return LIMIT_TURN_KEYS;
    }
    size_t cost = api_slice_cost(LIMIT_CATCHUP_EVENTS, job->out.len - len_before);
    if (rc == API_COMPACTED) {
        fail_compacted(self, call);
    } else if (rc == PAGE_FULL || job->next.revision > job->to) {
        end_page(self, call, rc == PAGE_FULL);
    }
    return cost;
}

/* The first revision of a time or later, if that is not compacted. 0 or < 0. */
static int find_time(const view_t *view, events_job_t *job, uint64_t now_ms)
{
    int64_t before = 0;
    int rc = mvcc_revision_at(view->reader, &view->head, job->since_ms - 1, now_ms, &before);
    int64_t oldest = view->head.compacted > 0 ? view->head.compacted : 0;
    job->next = (mvcc_place_t){.revision = before ? before + 1 : oldest};
    if (rc == 0 && !before && oldest > 1 && !job->removed_ms) {
        uint64_t oldest_ms = 0;
        rc = mvcc_time_of(view->reader, oldest, &oldest_ms);
        job->compacted = oldest_ms && oldest_ms < job->since_ms ? 0 : oldest;
    }
    job->since_ms = 0;
    return rc;
}

void api_native_events_read(api_t *self, call_t *call)
{
    events_job_t *job = call->state;
    if (api_awaits_revision(self, call)) {
        return;
    }
    job->page_bytes = api_stream_next(self, call);
    if (job->page_bytes == 0) {
        return;
    }
    uint64_t now_ms = cluster_time_at(&self->time, self->now_us);
    now_ms = now_ms ? now_ms : wall_clock_ms(&self->cfg.tokens.clock);
    if (job->removed_ms && !job->time_ms) {
        job->time_ms = now_ms;
        job->since_ms = job->time_ms > job->removed_ms ? job->time_ms - job->removed_ms : 1;
    }
    int rc = job->since_ms ? find_time(self->view, job, now_ms) : 0;
    if (rc) {
        api_broken(self, rc);
        return;
    }
    job->to = job->to < 0 ? self->view->head.revision : job->to;
    api_read_activate(self, call);
}

/* The place behind a position; positions that no store has reached stay out of reach. */
static mvcc_place_t behind(native_position_t position)
{
    int64_t revision = position.revision < 0 ? 0 : position.revision;
    revision -= revision == INT64_MAX;
    return position.sub == NATIVE_SUB_MAX
               ? (mvcc_place_t){.revision = revision + 1}
               : (mvcc_place_t){.revision = revision, .sub = (int64_t)position.sub + 1};
}

void api_on_native_events(api_t *self, call_t *call, request_t *request)
{
    const events_request_t *events = &request->events;
    api_error_t error = api_native_check(self, events->subscription, events->cluster_id);
    if (error) {
        api_fail(self, call, error);
        return;
    }
    int64_t to = events->through.revision < 0 ? 0 : events->through.revision;
    api_native_interval(call, events->subscription);
    call->min_revision = events->has_through ? to : 0;
    events_job_t *job = xcalloc(1, sizeof *job);
    call->state = job;
    job->next = behind(events->after);
    job->since_ms = events->since_ms;
    job->removed_ms = events->removed_ms;
    job->to = events->has_through ? to : -1;
    job->want_previous = events->subscription.data[0] == NATIVE_PREVIOUS;
    api_read_soon(self, call, true);
}
