#include "client/native/watches/client_watch.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/cache/client_pages.h"
#include "client/native/leases/client_denial.h"
#include "messages/field_numbers.h"

enum {
    RESUME_DIVISOR = 4, /* a full queue resumes at this fraction of its limit */
    CHANGE_BYTES = 256, /* counted for each change, in addition to its key and values */
    RETRY_FIRST_US = 50000,
    RETRY_MAX_US = 1000000,
    FAILOVER_PAUSE_US = 3000000,
};

typedef struct queued {
    STAILQ_ENTRY(queued) link;
    size_t size;
    quoral_change_t change;
    uint8_t bytes[]; /* its keys and values */
} queued_t;

typedef enum { CALL_NONE, CALL_RANGE, CALL_WATCH, CALL_EVENTS } call_kind_t;

struct client_watch {
    client_session_t *session;
    buf_t subscription;
    bool previous;
    STAILQ_HEAD(, queued) queue;
    queued_t *taken; /* the application may still be reading it */
    size_t count, size, bytes_max;
    int64_t next;      /* the first revision that is not complete; 0 until "now" is known */
    uint64_t received; /* changes of `next` that have been queued */
    uint64_t fetched;  /* those of them that Events has returned */
    uint32_t sub;      /* the position of the last of those */
    int64_t confirmed; /* the highest revision that is known to exist */
    uint64_t history_changes, generation;
    uint64_t first_write; /* the lowest number that a later call of the application can have */
    uint64_t served_by;   /* the member that last sent a change */
    client_call_t call;
    call_kind_t kind;
    client_pages_t pages;
    bool is_verified; /* the Range of this session has succeeded */
    bool is_watching; /* the member has created the current call's watcher */
    bool is_started, is_full, should_fetch;
    uint64_t due_us;   /* when to retry, or to request progress */
    unsigned failures; /* consecutive */
    uint64_t leave_us; /* a failure after this time causes a failover */
    client_denial_t denial;
    grpc_code_t code;
    char text[CLIENT_REFUSAL_BYTES];
};

/* ---- the queue ---- */

int64_t client_watch_revision(const client_watch_t *self)
{
    int64_t next = self->count ? STAILQ_FIRST(&self->queue)->change.revision : self->next;
    return next > 0 ? next - 1 : 0;
}

/* The newest change of an incomplete revision is withheld, so that the watch's revision advances with the last one. */
bool client_watch_has_change(const client_watch_t *self)
{
    return self->count > (self->received > 0 ? 1u : 0u);
}

size_t client_watch_size(const client_watch_t *self)
{
    return self->size;
}

bool client_watch_may_resume(const client_watch_t *self)
{
    return self->is_full &&
           (self->size <= self->bytes_max / RESUME_DIVISOR || !client_watch_has_change(self));
}

static queued_t *pop(client_watch_t *self)
{
    queued_t *item = STAILQ_FIRST(&self->queue);
    STAILQ_REMOVE_HEAD(&self->queue, link);
    self->count--;
    self->size -= item->size;
    return item;
}

bool client_watch_take(client_watch_t *self, quoral_change_t *change)
{
    free(self->taken);
    self->taken = client_watch_has_change(self) ? pop(self) : NULL;
    if (self->taken) {
        *change = self->taken->change;
    }
    return self->taken != NULL;
}

/* Drops the queued changes. client_watch_revision keeps its value. */
static void discard(client_watch_t *self)
{
    self->next = self->count ? STAILQ_FIRST(&self->queue)->change.revision : self->next;
    self->received = 0;
    while (self->count) {
        free(pop(self));
    }
}

/* Records that all changes up to and including `revision` have arrived. */
static void complete(client_watch_t *self, int64_t revision)
{
    self->confirmed = revision > self->confirmed ? revision : self->confirmed;
    if (revision >= self->next && revision < INT64_MAX) {
        self->next = revision + 1;
        self->received = 0;
        self->fetched = 0;
    }
}

static quoral_bytes_t copy_bytes(slice_t bytes, uint8_t **at_p)
{
    quoral_bytes_t copy = {*at_p, bytes.len};
    if (bytes.len) {
        memcpy(*at_p, bytes.data, bytes.len);
    }
    *at_p += bytes.len;
    return copy;
}

static quoral_kv_t copy_kv(const native_kv_t *kv, uint8_t **at_p)
{
    quoral_kv_t copy = {.create_revision = kv->create_revision,
                        .mod_revision = kv->mod_revision,
                        .version = kv->version,
                        .lease = kv->lease};
    copy.key = copy_bytes(kv->key, at_p);
    copy.value = copy_bytes(kv->value, at_p);
    return copy;
}

