/* zmtp_server with CURVE, under a router: frames survive any split of their bytes, nothing passes unencrypted, a review
 * closes only the keys that it concerns, and strangers and handshakes stay within their limits. */
#include <sodium.h>
#include <stdlib.h>

#include "actors/gateway/zmq/router.h"
#include "base/xalloc.h"
#include "tests/support/secured_peer.h"
#include "tests/support/test.h"

enum { FRAME_MAX = 200000, HANDSHAKE_US = 5000000, NOW = 1000, KEYS = 8, STRANGERS_MAX = 2 };
enum { STRANGER_BYTES = 1 << 20 };

typedef struct {
    router_t *router;
    zmtp_server_t *server;
    memory_budget_t memory;
    curve_server_t keys;
    struct {
        uint8_t key[CURVE_KEY_BYTES];
        zmtp_verdict_t verdict;
        const char *user;
    } clients[KEYS]; /* by seed */
    buf_t heard;     /* as plain ZMTP */
    buf_t route;     /* of the last sender */
} rig_t;

static void on_message(void *context, const zmtp_client_t *client, slice_t route,
                       const slice_t *frames, size_t count)
{
    rig_t *rig = context;
    assert_non_null(client->user);
    buf_clear(&rig->route);
    buf_append(&rig->route, route.data, route.len);
    for (size_t i = 0; i < count; i++) {
        zmtp_write_frame(&rig->heard, i + 1 < count ? ZMTP_MORE : 0, frames[i]);
    }
}

static void on_left(void *context, const zmtp_client_t *client, slice_t route)
{
    (void)context;
    (void)client;
    (void)route;
}

static zmtp_verdict_t judge(void *context, const zmtp_client_t *client, const char **user)
{
    const rig_t *rig = context;
    size_t i = 0;
    while (memcmp(rig->clients[i].key, client->key, CURVE_KEY_BYTES) != 0) {
        i++;
        assert_true(i < KEYS);
    }
    *user = rig->clients[i].user;
    return rig->clients[i].verdict;
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    assert_true(sodium_init() >= 0);
    rig->memory.limit = (size_t)32 * STRANGER_BYTES;
    router_cfg_t cfg = {.frame_max = FRAME_MAX,
                        .waiting_max = SIZE_MAX,
                        .memory = &rig->memory,
                        .handshake_us = HANDSHAKE_US};
    rig->router =
        router_new(&cfg, &(router_sink_t){.context = rig, .message = on_message, .left = on_left});
    rig->server = router_server(rig->router);
    curve_server_init(&rig->keys, (uint8_t[CURVE_KEY_BYTES]){1, 2, 3});
    zmtp_security_t security = {
        .keys = &rig->keys, .judge = judge, .context = rig, .strangers_max = STRANGERS_MAX};
    zmtp_server_secure(rig->server, &security);
    for (size_t i = 0; i < KEYS; i++) {
        curve_client_t client;
        curve_client_init(&client, rig->keys.public_key, i);
        memcpy(rig->clients[i].key, client.public_key, CURVE_KEY_BYTES);
        rig->clients[i].verdict = ZMTP_KEY_KNOWN;
        rig->clients[i].user = "ada";
    }
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    while (rig->server->count > 0) {
        zmtp_peer_t *peer = TAILQ_FIRST(&rig->server->clock)->connection;
        zmtp_peer_hang_up(rig->server, &peer);
    }
    assert_int_equal(rig->server->stranger_count + rig->server->strangers_charge +
                         rig->server->newcomer_count + rig->server->admitted_bytes,
                     0);
    router_destroy(&rig->router);
    buf_deinit(&rig->heard);
    buf_deinit(&rig->route);
    free(rig);
    return 0;
}

static secured_peer_t connect_as(rig_t *rig, size_t seed, zmtp_verdict_t verdict)
{
    rig->clients[seed].verdict = verdict;
    return secured_peer_connect(rig->server, seed, "DEALER", NOW);
}

static slice_t filler(size_t len)
{
    static uint8_t bytes[FRAME_MAX + 1];
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)(i % 251);
    }
    return slice(bytes, len);
}

static void expect_equal(buf_t *got, buf_t *expected)
{
    assert_true(slice_equal(buf_slice(got), buf_slice(expected)));
    buf_deinit(got);
    buf_deinit(expected);
}

static void expect_no_buffers(const zmtp_client_t *client)
{
    assert_int_equal(client->input.capacity + client->own.capacity + client->wire.capacity, 0);
}

FIXTURE(set_up, tear_down)

