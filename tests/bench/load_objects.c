/* The requests that Kubernetes API servers send for pods (load_pod.h). Three kinds of clients run at the same time:
 *
 *   writers   create or update the pods in turn, with a transaction that compares the key's mod_revision
 *   watchers  watch all pods with prev_kv, as each API server's cache does
 *   listers   read all pods in pages, at the revision of the first page
 *
 * A pod is not written again until every watcher has seen its last change, and a run ends only when they have seen all
 * changes. The rate of writes therefore includes the delivery of their events. */
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "etcd/rpc.pb-c.h"
#include "messages/field_numbers.h"
#include "tests/bench/load.h"
#include "tests/bench/load_pod.h"

enum {
    PAGE_KEYS = 500,    /* the default of kubectl and client-go */
    COMPARE_EVERY = 61, /* values are compared byte by byte; the others only by size */
    LIST_WRITERS = 8,
    SETUP_TIMEOUT_MS = LOAD_GRACE_S * 1000
};

typedef struct objects objects_t;

typedef struct {
    int64_t mod_revision; /* 0 until the pod is created */
    uint64_t version;
    int64_t written_ns;
    size_t pending; /* the response and the events that its last write still owes */
} pod_state_t;

/* A writer, watcher or lister. Each has at most one call open. */
typedef struct {
    objects_t *run;
    grpc_client_t *client;
    bool is_busy;
    int64_t begin_ns;
    uint64_t pod;     /* writer */
    int64_t revision; /* watcher: of the last event; lister: of its list, or 0 between lists */
    uint64_t listed;  /* lister: pods in the earlier pages */
    buf_t last_key;   /* lister */
} objects_client_t;

struct objects {
    const load_options_t *options;
    load_result_t *result;
    load_pods_t *pods;
    pod_state_t *states;
    int64_t begin_ns, end_ns;
    uint64_t writes, values_seen;
    size_t pending, watches_created, pages_open;
    buf_t key, value;
};

/* The last field with this number, or an empty one. */
static wire_field_t field_of(slice_t message, uint32_t number)
{
    wire_field_t field;
    wire_field_t found = {0};
    while (wire_next(&message, &field) == 0) {
        found = field.number == number ? field : found;
    }
    return found;
}

static int64_t header_revision(slice_t response)
{
    slice_t header = field_of(response, PB_RANGE_RESPONSE_HEADER).data;
    return (int64_t)field_of(header, PB_RESPONSE_HEADER_REVISION).value;
}

static bool expect(objects_t *self, bool is_true, const char *error)
{
    if (!is_true) {
        load_note_error(self->result, error);
    }
    return is_true;
}

typedef struct {
    slice_t key;
    uint64_t number, version;
    int64_t mod_revision;
} stored_pod_t;

/* Parses an mvccpb.KeyValue. Returns false if it is not a pod that the writers could have written. */
static bool take_pod(objects_t *self, slice_t kv, stored_pod_t *pod)
{
    pod->key = field_of(kv, PB_KEY_VALUE_KEY).data;
    pod->number = load_pod_number(pod->key);
    pod->version = field_of(kv, PB_KEY_VALUE_VERSION).value;
    pod->mod_revision = (int64_t)field_of(kv, PB_KEY_VALUE_MOD_REVISION).value;
    if (!expect(self, pod->number < self->options->keys, "a key is not one of the pods")) {
        return false;
    }
    slice_t value = field_of(kv, PB_KEY_VALUE_VALUE).data;
    bool is_right = value.len == load_pod_size(self->pods, pod->number);
    if (is_right && self->values_seen++ % COMPARE_EVERY == 0) {
        load_pod_value(self->pods, pod->number, pod->version, &self->value);
        is_right = slice_equal(value, buf_slice(&self->value));
    }
    return expect(self, is_right, "a pod has the wrong value");
}

static ProtobufCBinaryData binary(slice_t bytes)
{
    return (ProtobufCBinaryData){bytes.len, (uint8_t *)(uintptr_t)bytes.data};
}

static Etcdserverpb__RangeRequest all_pods(void)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = binary(slice_str(LOAD_POD_PREFIX));
    range.range_end = binary(slice_str(LOAD_POD_END));
    return range;
}

