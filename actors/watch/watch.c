/* Invariants:
 * 1. position = revision of the last EVENTS processed. A synced watcher has been given everything up
 *    to it; nobody is given anything above it.
 * 2. Every request carries the revision its gateway has seen and is answered only when position has
 *    reached it: a put acknowledged before a watch "from now" is never delivered by it.
 * 3. There are watchers only while EVENTS of every span come (is_told). When nobody has watched for a while
 *    they are called off, and position stands still; a request that finds it so waits until they come
 *    again. EVENTS that were on their way from before tell nothing: some may be missing behind them.
 * 4. A watcher never moves past a revision it was not given: it falls back with `next` unchanged, or
 *    is told that `next` is compacted or too large for one response.
 * 5. From the first fragment of a revision to the last, its stream carries no events of other watchers. Clients
 *    reassemble fragments per stream, not per watcher.
 * 6. Once a response with events is complete, its watcher has every event up to the revision in its header, and that
 *    revision is higher than in the previous such response. Clients resume from it. */
#include "actors/watch/watch.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/watch/watch_event.h"
#include "actors/watch/watch_private.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/watch_memory.h"

enum {
    OUT_BYTES_MAX = 16 << 20, /* answers collected in one turn before watchers fall back */
    QUIET_SPANS = 16, /* for nobody, before EVENTS are called off: watches may be short and many */
};

size_t watch_response_bytes_max(const watch_t *self)
{
    /* A larger response could never be within watch_stream_allowance. */
    size_t possible = memory_fraction(self->cfg.memory, 10, SIZE_MAX / WATCH_RESPONSE_TENTHS) *
                      WATCH_RESPONSE_TENTHS;
    size_t allowed = memory_response_bytes(self->cfg.memory, self->cfg.response_bytes_max);
    allowed = allowed ? allowed : LIMIT_RESPONSE_BYTES_MAX;
    return allowed < possible ? allowed : possible;
}

watch_t *watch_new(const watch_cfg_t *cfg, metrics_t *metrics)
{
    watch_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->metrics = metrics;
    watcher_set_init(&self->set);
    self->future_min = INT64_MAX;
    for (unsigned i = 0; i < GATEWAYS_MAX; i++) {
        self->out[i].has_credit = true;
    }
    self->is_wanted = true;
    self->is_told = true;
    return self;
}

static void watch_destroy(void **self_p)
{
    watch_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < self->early_count; i++) {
        msg_free(&self->early[i]);
    }
    for (unsigned i = 0; i < self->gateway_count; i++) {
        const msg_watch_out_t *out = &self->out[i].items;
        for (size_t k = 0; k < out->count; k++) {
            bytes_unref(&out->items[k].events);
        }
        free(out->items);
    }
    free(self->early);
    watcher_set_deinit(&self->set);
    shared_unref(&self->store);
    free(self);
}

/* ---- answers ---- */

static gateway_output_t *collected_for(watch_t *self, const watcher_stream_t *stream)
{
    return &self->out[gateway_number(stream->gateway)];
}

bool watch_gateway_has_capacity(const watch_t *self, unsigned gateway)
{
    const gateway_output_t *out = &self->out[gateway];
    return out->has_credit && out->bytes < OUT_BYTES_MAX;
}

static watch_item_t *say(watch_t *self, const watcher_stream_t *stream, watch_item_type_t type,
                         int64_t watch_id, int64_t revision)
{
    gateway_output_t *out = collected_for(self, stream);
    msg_watch_out_t *list = &out->items;
    list->items = xgrow(list->items, &out->capacity, list->count + 1, sizeof *list->items);
    list->items[list->count] = (watch_item_t){
        .type = type, .stream = stream->id, .watch_id = watch_id, .revision = revision};
    return &list->items[list->count++];
}

watch_item_t *watch_queue_item(watch_t *self, const watcher_t *watcher, watch_item_type_t type,
                               int64_t revision)
{
    return say(self, watcher->stream, type, watcher->id, revision);
}

static void hand_out_to(gateway_output_t *collected, actor_id_t gateway, outbox_t *out)
{
    collected->has_credit = outbox_room(out, gateway);
    if (collected->items.count == 0 || !collected->has_credit) {
        return;
    }
    msg_t *msg = msg_new(MSG_WATCH_OUT);
    msg->u.watch_out = collected->items;
    *collected = (gateway_output_t){0};
    outbox_put(out, gateway, &msg);
    collected->has_credit = outbox_room(out, gateway);
}

