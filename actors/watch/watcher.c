#include "actors/watch/watcher.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/watch_memory.h"

static const sm_state_t phases[] = {
    [WATCHER_NEW] = {"new", SM_TO(WATCHER_SYNCED) | SM_TO(WATCHER_READY) | SM_TO(WATCHER_FUTURE)},
    [WATCHER_SYNCED] = {"synced", SM_TO(WATCHER_READY)},
    [WATCHER_READY] = {"ready", SM_TO(WATCHER_SYNCED) | SM_TO(WATCHER_BLOCKED) |
                                    SM_TO(WATCHER_READY) | SM_TO(WATCHER_LARGE) |
                                    SM_TO(WATCHER_WAITING)},
    [WATCHER_LARGE] = {"large", SM_TO(WATCHER_SYNCED) | SM_TO(WATCHER_BLOCKED) |
                                    SM_TO(WATCHER_READY) | SM_TO(WATCHER_LARGE) |
                                    SM_TO(WATCHER_WAITING)},
    [WATCHER_BLOCKED] = {"blocked", SM_TO(WATCHER_READY) | SM_TO(WATCHER_LARGE)},
    [WATCHER_FUTURE] = {"future", SM_TO(WATCHER_READY)},
    [WATCHER_WAITING] = {"waiting", SM_TO(WATCHER_WAITING) | SM_TO(WATCHER_LARGE)},
};

void watcher_set_init(watcher_set_t *self)
{
    *self = (watcher_set_t){0};
    for (unsigned i = 0; i < GATEWAYS_MAX; i++) {
        TAILQ_INIT(&self->ready[i].watchers);
        TAILQ_INIT(&self->large[i].watchers);
    }
    TAILQ_INIT(&self->waiting.watchers);
    TAILQ_INIT(&self->timers);
}

static uint64_t hash_stream(actor_id_t gateway, uint64_t id)
{
    uint64_t number = gateway_number(gateway);
    return hash_u64(id ^ (number & 1) << 63 ^ (number >> 1) << 56);
}

static uint64_t hash_watcher(actor_id_t gateway, uint64_t stream, int64_t id)
{
    /* Clients choose watch ids, so the hash is keyed. Walking this table only decides which watcher catches up first;
     * the protocol has no order between different watchers. */
    return hash_id((uint64_t)id) ^ hash_stream(gateway, stream);
}

watcher_stream_t *watcher_set_stream(const watcher_set_t *self, actor_id_t gateway, uint64_t id)
{
    size_t cursor = 0;
    watcher_stream_t *stream = NULL;
    while ((stream = table_next(&self->streams, hash_stream(gateway, id), &cursor))) {
        if (stream->id == id && stream->gateway == gateway) {
            return stream;
        }
    }
    return NULL;
}

watcher_t *watcher_set_find(const watcher_set_t *self, actor_id_t gateway, uint64_t stream,
                            int64_t id)
{
    size_t cursor = 0;
    watcher_t *watcher = NULL;
    while ((watcher = table_next(&self->watchers, hash_watcher(gateway, stream, id), &cursor))) {
        if (watcher->stream->id == stream && watcher->stream->gateway == gateway &&
            watcher->id == id) {
            return watcher;
        }
    }
    return NULL;
}

static watcher_stream_t *need_stream(watcher_set_t *self, actor_id_t gateway, uint64_t id)
{
    watcher_stream_t *stream = watcher_set_stream(self, gateway, id);
    if (!stream) {
        stream = xcalloc(1, sizeof *stream);
        stream->id = id;
        stream->gateway = gateway;
        table_add(&self->streams, hash_stream(gateway, id), stream);
    }
    return stream;
}

watcher_t *watcher_set_add(watcher_set_t *self, actor_id_t gateway, msg_watch_create_t *create)
{
    watcher_stream_t *stream = need_stream(self, gateway, create->stream);
    stream->is_own = create->flags & WATCH_OWN_STREAM;
    watcher_t *watcher = xcalloc(1, sizeof *watcher);
    watcher->stream = stream;
    watcher->id = create->watch_id;
    watcher->key = bytes_take(&create->key);
    watcher->range_end = bytes_take(&create->range_end);
    watcher->flags = create->flags & ~(unsigned)WATCH_OWN_STREAM;
    watcher->start = create->start_revision;
    sm_init(&watcher->phase, phases, WATCHER_NEW);
    LIST_INSERT_HEAD(&stream->watchers, watcher, in_stream);
    self->previous_count += (watcher->flags & WATCH_PREV_KV) != 0;
    self->bytes += WATCH_COST_BYTES + bytes_len(watcher->key) + bytes_len(watcher->range_end);
    table_add(&self->watchers, hash_watcher(gateway, stream->id, watcher->id), watcher);
    return watcher;
}

/* ---- phases ---- */

static void join_group(watcher_set_t *self, watcher_t *watcher)
{
    unsigned flags = watcher->flags & ~(unsigned)(WATCH_NOTIFY | WATCH_IN_FRAGMENTS);
    watch_group_t *group = watch_index_group(&self->index, watcher->key, watcher->range_end, flags);
    group->watchers =
        xgrow(group->watchers, &group->capacity, group->count + 1, sizeof(watcher_t *));
    watcher->group = group;
    watcher->group_slot = group->count;
    group->watchers[group->count++] = watcher;
}

