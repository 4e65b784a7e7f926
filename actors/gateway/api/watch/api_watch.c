/* Watch streams. Which watcher ids a stream uses is decided here, as is what can
 * be answered from the request alone; who gets which events is the watch actor's.
 *
 * Requests go to the watch actor in order, once the store is restored and the edge has room. Until
 * then they wait in one bounded queue; a stream that fills it is ended.
 *
 * Created answers come in the order of their requests: clients match them by that. An answer that
 * needs no other actor therefore waits behind the creates before it (`answers`).
 *
 * clientv3 loses events if anything comes between two fragments of a revision. The watch actor holds back the events
 * of other watchers meanwhile; all other responses wait here (`deferred`). */
#include "actors/gateway/api/watch/api_watch.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/id_map.h"
#include "actors/gateway/api/watch/watch_queue.h"
#include "actors/gateway/api/watch_response.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/watch_memory.h"

static const char *const reason_duplicate = "mvcc: duplicate watch ID provided on the WatchStream";
static const char *const reason_empty = "mvcc: watcher range is empty";

/* A watcher of a stream, from its create request until its end. */
typedef struct {
    int64_t id;
    bool fragment;
    bool created; /* the watch actor has said so: what comes before is of a predecessor's */
    bytes_t *key, *range_end;
    api_error_t
        refusal; /* its user has lost the right: nothing more is said until the actor knows that it has ended */
} watcher_t;

/* Something to be answered in order. */
typedef struct {
    int64_t watch_id; /* a create the watch actor still has to answer ... */
    bytes_t *ready;   /* ... or, if not NULL, an answer that only waits for its turn */
} answer_t;

typedef struct {
    id_map_t watchers; /* by watch id */
    size_t bytes;      /* what they cost */
    int64_t next_id;
    bool known; /* the watch actor has heard of the stream */
    answer_t *answers;
    size_t answer_count, answer_capacity;
    bool is_fragmenting;    /* the last response was a fragment, */
    int64_t fragmenting_id; /* for this watcher */
    message_queue_t deferred;
    uint64_t unreported; /* bytes of events that the actor counts as on their way */
    uint64_t consumed;   /* of them, to be reported at the end of the turn */
    size_t backlog;      /* for watch_queue_admits */
} watch_stream_t;

typedef struct {
    watch_queue_t queue;
    call_list_t consumed; /* streams with consumed bytes to report */
} watch_service_t;

/* ---- the queue towards the watch actor ---- */

static void queue_simple(msg_kind_t kind, const call_t *call, int64_t watch_id)
{
    watch_service_t *service = call->service;
    msg_t *msg = msg_new(kind);
    msg->u.watch_stream.stream = call->id;
    msg->u.watch_stream.watch_id = watch_id;
    watch_queue_push(&service->queue, &msg);
}

static void report_consumed(api_t *self, watch_service_t *service)
{
    while (service->consumed.first && outbox_room(self->out, ACTOR_WATCH)) {
        call_t *call = call_list_take(&service->consumed);
        watch_stream_t *stream = call->state;
        msg_t *msg = msg_new(MSG_WATCH_CONSUMED);
        msg->u.watch_stream.stream = call->id;
        msg->u.watch_stream.bytes = stream->consumed;
        stream->consumed = 0;
        outbox_put(self->out, ACTOR_WATCH, &msg);
    }
}

static void flush(api_t *self, void *state)
{
    watch_service_t *service = state;
    if (!self->store) {
        return; /* what "now" is, is not known yet */
    }
    watch_queue_flush(&service->queue, self->out, api_newest_revision(self));
    report_consumed(self, service);
}

/* ---- the stream's life ---- */

static watch_stream_t *stream_of(call_t *call)
{
    if (!call->state) {
        watch_stream_t *stream = xcalloc(1, sizeof *stream);
        stream->watchers.is_keyed = true;
        call->state = stream;
    }
    return call->state;
}

static void free_watcher(watcher_t *watcher)
{
    bytes_unref(&watcher->key);
    bytes_unref(&watcher->range_end);
    free(watcher);
}

void api_watch_destroy(api_t *self, call_t *call)
{
    (void)self;
    watch_stream_t *stream = call->state;
    if (!stream) {
        return;
    }
    if (stream->known) {
        queue_simple(MSG_WATCH_CLOSE, call, 0); /* bounded by the number of streams */
    }
    size_t at = 0;
    watcher_t *watcher = NULL;
    while ((watcher = id_map_next(&stream->watchers, &at))) {
        free_watcher(watcher);
    }
    id_map_deinit(&stream->watchers);
    for (size_t i = 0; i < stream->answer_count; i++) {
        bytes_unref(&stream->answers[i].ready);
    }
    free(stream->answers);
    message_queue_clear(&stream->deferred);
    free(stream);
}