static void call(objects_client_t *client, grpc_stream_cfg_t cfg, const ProtobufCMessage *request)
{
    cfg.timeout_ms = GRPC_NO_TIMEOUT;
    cfg.arg = client;
    client->is_busy = true;
    client->begin_ns = load_now_ns();
    grpc_stream_t *stream = grpc_client_start(client->client, &cfg);
    grpc_stream_send_message(stream, request);
    grpc_stream_close_send(stream);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    objects_client_t *client = arg;
    client->is_busy = false;
    expect(client->run, status->code == GRPC_OK, status->message ? status->message : "call failed");
}

/* ---- writers ---- */

static void on_written(void *arg, const uint8_t *message, size_t size)
{
    objects_client_t *writer = arg;
    objects_t *self = writer->run;
    pod_state_t *state = &self->states[writer->pod];
    slice_t response = slice(message, size);
    expect(self, field_of(response, PB_TXN_RESPONSE_SUCCEEDED).value, "a comparison has failed");
    state->mod_revision = header_revision(response);
    state->pending--;
    self->pending--;
    self->result->puts++;
    load_histogram_add(&self->result->put_latency, load_now_ns() - writer->begin_ns);
}

static void write_pod(objects_t *self, objects_client_t *writer)
{
    writer->pod = self->writes++ % self->options->keys;
    pod_state_t *state = &self->states[writer->pod];
    load_pod_key(self->pods, writer->pod, &self->key);
    load_pod_value(self->pods, writer->pod, ++state->version, &self->value);
    state->written_ns = load_now_ns();
    state->pending = 1 + self->options->watchers;
    self->pending += state->pending;

    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = binary(buf_slice(&self->key));
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = state->mod_revision;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = compare.key;
    put.value = binary(buf_slice(&self->value));
    Etcdserverpb__RequestOp success = ETCDSERVERPB__REQUEST_OP__INIT;
    success.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    success.request_put = &put;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    get.key = compare.key;
    Etcdserverpb__RequestOp failure = ETCDSERVERPB__REQUEST_OP__INIT;
    failure.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    failure.request_range = &get;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = txn.n_success = 1;
    txn.n_failure = state->mod_revision ? 1 : 0; /* only an update wants the current pod back */
    txn.compare = (Etcdserverpb__Compare *[]){&compare};
    txn.success = (Etcdserverpb__RequestOp *[]){&success};
    txn.failure = (Etcdserverpb__RequestOp *[]){&failure};
    call(writer,
         (grpc_stream_cfg_t){
             .path = "/etcdserverpb.KV/Txn", .on_message = on_written, .on_done = on_done},
         &txn.base);
}

static bool has_more_writes(const objects_t *self, int64_t now_ns)
{
    const load_options_t *options = self->options;
    if (options->mode == LOAD_PODS_CREATE) {
        return self->writes < options->keys && now_ns < self->end_ns;
    }
    return now_ns < self->end_ns && (options->mode == LOAD_PODS_UPDATE || options->rate > 0);
}

static bool is_write_due(const objects_t *self, int64_t now_ns)
{
    double rate = self->options->rate;
    return has_more_writes(self, now_ns) &&
           self->states[self->writes % self->options->keys].pending == 0 &&
           (rate <= 0 || (double)self->writes <= (double)(now_ns - self->begin_ns) / 1e9 * rate);
}

/* ---- watchers ---- */

static void take_event(objects_client_t *watcher, slice_t event, int64_t now_ns)
{
    objects_t *self = watcher->run;
    stored_pod_t pod;
    stored_pod_t previous;
    if (!take_pod(self, field_of(event, PB_EVENT_KV).data, &pod)) {
        return;
    }
    pod_state_t *state = &self->states[pod.number];
    if (!expect(self,
                pod.mod_revision > watcher->revision && pod.version == state->version &&
                    state->pending > 0,
                "an event is repeated or out of order")) {
        return;
    }
    /* prev_kv is missing if a compaction has overtaken a watcher that lags behind. */
    slice_t prev_kv = field_of(event, PB_EVENT_PREV_KV).data;
    bool may_be_compacted = now_ns - state->written_ns > INT64_C(1000000000);
    if (pod.version > 1 && (prev_kv.len || !may_be_compacted) &&
        take_pod(self, prev_kv, &previous)) {
        expect(self, previous.number == pod.number && previous.version == pod.version - 1,
               "an event has the wrong prev_kv");
    }
    watcher->revision = pod.mod_revision;
    state->pending--;
    self->pending--;
    if (self->options->mode != LOAD_PODS_LIST) {
        load_histogram_add(&self->result->latency, now_ns - state->written_ns);
    }
}