/* ---- messages ---- */

static const size_t sizes[] = {0, 1, 222, 223, 255, 256, 3000, 9000, 70000, 80000, FRAME_MAX};
enum { SIZES = sizeof sizes / sizeof *sizes };

TEST(requests_arrive_whole_however_their_bytes_are_split)
{
    rig_t *rig = *state;
    const size_t pieces[] = {1, 37, 4096, 65536, SIZE_MAX};
    for (size_t i = 0; i < sizeof pieces / sizeof *pieces; i++) {
        secured_peer_t peer = connect_as(rig, 0, ZMTP_KEY_KNOWN);
        buf_t wire = {0}, expected = {0}, got = {0};
        for (size_t k = 0; k < SIZES; k++) {
            secured_peer_seal(&peer, ZMTP_MORE, slice_str("head"), &wire);
            secured_peer_seal(&peer, ZMTP_COMMAND, slice("\4PING\0\0x", 8), &wire);
            secured_peer_seal(&peer, 0, filler(sizes[k]), &wire);
            zmtp_write_frame(&expected, ZMTP_MORE, slice_str("head"));
            zmtp_write_frame(&expected, 0, filler(sizes[k]));
        }
        peer.piece = pieces[i];
        assert_int_equal(secured_peer_write(&peer, buf_slice(&wire)), ZMTP_OK);
        expect_equal(&rig->heard, &expected);
        zmtp_peers_run(rig->server);
        secured_peer_read(&peer, &got);
        for (size_t k = 0; k < SIZES; k++) {
            zmtp_write_command(&expected, "PONG", slice_str("x"));
        }
        expect_equal(&got, &expected);
        expect_no_buffers(peer.peer->client);
        buf_deinit(&wire);
    }
}

TEST(responses_arrive_whole_however_little_the_socket_takes)
{
    rig_t *rig = *state;
    const size_t pieces[] = {7, 5000, 70000, SIZE_MAX};
    for (size_t i = 0; i < sizeof pieces / sizeof *pieces; i++) {
        secured_peer_t peer = connect_as(rig, 0, ZMTP_KEY_KNOWN);
        assert_int_equal(secured_peer_send(&peer, 0, slice_str("hello")), ZMTP_OK);
        buf_t expected = {0}, got = {0};
        for (size_t k = 0; k < 2 * SIZES; k++) {
            slice_t content = filler(sizes[k % SIZES]);
            bytes_t *body = bytes_new(content.data, content.len);
            assert_true(router_send(rig->router, buf_slice(&rig->route), slice_str("head"), body));
            zmtp_write_frame(&expected, ZMTP_MORE, slice_str("head"));
            zmtp_write_frame(&expected, 0, content);
            bytes_unref(&body);
        }
        peer.peer->at_once = pieces[i];
        zmtp_peers_run(rig->server);
        secured_peer_read(&peer, &got);
        expect_equal(&got, &expected);
        expect_no_buffers(peer.peer->client);
    }
}

TEST(a_stalled_reader_holds_one_batch_of_ciphertext_which_counts_as_unsent)
{
    rig_t *rig = *state;
    secured_peer_t peer = connect_as(rig, 0, ZMTP_KEY_KNOWN);
    assert_int_equal(secured_peer_send(&peer, 0, slice_str("hello")), ZMTP_OK);
    for (int i = 0; i < 1000; i++) {
        assert_true(router_send(rig->router, buf_slice(&rig->route), filler(1000), NULL));
    }
    peer.peer->capacity = 10;
    zmtp_peers_run(rig->server);
    assert_in_range(peer.peer->client->wire.len, 1, 70000);
    assert_true(router_unsent(rig->router, buf_slice(&rig->route)) > 1000 * 1000);
}

TEST(a_frame_above_the_limit_is_refused_by_its_head)
{
    secured_peer_t peer = connect_as(*state, 0, ZMTP_KEY_KNOWN);
    buf_t wire = {0};
    secured_peer_seal(&peer, 0, filler(FRAME_MAX + 1), &wire);
    assert_int_equal(secured_peer_write(&peer, slice(wire.data, ZMTP_HEAD_BYTES_MAX)), ZMTP_BROKEN);
    buf_deinit(&wire);
}

/* ---- downgrades ---- */