static void hand_out(watch_t *self, outbox_t *out)
{
    for (unsigned i = 0; i < self->gateway_count; i++) {
        hand_out_to(&self->out[i], gateway_at(i), out);
    }
}

static size_t excess(size_t bytes, size_t held)
{
    return bytes > held ? bytes - held : 0;
}

/* One write reaches any number of streams, so all of them count as one client of memory_admits, which wants each
 * response and its copy. Stalled streams may use that up. A stream that has sent everything then still gets a part of
 * the free memory, and every stream gets an equal share of half of the zone for light clients. */
size_t watch_stream_allowance(const watch_t *self, const watcher_stream_t *stream)
{
    const memory_budget_t *memory = self->cfg.memory;
    size_t room = memory_room(memory);
    if (stream->is_own) { /* subscribers and DNS must not wait for stalled watchers */
        return excess(room / 2 + memory_fraction(memory, SHARE_OWN_WATCH_STREAM, SIZE_MAX / 4),
                      stream->outstanding);
    }
    size_t heavy = excess(room / 2, self->set.outstanding);
    if (stream->outstanding == 0 && heavy < room / 16) {
        heavy = room / 16;
    }
    if (heavy >= MEMORY_LIGHT_BYTES || memory_is_exhausted(memory)) {
        return heavy;
    }
    size_t share = memory_fraction(memory, SHARE_LIGHT_WATCH_STREAMS * self->set.streams.count,
                                   MEMORY_LIGHT_BYTES);
    size_t light = excess(share, stream->outstanding);
    return light > heavy ? light : heavy;
}

bool watch_stream_has_capacity(const watch_t *self, const watcher_t *watcher)
{
    const watcher_stream_t *stream = watcher->stream;
    return stream->outstanding < self->cfg.stream_bytes_max &&
           (!stream->fragmenting || stream->fragmenting == watcher);
}

static bool can_take(const watch_t *self, const watcher_t *watcher, size_t bytes)
{
    return watch_gateway_has_capacity(self, gateway_number(watcher->stream->gateway)) &&
           watch_stream_has_capacity(self, watcher) &&
           bytes <= watch_stream_allowance(self, watcher->stream);
}

watch_item_t *watch_deliver(watch_t *self, watcher_t *watcher, const bytes_t *events, size_t count,
                            int64_t revision)
{
    watch_item_t *item = watch_queue_item(self, watcher, WATCH_ITEM_EVENTS, revision);
    item->events = bytes_ref(events);
    gateway_output_t *out = collected_for(self, watcher->stream);
    if (events != out->last) {
        out->bytes += bytes_len(events);
        out->last = events;
    }
    watcher_set_give(&self->set, watcher->stream, bytes_len(events), count);
    watch_memory_reserve(self->cfg.memory, bytes_len(events));
    metrics_add(self->metrics, METRIC_EVENTS, count);
    watcher->sent_since_tick = true;
    return item;
}

/* ---- does anybody watch? ---- */

static void subscribe(const watch_t *self, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SUBSCRIBE_EVENTS);
    msg->u.subscribe_events = (msg_subscribe_events_t){
        .number = self->asked, .is_wanted = self->is_wanted, .with_previous = self->with_previous};
    outbox_put(out, ACTOR_APPLIER, &msg);
}

static void ask_for_events(watch_t *self, bool is_wanted, outbox_t *out)
{
    self->is_wanted = is_wanted;
    self->is_told = false;
    self->quiet_spans = 0;
    self->asked++;
    subscribe(self, out);
}

/* A watcher that needs previous values reads from history the spans that were applied without them. */
static void ask_for_previous(watch_t *self, bool with_previous, outbox_t *out)
{
    if (self->with_previous != with_previous) {
        self->with_previous = with_previous;
        subscribe(self, out);
    }
}

static void count_quiet_span(watch_t *self, outbox_t *out)
{
    if (self->set.previous_count == 0 && self->early_count == 0) {
        ask_for_previous(self, false, out);
    }
    bool is_quiet = self->set.watchers.count == 0 && self->early_count == 0;
    self->quiet_spans = is_quiet ? self->quiet_spans + 1 : 0;
    if (self->quiet_spans == QUIET_SPANS) {
        ask_for_events(self, false, out);
    }
}

/* ---- synced watchers: events as they come ---- */

