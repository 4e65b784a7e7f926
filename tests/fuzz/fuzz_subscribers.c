/* The publish socket without libzmq, from arbitrary bytes of several connections, between publications, sockets that
 * take some of what there is, and time. What a connection is sent is a greeting and whole frames of ours; nothing is
 * announced that is not there. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>

#include "actors/gateway/zmq/subscribers.h"
#include "net/zmtp/zmtp.h"
#include "tests/fuzz/input.h"
#include "tests/support/zmtp_peer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { PEERS = 4, FRAME_MAX = 4096 };

typedef struct {
    zmtp_client_t *client;
    buf_t got;
    bool has_greeted;
} peer_t;

typedef struct {
    subscribers_t *core;
    zmtp_server_t *server; /* its connections */
    metrics_t metrics;
    peer_t peers[PEERS];
    slice_t input;
    uint64_t now_us;
} world_t;

static void on_subscription(void *context, slice_t message)
{
    (void)context;
    assert(message.len >= 1 && message.data[0] <= 1);
    assert(message.len <= LIMIT_NATIVE_SUBSCRIPTION_MESSAGE_BYTES + 1);
}

static void check_sent(peer_t *peer)
{
    uint8_t minor = 0;
    zmtp_frame_t frame;
    slice_t rest = buf_slice(&peer->got);
    if (!peer->has_greeted && zmtp_read_greeting(rest, &minor) == 0) {
        peer->has_greeted = true;
        rest = slice(rest.data + ZMTP_GREETING_BYTES, rest.len - ZMTP_GREETING_BYTES);
    }
    int rc = peer->has_greeted ? 0 : ZMTP_PARTIAL;
    while (rc == 0) {
        rc = zmtp_read_frame(rest, FRAME_MAX, &frame);
        rest = rc == 0 ? slice(rest.data + frame.size, rest.len - frame.size) : rest;
    }
    assert(rc == ZMTP_PARTIAL);
    if (rest.len > 0) {
        memmove(peer->got.data, rest.data, rest.len);
    }
    peer->got.len = rest.len;
}

static void hang_up(world_t *world, peer_t *peer)
{
    if (peer->client) {
        zmtp_server_remove(world->server, &peer->client);
        buf_deinit(&peer->got);
        *peer = (peer_t){0};
    }
}

static void dial(world_t *world, peer_t *peer, bool says_hello)
{
    hang_up(world, peer);
    peer->client = zmtp_server_add(world->server, peer, world->now_us);
    if (says_hello) {
        buf_t hello = {0};
        buf_append(&hello, zmtp_greeting().data, ZMTP_GREETING_BYTES);
        zmtp_write_ready(&hello, "SUB");
        zmtp_state_t state =
            zmtp_server_input(world->server, peer->client, buf_slice(&hello), world->now_us);
        assert(state == ZMTP_OK);
        buf_deinit(&hello);
    }
}

static void input(world_t *world, peer_t *peer, slice_t in)
{
    if (peer->client &&
        zmtp_server_input(world->server, peer->client, in, world->now_us) != ZMTP_OK) {
        hang_up(world, peer);
    }
}

static void subscribe(world_t *world, peer_t *peer, const char *command)
{
    buf_t out = {0};
    zmtp_write_command(&out, command, input_bytes(&world->input, 3));
    input(world, peer, buf_slice(&out));
    buf_deinit(&out);
}

static void publish(world_t *world)
{
    slice_t frames[2];
    frames[0] = input_bytes(&world->input, 4);
    frames[1] = input_bytes(&world->input, 60);
    subscribers_publish(world->core, frames, 2);
}

static void send(world_t *world)
{
    size_t capacity = input_byte(&world->input);
    zmtp_client_t *next = zmtp_server_next(world->server);
    assert((next != NULL) >= zmtp_server_pending(world->server));
    if (!next) {
        return;
    }
    peer_t *peer = next->connection;
    assert(peer->client == next);
    slice_t parts[ZMTP_PARTS_MAX];
    if (!next->is_closing && zmtp_server_output(world->server, next, SIZE_MAX, parts) == 0) {
        /* The backlog has forgotten everything that was queued. The server must count that, and not spin. */
        uint64_t dropped = metrics_get(&world->metrics, METRIC_NATIVE_DROPPED);
        zmtp_server_sent(world->server, next, 0, false);
        assert(metrics_get(&world->metrics, METRIC_NATIVE_DROPPED) > dropped && !next->is_dirty);
        return;
    }
    size_t sent = zmtp_peer_take(world->server, next, capacity, &peer->got);
    zmtp_server_sent(world->server, next, sent, sent == capacity);
    check_sent(peer);
}

static void pass_time(world_t *world)
{
    world->now_us += (uint64_t)input_byte(&world->input) * 100000;
    zmtp_client_t *gone = NULL;
    while ((gone = zmtp_server_expire(world->server, world->now_us))) {
        hang_up(world, gone->connection);
    }
    assert(zmtp_server_deadline(world->server) > world->now_us);
}

static void act(world_t *world)
{
    uint8_t what = input_byte(&world->input);
    peer_t *peer = &world->peers[input_byte(&world->input) % PEERS];
    switch (what % 16) {
    case 0: dial(world, peer, true); break;
    case 1:
    case 4: publish(world); break;
    case 2:
    case 5: send(world); break;
    case 3:
    case 11: subscribe(world, peer, "SUBSCRIBE"); break;
    case 6:
        if (peer->client) {
            zmtp_server_writable(world->server, peer->client);
        }
        break;
    case 7: subscribe(world, peer, "CANCEL"); break;
    case 8: subscribe(world, peer, "PING"); break;
    case 9: pass_time(world); break;
    case 10: hang_up(world, peer); break;
    case 12: dial(world, peer, false); break;
    default: input(world, peer, input_bytes(&world->input, 40)); break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static world_t world;
    static const memory_budget_t memory = {.limit = 16384};
    subscribers_cfg_t cfg = {.topics_max = 16,
                             .queue_max = 6,
                             .backlog_max = 10,
                             .memory = &memory,
                             .handshake_us = 5000000};
    subscribers_sink_t sink = {.context = &world, .subscription = on_subscription};
    world = (world_t){.input = slice(data, len), .now_us = 1};
    world.core = subscribers_new(&cfg, &sink, &world.metrics);
    world.server = subscribers_server(world.core);
    while (world.input.len > 0) {
        act(&world);
    }
    for (size_t i = 0; i < PEERS; i++) {
        hang_up(&world, &world.peers[i]);
    }
    subscribers_destroy(&world.core);
    return 0;
}