TEST(only_curve_over_zmtp_3_is_accepted)
{
    rig_t *rig = *state;
    const slice_t version_2 = slice("\xff\0\0\0\0\0\0\0\1\x7f\1\5\0\0\0\1x", 17);
    secured_peer_t peer = secured_peer_dial(rig->server, 0, NOW);
    assert_int_equal(secured_peer_write(&peer, version_2), ZMTP_VERSION_MISMATCH);
    peer = secured_peer_dial(rig->server, 0, NOW);
    assert_int_equal(secured_peer_write(&peer, zmtp_greeting()), ZMTP_MECHANISM_MISMATCH);

    buf_t ready = {0};
    zmtp_write_ready(&ready, "DEALER");
    zmtp_write_frame(&ready, 0, slice_str("plain"));
    peer = secured_peer_dial(rig->server, 0, NOW);
    assert_int_equal(secured_peer_write(&peer, zmtp_curve_greeting()), ZMTP_OK);
    assert_int_equal(secured_peer_write(&peer, buf_slice(&ready)), ZMTP_OK);
    assert_int_equal(secured_peers_shake(rig->server, NOW), ZMTP_BROKEN);
    peer = connect_as(rig, 0, ZMTP_KEY_KNOWN);
    assert_int_equal(secured_peer_write(&peer, slice("\0\5plain", 7)), ZMTP_BROKEN);
    assert_int_equal(rig->heard.len, 0);
    buf_deinit(&ready);
}

/* ---- keys ---- */

TEST(a_refused_key_gets_status_400_and_its_messages_are_not_delivered)
{
    rig_t *rig = *state;
    rig->clients[0].verdict = ZMTP_KEY_REFUSED;
    secured_peer_t peer = secured_peer_dial(rig->server, 0, NOW);
    secured_peer_hello(&peer);
    assert_int_equal(secured_peers_shake(rig->server, NOW), ZMTP_OK);
    secured_peer_initiate(&peer, "DEALER");
    assert_int_equal(secured_peer_send(&peer, 0, slice_str("early")), ZMTP_OK);
    assert_int_equal(secured_peers_shake(rig->server, NOW), ZMTP_NOT_ALLOWED);
    assert_true(slice_equal(buf_slice(&peer.peer->got), slice_str("\4\12\5ERROR\003400")));
    assert_int_equal(rig->heard.len, 0);
}

TEST(a_public_key_of_another_pair_is_reported_and_gets_no_answer)
{
    rig_t *rig = *state;
    secured_peer_t peer = secured_peer_dial(rig->server, 0, NOW);
    memcpy(peer.curve.public_key, rig->clients[1].key, CURVE_KEY_BYTES);
    secured_peer_hello(&peer);
    assert_int_equal(secured_peers_shake(rig->server, NOW), ZMTP_OK);
    secured_peer_initiate(&peer, "DEALER");
    assert_int_equal(secured_peers_shake(rig->server, NOW), ZMTP_KEY_PAIR_MISMATCH);
    assert_int_equal(peer.peer->got.len, 0);
}

TEST(a_review_closes_only_keys_that_are_revoked_or_have_another_user)
{
    rig_t *rig = *state;
    secured_peer_t peers[3];
    for (size_t i = 0; i < 3; i++) {
        peers[i] = connect_as(rig, i, ZMTP_KEY_KNOWN);
    }
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(secured_peer_send(&peers[i], 0, slice_str("hello")), ZMTP_OK);
        assert_true(router_send(rig->router, buf_slice(&rig->route), slice_str("queued"), NULL));
    }
    rig->clients[1].verdict = ZMTP_KEY_REFUSED;
    rig->clients[2].user = "bob";
    zmtp_server_review(rig->server);
    zmtp_peers_run(rig->server);
    assert_int_equal(zmtp_server_deadline(rig->server), 0);
    for (size_t i = 0; i < 3; i++) {
        buf_clear(&rig->heard);
        assert_int_equal(secured_peer_send(&peers[i], 0, slice_str("later")), ZMTP_OK);
        assert_int_equal(rig->heard.len > 0, i == 0);
        assert_int_equal(peers[i].peer->got.len > 0, i == 0);
        if (i > 0) {
            assert_ptr_equal(zmtp_server_expire(rig->server, NOW), peers[i].peer->client);
            secured_peer_hang_up(&peers[i]);
        }
    }
    assert_null(zmtp_server_expire(rig->server, NOW));
}