static void deliver_group(watch_t *self, watch_group_t *group)
{
    bytes_t *events = buf_bytes(&group->pending);
    size_t slot = 0;
    while (slot < group->count) {
        watcher_t *watcher = group->watchers[slot];
        if (!group->is_incomplete && can_take(self, watcher, bytes_len(events))) {
            watch_deliver(self, watcher, events, group->pending_count, group->pending_last);
            slot++;
        } else {
            watcher->next = group->pending_first;
            watcher_set_move(&self->set, watcher,
                             WATCHER_READY); /* another one moves into the slot */
        }
    }
    bytes_unref(&events);
    buf_deinit(&group->pending);
    group->pending_count = 0;
    group->is_incomplete = false;
    if (group->count == 0) {
        watch_index_drop(&self->set.index, group);
    }
}

/* Those whose first revision has come are caught up like any other that is behind. */
static void wake_future(watch_t *self)
{
    if (self->position < self->future_min) {
        return;
    }
    self->future_min = INT64_MAX;
    size_t cursor = 0;
    watcher_t *watcher = NULL;
    while ((watcher = table_each(&self->set.watchers, &cursor))) {
        if (watcher->phase.state != WATCHER_FUTURE) {
            continue;
        }
        if (watcher->next <= self->position) {
            watcher_set_move(&self->set, watcher, WATCHER_READY);
        } else if (watcher->next < self->future_min) {
            self->future_min = watcher->next;
        }
    }
}

/* The span's last revision came without its events. Watchers that may have keys in it read it from history. */
static void fall_back_from_omitted(watch_t *self, slice_t first, slice_t last)
{
    size_t cursor = 0;
    watcher_t *watcher = NULL;
    while ((watcher = table_each(&self->set.watchers, &cursor))) {
        if (watcher->phase.state == WATCHER_SYNCED &&
            watch_interval_overlaps(bytes_slice(watcher->key), bytes_slice(watcher->range_end),
                                    first, last)) {
            watcher->next = self->position;
            watcher_set_move(&self->set, watcher, WATCHER_READY);
        }
    }
}

static void on_events(watch_t *self, const msg_events_t *events)
{
    assert(events->revision >= self->position);
    self->position = events->revision;
    self->compacted = events->compacted;
    size_t bytes_max = memory_fraction(self->cfg.memory, SHARE_WATCH_SPAN, LIMIT_WATCH_SPAN_BYTES);
    watch_groups_t groups = TAILQ_HEAD_INITIALIZER(groups);
    watch_events_match(&self->set.index, events, bytes_max, &groups);
    watch_group_t *touched = TAILQ_FIRST(&groups);
    while (touched) {
        watch_group_t *group = touched;
        touched = TAILQ_NEXT(group, touched);
        deliver_group(self, group);
    }
    if (events->omitted_first) {
        fall_back_from_omitted(self, bytes_slice(events->omitted_first),
                               bytes_slice(events->omitted_last));
    }
    wake_future(self);
}

/* A store came or was replaced: what synced watchers have not seen of it is read from its history. The others
 * keep their next revision, too, so nobody gets anything twice, or misses it; if the new store has been
 * compacted beyond it, they are told. A store that differed from most may have had more revisions; then its calls have
 * ended. */
static void on_restored(watch_t *self, msg_restored_t *restored)
{
    shared_unref(&self->store);
    self->store = restored->store;
    restored->store = NULL;
    bool is_ahead = restored->revision > self->position;
    size_t cursor = 0;
    watcher_t *watcher = NULL;
    while (is_ahead && (watcher = table_each(&self->set.watchers, &cursor))) {
        if (watcher->phase.state == WATCHER_SYNCED) {
            watcher->next = self->position + 1;
            watcher_set_move(&self->set, watcher, WATCHER_READY);
        }
    }
    self->position = restored->revision;
    wake_future(self);
}

/* ---- requests ---- */

