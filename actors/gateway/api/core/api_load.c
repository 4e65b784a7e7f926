#include "actors/gateway/api/core/api_load.h"

#include <inttypes.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/load_estimates.h"
#include "actors/gateway/api/request_keys.h"
#include "base/text/host_port.h"
#include "base/wire.h"
#include "base/xalloc.h"

enum {
    INTERVAL_US = 1000000,
    ADDRESS_SLOTS = 1024, /* a protocol needs a system call to find an address */
    NEW_CONNECTION_SLOTS = 1024,
    ABANDONED_SLOTS = 64,
    ABANDONED_US = 60 * 1000000 /* after this time, the proposal's result is no longer expected */
};

typedef struct {
    uint64_t connection;
    uint8_t len;
    uint8_t text[LOAD_NAME_BYTES];
} cached_address_t;

/* A connection that has not been charged yet. Its user and keys are only known once it sends a request. */
typedef struct {
    uint64_t connection;
    uint64_t time_us; /* 0 = the slot is free */
} new_connection_t;

/* A proposal whose call has timed out or was cancelled. Such calls are often the most expensive ones. */
typedef struct {
    uint64_t request_id; /* 0 = the slot is free */
    uint64_t since_us;
    load_names_t names;
} abandoned_proposal_t;

struct api_load {
    load_sketch_t sketch;
    uint64_t due_us; /* the end of the interval; DEADLINE_NONE while the gateway is idle */
    call_t *timed;   /* between api_load_start and api_load_stop */
    uint64_t timed_since_us;
    /* The proposal that the applier was working on at the end of the last interval. */
    struct {
        uint64_t request_id, seen_us, counted_us;
    } applying;
    buf_t scratch;
    cached_address_t addresses[ADDRESS_SLOTS];
    new_connection_t new_connections[NEW_CONNECTION_SLOTS];
    abandoned_proposal_t abandoned[ABANDONED_SLOTS];
};

api_load_t *api_load_new(const api_cfg_t *cfg)
{
    if (!cfg->applier) {
        return NULL;
    }
    api_load_t *self = xcalloc(1, sizeof *self);
    load_sketch_init(&self->sketch, cfg->origin);
    self->due_us = DEADLINE_NONE;
    return self;
}

void api_load_destroy(api_load_t **self_p)
{
    api_load_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        load_sketch_deinit(&self->sketch);
        buf_deinit(&self->scratch);
        free(self);
    }
}

load_sketch_t *api_load_sketch(const api_t *self)
{
    return self->load ? &self->load->sketch : NULL;
}

/* ---- the source of a call ---- */

/* Unix sockets have no port. The connection's number then tells clients apart. */
static void cache_address(api_t *self, const call_t *call)
{
    api_load_t *load = self->load;
    uint64_t connection = call->client->connection;
    cached_address_t *cached = &load->addresses[connection % ADDRESS_SLOTS];
    if (call->local || !self->sink.address || cached->connection == connection) {
        return;
    }
    buf_t *text = &load->scratch;
    buf_clear(text);
    self->sink.address(self->sink.context, call->id, text);
    if (text->len && !host_port_parse(buf_slice(text)).has_port) {
        buf_printf(text, "#%" PRIu64, connection);
    }
    if (text->len) {
        cached->connection = connection;
        cached->len = (uint8_t)(text->len < LOAD_NAME_BYTES ? text->len : LOAD_NAME_BYTES);
        memcpy(cached->text, text->data, cached->len);
    }
}

static load_source_t source_of(const api_t *self, const call_t *call)
{
    load_source_t source = {.scope = (load_scope_t)call->load_key.scope,
                            .key = slice(call->load_key.data, call->load_key.len)};
    uint64_t connection = call->client->connection;
    const cached_address_t *cached = &self->load->addresses[connection % ADDRESS_SLOTS];
    if (connection && cached->connection == connection) {
        source.client = slice(cached->text, cached->len);
    } else if (call->caller) {
        source.client = bytes_slice(call->caller->address);
    }
    if (call->client->user) {
        source.user = bytes_slice(call->client->user->name);
    }
    return source;
}

