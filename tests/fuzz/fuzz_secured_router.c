/* Fuzzes the server with CURVE after a real handshake: encrypted frames in any pieces, damaged bytes, partial socket
 * writes and changing verdicts. The router echoes each message, and the client must get back what it has sent, and
 * nothing that it has damaged. fuzz_curve_server covers the handshake's own bytes. */
#include <assert.h>
#include <sodium.h>

#include "actors/gateway/zmq/router.h"
#include "tests/fuzz/input.h"
#include "tests/support/secured_peer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { FRAME_MAX = 10000 };

typedef struct {
    router_t *router;
    secured_peer_t peer;
    zmtp_verdict_t verdict;
    buf_t wire;     /* encrypted, and not yet written */
    buf_t expected; /* plain frames */
    bool is_damaged;
    slice_t input;
} world_t;

static void on_message(void *context, const zmtp_client_t *client, slice_t route,
                       const slice_t *frames, size_t count)
{
    const world_t *world = context;
    assert(count == 2 && world->verdict != ZMTP_KEY_REFUSED && !client->is_closing);
    bytes_t *body = bytes_new(frames[1].data, frames[1].len);
    bool is_sent = router_send(world->router, route, frames[0], body);
    assert(is_sent);
    bytes_unref(&body);
}

static void on_left(void *context, const zmtp_client_t *client, slice_t route)
{
    (void)context;
    (void)client;
    (void)route;
}

static zmtp_verdict_t judge(void *context, const zmtp_client_t *client, const char **user)
{
    (void)client;
    *user = "user";
    return ((const world_t *)context)->verdict;
}

static void add_message(world_t *world)
{
    uint8_t body[FRAME_MAX];
    slice_t head = input_bytes(&world->input, 8);
    size_t len = input_byte(&world->input);
    len = len < 240 ? len : (len - 239) * FRAME_MAX / 16;
    memset(body, (int)len, len);
    secured_peer_seal(&world->peer, ZMTP_MORE, head, &world->wire);
    if (input_byte(&world->input) % 4 == 0) {
        secured_peer_seal(&world->peer, ZMTP_COMMAND, slice_str("\4NOOP"), &world->wire);
    }
    secured_peer_seal(&world->peer, 0, slice(body, len), &world->wire);
    zmtp_write_frame(&world->expected, ZMTP_MORE, head);
    zmtp_write_frame(&world->expected, 0, slice(body, len));
}

/* Returns false if the connection must end. */
static bool deliver(world_t *world, size_t len)
{
    buf_t *wire = &world->wire;
    len = len < wire->len ? len : wire->len;
    if (len == 0) {
        return true;
    }
    zmtp_state_t state = secured_peer_write(&world->peer, slice(wire->data, len));
    wire->len -= len;
    memmove(wire->data, wire->data + len, wire->len);
    assert(state == ZMTP_OK || world->is_damaged);
    return state == ZMTP_OK;
}

static void take(world_t *world, size_t capacity)
{
    world->peer.peer->capacity = capacity;
    zmtp_server_writable(world->peer.server, world->peer.peer->client);
    zmtp_peers_run(world->peer.server);
}

static bool act(world_t *world)
{
    uint8_t what = input_byte(&world->input);
    size_t amount = input_byte(&world->input);
    if (what == 0 && world->wire.len > 0) {
        world->wire.data[amount % world->wire.len] ^= input_byte(&world->input);
        world->is_damaged = true;
    } else if (what == 1 && world->verdict != ZMTP_KEY_REFUSED) {
        world->verdict = (zmtp_verdict_t)(amount % 3);
        zmtp_server_review(world->peer.server);
    } else if (what % 4 == 0) {
        add_message(world);
    } else if (what % 4 == 1) {
        take(world, amount * what);
    } else {
        return deliver(world, what % 4 == 2 ? amount : amount * what);
    }
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static curve_server_t keys;
    if (!keys.secret_key[0] && sodium_init() >= 0) {
        curve_server_init(&keys, (uint8_t[CURVE_KEY_BYTES]){8});
    }
    world_t world = {.input = slice(data, len), .verdict = ZMTP_KEY_KNOWN};
    router_cfg_t cfg = {.frame_max = FRAME_MAX, .waiting_max = SIZE_MAX, .handshake_us = 5000000};
    world.router = router_new(
        &cfg, &(router_sink_t){.context = &world, .message = on_message, .left = on_left});
    zmtp_server_t *server = router_server(world.router);
    zmtp_security_t security = {
        .keys = &keys, .judge = judge, .context = &world, .strangers_max = 1};
    zmtp_server_secure(server, &security);
    world.peer = secured_peer_connect(server, 1, "DEALER", 1);
    bool is_open = true;
    while (is_open && world.input.len > 0) {
        is_open = act(&world);
    }
    is_open = is_open && deliver(&world, SIZE_MAX);
    take(&world, SIZE_MAX);
    buf_t got = {0};
    secured_peer_read(&world.peer, &got);
    assert(slice_starts_with(buf_slice(&world.expected), buf_slice(&got)));
    assert(got.len == world.expected.len || !is_open || world.is_damaged ||
           world.verdict == ZMTP_KEY_REFUSED);
    secured_peer_hang_up(&world.peer);
    router_destroy(&world.router);
    buf_deinit(&got);
    buf_deinit(&world.wire);
    buf_deinit(&world.expected);
    return 0;
}
