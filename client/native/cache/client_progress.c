#include "client/native/cache/client_progress.h"

#include <assert.h>
#include <string.h>

#include "base/wire.h"
#include "client/native/calls/client_calls.h"
#include "messages/field_numbers.h"

/* A poll is retried after this long without a response. */
#define POLL_US 5000000u

/* Without a published mark, before the fallback. The first poll then has an interval to keep the cache fresh. */
enum { OVERDUE_INTERVALS = 2 };

void client_progress_answered(client_progress_t *self, grpc_code_t code, slice_t text)
{
    if (code == GRPC_OK) {
        self->served_by = self->member_id;
    } else if (self->served_by == self->member_id &&
               slice_equal(text, slice_str(api_error_text(API_UNHEALTHY)))) {
        /* The member has diverged or is in conflict, so what it has sent may not be the cluster's history. */
        self->served_by = 0;
        self->notified = 0;
        client_cache_reload(self->cache);
    }
    bool is_denied = code == GRPC_PERMISSION_DENIED || code == GRPC_UNAUTHENTICATED ||
                     code == GRPC_INVALID_ARGUMENT;
    bool is_refused = is_denied || client_call_needs_voter(code, text);
    if (is_refused || code == GRPC_OK) {
        self->denial = is_denied ? code : self->denial;
        self->is_poll_refused = false;
        buf_clear(&self->refusal);
        buf_append(&self->refusal, text.data, is_refused ? text.len : 0);
        const char *explanation = client_call_explanation(text);
        buf_append(&self->refusal, explanation, strlen(explanation));
    }
}

/* Passes a progress notification to the cache. They all come from one member, and never go backwards. */
static void notify(client_progress_t *self, int64_t revision, int64_t last, uint64_t now_us)
{
    if (self->is_fallback && revision >= self->notified) {
        last = last < revision ? last : revision; /* the member may be behind the cache */
        native_mark_t mark = {.cluster_id = self->cluster_id,
                              .revision = revision,
                              .last = {.revision = last, .sub = NATIVE_SUB_MAX}};
        self->notified = revision;
        client_cache_mark(self->cache, now_us, &mark);
    }
}

/* ---- the watch ---- */

static void on_response(client_call_t *call, slice_t body, uint64_t now_us)
{
    client_progress_t *self = call->owner;
    int64_t newest = 0;
    wire_field_t field;
    while (wire_next(&body, &field) == 0) {
        native_change_t change;
        if (field.number == PB_WATCH_RESPONSE_EVENTS &&
            native_change_read(field.data, &change) == 0) {
            newest = change.kv.mod_revision > newest ? change.kv.mod_revision : newest;
        } else if (field.number == PB_WATCH_RESPONSE_CANCELED) {
            self->is_canceled = true; /* the next poll finds out why */
        } else if (field.number == PB_WATCH_RESPONSE_CREATED) {
            self->is_poll_due = true; /* for changes between the last poll and the watch's start */
        }
    }
    if (newest > 0) {
        notify(self, newest, newest, now_us);
    }
}

static void on_watch_done(client_call_t *call, uint64_t now_us)
{
    client_progress_t *self = call->owner;
    (void)now_us;
    self->is_watching = false;
    self->is_canceled = false;
    if (call->code == GRPC_UNAVAILABLE) {
        client_progress_answered(self, call->code, call->text);
    }
}

static void start_watch(client_progress_t *self, client_session_t *session, uint64_t now_us)
{
    buf_t key = {0}, range_end = {0}, create = {0};
    int rc = native_subscription_interval(self->subscription, &key, &range_end);
    assert(rc == 0);
    (void)rc;
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_KEY, buf_slice(&key));
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_RANGE_END, buf_slice(&range_end));
    client_call_t *call = &self->watch;
    buf_clear(&call->body);
    buf_field_bytes(&call->body, PB_WATCH_REQUEST_CREATE_REQUEST, buf_slice(&create));
    buf_deinit(&key);
    buf_deinit(&range_end);
    buf_deinit(&create);
    call->method = "etcdserverpb.Watch/Watch";
    call->needs_leader = true;
    call->deadline_us = UINT64_MAX;
    call->on_message = on_response;
    call->on_done = on_watch_done;
    self->is_watching = true;
    client_session_call(session, call, now_us);
}

/* ---- polling ---- */

static void on_kv(void *owner, const native_kv_t *kv)
{
    (void)owner;
    (void)kv;
}

static void on_event(void *owner, native_position_t position, const native_change_t *change)
{
    client_progress_t *self = owner;
    (void)change;
    self->newest = position.revision;
}

static void on_page(client_call_t *call, slice_t body, uint64_t now_us)
{
    client_progress_t *self = call->owner;
    static const client_pages_sink_t sink = {.on_kv = on_kv, .on_event = on_event};
    call->deadline_us = now_us + POLL_US;
    client_pages_read(&self->pages, body, &sink, self);
}