static void add(client_watch_t *self, const native_change_t *event)
{
    int64_t revision = event->kv.mod_revision;
    if (revision > self->next) {
        complete(self, revision - 1);
    }
    self->confirmed = revision > self->confirmed ? revision : self->confirmed;
    self->received++;
    self->served_by = client_session_member(self->session)->member_id;
    const native_kv_t *previous = event->has_previous ? &event->previous : &(native_kv_t){0};
    size_t len = event->kv.key.len + event->kv.value.len + previous->key.len + previous->value.len;
    queued_t *item = xmalloc(sizeof *item + len);
    uint8_t *at = item->bytes;
    item->size = CHANGE_BYTES + len;
    item->change = (quoral_change_t){
        .deleted = event->is_delete, .has_previous = event->has_previous, .revision = revision};
    item->change.kv = copy_kv(&event->kv, &at);
    item->change.previous = copy_kv(previous, &at);
    STAILQ_INSERT_TAIL(&self->queue, item, link);
    self->count++;
    self->size += item->size;
}

/* ---- outcomes ---- */

/* Cancels the call, whose outcome is then ignored. */
static void stop(client_watch_t *self, uint64_t now_us)
{
    self->kind = CALL_NONE;
    self->is_watching = false;
    self->due_us = now_us;
    client_session_cancel(self->session, &self->call, now_us);
}

static void end(client_watch_t *self, grpc_code_t code, const char *text, uint64_t now_us)
{
    self->code = code;
    snprintf(self->text, sizeof self->text, "%s", text);
    stop(self, now_us);
}

void client_watch_cancel(client_watch_t *self, uint64_t now_us)
{
    discard(self);
    end(self, GRPC_CANCELLED, "the watch was canceled", now_us);
}

static void lose_history(client_watch_t *self, uint64_t now_us)
{
    discard(self);
    end(self, GRPC_ABORTED,
        "the cluster's history was restored or replaced; read the keys again and start a new watch",
        now_us);
}

static void retry(client_watch_t *self, uint64_t now_us)
{
    stop(self, now_us);
    self->due_us = now_us + backoff_delay(self->failures++, RETRY_FIRST_US, RETRY_MAX_US);
}

/* Fails over if the member keeps failing for longer than an election takes. */
static void on_outage(client_watch_t *self, uint64_t now_us)
{
    if (now_us >= self->leave_us) {
        client_session_leave(self->session, now_us);
    }
    if (now_us >= self->leave_us || self->leave_us == UINT64_MAX) {
        self->leave_us = now_us + FAILOVER_PAUSE_US;
    }
    /* The session has paused already, and no write may slip through between two attempts. */
    if (!self->next) {
        self->due_us = now_us;
    }
}

static void on_failure(client_watch_t *self, const client_call_t *call, uint64_t now_us)
{
    const client_member_t *member = client_session_member(self->session);
    if (call->code == GRPC_OUT_OF_RANGE) {
        char text[CLIENT_REFUSAL_BYTES];
        snprintf(text, sizeof text,
                 "revision %" PRId64
                 " has been compacted; read the keys again and start a new watch",
                 self->next);
        end(self, GRPC_OUT_OF_RANGE, text, now_us);
    } else if (self->denial.final_us) {
        end(self, self->denial.code, self->denial.text, now_us);
    } else if (slice_equal(call->text, slice_str(api_error_text(API_UNHEALTHY))) && member &&
               member->member_id == self->served_by) {
        /* The member has diverged, so what it has sent may not be the cluster's history. */
        lose_history(self, now_us);
    } else {
        retry(self, now_us);
        if (call->code == GRPC_UNAVAILABLE || call->code == GRPC_DEADLINE_EXCEEDED) {
            on_outage(self, now_us);
        }
    }
}

static void on_progress(client_watch_t *self, uint64_t now_us)
{
    self->failures = 0;
    self->leave_us = UINT64_MAX;
    if (self->size >= self->bytes_max && client_watch_has_change(self)) {
        self->is_full = true;
        stop(self, now_us);
    }
}

static void follow_session(client_watch_t *self, uint64_t now_us)
{
    if (self->history_changes != client_session_history_changes(self->session)) {
        self->history_changes = client_session_history_changes(self->session);
        if (self->next && self->code != GRPC_CANCELLED) {
            lose_history(self, now_us);
        }
    }
    if (self->generation != client_session_generation(self->session)) {
        self->generation = client_session_generation(self->session);
        self->is_verified = false;
        self->leave_us = UINT64_MAX;
    }
    /* A session that fails over would wait for a stream, as it does for writes. */
    if ((self->kind == CALL_WATCH || self->kind == CALL_EVENTS) &&
        (!self->is_verified || client_session_is_leaving(self->session))) {
        stop(self, now_us);
    }
}

