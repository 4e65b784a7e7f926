/* A service registry. Each instance has its own lease and one key in Quoral's layout (docs/reference/pool_protocol.md).
 * A service has SERVICE_INSTANCES instances. Lease IDs are derived from the instance's number, so that separate runs
 * agree on them; they are as scattered as the IDs that a server chooses. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/bench/load_calls.h"

#define PREFIX          "/services/"
#define EXPIRING_PREFIX PREFIX "expiring-"

enum {
    SERVICE_INSTANCES = 1000,
    NAME_DIGITS = 10,
    KEY_BYTES_MAX = 96,
    PROBE_RATE = 100, /* ordinary puts per second while leases expire */
};

typedef struct {
    const load_options_t *options;
    load_result_t *result;
    load_pool_t pool;
    const char *prefix; /* of the services' keys */
    uint64_t lease_seed;
    uint64_t renewals; /* keepalives sent */
    uint64_t acknowledged;
    uint64_t renewals_max;
    int64_t end_ns; /* no keepalive is sent after this time */
    /* When each instance's grant or last acknowledged keepalive was sent; 0 once it has expired. */
    int64_t *renewed_ns;
    uint64_t expired;
} registry_t;

static uint64_t lease_of(const registry_t *self, uint64_t instance)
{
    uint64_t state = self->lease_seed + instance;
    return load_random(&state) >> 1;
}

static void run_calls(registry_t *self, load_calls_cfg_t cfg)
{
    cfg.pool = &self->pool;
    cfg.connections = self->options->connections;
    cfg.inflight = self->options->inflight;
    cfg.seconds = self->options->seconds;
    cfg.arg = self;
    cfg.result = self->result;
    load_calls_run(&cfg);
}

/* ---- registration ---- */

static void encode_instance(const registry_t *self, uint64_t instance, buf_t *request)
{
    char key[KEY_BYTES_MAX];
    char value[128];
    snprintf(key, sizeof key, "%s%" PRIu64 "/%0*" PRIu64, self->prefix,
             instance / SERVICE_INSTANCES, NAME_DIGITS, instance);
    snprintf(value, sizeof value,
             "{\"address\":\"tcp://10.%u.%u.%u:5555\",\"metadata\":{\"zone\":\"a\"},\"weight\":1,"
             "\"state\":\"ready\"}",
             (uint8_t)(instance >> 16), (uint8_t)(instance >> 8), (uint8_t)instance);
    buf_field_bytes(request, PB_PUT_REQUEST_KEY, slice(key, strlen(key)));
    buf_field_bytes(request, PB_PUT_REQUEST_VALUE, slice(value, strlen(value)));
    buf_field_u64(request, PB_PUT_REQUEST_LEASE, lease_of(self, instance));
}

static const char *next_registration(void *arg, uint64_t number, unsigned step, slice_t response,
                                     buf_t *request)
{
    registry_t *self = arg;
    uint64_t instance = load_permute(number, self->options->keys);
    if (step == 0) {
        self->renewed_ns[instance] = load_now_ns();
        buf_field_u64(request, PB_LEASE_GRANT_REQUEST_TTL, self->options->ttl_s);
        buf_field_u64(request, PB_LEASE_GRANT_REQUEST_ID, lease_of(self, instance));
        return "/etcdserverpb.Lease/LeaseGrant";
    }
    if (step == 1) {
        if (load_field(response, PB_LEASE_GRANT_RESPONSE_TTL).value != self->options->ttl_s) {
            load_note_error(self->result, "a lease was granted with another TTL");
        }
        encode_instance(self, instance, request);
        return "/etcdserverpb.KV/Put";
    }
    return NULL;
}

static void register_all(registry_t *self)
{
    run_calls(self, (load_calls_cfg_t){.count = self->options->keys,
                                       .rate = self->options->rate,
                                       .next = next_registration});
    if (self->result->requests < self->options->keys) {
        load_note_error(self->result, "not all instances were registered in time");
    }
}

/* ---- listing ---- */

static const char *next_list(void *arg, uint64_t number, unsigned step, slice_t response,
                             buf_t *request)
{
    registry_t *self = arg;
    if (step == 0) {
        char prefix[KEY_BYTES_MAX];
        snprintf(prefix, sizeof prefix, "%s%" PRIu64 "/", self->prefix,
                 load_permute(number, self->options->keys / SERVICE_INSTANCES));
        load_append_prefix(request, prefix);
        return "/etcdserverpb.KV/Range";
    }
    size_t listed = 0;
    for (wire_field_t field; wire_next(&response, &field) == 0;) {
        listed += field.number == PB_RANGE_RESPONSE_KVS;
    }
    if (listed != SERVICE_INSTANCES) {
        load_note_error(self->result, "a service's list has a wrong number of instances");
    }
    return NULL;
}

