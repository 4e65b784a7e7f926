#include "tests/bench/load_calls.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"

enum { WAIT_MS_MAX = 10 };

typedef struct {
    load_calls_t *calls;
    grpc_client_t *client; /* NULL while the slot is idle */
    uint64_t number;
    unsigned step;
    int64_t begin_ns;
    bool has_response;
    const char *path; /* of the next call; NULL if the operation is complete */
    buf_t request;
} slot_t;

struct load_calls {
    load_calls_cfg_t cfg;
    slot_t *slots;
    slot_t **idle;
    size_t idle_count;
    uint64_t started;
    int64_t begin_ns, end_ns;
};

load_calls_t *load_calls_new(const load_calls_cfg_t *cfg)
{
    load_calls_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->slots = xcalloc(cfg->inflight, sizeof *self->slots);
    self->idle = xcalloc(cfg->inflight, sizeof(slot_t *));
    for (size_t i = 0; i < cfg->inflight; i++) {
        self->slots[i].calls = self;
        self->idle[self->idle_count++] = &self->slots[i];
    }
    self->begin_ns = load_now_ns();
    self->end_ns = self->begin_ns + (int64_t)(cfg->seconds * 1e9);
    return self;
}

void load_calls_destroy(load_calls_t **self_p)
{
    load_calls_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; i < self->cfg.inflight; i++) {
        buf_deinit(&self->slots[i].request);
    }
    free(self->slots);
    free((void *)self->idle);
    free(self);
}

static void prepare_call(slot_t *slot, slice_t response)
{
    const load_calls_cfg_t *cfg = &slot->calls->cfg;
    buf_clear(&slot->request);
    slot->path = cfg->next(cfg->arg, slot->number, slot->step++, response, &slot->request);
}

static void on_response(void *arg, const uint8_t *message, size_t size)
{
    slot_t *slot = arg;
    slot->has_response = true;
    prepare_call(slot, slice(message, size));
}

static void start_call(slot_t *slot);

static void on_call_done(void *arg, const grpc_status_t *status)
{
    slot_t *slot = arg;
    load_calls_t *self = slot->calls;
    load_result_t *result = self->cfg.result;
    if (status->code != GRPC_OK || !slot->has_response) {
        load_note_error(result, status->message != NULL ? status->message : "no response");
    } else if (slot->path != NULL) {
        start_call(slot);
    } else {
        result->requests++;
        load_histogram_add(&result->latency, load_now_ns() - slot->begin_ns);
        slot->client = NULL;
        self->idle[self->idle_count++] = slot;
    }
}

static void start_call(slot_t *slot)
{
    slot->has_response = false;
    grpc_stream_t *stream =
        grpc_client_start(slot->client, &(grpc_stream_cfg_t){.path = slot->path,
                                                             .timeout_ms = GRPC_NO_TIMEOUT,
                                                             .on_message = on_response,
                                                             .on_done = on_call_done,
                                                             .arg = slot});
    grpc_stream_send(stream, slot->request.data, slot->request.len);
    grpc_stream_close_send(stream);
}

/* Returns the milliseconds until the next operation is due. */
static int start_due(load_calls_t *self, uint64_t limit, int64_t now_ns)
{
    const load_calls_cfg_t *cfg = &self->cfg;
    while (self->idle_count > 0 && self->started < limit && self->started < cfg->count) {
        int64_t due_ns = cfg->rate > 0
                             ? self->begin_ns + (int64_t)((double)self->started / cfg->rate * 1e9)
                             : now_ns;
        if (due_ns > now_ns) {
            int64_t wait_ms = (due_ns - now_ns + 999999) / 1000000;
            return wait_ms < WAIT_MS_MAX ? (int)wait_ms : WAIT_MS_MAX;
        }
        slot_t *slot = self->idle[--self->idle_count];
        /* A closed loop keeps each slot on one connection. At a rate, few slots are in use, so operations rotate. */
        uint64_t position = cfg->rate > 0 ? self->started : (uint64_t)(slot - self->slots);
        slot->client = cfg->pool->clients[position % cfg->connections];
        slot->number = self->started++;
        slot->step = 0;
        slot->begin_ns = due_ns;
        prepare_call(slot, slice(NULL, 0));
        start_call(slot);
    }
    return WAIT_MS_MAX;
}

uint64_t load_calls_oldest(const load_calls_t *self)
{
    uint64_t oldest = self->started;
    for (size_t i = 0; i < self->cfg.inflight; i++) {
        const slot_t *slot = &self->slots[i];
        oldest = slot->client != NULL && slot->number < oldest ? slot->number : oldest;
    }
    return oldest;
}

void load_calls_stop(load_calls_t *self)
{
    self->cfg.count = self->started;
}