static void leave_group(watcher_set_t *self, watcher_t *watcher)
{
    watch_group_t *group = watcher->group;
    watcher_t *last = group->watchers[--group->count];
    group->watchers[watcher->group_slot] = last;
    last->group_slot = watcher->group_slot;
    watcher->group = NULL;
    if (group->count == 0 && group->pending_count == 0) {
        watch_index_drop(&self->index, group);
    }
}

static void join_ready(ready_list_t *list, watcher_t *watcher)
{
    TAILQ_INSERT_TAIL(&list->watchers, watcher, in_ready);
    list->count++;
}

static void leave_ready(ready_list_t *list, watcher_t *watcher)
{
    TAILQ_REMOVE(&list->watchers, watcher, in_ready);
    list->count--;
}

static ready_list_t *ready_of(watcher_set_t *self, const watcher_t *watcher)
{
    unsigned gateway = gateway_number(watcher->stream->gateway);
    switch (watcher->phase.state) {
    case WATCHER_READY: return &self->ready[gateway];
    case WATCHER_LARGE: return &self->large[gateway];
    case WATCHER_WAITING: return &self->waiting;
    default: return NULL;
    }
}

static void leave_phase(watcher_set_t *self, watcher_t *watcher)
{
    if (watcher->phase.state == WATCHER_SYNCED) {
        leave_group(self, watcher);
    } else if (ready_of(self, watcher)) {
        leave_ready(ready_of(self, watcher), watcher);
    }
}

void watcher_set_move(watcher_set_t *self, watcher_t *watcher, unsigned phase)
{
    leave_phase(self, watcher);
    sm_move(&watcher->phase, phase);
    if (phase == WATCHER_SYNCED) {
        join_group(self, watcher);
    } else if (ready_of(self, watcher)) {
        join_ready(ready_of(self, watcher), watcher);
    }
}

void watcher_set_unblock(watcher_set_t *self, watcher_stream_t *stream)
{
    for (watcher_t *watcher = LIST_FIRST(&stream->watchers); watcher;
         watcher = LIST_NEXT(watcher, in_stream)) {
        if (watcher->phase.state == WATCHER_BLOCKED && !stream->fragmenting) {
            watcher_set_move(self, watcher, WATCHER_READY);
        } else if (watcher->phase.state == WATCHER_BLOCKED && stream->fragmenting == watcher) {
            watcher_set_move(self, watcher, WATCHER_LARGE);
        }
    }
}

/* ---- what is on its way to clients ---- */

void watcher_set_give(watcher_set_t *self, watcher_stream_t *stream, size_t bytes, size_t events)
{
    stream->outstanding += bytes;
    self->outstanding += bytes;
    stream->pending += events;
    self->pending += events;
}

void watcher_set_taken(watcher_set_t *self, watcher_stream_t *stream, uint64_t bytes)
{
    uint64_t before = stream->outstanding;
    stream->outstanding -= bytes < before ? bytes : before;
    self->outstanding -= before - stream->outstanding;
    uint64_t left = before ? (stream->pending * stream->outstanding + before - 1) / before : 0;
    self->pending -= stream->pending - left;
    stream->pending = left;
}

/* ---- progress timers ---- */

void watcher_set_schedule(watcher_set_t *self, watcher_stream_t *stream, uint64_t due_us)
{
    if (stream->notify_us) {
        TAILQ_REMOVE(&self->timers, stream, in_timers);
    }
    stream->notify_us = due_us;
    if (due_us) {
        TAILQ_INSERT_TAIL(&self->timers, stream, in_timers);
    }
}

/* ---- the end ---- */

static void free_watcher(watcher_t *watcher)
{
    bytes_unref(&watcher->key);
    bytes_unref(&watcher->range_end);
    free(watcher);
}

void watcher_set_remove(watcher_set_t *self, watcher_t *watcher)
{
    leave_phase(self, watcher);
    watcher_stream_t *stream = watcher->stream;
    LIST_REMOVE(watcher, in_stream);
    self->previous_count -= (watcher->flags & WATCH_PREV_KV) != 0;
    self->bytes -= WATCH_COST_BYTES + bytes_len(watcher->key) + bytes_len(watcher->range_end);
    if (stream->fragmenting == watcher) {
        stream->fragmenting = NULL;
        watcher_set_unblock(self, stream);
    }
    table_remove(&self->watchers, hash_watcher(stream->gateway, stream->id, watcher->id), watcher);
    free_watcher(watcher);
}

void watcher_set_close_stream(watcher_set_t *self, actor_id_t gateway, uint64_t id)
{
    watcher_stream_t *stream = watcher_set_stream(self, gateway, id);
    if (!stream) {
        return;
    }
    while (!LIST_EMPTY(&stream->watchers)) {
        watcher_set_remove(self, LIST_FIRST(&stream->watchers)); /* NOLINT: it is unlinked */
    }
    watcher_set_schedule(self, stream, 0);
    self->pending -= stream->pending;
    self->outstanding -= stream->outstanding;
    table_remove(&self->streams, hash_stream(gateway, id), stream);
    free(stream);
}

void watcher_set_deinit(watcher_set_t *self)
{
    watch_index_deinit(&self->index);
    size_t cursor = 0;
    void *item = NULL;
    while ((item = table_each(&self->watchers, &cursor))) {
        free_watcher(item);
    }
    cursor = 0;
    while ((item = table_each(&self->streams, &cursor))) {
        free(item);
    }
    table_deinit(&self->watchers);
    table_deinit(&self->streams);
}