TEST(the_oldest_stranger_gives_way_unless_its_key_has_become_known)
{
    rig_t *rig = *state;
    secured_peer_t promoted = connect_as(rig, 0, ZMTP_KEY_UNKNOWN);
    secured_peer_t oldest = connect_as(rig, 1, ZMTP_KEY_UNKNOWN);
    rig->clients[0].verdict = ZMTP_KEY_KNOWN;
    zmtp_server_review(rig->server);
    secured_peer_t second = connect_as(rig, 2, ZMTP_KEY_UNKNOWN);
    assert_false(oldest.peer->client->is_closing);
    secured_peer_t newest = connect_as(rig, 3, ZMTP_KEY_UNKNOWN);
    assert_true(oldest.peer->client->is_closing);
    assert_false(promoted.peer->client->is_closing || second.peer->client->is_closing);

    rig->clients[0].verdict = ZMTP_KEY_UNKNOWN; /* revoked */
    zmtp_server_review(rig->server);
    assert_true(second.peer->client->is_closing);
    assert_false(promoted.peer->client->is_closing || newest.peer->client->is_closing);
}

TEST(strangers_share_one_budget_which_neither_a_modest_nor_a_known_client_needs)
{
    rig_t *rig = *state;
    secured_peer_t known = connect_as(rig, 0, ZMTP_KEY_KNOWN);
    secured_peer_t greedy = connect_as(rig, 1, ZMTP_KEY_UNKNOWN);
    secured_peer_t other = connect_as(rig, 2, ZMTP_KEY_UNKNOWN);
    while (rig->server->strangers_charge < STRANGER_BYTES - 5000) {
        assert_int_equal(secured_peer_send(&greedy, 0, filler(4000)), ZMTP_OK);
    }
    assert_int_equal(secured_peer_send(&other, 0, filler(6000)), ZMTP_OK);
    assert_int_equal(secured_peer_send(&known, 0, filler(FRAME_MAX)), ZMTP_OK);

    buf_t wire = {0};
    secured_peer_seal(&other, 0, filler(FRAME_MAX), &wire);
    assert_int_equal(secured_peer_write(&other, slice(wire.data, 100)), ZMTP_BROKEN);
    assert_true(other.peer->client->input.capacity < 1000);
    assert_int_equal(secured_peer_send(&greedy, 0, filler(1)), ZMTP_BROKEN);
    secured_peer_hang_up(&greedy);
    secured_peer_hang_up(&other);
    other = connect_as(rig, 2, ZMTP_KEY_UNKNOWN);
    assert_int_equal(secured_peer_send(&other, 0, filler(FRAME_MAX)), ZMTP_OK);
    buf_deinit(&wire);
}

/* ---- handshakes ---- */

TEST(a_handshake_that_was_begun_goes_first_and_has_its_full_time)
{
    rig_t *rig = *state;
    secured_peer_t first = secured_peer_dial(rig->server, 0, NOW);
    secured_peer_t second = secured_peer_dial(rig->server, 1, NOW);
    secured_peer_hello(&first);
    secured_peer_hello(&second);
    assert_int_equal(zmtp_server_deadline(rig->server), 0);
    assert_int_equal(secured_peers_shake(rig->server, NOW + HANDSHAKE_US - 1), ZMTP_OK);
    secured_peer_initiate(&first, "DEALER");
    assert_ptr_equal(zmtp_server_next_handshake(rig->server), first.peer->client);
    assert_ptr_equal(zmtp_server_expire(rig->server, NOW + HANDSHAKE_US), second.peer->client);
    assert_null(zmtp_server_expire(rig->server, NOW + HANDSHAKE_US));
}

TEST(only_a_handshake_that_the_client_delays_is_evicted)
{
    rig_t *rig = *state;
    secured_peer_t queued = secured_peer_dial(rig->server, 0, NOW);
    secured_peer_t silent = secured_peer_dial(rig->server, 1, NOW);
    secured_peer_hello(&queued);
    uint64_t late_us = NOW + HANDSHAKE_US / 2;
    assert_false(zmtp_server_evict_newcomer(rig->server, late_us));
    assert_int_equal(secured_peers_shake(rig->server, late_us - 1), ZMTP_OK);
    assert_false(zmtp_server_evict_newcomer(rig->server, late_us - 1));
    assert_true(zmtp_server_evict_newcomer(rig->server, late_us));
    assert_true(silent.peer->client->is_closing);
    assert_false(zmtp_server_evict_newcomer(rig->server, late_us));
}

TEST(input_behind_a_queued_command_is_bounded)
{
    rig_t *rig = *state;
    secured_peer_t peer = secured_peer_dial(rig->server, 0, NOW);
    secured_peer_hello(&peer);
    assert_int_equal(secured_peer_write(&peer, filler(FRAME_SMALL_BYTES)), ZMTP_BROKEN);
}