static watcher_t *find_watcher(const watch_stream_t *stream, int64_t id)
{
    return id_map_get(&stream->watchers, (uint64_t)id);
}

static void remove_watcher(api_t *self, call_t *call, int64_t id)
{
    watch_stream_t *stream = call->state;
    watcher_t *watcher = id_map_remove(&stream->watchers, (uint64_t)id);
    if (watcher) {
        stream->bytes -= WATCH_COST_BYTES + bytes_len(watcher->key) + bytes_len(watcher->range_end);
        free_watcher(watcher);
        api_hold(self, call, API_SHARE_WATCHERS, stream->bytes);
    }
}

/* ---- answers ---- */

static bytes_t *encode(const api_t *self, const watch_response_t *response)
{
    return watch_response_encode(response, &self->header, self->role.term);
}

static void send_or_defer(api_t *self, call_t *call, bytes_t **message_p)
{
    watch_stream_t *stream = call->state;
    if (!stream->is_fragmenting) {
        api_send(self, call, message_p);
        return;
    }
    message_queue_push(&stream->deferred, message_p);
}

static void say(api_t *self, call_t *call, const watch_response_t *response)
{
    watch_stream_t *stream = call->state;
    bytes_t *message = encode(self, response);
    if (stream->is_fragmenting && response->watch_id != stream->fragmenting_id) {
        send_or_defer(self, call, &message);
        return;
    }
    api_send(self, call, &message);
    stream->is_fragmenting = response->fragment;
    stream->fragmenting_id = response->watch_id;
    while (!stream->is_fragmenting && stream->deferred.count) {
        bytes_t *deferred = message_queue_take(&stream->deferred);
        api_send(self, call, &deferred);
    }
}

static void add_answer(watch_stream_t *stream, answer_t answer)
{
    stream->answers = xgrow(stream->answers, &stream->answer_capacity, stream->answer_count + 1,
                            sizeof *stream->answers);
    stream->answers[stream->answer_count++] = answer;
}

/* Sends what has waited behind a create that is now answered. */
static void send_ready(api_t *self, call_t *call)
{
    watch_stream_t *stream = call->state;
    size_t sent = 0;
    while (sent < stream->answer_count && stream->answers[sent].ready) {
        send_or_defer(self, call, &stream->answers[sent++].ready);
    }
    stream->answer_count -= sent;
    if (sent && stream->answer_count) {
        memmove(stream->answers, stream->answers + sent,
                stream->answer_count * sizeof *stream->answers);
    }
}

/* A create that cannot be: created and canceled in one answer, with an id that is none. */
/* A client that has not logged in gets an empty header. */
static void refuse_create(api_t *self, call_t *call, const char *reason)
{
    bool is_anonymous =
        api_needs_login(self, call) && !call->caller->is_logged_in && !call->caller->is_user_fixed;
    const watch_response_t response = {.revision = is_anonymous ? 0 : self->revision,
                                       .watch_id = INVALID_WATCH_ID,
                                       .created = true,
                                       .canceled = true,
                                       .cancel_reason = reason};
    bytes_t *message = is_anonymous ? watch_response_encode(&response, &(header_t){0}, 0)
                                    : encode(self, &response);
    add_answer(stream_of(call), (answer_t){.ready = message});
    send_ready(self, call);
}

/* ---- requests ---- */

/* NULL = fine. The order of etcd: the request, who asks, then its interval and its id. */
static const char *check_create(api_t *self, call_t *call, const watch_create_request_t *create)
{
    if (create->start_revision < 0) {
        return watch_cancel_reason(API_COMPACTED);
    }
    api_error_t error = api_may_watch(
        self, call, &(mvcc_interval_t){.key = create->key, .range_end = create->range_end});
    if (error) {
        return watch_cancel_reason(error);
    }
    bool open_end = create->range_end.len == 1 && create->range_end.data[0] == 0;
    if (create->range_end.len && !open_end && slice_compare(create->key, create->range_end) >= 0) {
        return reason_empty;
    }
    return create->watch_id && find_watcher(call->state, create->watch_id) ? reason_duplicate
                                                                           : NULL;
}