/* Rarely called. Inlining it would make every caller save registers and set up a large frame. */
__attribute__((noinline)) static void keep(api_t *self, const call_t *call, load_measure_t measure,
                                           uint64_t amount)
{
    cache_address(self, call);
    load_source_t source = source_of(self, call);
    load_sketch_keep(&self->load->sketch, measure, amount, &source);
}

/* ---- the gateway's work ---- */

void api_load_add(api_t *self, const call_t *call, load_measure_t measure, uint64_t amount)
{
    api_load_t *load = self->load;
    if (load && call->client && !call->is_own &&
        load_sketch_offer(&load->sketch, measure, amount)) {
        keep(self, call, measure, amount);
    }
}

void api_load_add_events(api_t *self, call_t *call, const bytes_t *key, const bytes_t *range_end,
                         slice_t events)
{
    uint64_t count = 0;
    size_t bytes = events.len;
    for (wire_field_t field; wire_next(&events, &field) == 0;) {
        count++;
    }
    load_key_set(&call->load_key, bytes_slice(key), bytes_slice(range_end));
    api_load_add(self, call, LOAD_WATCH_EVENTS, count);
    api_load_add(self, call, LOAD_TIME_US, load_events_us(count, bytes));
}

void api_load_on_connection(api_t *self, uint64_t connection, bool is_encrypted)
{
    if (self->load) {
        self->load->new_connections[connection % NEW_CONNECTION_SLOTS] =
            (new_connection_t){.connection = connection,
                               .time_us = is_encrypted ? LOAD_HANDSHAKE_US : LOAD_CONNECTION_US};
    }
}

/* A request that needs no credentials, such as a login, leaves the cost to the next one, which names the user. */
static void charge_connection(api_t *self, const call_t *call)
{
    new_connection_t *slot = &self->load->new_connections[call->connection % NEW_CONNECTION_SLOTS];
    if (slot->time_us && slot->connection == call->connection &&
        (!self->rights || call->client->user || call->ops->needs != NEEDS_NOTHING)) {
        api_load_add(self, call, LOAD_TIME_US, slot->time_us);
        slot->time_us = 0;
    }
}

void api_load_on_request(api_t *self, call_t *call, const request_t *request)
{
    api_load_t *load = self->load;
    if (!load || call->is_own) {
        return;
    }
    if (!request) {
        api_load_add(self, call, LOAD_REQUESTS, 1);
        return;
    }
    bool writes = request_keys(call->method, request, &call->load_key);
    if (writes &&
        load_sketch_offer(&load->sketch, LOAD_WRITTEN_BYTES, bytes_len(request->message))) {
        load_key_t main_key = call->load_key;
        request_written_keys(call->method, request, &call->load_key);
        keep(self, call, LOAD_WRITTEN_BYTES, bytes_len(request->message));
        call->load_key = main_key;
    }
    api_load_add(self, call, LOAD_REQUESTS, 1);
    charge_connection(self, call);
    if (call->load_key.scope == LOAD_KEY_PREFIX) {
        cache_address(self, call); /* it may be expensive and outlive its connection */
    }
}

void api_load_resume(api_t *self, call_t *call)
{
    api_load_t *load = self->load;
    if (load) {
        load->timed = call;
        load->timed_since_us = self->clock_us;
    }
}

void api_load_start(api_t *self, call_t *call)
{
    if (self->load) {
        self->clock_us = metrics_clock_us(self->metrics, self->now_us);
        api_load_resume(self, call);
    }
}

void api_load_stop(api_t *self)
{
    api_load_t *load = self->load;
    if (!load || !load->timed) {
        return;
    }
    const call_t *call = load->timed;
    load->timed = NULL;
    /* A get of a single key has just read the clock for its histogram. */
    bool is_current = call->ops->prefetches && !call->state && call->unsent_bytes > 0 &&
                      call->unsent_bytes < LOAD_TIMED_BYTES;
    if (!is_current) {
        self->clock_us = metrics_clock_us(self->metrics, self->now_us);
    }
    api_load_add(self, call, LOAD_TIME_US, self->clock_us - load->timed_since_us);
}

/* ---- the applier's work ---- */

