/* Large messages in parts: libquoral's session and the gateway's sessions talk over a simulated link, in virtual time.
 * The fake request core echoes each unary request. */
#include "actors/gateway/zmq/fifo.h"
#include "actors/gateway/zmq/sessions.h"
#include "base/prng.h"
#include "client/native/connection/client_session.h"
#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { MS = 1000, SECOND = 1000000, MB = 1000000, MESSAGE_MAX = 12 * MB, LATENCY_US = 5 * MS };

typedef struct {
    uint64_t arrives_us;
    bytes_t *frames[NATIVE_FRAMES_MAX];
    size_t count;
} packet_t;

/* One direction of the link. Like socket buffers, it queues whatever it is given. */
typedef struct {
    fifo_t packets;
    uint64_t busy_until_us;
} wire_t;

typedef struct {
    api_t api;
    metrics_t metrics;
    sessions_t *server;
    client_session_t *client;
    wire_t up, down;
    uint64_t now_us, bytes_per_s;
} rig_t;

typedef struct {
    client_call_t call; /* must be first, because callbacks cast it */
    uint64_t done_us;
    bool is_echo;
} probe_t;

static void on_core_message(void *context, uint64_t call, bytes_t **message_p)
{
    sessions_message(((rig_t *)context)->server, call, message_p);
}

static void on_core_finish(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    sessions_finish(((rig_t *)context)->server, call, code, text);
}

static void transmit(rig_t *rig, wire_t *wire, const slice_t *frames, size_t count)
{
    packet_t *packet = fifo_push(&wire->packets);
    *packet = (packet_t){.count = count};
    wire->busy_until_us = wire->busy_until_us > rig->now_us ? wire->busy_until_us : rig->now_us;
    for (size_t i = 0; i < count; i++) {
        packet->frames[i] = bytes_new(frames[i].data, frames[i].len);
        wire->busy_until_us += frames[i].len * SECOND / rig->bytes_per_s;
    }
    packet->arrives_us = wire->busy_until_us + LATENCY_US;
}

static void drop_packet(wire_t *wire)
{
    packet_t *packet = fifo_front(&wire->packets);
    for (size_t i = 0; i < packet->count; i++) {
        bytes_unref(&packet->frames[i]);
    }
    fifo_pop(&wire->packets);
}

static void deliver(rig_t *rig, wire_t *wire)
{
    const packet_t *packet = NULL;
    while ((packet = fifo_front(&wire->packets)) && packet->arrives_us <= rig->now_us) {
        slice_t frames[NATIVE_FRAMES_MAX];
        for (size_t i = 0; i < NATIVE_FRAMES_MAX; i++) {
            frames[i] = bytes_slice(packet->frames[i]);
        }
        if (wire == &rig->up) {
            sessions_input(rig->server, slice_str("a"), frames, packet->count, rig->now_us);
        } else {
            client_session_message(rig->client, 1, frames, packet->count, rig->now_us);
        }
        drop_packet(wire);
    }
}

static void step(rig_t *rig)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    native_output_t out;
    rig->now_us += MS;
    deliver(rig, &rig->up);
    deliver(rig, &rig->down);
    sessions_tick(rig->server, rig->now_us);
    for (size_t i = 0; i < rig->api.count; i++) {
        const fake_call_t *call = &rig->api.calls[i];
        if (call->info.method == METHOD_LEASE_KEEP_ALIVE && !call->finished) {
            fake_finish(&rig->api, call->id, GRPC_OK, "");
        }
    }
    while (sessions_output(rig->server, &out)) {
        slice_t parts[] = {slice(out.header, sizeof out.header), bytes_slice(out.body)};
        transmit(rig, &rig->down, parts, out.body ? 2 : 1);
        bytes_unref(&out.body);
    }
    client_session_step(rig->client, rig->now_us);
    while (client_session_output(rig->client, rig->now_us, frames, &count)) {
        transmit(rig, &rig->up, frames, count);
    }
    assert_int_equal(client_session_counts(rig->client)->links, 1);
}

static rig_t *new_rig(uint64_t bytes_per_s)
{
    static char *endpoints[] = {"tcp://a:1"};
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->now_us = SECOND;
    rig->bytes_per_s = bytes_per_s;
    rig->api.sink =
        (api_sink_t){.context = rig, .message = on_core_message, .finish = on_core_finish};
    fifo_init(&rig->up.packets, sizeof(packet_t));
    fifo_init(&rig->down.packets, sizeof(packet_t));
    rig->server = sessions_new(&(sessions_cfg_t){.heartbeat_us = SECOND,
                                                 .window_octets = 4 * MB,
                                                 .calls_max = LIMIT_NATIVE_CALLS,
                                                 .clients_max = 1,
                                                 .message_bytes_max = MESSAGE_MAX},
                               &rig->metrics);
    sessions_attach(rig->server, &rig->api);
    sessions_set_ready(rig->server, true, rig->now_us);
    rig->client = client_session_new(&(client_session_cfg_t){
        .endpoints = endpoints, .endpoints_n = 1, .dial_timeout_us = SECOND, .waiting_max = 1000});
    return rig;
}

