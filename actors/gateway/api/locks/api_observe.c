/* Election/Observe: streams the values that an election's leaders proclaim, in order. The states are:
 *
 *     QUERY    reads the leader, at the revision up to which the client has been updated
 *     VACANT   there is no leader: watches for the next key
 *     FOLLOW   watches the leader's key until it is deleted
 *     SLOW     the client is not reading: once it has caught up, QUERY reads the current leader */
#include "actors/gateway/api/locks/api_locks.h"
#include "actors/gateway/api/locks/lock_keys.h"
#include "messages/field_numbers.h"

typedef enum { QUERY, VACANT, FOLLOW, SLOW } observer_state_t;

typedef struct {
    composite_t composite; /* must be first, for casts */
    observer_state_t state;
    bytes_t *prefix;
    int64_t position;      /* the revision to query; 0 = the newest */
    int64_t sent_revision; /* mod_revision of the last value sent */
    bool must_retry;       /* query again after a pause */
} election_observer_t;

static void deinit(composite_t *composite)
{
    election_observer_t *self = (election_observer_t *)composite;
    bytes_unref(&self->prefix);
}

static void query(election_observer_t *self)
{
    composite_cancel_step(&self->composite);
    self->state = QUERY;
    lock_keys_read_first(&self->composite, bytes_slice(self->prefix), self->position);
}

static void send_leader(election_observer_t *self, const Mvccpb__KeyValue *leader, int64_t revision)
{
    if (leader->mod_revision == self->sent_revision) {
        return; /* already sent before a compaction or a pause */
    }
    self->sent_revision = leader->mod_revision;
    api_t *api = self->composite.api;
    buf_t out = {0};
    lock_keys_append(&out, PB_LEADER_RESPONSE_KV, leader);
    bytes_t *message = header_wrap(&api->header, revision, api->role.term, buf_slice(&out));
    api_send(api, self->composite.call, &message);
    buf_deinit(&out);
}

/* A slow client skips values, so that they do not pile up in memory. */
static bool must_wait(const election_observer_t *self)
{
    enum { RECENT_BYTES = 1024 }; /* even a fast client has not read the value that was just sent */
    size_t bytes = self->composite.call->unsent_bytes;
    return bytes > LIMIT_STREAM_BYTES ||
           (bytes > RECENT_BYTES &&
            !memory_admits(self->composite.api->cfg.memory, bytes, MEMORY_LIGHT_BYTES));
}

static void wait_for_client(election_observer_t *self)
{
    composite_cancel_step(&self->composite);
    self->state = SLOW;
    self->position = 0;
}

static void follow(election_observer_t *self, slice_t key, int64_t after_revision)
{
    composite_cancel_step(&self->composite);
    self->state = FOLLOW;
    composite_open(&self->composite, METHOD_WATCH);
    lock_keys_watch(&self->composite, key, slice(NULL, 0), after_revision + 1, false);
}

static void wait_for_leader(election_observer_t *self, int64_t after_revision)
{
    self->state = VACANT;
    composite_open(&self->composite, METHOD_WATCH);
    bytes_t *end = lock_keys_end(bytes_slice(self->prefix));
    lock_keys_watch(&self->composite, bytes_slice(self->prefix), bytes_slice(end),
                    after_revision + 1, false);
    bytes_unref(&end);
}

static void on_query(election_observer_t *self)
{
    Etcdserverpb__RangeResponse *keys =
        composite_next(&self->composite, &etcdserverpb__range_response__descriptor);
    int64_t revision = self->position ? self->position : keys->header->revision;
    if (keys->n_kvs == 0) {
        wait_for_leader(self, revision);
    } else {
        send_leader(self, keys->kvs[0], keys->header->revision);
        follow(self, lock_keys_slice(keys->kvs[0]->key), revision);
    }
    etcdserverpb__range_response__free_unpacked(keys, NULL);
}

/* Returns false if the watch was cancelled, so that its remaining events must be ignored. */
static bool on_event(election_observer_t *self, const Mvccpb__Event *event, int64_t revision)
{
    bool is_put = event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    if (self->state == FOLLOW && is_put) {
        send_leader(self, event->kv, revision);
        return true;
    }
    if (self->state == FOLLOW) {
        self->position = event->kv->mod_revision;
        query(self);
        return false;
    }
    if (is_put) { /* the first key of a vacant election is the leader */
        send_leader(self, event->kv, event->kv->mod_revision);
        follow(self, lock_keys_slice(event->kv->key), event->kv->mod_revision);
    }
    return !is_put;
}

static bool on_watch(election_observer_t *self, const Etcdserverpb__WatchResponse *response)
{
    if (response->canceled && !response->compact_revision) {
        composite_fail(&self->composite, composite_watch_error(response));
        return false;
    }
    if (response->canceled) {
        self->position = 0;
        query(self);
        return false;
    }
    for (size_t i = 0; i < response->n_events; i++) {
        if (!on_event(self, response->events[i], response->header->revision)) {
            return false;
        }
    }
    return true;
}

static void read_watch(election_observer_t *self)
{
    bool is_watching = true;
    Etcdserverpb__WatchResponse *response = NULL;
    while (is_watching && (response = composite_next(&self->composite,
                                                     &etcdserverpb__watch_response__descriptor))) {
        is_watching = on_watch(self, response);
        etcdserverpb__watch_response__free_unpacked(response, NULL);
    }
}

static void on_failure(election_observer_t *self)
{
    composite_t *step = &self->composite;
    if (step->code == api_error_code(API_COMPACTED) && self->position) {
        self->position = 0;
        query(self);
    } else if (composite_is_retryable(step)) {
        self->must_retry = true;
        composite_pause(step);
    } else {
        composite_fail(step, step->text);
    }
}

static void resume(api_t *api, composite_t *composite)
{
    (void)api;
    election_observer_t *self = (election_observer_t *)composite;
    bool is_running = composite->step.id != 0;
    if (!composite->call) {
        composite_free(&composite);
    } else if (self->must_retry || (self->state == SLOW && composite->call->unsent_bytes == 0)) {
        self->must_retry = false;
        query(self);
    } else if (self->state == SLOW || (self->state == QUERY && is_running)) {
        return;
    } else if (!is_running && (self->state != QUERY || composite->code != GRPC_OK)) {
        on_failure(self);
    } else if (self->state == QUERY) {
        on_query(self);
    } else {
        read_watch(self);
    }
    if (composite && composite->call && self->state != SLOW && must_wait(self)) {
        wait_for_client(self);
    }
}

void api_on_observe(api_t *self, call_t *call, request_t *request)
{
    election_observer_t *observer = composite_new(self, call, sizeof *observer);
    if (observer) {
        observer->composite.resume = resume;
        observer->composite.deinit = deinit;
        observer->prefix = lock_keys_prefix(request->lock.name);
        query(observer);
    }
}
