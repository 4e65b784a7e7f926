/* Kubernetes node heartbeats. Each one replaces a node's Lease object with the transaction that the API server uses:
 * put if the key's modification revision is the known one, else get. A key that does not exist yet is created.
 *
 * The watchers stand for the API servers' watch caches. Each must receive every heartbeat, in order and with the
 * previous value. Nothing else may write to the cluster meanwhile. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/bench/load_calls.h"

#define PREFIX "/registry/leases/kube-node-lease/"

enum {
    NAME_DIGITS = 10,
    KEY_BYTES = sizeof PREFIX - 1 + NAME_DIGITS,
    PAGE_KEYS = 10000,
    /* Writers wait for a watcher that is this many events behind, so the result is a rate that can be sustained. */
    LAG_MAX = 5000,
};

typedef struct heartbeats heartbeats_t;

typedef struct {
    heartbeats_t *heartbeats;
    load_watch_t watch;
    uint64_t *revisions; /* of each node's last event */
    uint64_t events;
} watcher_t;

struct heartbeats {
    const load_options_t *options;
    load_result_t *result;
    load_pool_t pool;
    /* The revision of each node's last acknowledged write, or 0 if its key does not exist. */
    uint64_t *revisions;
    uint64_t listed_revision; /* of the store before the first heartbeat */
    watcher_t *watchers;
    uint64_t random;
    buf_t operation, inner;
    uint8_t *value;
};

/* Returns the node of a KeyValue, or UINT64_MAX after recording an error. */
static uint64_t node_of(heartbeats_t *self, slice_t kv)
{
    slice_t key = load_field(kv, PB_KEY_VALUE_KEY).data;
    uint64_t node = load_key_number(key, NAME_DIGITS);
    if (key.len != KEY_BYTES || node >= self->options->keys) {
        load_note_error(self->result, "the server has a key that belongs to no node");
        return UINT64_MAX;
    }
    return node;
}

static uint64_t header_revision(slice_t response)
{
    return load_field(load_field(response, PB_TXN_RESPONSE_HEADER).data,
                      PB_RESPONSE_HEADER_REVISION)
        .value;
}

/* ---- the initial list ---- */

static const char *next_page(void *arg, uint64_t number, unsigned step, slice_t response,
                             buf_t *request)
{
    (void)number;
    heartbeats_t *self = arg;
    slice_t last = slice(NULL, 0);
    slice_t rest = response;
    for (wire_field_t field; step > 0 && wire_next(&rest, &field) == 0;) {
        if (field.number != PB_RANGE_RESPONSE_KVS) {
            continue;
        }
        uint64_t node = node_of(self, field.data);
        if (node == UINT64_MAX) {
            return NULL;
        }
        self->revisions[node] = load_field(field.data, PB_KEY_VALUE_MOD_REVISION).value;
        last = load_field(field.data, PB_KEY_VALUE_KEY).data;
    }
    if (step > 0 && !load_field(response, PB_RANGE_RESPONSE_MORE).value) {
        self->listed_revision = header_revision(response);
        return NULL;
    }
    load_append_prefix(request, PREFIX);
    if (step > 0) { /* the last value of a protobuf field wins */
        buf_field_header(request, PB_RANGE_REQUEST_KEY, last.len + 1);
        buf_append(request, last.data, last.len);
        buf_byte(request, 0);
    }
    buf_field_u64(request, PB_RANGE_REQUEST_LIMIT, PAGE_KEYS);
    buf_field_u64(request, PB_RANGE_REQUEST_KEYS_ONLY, 1);
    return "/etcdserverpb.KV/Range";
}

/* ---- writers ---- */

static void append_operation(heartbeats_t *self, buf_t *request, uint32_t branch, uint32_t kind)
{
    buf_clear(&self->operation);
    buf_field_bytes(&self->operation, kind, buf_slice(&self->inner));
    buf_field_bytes(request, branch, buf_slice(&self->operation));
    buf_clear(&self->inner);
}

static void encode_heartbeat(heartbeats_t *self, uint64_t node, buf_t *request)
{
    enum { TARGET_MOD = 2 };
    char name[KEY_BYTES + 16];
    snprintf(name, sizeof name, PREFIX "%0*" PRIu64, NAME_DIGITS, node);
    slice_t key = slice(name, KEY_BYTES);
    buf_t *inner = &self->inner;

    buf_field_u64(inner, PB_COMPARE_TARGET, TARGET_MOD);
    buf_field_bytes(inner, PB_COMPARE_KEY, key);
    buf_varint(inner, PB_COMPARE_MOD_REVISION << 3); /* part of a oneof, so even 0 is written */
    buf_varint(inner, self->revisions[node]);
    buf_field_bytes(request, PB_TXN_REQUEST_COMPARE, buf_slice(inner));
    buf_clear(inner);

    load_fill_random(&self->random, self->value, self->options->value_bytes);
    load_stamp(self->value, load_now_ns());
    buf_field_bytes(inner, PB_PUT_REQUEST_KEY, key);
    buf_field_bytes(inner, PB_PUT_REQUEST_VALUE, slice(self->value, self->options->value_bytes));
    append_operation(self, request, PB_TXN_REQUEST_SUCCESS, PB_REQUEST_OP_REQUEST_PUT);

    buf_field_bytes(inner, PB_RANGE_REQUEST_KEY, key);
    append_operation(self, request, PB_TXN_REQUEST_FAILURE, PB_REQUEST_OP_REQUEST_RANGE);
}