static void on_events(void *arg, const uint8_t *message, size_t size)
{
    objects_client_t *watcher = arg;
    int64_t now_ns = load_now_ns();
    slice_t rest = slice(message, size);
    wire_field_t field;
    while (wire_next(&rest, &field) == 0) {
        if (field.number == PB_WATCH_RESPONSE_EVENTS) {
            take_event(watcher, field.data, now_ns);
        }
        watcher->run->watches_created += field.number == PB_WATCH_RESPONSE_CREATED;
        expect(watcher->run, field.number != PB_WATCH_RESPONSE_CANCELED, "a watch was canceled");
    }
}

static void on_watch_done(void *arg, const grpc_status_t *status)
{
    const objects_client_t *watcher = arg;
    expect(watcher->run, false, status->message ? status->message : "a watch has ended");
}

static void watch(objects_client_t *watcher)
{
    Etcdserverpb__RangeRequest range = all_pods();
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = range.key;
    create.range_end = range.range_end;
    create.start_revision = watcher->revision + 1;
    create.prev_kv = true;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    grpc_stream_t *stream =
        grpc_client_start(watcher->client, &(grpc_stream_cfg_t){.path = "/etcdserverpb.Watch/Watch",
                                                                .timeout_ms = GRPC_NO_TIMEOUT,
                                                                .on_message = on_events,
                                                                .on_done = on_watch_done,
                                                                .arg = watcher});
    grpc_stream_send_message(stream, &request.base);
}

/* ---- listers ---- */

static void restart_list(objects_client_t *lister)
{
    lister->revision = 0;
    lister->listed = 0;
    buf_clear(&lister->last_key);
}

static void on_page(void *arg, const uint8_t *message, size_t size)
{
    objects_client_t *lister = arg;
    objects_t *self = lister->run;
    slice_t page = slice(message, size);
    load_histogram_add(&self->result->latency, load_now_ns() - lister->begin_ns);
    lister->revision = lister->revision ? lister->revision : header_revision(page);
    uint64_t left = self->options->keys - lister->listed;
    uint64_t count = 0;
    slice_t last_key = buf_slice(&lister->last_key);
    wire_field_t field;
    for (slice_t rest = page; wire_next(&rest, &field) == 0;) {
        stored_pod_t pod;
        if (field.number == PB_RANGE_RESPONSE_KVS && take_pod(self, field.data, &pod)) {
            expect(self, slice_compare(pod.key, last_key) > 0, "a list is not in key order");
            expect(self, pod.mod_revision <= lister->revision, "a pod is newer than its list");
            last_key = pod.key;
            count++;
        }
    }
    bool has_more = field_of(page, PB_RANGE_RESPONSE_MORE).value;
    self->result->requests += count;
    if (expect(self,
               count == (left < PAGE_KEYS ? left : PAGE_KEYS) && has_more == (count < left) &&
                   field_of(page, PB_RANGE_RESPONSE_COUNT).value == left,
               "a page has the wrong number of pods") &&
        has_more) {
        lister->listed += count;
        buf_clear(&lister->last_key);
        buf_append(&lister->last_key, last_key.data, last_key.len);
    } else {
        restart_list(lister);
    }
}

/* If a list's revision has been compacted, a Kubernetes client starts again. */
static void on_page_done(void *arg, const grpc_status_t *status)
{
    objects_client_t *lister = arg;
    lister->run->pages_open--;
    if (status->code == GRPC_OUT_OF_RANGE && status->message &&
        strstr(status->message, "compacted")) {
        lister->is_busy = false;
        restart_list(lister);
    } else {
        on_done(lister, status);
    }
}

static void read_page(objects_t *self, objects_client_t *lister)
{
    Etcdserverpb__RangeRequest range = all_pods();
    range.limit = PAGE_KEYS;
    range.revision = lister->revision;
    if (lister->listed) {
        buf_clear(&self->key);
        buf_append(&self->key, lister->last_key.data, lister->last_key.len);
        buf_byte(&self->key, 0);
        range.key = binary(buf_slice(&self->key));
    }
    self->pages_open++;
    call(lister,
         (grpc_stream_cfg_t){
             .path = "/etcdserverpb.KV/Range", .on_message = on_page, .on_done = on_page_done},
         &range.base);
}

/* ---- a run ---- */