/* ---- keepalives ---- */

typedef struct {
    uint64_t instance;
    int64_t sent_ns;
} renewal_t;

/* A keepalive stream. Responses arrive in the order of the requests. */
typedef struct {
    registry_t *registry;
    grpc_stream_t *stream; /* NULL once it has ended */
    renewal_t *ring;       /* the keepalives in flight */
    size_t capacity;
    uint64_t sent, answered;
    buf_t request;
} renewer_t;

static void send_keepalives(renewer_t *renewer)
{
    registry_t *self = renewer->registry;
    int64_t now_ns = load_now_ns();
    while (renewer->sent - renewer->answered < renewer->capacity &&
           self->renewals < self->renewals_max && now_ns < self->end_ns) {
        uint64_t instance = load_permute(self->renewals++, self->options->keys);
        renewer->ring[renewer->sent++ % renewer->capacity] = (renewal_t){instance, now_ns};
        buf_clear(&renewer->request);
        buf_field_u64(&renewer->request, PB_LEASE_KEEP_ALIVE_REQUEST_ID, lease_of(self, instance));
        grpc_stream_send(renewer->stream, renewer->request.data, renewer->request.len);
    }
}

static void on_keepalive(void *arg, const uint8_t *message, size_t size)
{
    renewer_t *renewer = arg;
    registry_t *self = renewer->registry;
    slice_t response = slice(message, size);
    renewal_t renewal = renewer->ring[renewer->answered % renewer->capacity];
    if (renewer->answered == renewer->sent ||
        load_field(response, PB_LEASE_KEEP_ALIVE_RESPONSE_ID).value !=
            lease_of(self, renewal.instance) ||
        load_field(response, PB_LEASE_KEEP_ALIVE_RESPONSE_TTL).value != self->options->ttl_s) {
        load_note_error(self->result, "a keepalive did not renew its lease for --ttl seconds");
        return;
    }
    renewer->answered++;
    self->renewed_ns[renewal.instance] = renewal.sent_ns;
    self->acknowledged++;
    self->result->requests++;
    load_histogram_add(&self->result->latency, load_now_ns() - renewal.sent_ns);
    send_keepalives(renewer);
}

static void on_keepalives_done(void *arg, const grpc_status_t *status)
{
    renewer_t *renewer = arg;
    renewer->stream = NULL;
    load_note_error(renewer->registry->result,
                    status->message != NULL ? status->message : "a keepalive stream ended");
}

/* Sends up to `count` keepalives, for one instance after another, on one stream per connection. */
static void renew(registry_t *self, uint64_t count)
{
    const load_options_t *options = self->options;
    load_result_t *result = self->result;
    int64_t begin_ns = load_now_ns();
    self->renewals_max = count;
    self->end_ns = begin_ns + (int64_t)(options->seconds * 1e9);
    renewer_t *renewers = xcalloc(options->connections, sizeof *renewers);
    for (size_t i = 0; i < options->connections; i++) {
        renewer_t *renewer = &renewers[i];
        renewer->registry = self;
        renewer->capacity = options->inflight / options->connections;
        renewer->ring = xcalloc(renewer->capacity, sizeof *renewer->ring);
        renewer->stream =
            grpc_client_start(self->pool.clients[i],
                              &(grpc_stream_cfg_t){.path = "/etcdserverpb.Lease/LeaseKeepAlive",
                                                   .timeout_ms = GRPC_NO_TIMEOUT,
                                                   .on_message = on_keepalive,
                                                   .on_done = on_keepalives_done,
                                                   .arg = renewer});
        send_keepalives(renewer);
    }
    while (result->errors == 0 && self->acknowledged < self->renewals) {
        load_pool_run(&self->pool, 10);
        if (load_now_ns() > self->end_ns + LOAD_GRACE_S * LOAD_SECOND_NS) {
            load_note_error(result, "keepalives got no response");
        }
    }
    result->seconds = (double)(load_now_ns() - begin_ns) / 1e9;
    for (size_t i = 0; i < options->connections; i++) {
        if (renewers[i].stream != NULL) {
            grpc_stream_cancel(renewers[i].stream);
        }
        free(renewers[i].ring);
        buf_deinit(&renewers[i].request);
    }
    free(renewers);
}

/* ---- expiry ---- */

/* The server starts the TTL after the keepalive was sent, so this lateness is an upper bound, and a negative one proves
 * that the lease expired early. */