static const char *next_heartbeat(void *arg, uint64_t number, unsigned step, slice_t response,
                                  buf_t *request)
{
    heartbeats_t *self = arg;
    uint64_t node = load_permute(number, self->options->keys);
    if (step == 0) {
        encode_heartbeat(self, node, request);
        return "/etcdserverpb.KV/Txn";
    }
    if (!load_field(response, PB_TXN_RESPONSE_SUCCEEDED).value) {
        load_note_error(self->result, "a heartbeat's comparison failed");
    }
    self->revisions[node] = header_revision(response);
    return NULL;
}

/* ---- watchers ---- */

static void on_event(void *arg, slice_t event)
{
    watcher_t *watcher = arg;
    heartbeats_t *self = watcher->heartbeats;
    slice_t kv = load_field(event, PB_EVENT_KV).data;
    slice_t previous = load_field(event, PB_EVENT_PREV_KV).data;
    uint64_t node = node_of(self, kv);
    if (node == UINT64_MAX) {
        return;
    }
    uint64_t revision = load_field(kv, PB_KEY_VALUE_MOD_REVISION).value;
    slice_t value = load_field(kv, PB_KEY_VALUE_VALUE).data;
    size_t value_bytes = self->options->value_bytes;
    if (revision != self->listed_revision + ++watcher->events || value.len != value_bytes) {
        load_note_error(self->result, "an event is out of order or has a wrong value");
        return;
    }
    if (load_field(previous, PB_KEY_VALUE_MOD_REVISION).value != watcher->revisions[node] ||
        load_field(previous, PB_KEY_VALUE_VALUE).data.len !=
            (watcher->revisions[node] ? value_bytes : 0)) {
        load_note_error(self->result, "an event has a wrong prev_kv");
    }
    watcher->revisions[node] = revision;
    int64_t sent_ns = 0;
    memcpy(&sent_ns, value.data, sizeof sent_ns);
    load_histogram_add(&self->result->event_latency, load_now_ns() - sent_ns);
}

/* Each watcher has its own connection, after those of the writers. */
static void start_watchers(heartbeats_t *self)
{
    const load_options_t *options = self->options;
    for (size_t i = 0; i < options->watchers && self->result->errors == 0; i++) {
        watcher_t *watcher = &self->watchers[i];
        watcher->heartbeats = self;
        watcher->revisions = xmemdup(self->revisions, options->keys * sizeof *self->revisions);
        watcher->watch =
            (load_watch_t){.on_event = on_event, .arg = watcher, .result = self->result};
        load_watch_start(&watcher->watch, &self->pool, options->connections + i, PREFIX,
                         self->listed_revision + 1);
    }
}

/* Returns how many heartbeats have reached their writer and all watchers. */
static uint64_t delivered(const heartbeats_t *self)
{
    uint64_t least = self->result->requests;
    for (size_t i = 0; i < self->options->watchers; i++) {
        least = self->watchers[i].events < least ? self->watchers[i].events : least;
    }
    return least;
}

static void await_events(heartbeats_t *self)
{
    load_result_t *result = self->result;
    int64_t end_ns = load_now_ns() + LOAD_GRACE_S * LOAD_SECOND_NS;
    while (result->errors == 0 && delivered(self) < result->requests) {
        load_pool_run(&self->pool, 10);
        if (load_now_ns() > end_ns) {
            load_note_error(result, "events are missing");
        }
    }
    for (size_t i = 0; result->errors == 0 && i < self->options->watchers; i++) {
        if (memcmp(self->watchers[i].revisions, self->revisions,
                   self->options->keys * sizeof *self->revisions) != 0) {
            load_note_error(result, "a watcher's revisions differ from the acknowledged ones");
        }
    }
}

static void send_heartbeats(heartbeats_t *self, load_calls_cfg_t cfg)
{
    const load_options_t *options = self->options;
    *self->result = (load_result_t){0}; /* the list is not measured */
    start_watchers(self);
    cfg.inflight = options->inflight;
    cfg.count = options->requests;
    cfg.rate = options->rate;
    cfg.next = next_heartbeat;
    load_calls_t *calls = load_calls_new(&cfg);
    /* A node's heartbeat needs the revision of its previous one, so they must not overlap. */
    uint64_t limit = 0;
    do {
        uint64_t by_nodes = load_calls_oldest(calls) + options->keys;
        uint64_t by_watchers = delivered(self) + options->inflight + LAG_MAX;
        limit = by_nodes < by_watchers ? by_nodes : by_watchers;
    } while (load_calls_turn(calls, limit));
    await_events(self);
    load_calls_destroy(&calls);
}

void load_run_heartbeats(const load_options_t *options, load_result_t *result)
{
    heartbeats_t self = {.options = options,
                         .result = result,
                         .revisions = xcalloc(options->keys, sizeof *self.revisions),
                         .watchers = xcalloc(options->watchers, sizeof *self.watchers),
                         .random = options->seed,
                         .value = xmalloc(options->value_bytes)};
    load_pool_init(&self.pool, options, options->endpoint,
                   options->connections + options->watchers);
    load_calls_cfg_t cfg = {.pool = &self.pool,
                            .connections = options->connections,
                            .inflight = 1,
                            .count = 1,
                            .seconds = options->seconds,
                            .next = next_page,
                            .arg = &self,
                            .result = result};
    load_calls_run(&cfg);
    if (result->errors == 0) {
        send_heartbeats(&self, cfg);
    }
    load_pool_deinit(&self.pool);
    for (size_t i = 0; i < options->watchers; i++) {
        free(self.watchers[i].revisions);
    }
    free(self.watchers);
    free(self.revisions);
    free(self.value);
    buf_deinit(&self.operation);
    buf_deinit(&self.inner);
}