/* Once the link is quiet, the server must account for nothing but the last unacknowledged responses. */
static void end_rig(rig_t *rig)
{
    for (int i = 0; i < 3000; i++) {
        step(rig);
    }
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_UNACKNOWLEDGED), 0);
    client_session_close(rig->client, rig->now_us);
    client_session_destroy(&rig->client);
    sessions_destroy(&rig->server);
    wire_t *wires[] = {&rig->up, &rig->down};
    for (size_t i = 0; i < 2; i++) {
        while (wires[i]->packets.count) {
            drop_packet(wires[i]);
        }
        fifo_deinit(&wires[i]->packets);
    }
    fake_clear(&rig->api);
    free(rig);
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    probe_t *probe = (probe_t *)call;
    probe->done_us = now_us;
    probe->is_echo = call->code == GRPC_OK && slice_equal(call->answer, buf_slice(&call->body));
    buf_deinit(&call->body);
}

static void begin(rig_t *rig, probe_t *probe, const char *method, size_t bytes, bool yields)
{
    *probe = (probe_t){
        .call = {
            .method = method, .yields = yields, .deadline_us = UINT64_MAX, .on_done = on_done}};
    uint8_t pattern[251];
    for (size_t i = 0; i < sizeof pattern; i++) {
        pattern[i] = (uint8_t)(i + bytes);
    }
    for (size_t left = bytes; left > 0; left = bytes - probe->call.body.len) {
        buf_append(&probe->call.body, pattern, left < sizeof pattern ? left : sizeof pattern);
    }
    client_session_call(rig->client, &probe->call, rig->now_us);
}

static void put(rig_t *rig, probe_t *probe, size_t bytes)
{
    begin(rig, probe, "etcdserverpb.KV/Put", bytes, true);
}

/* Returns how long it has waited. */
static uint64_t finish(rig_t *rig, const probe_t *probe)
{
    uint64_t begin_us = rig->now_us;
    while (!probe->done_us) {
        step(rig);
        assert_true(rig->now_us < begin_us + 120ull * SECOND);
    }
    return rig->now_us - begin_us;
}

static void renew_until_done(rig_t *rig, const probe_t *probe)
{
    while (!probe->done_us) {
        probe_t renewal;
        begin(rig, &renewal, "etcdserverpb.Lease/LeaseKeepAlive", 8, false);
        assert_true(finish(rig, &renewal) < SECOND + SECOND / 4);
        assert_int_equal(renewal.call.code, GRPC_OK);
    }
}

TEST(leases_are_renewed_while_a_large_call_fills_a_slow_link)
{
    rig_t *rig = new_rig(MB);
    probe_t large;
    put(rig, &large, 10 * MB);
    renew_until_done(rig, &large);
    assert_true(large.is_echo);
    assert_true(large.done_us < 22 * SECOND); /* 10 s each way: pacing wastes no bandwidth */
    end_rig(rig);
}

TEST(lease_renewals_overtake_small_responses_and_a_full_window)
{
    enum { CALLS = 200, BYTES = 60000 };
    static const uint8_t response[BYTES];
    static probe_t probes[CALLS];
    rig_t *rig = new_rig(MB);
    rig->api.hold = true;
    for (size_t i = 0; i < CALLS; i++) {
        put(rig, &probes[i], 1);
    }
    while (rig->api.count < CALLS) {
        step(rig);
    }
    for (size_t i = 0; i < CALLS; i++) {
        fake_message(&rig->api, rig->api.calls[i].id, response, BYTES);
        fake_finish(&rig->api, rig->api.calls[i].id, GRPC_OK, "");
    }
    renew_until_done(rig, &probes[CALLS - 1]);
    end_rig(rig);
}

TEST(other_calls_are_answered_during_a_download_that_exceeds_the_window)
{
    rig_t *rig = new_rig(MB);
    probe_t large, small;
    put(rig, &large, 10 * MB);
    while (rig->api.count == 0) {
        step(rig);
    }
    put(rig, &small, 10);
    assert_true(finish(rig, &small) < SECOND && small.is_echo);
    finish(rig, &large);
    assert_true(large.is_echo);
    end_rig(rig);
}

TEST(cancelling_a_download_frees_the_link)
{
    rig_t *rig = new_rig(MB);
    probe_t large;
    put(rig, &large, 10 * MB);
    while (large.call.parts.len == 0) {
        step(rig);
    }
    client_session_cancel(rig->client, &large.call, rig->now_us);
    end_rig(rig); /* which waits 3 s, and the download would need 10 */
}

