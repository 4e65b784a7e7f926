/* Watchers that lag behind catch up by reading their events from the store.
 *
 * Usually one slice of history serves many watchers, and each gets whole revisions. A watcher whose events of one
 * revision do not fit into the slice is served on its own: in fragments if it has asked for them, otherwise in one
 * response. If that response would exceed --max-response-bytes, the watcher is cancelled. */

#include "actors/watch/watch_event.h"
#include "actors/watch/watch_private.h"
#include "base/memory/memory_shares.h"
#include "base/min_max.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"

enum { STOP = 1 };                  /* a callback's result: leave this event for later */
enum { EVENT_FRAMING_BYTES = 512 }; /* upper bound for field headers and event details */
/* A watcher waits for memory longer than a stalled stream can hold it, and is then canceled. */
enum { MEMORY_WAIT_US = 90 * 1000 * 1000 };

static size_t size_of(const mvcc_event_t *event)
{
    return event->kv.len + event->prev_kv.len + EVENT_FRAMING_BYTES;
}

/* Events that are encoded for one watcher. */
typedef struct {
    watcher_t *watcher;
    buf_t events;
    size_t count;
} history_batch_t;

static void end_wait(watcher_t *watcher)
{
    watcher->wanted = 0;
    watcher->gives_up_us = 0;
}

static watch_item_t *deliver(watch_t *self, history_batch_t *response, int64_t revision)
{
    bytes_t *events = response->events.len ? buf_take_bytes(&response->events) : NULL;
    watch_item_t *item = watch_deliver(self, response->watcher, events, response->count, revision);
    bytes_unref(&events);
    end_wait(response->watcher);
    return item;
}

static void advance(watch_t *self, watcher_t *watcher, int64_t next)
{
    watcher->next = next > watcher->next ? next : watcher->next;
    end_wait(watcher);
    bool caught_up = watcher->next > self->position;
    watcher_set_move(&self->set, watcher, caught_up ? WATCHER_SYNCED : WATCHER_READY);
}

static void cancel(watch_t *self, watcher_t *watcher, watch_item_type_t reason, int64_t revision)
{
    watch_queue_item(self, watcher, reason, revision);
    watcher_set_remove(&self->set, watcher);
}

static void cancel_too_large(watch_t *self, watcher_t *watcher)
{
    self->too_large = watcher->next;
    cancel(self, watcher, WATCH_ITEM_TOO_LARGE, watcher->next);
}

static bool has_memory(const watch_t *self, const watcher_t *watcher)
{
    return watch_stream_allowance(self, watcher->stream) > watcher->wanted;
}

/* Returns false after taking a watcher off its list because it cannot be served now. */
static bool can_serve(watch_t *self, watcher_t *watcher, int64_t compacted)
{
    if (watcher->next < compacted) {
        cancel(self, watcher, WATCH_ITEM_COMPACTED, compacted);
        return false;
    }
    if (!watch_stream_has_capacity(self, watcher)) {
        watcher_set_move(&self->set, watcher, WATCHER_BLOCKED);
        return false;
    }
    if (has_memory(self, watcher)) {
        return true;
    }
    if (watcher->stream->outstanding) { /* it resumes on CONSUMED */
        watcher_set_move(&self->set, watcher, WATCHER_BLOCKED);
        return false;
    }
    if (!watcher->gives_up_us) {
        watcher->gives_up_us = self->now_us + MEMORY_WAIT_US;
    }
    if (self->now_us < watcher->gives_up_us) {
        watcher_set_move(&self->set, watcher, WATCHER_WAITING);
    } else {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        cancel_too_large(self, watcher);
    }
    return false;
}

/* ---- one slice for many watchers ---- */

typedef struct {
    history_batch_t response;
    size_t allowance;              /* of its stream when the slice began */
    int64_t revision;              /* of its last event */
    size_t whole_len, whole_count; /* size of the events before that revision */
    int64_t whole_revision;        /* revision of the last of those events */
    bool is_stopped;               /* that revision did not fit */
} catchup_slot_t;