static int64_t pick_id(watch_stream_t *stream, int64_t wanted)
{
    if (wanted) {
        return wanted;
    }
    while (find_watcher(stream, stream->next_id)) {
        stream->next_id++;
    }
    return stream->next_id++;
}

static unsigned flags_of(const watch_create_request_t *create)
{
    enum { NOPUT = 0, NODELETE = 1 };
    return (create->filters & 1u << NOPUT ? WATCH_NO_PUT : 0u) |
           (create->filters & 1u << NODELETE ? WATCH_NO_DELETE : 0u) |
           (create->prev_kv ? WATCH_PREV_KV : 0u) | (create->progress_notify ? WATCH_NOTIFY : 0u) |
           (create->fragment ? WATCH_IN_FRAGMENTS : 0u);
}

static void on_create(api_t *self, call_t *call, watch_create_request_t *create)
{
    watch_service_t *service = call->service;
    watch_stream_t *stream = stream_of(call);
    if (create->key.len == 0) {
        create->key = slice("\0", 1);
    }
    if (api_catches_up_to_watch(self, call, create->key, create->range_end)) {
        return;
    }
    const char *reason = check_create(self, call, create);
    size_t cost = WATCH_COST_BYTES + create->key.len + create->range_end.len;
    if (!reason && !call->is_own &&
        !watch_memory_admits(self->cfg.memory, call->client->used[API_SHARE_WATCHERS], cost)) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        reason = watch_cancel_reason(API_TOO_MANY_REQUESTS);
    }
    if (reason) {
        refuse_create(self, call, reason);
        return;
    }
    watcher_t *watcher = xcalloc(1, sizeof *watcher);
    watcher->id = pick_id(stream, create->watch_id);
    watcher->fragment = create->fragment;
    id_map_put(&stream->watchers, (uint64_t)watcher->id, watcher);
    stream->bytes += cost;
    api_hold(self, call, API_SHARE_WATCHERS, stream->bytes);
    add_answer(stream, (answer_t){.watch_id = watcher->id});
    stream->known = true;
    msg_t *msg = msg_new(MSG_WATCH_CREATE);
    msg->u.watch_create = (msg_watch_create_t){
        .stream = call->id,
        .watch_id = watcher->id,
        .key = bytes_new(create->key.data, create->key.len),
        .range_end =
            create->range_end.len ? bytes_new(create->range_end.data, create->range_end.len) : NULL,
        .start_revision = create->start_revision,
        .flags = flags_of(create) | (call->local ? WATCH_DETAILS : 0u) |
                 (call->is_own ? WATCH_OWN_STREAM : 0u)};
    watcher->key = bytes_ref(msg->u.watch_create.key);
    watcher->range_end = bytes_ref(msg->u.watch_create.range_end);
    watch_queue_push(&service->queue, &msg);
}

/* The id is free from now on; what is still under way of its events comes before the answer. */
static void on_cancel(api_t *self, call_t *call, int64_t id)
{
    const watcher_t *watcher = find_watcher(stream_of(call), id);
    if (watcher && !watcher->refusal) {
        remove_watcher(self, call, id);
        queue_simple(MSG_WATCH_CANCEL, call, id);
    }
}

void api_on_watch(api_t *self, call_t *call, request_t *request)
{
    const watch_service_t *service = call->service;
    watch_stream_t *stream = stream_of(call);
    if (!watch_queue_admits(&service->queue, &stream->backlog,
                            call->client->used[API_SHARE_CALLS]) ||
        stream->answer_count + stream->deferred.count >= LIMIT_WATCH_WAITING) {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
        return;
    }
    switch (request->watch.type) {
    case WATCH_REQUEST_CREATE: on_create(self, call, &request->watch.create); break;
    case WATCH_REQUEST_CANCEL: on_cancel(self, call, request->watch.cancel_id); break;
    case WATCH_REQUEST_PROGRESS:
        if (stream_of(call)->known) { /* else it has no watchers, and gets no answer */
            queue_simple(MSG_WATCH_PROGRESS, call, 0);
        }
        break;
    default: break; /* etcd ignores what it does not know */
    }
}

/* ---- rights that end ---- */

/* Events may be undelivered. So, as after a compaction, the header has no revision that a client could resume from. */
static void say_refusal(api_t *self, call_t *call, const watcher_t *watcher)
{
    say(self, call,
        &(watch_response_t){.watch_id = watcher->id,
                            .canceled = true,
                            .cancel_reason = watch_cancel_reason(watcher->refusal)});
}