static void on_create(watch_t *self, actor_id_t gateway, msg_watch_create_t *create)
{
    assert(!watcher_set_find(&self->set, gateway, create->stream,
                             create->watch_id)); /* api keeps ids apart */
    self->quiet_spans = 0;
    watcher_t *watcher = watcher_set_add(&self->set, gateway, create);
    watch_queue_item(self, watcher, WATCH_ITEM_CREATED, self->position);
    if (watcher->flags & WATCH_NOTIFY && !watcher->stream->notify_us) {
        watcher_set_schedule(&self->set, watcher->stream,
                             self->now_us + self->cfg.progress_notify_us);
    }
    /* From now: behind the revision that the created answer names, which is what clients go on from. */
    int64_t start = create->start_revision > 0 ? create->start_revision : self->position + 1;
    watcher->next = start;
    if (start == self->position + 1) {
        watcher_set_move(&self->set, watcher, WATCHER_SYNCED);
    } else if (start <= self->position) {
        watcher_set_move(&self->set, watcher, WATCHER_READY);
    } else {
        watcher_set_move(&self->set, watcher, WATCHER_FUTURE);
        self->future_min = start < self->future_min ? start : self->future_min;
    }
}

static void on_cancel(watch_t *self, actor_id_t gateway, const msg_watch_stream_t *cancel)
{
    watcher_t *watcher = watcher_set_find(&self->set, gateway, cancel->stream, cancel->watch_id);
    if (watcher) {
        watch_queue_item(self, watcher, WATCH_ITEM_CANCELED, self->position);
        watcher_set_remove(&self->set, watcher);
    }
}

/* As in etcd, progress is never reported below the start revision: a client would resume from before its start. */
static bool may_report_progress(const watch_t *self, const watcher_t *watcher)
{
    return watcher->phase.state == WATCHER_SYNCED && watcher->start <= self->position;
}

/* Answered only when every watcher of the stream is synced; travels behind their events. */
static void on_progress(watch_t *self, actor_id_t gateway, const msg_watch_stream_t *progress)
{
    const watcher_stream_t *stream = watcher_set_stream(&self->set, gateway, progress->stream);
    if (!stream || LIST_EMPTY(&stream->watchers)) {
        return;
    }
    for (const watcher_t *watcher = LIST_FIRST(&stream->watchers); watcher;
         watcher = LIST_NEXT(watcher, in_stream)) {
        if (!may_report_progress(self, watcher)) {
            return;
        }
    }
    say(self, stream, WATCH_ITEM_PROGRESS, -1, self->position);
}

static void on_consumed(watch_t *self, actor_id_t gateway, const msg_watch_stream_t *consumed)
{
    watcher_stream_t *stream = watcher_set_stream(&self->set, gateway, consumed->stream);
    if (!stream) {
        return;
    }
    watcher_set_taken(&self->set, stream, consumed->bytes);
    if (stream->outstanding > self->cfg.stream_bytes_max / 2) {
        return; /* not worth a slice yet */
    }
    watcher_set_unblock(&self->set, stream);
}

static int64_t revision_needed(const msg_t *msg)
{
    switch (msg->kind) {
    case MSG_WATCH_CREATE: return msg->u.watch_create.head_revision;
    case MSG_WATCH_CANCEL:
    case MSG_WATCH_PROGRESS: return msg->u.watch_stream.head_revision;
    default: return -1; /* none */
    }
}

static bool may_answer(const watch_t *self, const msg_t *msg)
{
    int64_t needed = revision_needed(msg);
    return needed < 0 || (self->is_told && needed <= self->position);
}

static void on_request(watch_t *self, msg_t *msg)
{
    switch (msg->kind) {
    case MSG_WATCH_CREATE: on_create(self, msg->from, &msg->u.watch_create); break;
    case MSG_WATCH_CANCEL: on_cancel(self, msg->from, &msg->u.watch_stream); break;
    case MSG_WATCH_PROGRESS: on_progress(self, msg->from, &msg->u.watch_stream); break;
    case MSG_WATCH_CONSUMED: on_consumed(self, msg->from, &msg->u.watch_stream); break;
    case MSG_WATCH_CLOSE:
        watcher_set_close_stream(&self->set, msg->from, msg->u.watch_stream.stream);
        break;
    default: assert(!"not a request");
    }
}

/* Keeps a request that is ahead of position, and all behind it: their order is the client's. Their
 * number is bounded by the edge's credits between two spans. */
static void take_request(watch_t *self, msg_t *msg, outbox_t *out)
{
    if (msg->kind == MSG_WATCH_CREATE && msg->u.watch_create.flags & WATCH_PREV_KV) {
        ask_for_previous(self, true, out);
    }
    if (self->early_count == 0 && may_answer(self, msg)) {
        on_request(self, msg);
        return;
    }
    if (!self->is_wanted) {
        ask_for_events(self, true, out);
    }
    msg_t *kept = xmemdup(msg, sizeof *msg);
    if (msg->kind == MSG_WATCH_CREATE) { /* its bytes move along */
        msg->u.watch_create.key = NULL;
        msg->u.watch_create.range_end = NULL;
    }
    self->early = xgrow(self->early, &self->early_capacity, self->early_count + 1, sizeof(msg_t *));
    self->early[self->early_count++] = kept;
}