/* The oldest proposal keeps its slot: the others are probably waiting behind it. The protocol may already have
 * forgotten the call, so it is not asked for the address. */
__attribute__((noinline)) static void remember_abandoned(api_t *self, const call_t *call)
{
    abandoned_proposal_t *slot = &self->load->abandoned[call->request_id % ABANDONED_SLOTS];
    if (!slot->request_id || self->now_us >= slot->since_us + ABANDONED_US) {
        load_source_t source = source_of(self, call);
        slot->request_id = call->request_id;
        slot->since_us = self->now_us;
        load_names_set(&slot->names, &source);
    }
}

void api_load_on_release(api_t *self, const call_t *call)
{
    api_load_t *load = self->load;
    if (load && load->timed == call) {
        api_load_stop(self);
    }
    if (load && call->proposal && !call->is_own) {
        remember_abandoned(self, call);
    }
}

static void add_applier_time(api_t *self, const call_t *call, uint64_t request_id, uint64_t time_us)
{
    api_load_t *load = self->load;
    const abandoned_proposal_t *slot = &load->abandoned[request_id % ABANDONED_SLOTS];
    if (call) {
        api_load_add(self, call, LOAD_TIME_US, time_us);
    } else if (slot->request_id == request_id &&
               load_sketch_offer(&load->sketch, LOAD_TIME_US, time_us)) {
        load_source_t source = load_names_get(&slot->names);
        load_sketch_keep(&load->sketch, LOAD_TIME_US, time_us, &source);
    }
}

void api_load_on_result(api_t *self, const call_t *call, const result_t *result)
{
    api_load_t *load = self->load;
    if (!load) {
        return;
    }
    uint64_t counted_us =
        load->applying.request_id == result->req_id ? load->applying.counted_us : 0;
    if (result->work_us > counted_us) {
        add_applier_time(self, call, result->req_id, result->work_us - counted_us);
    }
    abandoned_proposal_t *slot = &load->abandoned[result->req_id % ABANDONED_SLOTS];
    if (!call && slot->request_id == result->req_id) {
        slot->request_id = 0;
    }
}

/* Counts an entry that has occupied the applier for a whole interval, without waiting for its result. Returns whether
 * the applier is working on one of this gateway's proposals. */
static bool observe_applier(api_t *self)
{
    api_load_t *load = self->load;
    uint64_t tag = atomic_load_explicit(&self->cfg.applier->applying, memory_order_relaxed);
    uint64_t request_id = tag - load_request_tag(self->cfg.origin, 0);
    if (request_id == 0 || request_id > self->core->last_request_id) {
        return false;
    }
    if (request_id == load->applying.request_id) {
        uint64_t elapsed_us = self->now_us - load->applying.seen_us;
        add_applier_time(self, id_map_get(&self->core->requests, request_id), request_id,
                         elapsed_us);
        load->applying.counted_us += elapsed_us;
    } else {
        load->applying.request_id = request_id;
        load->applying.counted_us = 0;
    }
    load->applying.seen_us = self->now_us;
    return true;
}

/* ---- reports ---- */

void api_load_end_turn(api_t *self)
{
    api_load_t *load = self->load;
    if (!load || (load->due_us != DEADLINE_NONE && self->now_us < load->due_us)) {
        return;
    }
    bool is_due = load->due_us != DEADLINE_NONE;
    bool is_busy = (is_due && observe_applier(self)) || self->core->requests.count > 0;
    bool has_samples = !load_sketch_is_empty(&load->sketch);
    if (is_due && has_samples && outbox_room(self->out, ACTOR_MAINTENANCE)) {
        buf_t report = {0};
        load_sketch_take(&load->sketch, &report);
        msg_t *msg = msg_new(MSG_LOAD);
        msg->u.load.report = buf_bytes(&report);
        buf_deinit(&report);
        outbox_put(self->out, ACTOR_MAINTENANCE, &msg);
    }
    load->due_us = is_busy || has_samples ? self->now_us + INTERVAL_US : DEADLINE_NONE;
}

uint64_t api_load_deadline(const api_t *self)
{
    return self->load ? self->load->due_us : DEADLINE_NONE;
}