/* The user is who it was when the watch began, also if its token has ended since. */
static principal_t principal_of(api_t *self, const call_t *call, const rights_t *rights)
{
    principal_t who = {0};
    if (call->caller && call->caller->user) {
        who = (principal_t){.user = bytes_slice(call->caller->user),
                            .revision = rights_revision(rights)};
    } else if (api_identify(self, call, rights, &who)) {
        who = (principal_t){0};
    }
    return who;
}

static int by_id(const void *a, const void *b)
{
    int64_t left = (*(watcher_t *const *)a)->id;
    int64_t right = (*(watcher_t *const *)b)->id;
    return left < right ? -1 : left > right;
}

/* Cancels in the order of ids, because the order of the keyed map must not be visible to the client. */
static void check_stream(api_t *self, call_t *call, const rights_t *rights)
{
    watch_stream_t *stream = call->state;
    principal_t who = principal_of(self, call, rights);
    denial_t denial = {0};
    who.denial = &denial;
    watcher_t **lost = NULL;
    size_t at = 0, count = 0, capacity = 0;
    watcher_t *watcher = NULL;
    while ((watcher = id_map_next(&stream->watchers, &at))) {
        mvcc_interval_t keys = {.key = bytes_slice(watcher->key),
                                .range_end = bytes_slice(watcher->range_end)};
        api_error_t error = rights_check(rights, &who, ACCESS_READ, &keys);
        if (error && !watcher->refusal) {
            api_log_denied(self, call, error, &denial);
            watcher->refusal = error;
            lost = xgrow(lost, &capacity, count + 1, sizeof(watcher_t *));
            lost[count++] = watcher;
        }
    }
    if (count) {
        qsort(lost, count, sizeof(watcher_t *), by_id);
    }
    for (size_t i = 0; i < count; i++) {
        queue_simple(MSG_WATCH_CANCEL, call, lost[i]->id);
        if (lost[i]->created) {
            say_refusal(self, call, lost[i]);
        }
    }
    free(lost);
}

/* Ends the watchers whose users have lost the permission. */
static void on_event(api_t *self, void *state, api_event_t event)
{
    (void)state;
    size_t at = 0;
    call_t *call = NULL;
    while (event == API_EVENT_RIGHTS && self->rights && (call = api_next_call(self, &at))) {
        if (call->method == METHOD_WATCH && call->state && !call->is_own) {
            check_stream(self, call, shared_object(self->rights));
        }
    }
}

/* ---- what the watch actor sends ---- */

static void on_created(api_t *self, call_t *call, const watch_item_t *item)
{
    watch_stream_t *stream = call->state;
    watcher_t *watcher = find_watcher(stream, item->watch_id);
    if (watcher) {
        watcher->created = true;
    }
    watch_response_t response = {
        .revision = item->revision, .watch_id = item->watch_id, .created = true};
    /* The actor answers a stream's creates in their order, so this is the first that waits. */
    assert(stream->answer_count && !stream->answers[0].ready);
    assert(stream->answers[0].watch_id == item->watch_id);
    stream->answers[0].ready = encode(self, &response);
    send_ready(self, call);
    if (watcher && watcher->refusal) {
        say_refusal(self, call, watcher);
    }
}

/* Cuts events, never one of them, into messages below the limit. */
static void send_fragments(api_t *self, call_t *call, watch_response_t *response, size_t max)
{
    bool is_fragment = response->fragment;
    slice_t all = response->events;
    slice_t rest = all;
    const uint8_t *start = all.data;
    wire_field_t field;
    const uint8_t *before = start;
    while (wire_next(&rest, &field) == 0) {
        if ((size_t)(rest.data - start) > max && before > start) {
            response->events = slice(start, (size_t)(before - start));
            response->fragment = true;
            say(self, call, response);
            start = before;
        }
        before = rest.data;
    }
    response->events = slice(start, (size_t)(all.data + all.len - start));
    response->fragment = is_fragment;
    say(self, call, response);
}

static void note_consumed(call_t *call, uint64_t bytes)
{
    watch_service_t *service = call->service;
    stream_of(call)->consumed += bytes;
    if (call->phase == PHASE_ACTIVE) {
        call_list_add(&service->consumed, PHASE_SERVICE, call);
    }
}