bool load_calls_turn(load_calls_t *self, uint64_t limit)
{
    load_result_t *result = self->cfg.result;
    int64_t now_ns = load_now_ns();
    result->seconds = (double)(now_ns - self->begin_ns) / 1e9;
    if (now_ns >= self->end_ns) {
        load_calls_stop(self);
    }
    if (now_ns > self->end_ns + LOAD_GRACE_S * LOAD_SECOND_NS) {
        load_note_error(result, "requests got no response");
    }
    if (result->errors > 0 ||
        (self->started == self->cfg.count && self->idle_count == self->cfg.inflight)) {
        return false;
    }
    load_pool_run(self->cfg.pool, start_due(self, limit, now_ns));
    return true;
}

void load_calls_run(const load_calls_cfg_t *cfg)
{
    load_calls_t *self = load_calls_new(cfg);
    while (load_calls_turn(self, UINT64_MAX)) {
    }
    load_calls_destroy(&self);
}

/* ---- keys and fields ---- */

uint64_t load_permute(uint64_t number, uint64_t count)
{
    const uint64_t prime = 2654435761; /* above any --keys, and so coprime to it */
    return number % count * prime % count;
}

uint64_t load_key_number(slice_t key, size_t digits)
{
    if (key.len < digits) {
        return UINT64_MAX;
    }
    uint64_t number = 0;
    for (size_t i = key.len - digits; i < key.len; i++) {
        if (key.data[i] < '0' || key.data[i] > '9') {
            return UINT64_MAX;
        }
        number = number * 10 + (uint64_t)(key.data[i] - '0');
    }
    return number;
}

wire_field_t load_field(slice_t message, uint32_t number)
{
    for (wire_field_t field = {0}; wire_next(&message, &field) == 0; field = (wire_field_t){0}) {
        if (field.number == number) {
            return field;
        }
    }
    return (wire_field_t){0};
}

void load_append_prefix(buf_t *request, const char *prefix)
{
    _Static_assert((int)PB_RANGE_REQUEST_KEY == (int)PB_WATCH_CREATE_REQUEST_KEY &&
                       (int)PB_RANGE_REQUEST_RANGE_END == (int)PB_WATCH_CREATE_REQUEST_RANGE_END,
                   "both requests start with the same fields");
    buf_field_bytes(request, PB_RANGE_REQUEST_KEY, slice(prefix, strlen(prefix)));
    buf_field_bytes(request, PB_RANGE_REQUEST_RANGE_END, slice(prefix, strlen(prefix)));
    request->data[request->len - 1]++;
}

/* ---- watches ---- */

static void on_watch_response(void *arg, const uint8_t *message, size_t size)
{
    load_watch_t *self = arg;
    slice_t rest = slice(message, size);
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if (field.number == PB_WATCH_RESPONSE_EVENTS && field.type == WIRE_LEN) {
            self->on_event(self->arg, field.data);
        } else if (field.number == PB_WATCH_RESPONSE_CREATED) {
            self->is_created = true;
        } else if (field.number == PB_WATCH_RESPONSE_CANCELED) {
            load_note_error(self->result, "the server canceled a watch");
        }
    }
    if (rc != WIRE_END) {
        load_note_error(self->result, "a watch response is malformed");
    }
}

static void on_watch_done(void *arg, const grpc_status_t *status)
{
    load_watch_t *self = arg;
    load_note_error(self->result, status->message != NULL ? status->message : "a watch ended");
}

void load_watch_start(load_watch_t *self, load_pool_t *pool, size_t connection, const char *prefix,
                      uint64_t revision)
{
    buf_t create = {0};
    buf_t request = {0};
    load_append_prefix(&create, prefix);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_START_REVISION, revision);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_PREV_KV, 1);
    buf_field_bytes(&request, PB_WATCH_REQUEST_CREATE_REQUEST, buf_slice(&create));
    grpc_stream_t *stream = grpc_client_start(
        pool->clients[connection], &(grpc_stream_cfg_t){.path = "/etcdserverpb.Watch/Watch",
                                                        .timeout_ms = GRPC_NO_TIMEOUT,
                                                        .on_message = on_watch_response,
                                                        .on_done = on_watch_done,
                                                        .arg = self});
    grpc_stream_send(stream, request.data, request.len);
    buf_deinit(&create);
    buf_deinit(&request);
    int64_t end_ns = load_now_ns() + LOAD_GRACE_S * LOAD_SECOND_NS;
    while (!self->is_created && self->result->errors == 0) {
        load_pool_run(pool, WAIT_MS_MAX);
        if (load_now_ns() > end_ns) {
            load_note_error(self->result, "a watch was not created");
        }
    }
}