static void on_poll_done(client_call_t *call, uint64_t now_us)
{
    client_progress_t *self = call->owner;
    self->is_polling = false;
    if (!self->is_fallback) {
        return;
    }
    self->is_failing = call->code != GRPC_OK && call->code != GRPC_OUT_OF_RANGE;
    client_progress_answered(self, call->code, call->text);
    self->is_poll_refused = self->refusal.len > 0;
    if (call->code == GRPC_OK && !self->pages.is_malformed && self->pages.complete > 0) {
        self->cluster_id = self->pages.cluster_id;
        notify(self, self->pages.complete, self->newest, now_us);
    } else if (call->code ==
               GRPC_OUT_OF_RANGE) { /* there were changes, but they have been compacted */
        notify(self, self->from + 1, self->from + 1, now_us);
    }
}

static void start_poll(client_progress_t *self, client_session_t *session, uint64_t now_us)
{
    int64_t shown = client_cache_revision(self->cache);
    self->from = shown > self->notified ? shown : self->notified;
    self->newest = self->from;
    self->pages = (client_pages_t){.kind = CLIENT_PAGES_EVENTS};
    client_call_t *call = &self->poll;
    buf_clear(&call->body);
    client_pages_ask_events(&call->body, self->subscription,
                            (native_position_t){.revision = self->from, .sub = NATIVE_SUB_MAX},
                            (native_position_t){0}, self->cluster_id);
    call->method = "quoral.Native/Events";
    call->needs_leader = true;
    call->deadline_us = now_us + POLL_US;
    call->moves_deadline = true;
    call->on_message = on_page;
    call->on_done = on_poll_done;
    self->is_polling = true;
    client_session_call(session, call, now_us);
}

/* ---- life cycle ---- */

void client_progress_init(client_progress_t *self, client_cache_t *cache, slice_t subscription)
{
    *self = (client_progress_t){.cache = cache, .subscription = subscription, .due_us = UINT64_MAX};
    self->watch.owner = self;
    self->poll.owner = self;
    self->watch.is_for_cache = true;
    self->poll.is_for_cache = true;
}

void client_progress_deinit(client_progress_t *self)
{
    buf_deinit(&self->watch.body);
    buf_deinit(&self->poll.body);
    buf_deinit(&self->refusal);
}

void client_progress_link(client_progress_t *self, const client_member_t *member,
                          client_session_t *session, uint64_t now_us)
{
    self->is_fallback = false;
    self->is_failing = false;
    self->notified = 0;
    self->due_us = UINT64_MAX;
    client_session_cancel(session, &self->watch, now_us);
    client_session_cancel(session, &self->poll, now_us);
    if (member) {
        self->cluster_id = member->cluster_id;
        self->member_id = member->member_id;
        self->interval_us = member->progress_us;
        self->due_us = now_us + OVERDUE_INTERVALS * self->interval_us;
    }
}

void client_progress_fall_back(client_progress_t *self, uint64_t now_us)
{
    if (!self->is_fallback) {
        self->due_us = now_us;
    }
}

void client_progress_mark(client_progress_t *self, const native_mark_t *mark, uint64_t now_us)
{
    if (self->is_poll_refused) {
        client_progress_answered(self, GRPC_OK, slice(NULL, 0));
    }
    self->is_fallback = false;
    self->is_failing = mark->is_leaderless;
    self->notified = 0;
    self->served_by = self->member_id;
    self->due_us = now_us + OVERDUE_INTERVALS * self->interval_us;
    client_cache_mark(self->cache, now_us, mark);
}

void client_progress_step(client_progress_t *self, client_session_t *session, bool may_watch,
                          uint64_t now_us)
{
    if (now_us >= self->due_us) {
        self->due_us = now_us + self->interval_us;
        self->is_fallback = true;
        self->is_watch_due = may_watch && !self->is_watching;
        self->is_poll_due = true;
        if (!self->is_failing) { /* a slow response is no reason to fail over until it times out */
            client_cache_heard(self->cache, now_us);
        }
    }
    if (self->is_watching && (self->is_canceled || !self->is_fallback)) {
        client_session_cancel(session, &self->watch, now_us);
    }
    if (self->is_polling && !self->is_fallback) {
        client_session_cancel(session, &self->poll, now_us);
    }
    if (!self->is_fallback || !client_cache_loaded(self->cache)) {
        return;
    }
    if (self->is_watch_due) {
        self->is_watch_due = false;
        start_watch(self, session, now_us);
    }
    if (self->is_poll_due && !self->is_polling) {
        self->is_poll_due = false;
        start_poll(self, session, now_us);
    }
}