static void on_events(api_t *self, call_t *call, const watch_item_t *item)
{
    const watcher_t *watcher = find_watcher(call->state, item->watch_id);
    if (watcher && watcher->refusal) {
        note_consumed(call, bytes_len(item->events));
        return;
    }
    watch_response_t response = {.revision = item->revision,
                                 .watch_id = item->watch_id,
                                 .fragment = item->is_fragment,
                                 .events = bytes_slice(item->events)};
    size_t max = self->cfg.max_request_bytes + LIMIT_REQUEST_OVERHEAD_BYTES;
    stream_of(call)->unreported += response.events.len;
    if (watcher) {
        api_load_add_events(self, call, watcher->key, watcher->range_end, response.events);
    }
    if (watcher && watcher->created && watcher->fragment && response.events.len > max) {
        send_fragments(self, call, &response, max);
    } else {
        say(self, call, &response);
    }
}

/* The watch actor has ended it. True: the client knows already. */
static bool forget(api_t *self, call_t *call, int64_t id)
{
    const watcher_t *watcher = find_watcher(call->state, id);
    bool is_told = watcher && watcher->refusal;
    if (watcher && watcher->created) {
        remove_watcher(self, call, id);
    }
    return is_told;
}

static void on_canceled(api_t *self, call_t *call, const watch_item_t *item)
{
    watch_response_t response = {.watch_id = item->watch_id, .canceled = true};
    *(item->type == WATCH_ITEM_COMPACTED ? &response.compact_revision : &response.revision) =
        item->revision;
    if (!forget(self, call, item->watch_id)) {
        say(self, call, &response);
    }
}

/* The response looks like a compaction, so that clients read the current state again. Without compact_revision,
 * clientv3 drops the reason and closes the channel without an error, and its caller would retry the same revision. */
static void on_too_large(api_t *self, call_t *call, const watch_item_t *item)
{
    if (forget(self, call, item->watch_id)) {
        return;
    }
    char *reason = watch_too_large_reason(item->revision);
    say(self, call,
        &(watch_response_t){.watch_id = item->watch_id,
                            .canceled = true,
                            .compact_revision = item->revision + 1,
                            .cancel_reason = reason});
    free(reason);
}

static void on_item(api_t *self, call_t *call, const watch_item_t *item)
{
    switch (item->type) {
    case WATCH_ITEM_CREATED: on_created(self, call, item); break;
    case WATCH_ITEM_EVENTS: on_events(self, call, item); break;
    case WATCH_ITEM_TOO_LARGE: on_too_large(self, call, item); break;
    case WATCH_ITEM_COMPACTED:
    case WATCH_ITEM_CANCELED: on_canceled(self, call, item); break;
    case WATCH_ITEM_PROGRESS:
        if (call->is_own || !self->behind.cause) {
            say(self, call,
                &(watch_response_t){.revision = item->revision, .watch_id = item->watch_id});
        }
        break;
    default: assert(!"a kind of watch item");
    }
}

/* Message heads make up for some of the bytes, so the last ones are reported when all is sent. */
void api_watch_sent(api_t *self, call_t *call, size_t bytes)
{
    (void)self;
    watch_stream_t *stream = call->state;
    if (!stream || !stream->unreported) {
        return;
    }
    bool is_partial = call->unsent_bytes > 0 && bytes < stream->unreported;
    uint64_t consumed = is_partial ? bytes : stream->unreported;
    stream->unreported -= consumed;
    note_consumed(call, consumed);
}

/* ---- the service ---- */

static bool on_message(api_t *self, void *state, msg_t *msg)
{
    (void)state;
    if (msg->kind != MSG_WATCH_OUT) {
        return false;
    }
    const msg_watch_out_t *out = &msg->u.watch_out;
    for (size_t i = 0; i < out->count; i++) {
        /* Events can overtake the APPLIED that announces a revocation before them. */
        api_review_calls_at(self, out->items[i].revision);
        call_t *call = api_find_call(self, out->items[i].stream);
        if (call && call->method == METHOD_WATCH && call->state) {
            on_item(self, call, &out->items[i]);
        }
        watch_memory_release(self->cfg.memory, bytes_len(out->items[i].events));
    }
    return true;
}

static void destroy(api_t *self, void *state)
{
    (void)self;
    watch_service_t *service = state;
    watch_queue_deinit(&service->queue);
}

const api_service_t api_watch_service = {.state_size = sizeof(watch_service_t),
                                         .message = on_message,
                                         .event = on_event,
                                         .end_turn = flush,
                                         .destroy = destroy};