/* ---- responses ---- */

static void on_revision(client_watch_t *self, slice_t body, uint64_t now_us)
{
    client_pages_t pages = {.kind = CLIENT_PAGES_HEADER};
    client_pages_read(&pages, body, &(client_pages_sink_t){0}, self);
    if (pages.is_malformed || pages.revision <= 0 || pages.revision == INT64_MAX) {
        retry(self, now_us);
    } else if (pages.revision < self->confirmed) {
        lose_history(self, now_us);
    } else {
        self->is_verified = true;
        self->confirmed = pages.revision;
        self->next = self->next ? self->next : pages.revision + 1;
    }
}

_Static_assert((int)PB_WATCH_RESPONSE_HEADER == (int)PB_NATIVE_EVENTS_RESPONSE_HEADER,
               "client_pages reads the header");

/* Handles a WatchResponse. */
static void on_response(client_call_t *call, slice_t body, uint64_t now_us)
{
    client_watch_t *self = call->owner;
    client_pages_t pages = {.kind = CLIENT_PAGES_HEADER};
    client_pages_read(&pages, body, &(client_pages_sink_t){0}, self);
    int64_t revision = pages.revision;
    bool is_created = false, is_canceled = false, is_fragment = false;
    wire_field_t field;
    while (!pages.is_malformed && wire_next(&body, &field) == 0) {
        native_change_t event;
        bool is_set = field.type == WIRE_VARINT && field.value;
        is_created |= is_set && field.number == PB_WATCH_RESPONSE_CREATED;
        is_canceled |= is_set && field.number == PB_WATCH_RESPONSE_CANCELED;
        is_fragment |= is_set && field.number == PB_WATCH_RESPONSE_FRAGMENT;
        if (field.type != WIRE_LEN || field.number != PB_WATCH_RESPONSE_EVENTS) {
            continue;
        }
        pages.is_malformed = native_change_read(field.data, &event) != 0;
        if (!pages.is_malformed) {
            add(self, &event);
            revision = event.kv.mod_revision;
        }
    }
    /* The session repeats a call after a new login, with its old start revision. */
    if (pages.is_malformed || is_canceled || (is_created && self->is_watching)) {
        self->should_fetch = true;
        retry(self, now_us);
    } else if (is_created) {
        self->is_watching = true;
        self->is_started = true;
        self->denial = (client_denial_t){0};
        self->due_us = now_us;
    } else {
        complete(self, is_fragment ? 0 : revision);
        on_progress(self, now_us);
    }
}

/* A Watch gives no positions, so the changes that it has delivered are skipped by their number. */
static void on_fetched(void *owner, native_position_t position, const native_change_t *event)
{
    client_watch_t *self = owner;
    if (position.revision < self->next ||
        (position.revision == self->next && self->fetched && position.sub <= self->sub)) {
        return;
    }
    if (position.revision > self->next || self->fetched == self->received) {
        add(self, event);
    }
    self->fetched++;
    self->sub = position.sub;
}

static void on_page(client_call_t *call, slice_t body, uint64_t now_us)
{
    client_watch_t *self = call->owner;
    size_t count = self->count;
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    client_pages_read(&self->pages, body, &(client_pages_sink_t){.on_event = on_fetched}, self);
    if (self->pages.is_malformed) {
        retry(self, now_us);
        return;
    }
    complete(self, self->pages.complete);
    if (self->count != count) {
        on_progress(self, now_us);
    }
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_watch_t *self = call->owner;
    if (self->kind != CALL_NONE) {
        follow_session(self, now_us);
    }
    call_kind_t kind = self->kind;
    if (kind == CALL_NONE) {
        return;
    }
    stop(self, now_us);
    client_denial_note(&self->denial, call, self->session, now_us);
    if (call->code != GRPC_OK) {
        on_failure(self, call, now_us);
    } else if (kind == CALL_RANGE) {
        on_revision(self, call->answer, now_us);
    } else if (kind == CALL_WATCH) {
        retry(self, now_us);
    } else {
        self->is_started = true;
    }
}

/* ---- requests ---- */