typedef struct {
    catchup_slot_t slots[LIMIT_CATCHUP_WATCHERS];
    size_t count, stopped_count;
    watch_index_t index;   /* of these watchers */
    size_t bytes_max;      /* of all responses */
    size_t bytes;          /* encoded so far, including what was discarded */
    int64_t last_revision; /* of the last event that was encoded */
    /* The current change, and the watchers that match it. */
    int64_t revision;
    bool is_delete, needs_previous;
    catchup_slot_t *matches[LIMIT_CATCHUP_WATCHERS];
    size_t match_count;
} slice_work_t;

static void on_match(void *context, watch_group_t *group)
{
    slice_work_t *work = context;
    if (watch_event_is_filtered(group->flags, work->is_delete)) {
        return;
    }
    for (size_t i = 0; i < group->count; i++) {
        catchup_slot_t *slot = &work->slots[group->watchers[i]->slice_slot];
        if (!slot->is_stopped && work->revision >= group->watchers[i]->next) {
            work->matches[work->match_count++] = slot;
            work->needs_previous |= (group->flags & WATCH_PREV_KV) != 0;
        }
    }
}

static mvcc_selection_t select_change(void *context, int64_t revision, slice_t key, bool is_delete)
{
    slice_work_t *work = context;
    work->revision = revision;
    work->is_delete = is_delete;
    work->needs_previous = false;
    work->match_count = 0;
    watch_index_match(&work->index, key, on_match, work);
    if (work->match_count == 0) {
        return MVCC_SKIP;
    }
    return work->needs_previous ? MVCC_DELIVER_WITH_PREVIOUS : MVCC_DELIVER;
}

/* Small responses always fit, so that one watcher's large revision does not push the others out of the slice. */
static bool fits(const slice_work_t *work, const catchup_slot_t *slot, size_t size)
{
    size_t len = slot->response.events.len + size;
    return len <= slot->allowance &&
           (len <= LIMIT_STREAM_BYTES_MIN || work->bytes + size <= work->bytes_max);
}

static void add_event(slice_work_t *work, catchup_slot_t *slot, const mvcc_event_t *event)
{
    history_batch_t *response = &slot->response;
    size_t before = response->events.len;
    if (slot->revision != event->revision) {
        slot->whole_revision = slot->revision;
        slot->revision = event->revision;
        slot->whole_len = before;
        slot->whole_count = response->count;
    }
    if (fits(work, slot, size_of(event))) {
        watch_event_encode_history(&response->events, event, response->watcher->flags);
        response->count++;
        work->bytes += response->events.len - before;
    } else {
        response->events.len = slot->whole_len;
        response->count = slot->whole_count;
        slot->is_stopped = true;
        work->stopped_count++;
    }
}

static int on_slice_event(void *context, const mvcc_event_t *event)
{
    slice_work_t *work = context;
    if (work->bytes > LIMIT_CATCHUP_BYTES && event->revision != work->last_revision) {
        return STOP;
    }
    work->last_revision = event->revision;
    for (size_t i = 0; i < work->match_count; i++) {
        add_event(work, work->matches[i], event);
    }
    return work->stopped_count == work->count ? STOP : 0;
}

/* Picks the watchers of this slice, and returns the first revision that one of them needs. */
static int64_t choose(watch_t *self, unsigned gateway, slice_work_t *work, int64_t compacted)
{
    int64_t from = INT64_MAX;
    watcher_t *next = TAILQ_FIRST(&self->set.ready[gateway].watchers);
    while (next && work->count < LIMIT_CATCHUP_WATCHERS) {
        watcher_t *watcher = next;
        next = TAILQ_NEXT(watcher, in_ready);
        if (can_serve(self, watcher, compacted)) {
            watch_group_t *group =
                watch_index_group(&work->index, watcher->key, watcher->range_end, watcher->flags);
            group->watchers =
                xgrow(group->watchers, &group->capacity, group->count + 1, sizeof(watcher_t *));
            group->watchers[group->count++] = watcher;
            watcher->slice_slot = work->count;
            work->slots[work->count++] =
                (catchup_slot_t){.response.watcher = watcher,
                                 .allowance = smaller(watch_stream_allowance(self, watcher->stream),
                                                      watch_response_bytes_max(self))};
            from = watcher->next < from ? watcher->next : from;
        }
    }
    return from;
}