enum { WATCHES = 4, WATCH_BYTES = 3 * MB };

static void count_bytes(client_call_t *call, slice_t body, uint64_t now_us)
{
    (void)now_us;
    *(size_t *)call->owner += body.len;
}

/* The watches' queued responses are three times the window, and take 12 s to send. */
static rig_t *new_rig_with_watches(probe_t watches[WATCHES], size_t bytes, size_t *received)
{
    static const uint8_t response[WATCH_BYTES];
    rig_t *rig = new_rig(MB);
    for (size_t i = 0; i < WATCHES; i++) {
        begin(rig, &watches[i], "etcdserverpb.Watch/Watch", 8, false);
        watches[i].call.on_message = count_bytes;
        watches[i].call.owner = received;
    }
    while (rig->api.count < WATCHES) {
        step(rig);
    }
    for (size_t i = 0; i < WATCHES * (WATCH_BYTES / bytes); i++) {
        fake_message(&rig->api, rig->api.calls[i % WATCHES].id, response, bytes);
    }
    return rig;
}

TEST(other_calls_are_answered_while_watches_catch_up)
{
    for (size_t bytes = 10000; bytes <= MB; bytes *= 100) {
        probe_t watches[WATCHES], small;
        size_t received = 0;
        rig_t *rig = new_rig_with_watches(watches, bytes, &received);
        put(rig, &small, 10);
        assert_true(finish(rig, &small) < SECOND && small.is_echo);
        for (size_t i = 0; i < WATCHES; i++) {
            fake_finish(&rig->api, rig->api.calls[i].id, GRPC_UNAVAILABLE, "");
        }
        for (size_t i = 0; i < WATCHES; i++) {
            finish(rig, &watches[i]);
        }
        assert_int_equal(received, WATCHES * WATCH_BYTES);
        end_rig(rig);
    }
}

TEST(a_watch_with_small_responses_gets_its_share_of_the_link)
{
    enum { COUNT = 500, BYTES = 100 };
    static const uint8_t response[BYTES];
    probe_t watches[WATCHES], live;
    size_t others = 0, received = 0;
    rig_t *rig = new_rig_with_watches(watches, MB, &others);
    begin(rig, &live, "etcdserverpb.Watch/Watch", 8, false);
    live.call.on_message = count_bytes;
    live.call.owner = &received;
    while (rig->api.count == WATCHES) {
        step(rig);
    }
    for (size_t i = 0; i < COUNT; i++) {
        fake_message(&rig->api, rig->api.calls[WATCHES].id, response, BYTES);
    }
    for (int i = 0; i < 2000; i++) {
        step(rig);
    }
    assert_int_equal(received, COUNT * BYTES);
    client_session_cancel(rig->client, &live.call, rig->now_us);
    for (size_t i = 0; i < WATCHES; i++) {
        client_session_cancel(rig->client, &watches[i].call, rig->now_us);
    }
    end_rig(rig);
}

TEST(cancelling_watches_frees_the_link)
{
    for (size_t bytes = 10000; bytes <= MB; bytes *= 100) {
        probe_t watches[WATCHES];
        size_t received = 0;
        rig_t *rig = new_rig_with_watches(watches, bytes, &received);
        for (size_t i = 1; i < WATCHES; i++) {
            client_session_cancel(rig->client, &watches[i].call, rig->now_us);
        }
        uint64_t begin_us = rig->now_us;
        while (received < WATCH_BYTES) {
            step(rig);
            assert_true(rig->now_us < begin_us + 4 * SECOND);
        }
        assert_int_equal(rig->api.calls[0].sent_bytes, WATCH_BYTES);
        client_session_cancel(rig->client, &watches[0].call, rig->now_us);
        end_rig(rig);
    }
}

TEST(an_oversized_upload_fails_and_the_session_continues)
{
    rig_t *rig = new_rig(100 * MB);
    probe_t oversized, largest;
    put(rig, &oversized, MESSAGE_MAX + 1);
    put(rig, &largest, MESSAGE_MAX);
    finish(rig, &largest);
    assert_int_equal(oversized.call.code, GRPC_RESOURCE_EXHAUSTED);
    assert_true(largest.is_echo);
    end_rig(rig);
}

