/* Fuzzes the server's own ROUTER implementation with arbitrary bytes on several connections, interleaved with
 * responses, partial socket writes and timeouts. Each connection must receive a greeting followed by complete, valid
 * frames, and responses must arrive unchanged. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>

#include "actors/gateway/zmq/router.h"
#include "messages/zmq/native_frame.h"
#include "tests/fuzz/input.h"
#include "tests/support/zmtp_peer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { PEERS = 4, FRAME_MAX = 200, BODY_MAX = 8000 };

typedef struct {
    zmtp_client_t *client;
    buf_t got;
    bool has_greeted;
} peer_t;

typedef struct {
    router_t *core;
    zmtp_server_t *server;
    peer_t peers[PEERS];
    uint8_t route[255];
    size_t route_len; /* of the most recent sender's routing id */
    slice_t input;
    uint64_t now_us;
} world_t;

static void on_message(void *context, const zmtp_client_t *client, slice_t route,
                       const slice_t *frames, size_t count)
{
    world_t *world = context;
    const peer_t *peer = client->connection;
    assert(peer->client == client && count > 0 && route.len > 0 && route.len <= 255);
    for (size_t i = 0; i < count && i < NATIVE_FRAMES_MAX; i++) {
        assert(frames[i].len <= FRAME_MAX);
    }
    memcpy(world->route, route.data, route.len);
    world->route_len = route.len;
}

static void on_left(void *context, const zmtp_client_t *client, slice_t route)
{
    (void)client;
    const world_t *world = context;
    assert(!router_send(world->core, route, slice_str("nobody"), NULL));
}

static void check_sent(peer_t *peer)
{
    enum { GREETING_2 = 12 };
    uint8_t minor = 0;
    zmtp_frame_t frame;
    slice_t rest = buf_slice(&peer->got);
    bool is_old = !peer->has_greeted && rest.len >= GREETING_2 && rest.data[GREETING_2 - 1] == 6;
    if (is_old || (!peer->has_greeted && zmtp_read_greeting(rest, &minor) == 0)) {
        peer->has_greeted = true;
        rest = slice_skip(rest, is_old ? GREETING_2 : ZMTP_GREETING_BYTES);
    }
    int rc = peer->has_greeted ? 0 : ZMTP_PARTIAL;
    while (rc == 0) {
        rc = zmtp_read_frame(rest, BODY_MAX, &frame);
        if (rc == 0) {
            for (size_t i = 1; i < frame.body.len && !(frame.flags & ZMTP_COMMAND); i++) {
                assert(frame.body.data[i] == frame.body.data[0]);
            }
            rest = slice_skip(rest, frame.size);
        }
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

static void input(world_t *world, peer_t *peer, slice_t in)
{
    if (peer->client &&
        zmtp_server_input(world->server, peer->client, in, world->now_us) != ZMTP_OK) {
        hang_up(world, peer);
    }
}

static void dial(world_t *world, peer_t *peer, bool says_hello)
{
    hang_up(world, peer);
    peer->client = zmtp_server_add(world->server, peer, world->now_us);
    if (says_hello) {
        static const uint8_t named[] = "\4\47\5READY\13Socket-Type\0\0\0\3REQ\10Identity\0\0\0\1";
        uint8_t name = input_byte(&world->input) % 3;
        input(world, peer, zmtp_greeting());
        input(world, peer, slice(named, sizeof named - 1));
        input(world, peer, slice(&name, 1));
        assert(peer->client && peer->client->phase == ZMTP_ACTIVE);
    }
}

static void send_frame(world_t *world, peer_t *peer, uint8_t flags)
{
    buf_t out = {0};
    zmtp_write_frame(&out, flags, input_bytes(&world->input, 20));
    size_t cut = input_byte(&world->input) % (out.len + 1);
    input(world, peer, slice(out.data, cut));
    input(world, peer, slice(out.data + cut, out.len - cut));
    buf_deinit(&out);
}

static void answer(world_t *world)
{
    uint8_t filled[BODY_MAX];
    size_t len = (size_t)input_byte(&world->input) * input_byte(&world->input) % BODY_MAX;
    memset(filled, input_byte(&world->input), len);
    bytes_t *body = input_byte(&world->input) % 4 ? bytes_new(filled, len) : NULL;
    (void)router_send(world->core, slice(world->route, world->route_len), slice_str("aaaa"), body);
    bytes_unref(&body);
}

static void send(world_t *world)
{
    size_t capacity = (size_t)input_byte(&world->input) * input_byte(&world->input);
    zmtp_client_t *next = zmtp_server_next(world->server);
    if (!next) {
        return;
    }
    peer_t *peer = next->connection;
    assert(peer->client == next);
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
    case 2:
    case 3: answer(world); break;
    case 4:
    case 5: send(world); break;
    case 6:
        if (peer->client) {
            zmtp_server_writable(world->server, peer->client);
        }
        break;
    case 7: send_frame(world, peer, ZMTP_COMMAND); break;
    case 8:
    case 9: send_frame(world, peer, ZMTP_MORE); break;
    case 10:
    case 11: send_frame(world, peer, 0); break;
    case 12: pass_time(world); break;
    case 13: hang_up(world, peer); break;
    case 14: dial(world, peer, false); break;
    default: input(world, peer, input_bytes(&world->input, 40)); break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static world_t world;
    router_cfg_t cfg = {.frame_max = FRAME_MAX, .waiting_max = 5000, .handshake_us = 5000000};
    router_sink_t sink = {.context = &world, .message = on_message, .left = on_left};
    world = (world_t){.input = slice(data, len), .now_us = 1};
    world.core = router_new(&cfg, &sink);
    world.server = router_server(world.core);
    while (world.input.len > 0) {
        act(&world);
    }
    for (size_t i = 0; i < PEERS; i++) {
        hang_up(&world, &world.peers[i]);
    }
    router_destroy(&world.core);
    return 0;
}