/* The header has the current revision only if the watcher has caught up. Clients that resume from it would otherwise
 * skip the rest of the history. */
static int64_t header_revision(const watch_t *self, const catchup_slot_t *slot, int64_t next)
{
    if (slot->is_stopped) {
        return slot->whole_revision;
    }
    return next > self->position ? self->position : slot->revision;
}

static void finish_slot(watch_t *self, catchup_slot_t *slot, int64_t next)
{
    watcher_t *watcher = slot->response.watcher;
    if (slot->response.events.len > watch_stream_allowance(self, watcher->stream)) {
        watcher_set_move(&self->set, watcher,
                         WATCHER_LARGE); /* the slots before it took the memory */
        return;
    }
    if (slot->response.count) {
        deliver(self, &slot->response, header_revision(self, slot, next));
    }
    if (slot->is_stopped) {
        watcher->next = slot->revision;
        watcher_set_move(&self->set, watcher, WATCHER_LARGE);
    } else {
        advance(self, watcher, next);
    }
}

static int serve_slice(watch_t *self, unsigned gateway, const kv_reader_t *reader,
                       const mvcc_head_t *head)
{
    slice_work_t work = {.bytes_max = memory_fraction(self->cfg.memory, SHARE_WATCH_CATCHUP,
                                                      LIMIT_CATCHUP_BYTES_MAX)};
    mvcc_place_t place = {.revision = choose(self, gateway, &work, head->compacted)};
    int rc = 0;
    if (work.count) {
        rc = mvcc_events_selected(reader, head, &place, self->position, LIMIT_CATCHUP_EVENTS,
                                  select_change, on_slice_event, &work);
    }
    for (size_t i = 0; i < work.count; i++) {
        if (rc >= 0) {
            finish_slot(self, &work.slots[i], place.revision);
        }
        buf_deinit(&work.slots[i].response.events);
    }
    watch_index_deinit(&work.index);
    return rc < 0 ? rc : 0;
}

/* ---- one large revision for one watcher ---- */

typedef struct {
    history_batch_t response;
    size_t bytes_max, allowance;
    size_t bytes; /* of the response; beyond the allowance, it is only measured */
} large_work_t;

/* A single event always fits: it cannot be split, and a request bounds its size. */
static int on_large_event(void *context, const mvcc_event_t *event)
{
    large_work_t *work = context;
    history_batch_t *response = &work->response;
    if (watch_event_is_filtered(response->watcher->flags, event->is_delete)) {
        return 0;
    }
    if (response->count && work->bytes + size_of(event) > work->bytes_max) {
        return STOP;
    }
    size_t before = response->events.len;
    watch_event_encode_history(&response->events, event, response->watcher->flags);
    response->count++;
    work->bytes += response->events.len - before;
    if (work->bytes > work->allowance) {
        buf_clear(&response->events);
    }
    return 0;
}

static void deliver_fragment(watch_t *self, history_batch_t *response, int64_t next_sub)
{
    watcher_t *watcher = response->watcher;
    deliver(self, response, watcher->next)->is_fragment = true;
    watcher->next_sub = next_sub;
    watcher->stream->fragmenting = watcher;
    watcher_set_move(&self->set, watcher, WATCHER_LARGE); /* to the back of the queue */
}