static void answer_early(watch_t *self)
{
    size_t ready = 0;
    while (ready < self->early_count && may_answer(self, self->early[ready])) {
        on_request(self, self->early[ready]);
        msg_free(&self->early[ready++]);
    }
    self->early_count -= ready;
    if (ready) {
        memmove(self->early, self->early + ready, self->early_count * sizeof(msg_t *));
    }
}

/* ---- progress by itself ---- */

/* Each stream has its own timer, as in etcd. A watcher that got events since the last tick is skipped. */
static void notify(watch_t *self)
{
    watcher_stream_t *stream = NULL;
    while ((stream = TAILQ_FIRST(&self->set.timers)) && stream->notify_us <= self->now_us) {
        bool is_wanted = false;
        for (watcher_t *watcher = LIST_FIRST(&stream->watchers); watcher;
             watcher = LIST_NEXT(watcher, in_stream)) {
            if (!(watcher->flags & WATCH_NOTIFY)) {
                continue;
            }
            if (!watcher->sent_since_tick && may_report_progress(self, watcher)) {
                watch_queue_item(self, watcher, WATCH_ITEM_PROGRESS, self->position);
            }
            watcher->sent_since_tick = false;
            is_wanted = true;
        }
        watcher_set_schedule(&self->set, stream,
                             is_wanted ? self->now_us + self->cfg.progress_notify_us : 0);
    }
}

/* ---- the core ---- */

static void end_of_burst(watch_t *self, outbox_t *out)
{
    hand_out(self, out);
    watch_history_retry(self);
    size_t slow = self->set.waiting.count;
    for (unsigned i = 0; i < self->gateway_count; i++) {
        if (watch_history_has_work(self, i)) {
            watch_history_step(self, i, out);
        }
        slow += self->set.ready[i].count + self->set.large[i].count;
    }
    notify(self);
    hand_out(self, out);
    size_t watchers = self->set.watchers.count;
    metrics_set(self->metrics, METRIC_WATCHERS, watchers);
    metrics_set(self->metrics, METRIC_WATCH_STREAMS, self->set.streams.count);
    metrics_set(self->metrics, METRIC_WATCHERS_SLOW, slow);
    metrics_set(self->metrics, METRIC_EVENTS_PENDING, self->set.pending);
    metrics_set(self->metrics, METRIC_MEMORY_WATCHES, self->set.bytes + self->set.outstanding);
}

static void watch_step(void *context, const step_in_t *in, outbox_t *out)
{
    watch_t *self = context;
    self->now_us = in->now_us;
    self->gateway_count = outbox_gateway_count(out);
    if (!in->msg) {
        end_of_burst(self, out);
        return;
    }
    switch (in->msg->kind) {
    case MSG_EVENTS:
        if (in->msg->u.events.asked == self->asked) {
            self->is_told = true;
            on_events(self, &in->msg->u.events);
            answer_early(self);
            count_quiet_span(self, out);
        }
        break;
    case MSG_RESTORED:
        on_restored(self, &in->msg->u.restored);
        answer_early(self);
        break;
    case MSG_WATCH_CREATE:
    case MSG_WATCH_CANCEL:
    case MSG_WATCH_PROGRESS:
    case MSG_WATCH_CONSUMED:
    case MSG_WATCH_CLOSE: take_request(self, in->msg, out); break;
    case MSG_STOP: outbox_stopped(out); break;
    default: assert(!"a message that the wiring table does not send to watch");
    }
}

static uint64_t watch_deadline(const void *context)
{
    const watch_t *self = context;
    bool has_work = false;
    for (unsigned i = 0; i < self->gateway_count; i++) {
        has_work = has_work || watch_history_has_work(self, i);
    }
    const watcher_stream_t *stream = TAILQ_FIRST(&self->set.timers);
    uint64_t retry_us = self->set.waiting.count ? self->retry_us : DEADLINE_NONE;
    return has_work ? 0 : earlier(retry_us, stream ? stream->notify_us : DEADLINE_NONE);
}

const core_ops_t watch_ops = {
    .step = watch_step,
    .deadline = watch_deadline,
    .destroy = watch_destroy,
};