TEST(calls_of_any_size_arrive_intact_while_others_are_cancelled)
{
    enum { SEEDS = SCALED(20), CALLS = 30 };
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        prng_t prng = {seed};
        rig_t *rig = new_rig((1 + prng_below(&prng, 20)) * MB);
        probe_t probes[CALLS];
        for (size_t i = 0; i < CALLS; i++) {
            size_t bytes = prng_below(&prng, 6) * NATIVE_PART_BYTES + prng_below(&prng, 3);
            begin(rig, &probes[i], "etcdserverpb.KV/Put", bytes ? bytes - 1 : 0,
                  prng_below(&prng, 4) > 0);
            for (uint64_t steps = prng_below(&prng, 40); steps > 0; steps--) {
                step(rig);
            }
            if (prng_below(&prng, 3) == 0) {
                client_session_cancel(
                    rig->client, &probes[i - prng_below(&prng, i < 4 ? 1 : 4)].call, rig->now_us);
            }
        }
        for (size_t i = 0; i < CALLS; i++) {
            finish(rig, &probes[i]);
            assert_true(probes[i].is_echo || probes[i].call.code == GRPC_CANCELLED);
        }
        end_rig(rig);
    }
}

enum { PRODUCER_WINDOW = 200000 };

/* Plays the request core: produces the call's request again, in parts of irregular size, as far as they are sent. */
static void produce(rig_t *rig, const fake_call_t *call, size_t *produced, prng_t *prng)
{
    slice_t response = bytes_slice(call->last);
    if (call->finished || call->cancelled) {
        return;
    }
    if (*produced == 0) {
        assert_true(sessions_begin_parts(rig->server, call->id, response.len));
    }
    while (*produced < response.len && *produced < call->sent_bytes + PRODUCER_WINDOW) {
        size_t len = 1 + prng_below(prng, 3 * NATIVE_PART_BYTES);
        len = len < response.len - *produced ? len : response.len - *produced;
        bytes_t *part = bytes_new(response.data + *produced, len);
        sessions_part(rig->server, call->id, &part);
        *produced += len;
    }
    if (*produced == response.len) {
        fake_finish(&rig->api, call->id, GRPC_OK, "");
    }
}

TEST(ranges_that_are_produced_in_parts_arrive_intact_and_only_as_fast_as_the_link)
{
    enum { CALLS = 16, BYTES = MB };
    prng_t prng = {1};
    rig_t *rig = new_rig(10 * MB);
    probe_t probes[CALLS];
    size_t produced[CALLS] = {0};
    rig->api.hold = true;
    for (size_t i = 0; i < CALLS; i++) {
        begin(rig, &probes[i], "etcdserverpb.KV/Range", BYTES + i, true);
    }
    for (size_t done = 0; done < CALLS; step(rig)) {
        for (size_t i = 0; i < rig->api.count; i++) {
            produce(rig, &rig->api.calls[i], &produced[i], &prng);
        }
        if (probes[3].call.parts.len > 0) {
            client_session_cancel(rig->client, &probes[3].call, rig->now_us);
        }
        assert_true(metrics_get(&rig->metrics, METRIC_NATIVE_UNACKNOWLEDGED) < 10 * MB);
        assert_true(rig->now_us < 30 * SECOND);
        while (done < CALLS && probes[done].done_us) {
            assert_int_equal(probes[done].is_echo, done != 3);
            done++;
        }
    }
    end_rig(rig);
}

TEST(a_client_over_its_share_is_slowed_and_keeps_its_session_and_leases)
{
    enum { CALLS = 40 };
    rig_t *rig = new_rig(100 * MB);
    probe_t probes[CALLS];
    for (size_t i = 0; i < CALLS; i++) {
        put(rig, &probes[i], MB);
    }
    finish(rig, &probes[10]); /* the pace has grown */
    rig->api.busy_connection = rig->api.calls[0].info.connection;
    for (int i = 0; i < 5000; i++) {
        step(rig);
    }
    assert_in_range(metrics_get(&rig->metrics, METRIC_NATIVE_WAITING), 1, 6);
    probe_t renewal;
    begin(rig, &renewal, "etcdserverpb.Lease/LeaseKeepAlive", 8, false);
    assert_true(finish(rig, &renewal) <= 4 * LATENCY_US);
    sessions_resume(rig->server, rig->api.busy_connection);
    rig->api.busy_connection = 0;
    for (size_t i = 0; i < CALLS; i++) {
        finish(rig, &probes[i]);
        assert_true(probes[i].is_echo);
    }
    end_rig(rig);
}

TEST(a_client_that_keeps_calling_without_reading_loses_its_session)
{
    rig_t *rig = new_rig(MB);
    while (!client_session_member(rig->client)) {
        step(rig);
    }
    uint8_t header[NATIVE_HEADER_BYTES];
    slice_t frames[] = {slice(header, sizeof header), slice_str("no.Such/Method")};
    for (uint64_t id = 1; id <= LIMIT_NATIVE_UNSENT_RESULTS + 1; id++) {
        assert_true(sessions_present(rig->server));
        native_header_write(header, &(native_header_t){.command = NATIVE_CALL, .call = id});
        sessions_input(rig->server, slice_str("a"), frames, 2, rig->now_us);
    }
    assert_false(sessions_present(rig->server));
    client_session_close(rig->client, rig->now_us);
    end_rig(rig);
}