static void deliver_rest(watch_t *self, history_batch_t *response)
{
    watcher_t *watcher = response->watcher;
    watcher_stream_t *stream = watcher->stream;
    if (response->count || stream->fragmenting) {
        deliver(self, response, watcher->next);
    }
    if (stream->fragmenting) {
        stream->fragmenting = NULL;
        watcher_set_unblock(&self->set, stream);
    }
    watcher->next_sub = 0;
    advance(self, watcher, watcher->next + 1);
}

static int serve_large(watch_t *self, watcher_t *watcher, const kv_reader_t *reader,
                       const mvcc_head_t *head)
{
    bool in_fragments = watcher->flags & WATCH_IN_FRAGMENTS;
    size_t allowance = watch_stream_allowance(self, watcher->stream);
    size_t bytes_max =
        in_fragments ? smaller(allowance, LIMIT_CATCHUP_BYTES) : watch_response_bytes_max(self);
    large_work_t work = {
        .response.watcher = watcher, .bytes_max = bytes_max, .allowance = allowance};
    mvcc_interval_t keys = {.key = bytes_slice(watcher->key),
                            .range_end = bytes_slice(watcher->range_end)};
    mvcc_place_t place = {.revision = watcher->next, .sub = watcher->next_sub};
    int rc = mvcc_events_from(reader, head, &place, watcher->next, &keys,
                              watcher->flags & WATCH_PREV_KV, SIZE_MAX, on_large_event, &work);
    if (rc == STOP && !in_fragments) {
        cancel_too_large(self, watcher);
    } else if (work.bytes > allowance) {
        watcher->wanted = work.bytes; /* can_serve makes it wait */
    } else if (rc == STOP) {
        deliver_fragment(self, &work.response, place.sub);
    } else if (rc == 0) {
        deliver_rest(self, &work.response);
    }
    buf_deinit(&work.response.events);
    return rc < 0 ? rc : 0;
}

/* ---- one step ---- */

void watch_history_retry(watch_t *self)
{
    if (self->now_us < self->retry_us) {
        return;
    }
    self->retry_us = self->now_us + MEMORY_RETRY_US;
    for (size_t i = smaller(self->set.waiting.count, LIMIT_CATCHUP_WATCHERS); i > 0; i--) {
        watcher_t *watcher = TAILQ_FIRST(&self->set.waiting.watchers);
        bool resumes = watcher->next < self->compacted || has_memory(self, watcher) ||
                       self->now_us >= watcher->gives_up_us;
        watcher_set_move(&self->set, watcher, resumes ? WATCHER_LARGE : WATCHER_WAITING);
    }
}

bool watch_history_has_work(const watch_t *self, unsigned gateway)
{
    return self->store && watch_gateway_has_capacity(self, gateway) &&
           (self->set.ready[gateway].count || self->set.large[gateway].count);
}

void watch_history_step(watch_t *self, unsigned gateway, outbox_t *out)
{
    kv_t *kv = shared_object(self->store);
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    const kv_reader_t *reader = kv_snapshot_reader(snapshot);
    mvcc_head_t head;
    int rc = mvcc_head(reader, &head);
    watcher_t *large = TAILQ_FIRST(&self->set.large[gateway].watchers);
    if (rc == 0 && large && can_serve(self, large, head.compacted)) {
        rc = serve_large(self, large, reader, &head);
    }
    if (rc == 0 && self->set.ready[gateway].count) {
        rc = serve_slice(self, gateway, reader, &head);
    }
    kv_snapshot_destroy(&snapshot);
    if (self->too_large > self->too_large_logged) { /* most clients only report a compaction */
        self->too_large_logged = self->too_large;
        outbox_log(out, LEVEL_WARN,
                   "watchers were canceled because a revision is larger than --max-response-bytes "
                   "or the free memory",
                   LOG_FIELDS(log_i64("revision", self->too_large)));
    }
    if (rc < 0) {
        outbox_fatal_with(out, kv_damage(kv), "cannot read the store for watchers: %s",
                          kv_error_or(kv, DAMAGE_MALFORMED));
    }
}