/* Learns the revisions and versions of the existing pods. Returns the store's revision. */
static int64_t read_states(objects_t *self, grpc_client_t *client)
{
    Etcdserverpb__RangeRequest range = all_pods();
    range.keys_only = true;
    ProtobufCMessage *message = NULL;
    grpc_status_t status = {0};
    if (grpc_client_call(client, "/etcdserverpb.KV/Range", &range.base,
                         &etcdserverpb__range_response__descriptor, SETUP_TIMEOUT_MS, &message,
                         &status) != 0) {
        load_die("cannot list the pods: %s", status.message);
    }
    const Etcdserverpb__RangeResponse *response = (const void *)message;
    uint64_t expected = self->options->mode == LOAD_PODS_CREATE ? 0 : self->options->keys;
    if (response->n_kvs != expected || !response->header) {
        load_die("the store has %zu pods instead of %zu", response->n_kvs, (size_t)expected);
    }
    for (size_t i = 0; i < response->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = response->kvs[i];
        uint64_t number = load_pod_number(slice(kv->key.data, kv->key.len));
        if (number >= self->options->keys) {
            load_die("the store has a pod that --mode pods-create has not written");
        }
        self->states[number].mod_revision = kv->mod_revision;
        self->states[number].version = (uint64_t)kv->version;
    }
    int64_t revision = response->header->revision;
    protobuf_c_message_free_unpacked(message, NULL);
    return revision;
}

static void run(objects_t *self, load_pool_t *pool, objects_client_t *writers, size_t writers_n,
                size_t listers_n)
{
    objects_client_t *listers = writers + writers_n;
    int64_t now_ns = self->begin_ns = load_now_ns();
    self->end_ns = now_ns + (int64_t)(self->options->seconds * 1e9);
    do {
        for (size_t i = 0; i < writers_n && is_write_due(self, now_ns); i++) {
            if (!writers[i].is_busy) {
                write_pod(self, &writers[i]);
            }
        }
        for (size_t i = 0; i < listers_n && now_ns < self->end_ns; i++) {
            if (!listers[i].is_busy) {
                read_page(self, &listers[i]);
            }
        }
        load_pool_run(pool, self->options->rate > 0 ? 1 : 100);
        now_ns = load_now_ns();
        expect(self, now_ns < self->end_ns + LOAD_GRACE_S * INT64_C(1000000000),
               "responses or events are missing");
    } while (self->result->errors == 0 &&
             (self->pending || self->pages_open || has_more_writes(self, now_ns) ||
              (listers_n && now_ns < self->end_ns)));
    self->result->seconds = (double)(now_ns - self->begin_ns) / 1e9;
}

void load_run_objects(const load_options_t *options, load_result_t *result)
{
    if (options->keys > LOAD_PODS_MAX) {
        load_die("--keys is larger than %d", LOAD_PODS_MAX);
    }
    objects_t self = {.options = options,
                      .result = result,
                      .pods = load_pods_new(options->seed),
                      .states = xcalloc(options->keys, sizeof *self.states)};
    size_t listers_n = options->mode == LOAD_PODS_LIST ? options->inflight : 0;
    size_t writers_n = listers_n ? LIST_WRITERS : options->inflight;
    size_t clients_n = options->watchers + writers_n + listers_n;
    load_pool_t pool;
    load_pool_init(&pool, options, options->endpoint, options->connections);
    int64_t revision = read_states(&self, pool.clients[0]);
    objects_client_t *clients = xcalloc(clients_n, sizeof *clients);
    for (size_t i = 0; i < clients_n; i++) {
        clients[i] = (objects_client_t){.run = &self, .client = pool.clients[i % pool.clients_n]};
        if (i < options->watchers) {
            clients[i].revision = revision;
            watch(&clients[i]);
        }
    }
    int64_t deadline_ns = load_now_ns() + SETUP_TIMEOUT_MS * INT64_C(1000000);
    while (self.watches_created < options->watchers && result->errors == 0) {
        load_pool_run(&pool, 100);
        expect(&self, load_now_ns() < deadline_ns, "a watch was not created in time");
    }
    run(&self, &pool, clients + options->watchers, writers_n, listers_n);
    expect(&self, options->mode != LOAD_PODS_CREATE || result->puts == options->keys,
           "not all pods were created in time");
    result->requests = listers_n ? result->requests : result->puts;
    load_pool_deinit(&pool);
    for (size_t i = 0; i < clients_n; i++) {
        buf_deinit(&clients[i].last_key);
    }
    free(clients);
    free(self.states);
    buf_deinit(&self.key);
    buf_deinit(&self.value);
    load_pods_destroy(&self.pods);
}