static void on_expiry(void *arg, slice_t event)
{
    enum { EVENT_DELETE = 1 };
    registry_t *self = arg;
    if (load_field(event, PB_EVENT_TYPE).value != EVENT_DELETE) {
        return; /* a follower may still be applying the last registrations */
    }
    slice_t key = load_field(load_field(event, PB_EVENT_KV).data, PB_KEY_VALUE_KEY).data;
    uint64_t instance = load_key_number(key, NAME_DIGITS);
    if (instance >= self->options->keys || self->renewed_ns[instance] == 0) {
        load_note_error(self->result, "an unknown key was deleted, or a key was deleted twice");
        return;
    }
    int64_t late_ns =
        load_now_ns() - self->renewed_ns[instance] - (int64_t)self->options->ttl_s * LOAD_SECOND_NS;
    if (late_ns < 0) {
        load_note_error(self->result, "a lease expired early");
    } else if (self->acknowledged < self->options->keys) {
        load_note_error(self->result, "--ttl is too short to register and renew all leases");
    }
    self->renewed_ns[instance] = 0;
    self->expired++;
    load_histogram_add(&self->result->event_latency, late_ns);
}

static const char *next_probe(void *arg, uint64_t number, unsigned step, slice_t response,
                              buf_t *request)
{
    (void)arg;
    (void)response;
    char key[LOAD_KEY_BYTES + 1];
    load_key(key, number);
    buf_field_bytes(request, PB_PUT_REQUEST_KEY, slice(key, LOAD_KEY_BYTES));
    return step == 0 ? "/etcdserverpb.KV/Put" : NULL;
}

/* Measures ordinary puts from the first deadline until the last expiry. */
static void await_expiries(registry_t *self, int64_t first_deadline_ns)
{
    const load_options_t *options = self->options;
    *self->result = (load_result_t){0};
    while (self->result->errors == 0 && load_now_ns() < first_deadline_ns) {
        load_pool_run(&self->pool, 1);
    }
    load_calls_t *probes = load_calls_new(&(load_calls_cfg_t){.pool = &self->pool,
                                                              .connections = options->connections,
                                                              .inflight = PROBE_RATE,
                                                              .count = UINT64_MAX,
                                                              .seconds = options->seconds,
                                                              .rate = PROBE_RATE,
                                                              .next = next_probe,
                                                              .result = self->result});
    while (load_calls_turn(probes, UINT64_MAX)) {
        if (self->expired == options->keys) {
            load_calls_stop(probes);
        }
    }
    load_calls_destroy(&probes);
    if (self->expired < options->keys) {
        load_note_error(self->result, "not all leases expired in time");
    }
}

/* Registers instances, renews all their leases in one burst so that the deadlines are close together, and waits. */
static void expire_all(registry_t *self)
{
    load_result_t *result = self->result;
    load_watch_t watch = {.on_event = on_expiry, .arg = self, .result = result};
    self->prefix = EXPIRING_PREFIX;
    self->lease_seed = ~self->lease_seed / 2;
    register_all(self);
    if (result->errors == 0) {
        load_watch_start(&watch, &self->pool, self->options->connections, self->prefix, 0);
    }
    int64_t begin_ns = load_now_ns();
    if (result->errors == 0) {
        result->requests = 0;
        renew(self, self->options->keys);
    }
    if (result->errors == 0) {
        await_expiries(self, begin_ns + (int64_t)self->options->ttl_s * LOAD_SECOND_NS);
    }
}

void load_run_registry(const load_options_t *options, load_result_t *result)
{
    if (options->mode == LOAD_DISCOVER && options->keys < SERVICE_INSTANCES) {
        load_die("--keys must be at least %d, the size of a service", SERVICE_INSTANCES);
    }
    if (options->mode == LOAD_KEEPALIVE && options->rate > 0) {
        load_die("--mode keepalive does not support --rate");
    }
    registry_t self = {.options = options,
                       .result = result,
                       .prefix = PREFIX "service-",
                       .lease_seed = options->seed << 32,
                       .renewed_ns = xcalloc(options->keys, sizeof *self.renewed_ns)};
    load_pool_init(&self.pool, options, options->endpoint,
                   options->connections + (options->mode == LOAD_EXPIRE));
    switch (options->mode) {
    case LOAD_REGISTER: register_all(&self); break;
    case LOAD_KEEPALIVE: renew(&self, options->requests); break;
    case LOAD_DISCOVER:
        run_calls(&self, (load_calls_cfg_t){
                             .count = options->requests, .rate = options->rate, .next = next_list});
        break;
    default: expire_all(&self); break;
    }
    load_pool_deinit(&self.pool);
    free(self.renewed_ns);
}