static void write_watch_request(const client_watch_t *self, buf_t *out)
{
    buf_t key = {0}, range_end = {0}, create = {0};
    int rc = native_subscription_interval(buf_slice(&self->subscription), &key, &range_end);
    assert(rc == 0);
    (void)rc;
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_KEY, buf_slice(&key));
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_RANGE_END, buf_slice(&range_end));
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_START_REVISION, (uint64_t)self->next);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_PREV_KV, self->previous);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_FRAGMENT, true);
    buf_field_bytes(out, PB_WATCH_REQUEST_CREATE_REQUEST, buf_slice(&create));
    buf_deinit(&key);
    buf_deinit(&range_end);
    buf_deinit(&create);
}

static void send_call(client_watch_t *self, call_kind_t kind, uint64_t now_us)
{
    client_call_t *call = &self->call;
    buf_clear(&call->body);
    *call = (client_call_t){.body = call->body,
                            .is_repeatable = kind == CALL_RANGE,
                            .needs_leader = kind != CALL_RANGE,
                            .is_for_cache = kind != CALL_RANGE,
                            .deadline_us = now_us + CLIENT_QUESTION_US,
                            .on_done = on_done,
                            .owner = self};
    if (kind == CALL_RANGE) {
        call->method = "etcdserverpb.KV/Range";
        /* The application's later writes wait until "now" is known, so that the watch includes them. */
        call->is_barrier = self->next == 0;
        call->holds_from = self->first_write;
        client_pages_ask_revision(&call->body, buf_slice(&self->subscription));
    } else if (kind == CALL_WATCH) {
        call->method = "etcdserverpb.Watch/Watch";
        call->stays_open = true;
        call->deadline_us = UINT64_MAX;
        call->on_message = on_response;
        write_watch_request(self, &call->body);
    } else {
        native_position_t after = self->fetched
                                      ? (native_position_t){self->next, self->sub}
                                      : (native_position_t){self->next - 1, NATIVE_SUB_MAX};
        /* Events is silent while it searches history, so it could time out on a long one, which is left to a Watch. */
        native_position_t through = {self->received ? self->next : 0, NATIVE_SUB_MAX};
        self->should_fetch = false;
        call->method = "quoral.Native/Events";
        call->moves_deadline = true;
        call->on_message = on_page;
        self->pages = (client_pages_t){.kind = CLIENT_PAGES_EVENTS};
        client_pages_ask_events(&call->body, buf_slice(&self->subscription), after, through, 0);
    }
    self->kind = kind;
    self->due_us = UINT64_MAX;
    client_session_call(self->session, call, now_us);
}

/* ---- life cycle ---- */

client_watch_t *client_watch_new(const client_watch_cfg_t *cfg, client_session_t *session)
{
    client_watch_t *self = xcalloc(1, sizeof *self);
    self->session = session;
    self->previous = cfg->previous;
    self->bytes_max = cfg->bytes_max;
    self->next = cfg->revision;
    self->history_changes = client_session_history_changes(session);
    self->generation = client_session_generation(session);
    self->first_write = client_session_counts(session)->calls;
    self->leave_us = UINT64_MAX;
    STAILQ_INIT(&self->queue);
    native_subscription(&self->subscription, cfg->previous ? NATIVE_PREVIOUS : NATIVE_EVENTS,
                        cfg->key, !cfg->prefix);
    return self;
}

void client_watch_destroy(client_watch_t **self_p, uint64_t now_us)
{
    client_watch_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        client_watch_cancel(self, now_us);
        free(self->taken);
        buf_deinit(&self->call.body);
        buf_deinit(&self->subscription);
        free(self);
    }
}

void client_watch_step(client_watch_t *self, uint64_t now_us)
{
    follow_session(self, now_us);
    if (client_watch_may_resume(self)) {
        self->is_full = false;
    }
    if (now_us < client_watch_deadline(self)) {
        return;
    }
    if (self->is_watching) {
        self->due_us = now_us + client_session_member(self->session)->progress_us;
        client_session_request_progress(self->session, &self->call);
    } else if (!self->is_verified) {
        send_call(self, CALL_RANGE, now_us);
    } else {
        send_call(self, self->received || self->should_fetch ? CALL_EVENTS : CALL_WATCH, now_us);
    }
}

uint64_t client_watch_deadline(const client_watch_t *self)
{
    bool is_leaving = self->is_verified && client_session_is_leaving(self->session);
    return self->code != GRPC_OK || self->is_full || is_leaving ? UINT64_MAX : self->due_us;
}

bool client_watch_is_started(const client_watch_t *self)
{
    return self->is_started;
}

grpc_code_t client_watch_code(const client_watch_t *self)
{
    return self->code;
}

const char *client_watch_text(const client_watch_t *self)
{
    return self->code != GRPC_OK ? self->text : self->denial.text;
}
