/* router: each message is delivered once, whole and with its sender's route, however its bytes are split. Responses
 * leave in order, a routing id belongs to one connection, and unsent output and incomplete input are bounded. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/zmq/router.h"
#include "base/xalloc.h"
#include "messages/zmq/native_frame.h"
#include "tests/support/test.h"
#include "tests/support/zmtp_peer.h"
#include "tests/support/zmtp_ping.h"

enum { FRAME_MAX = 200000, WAITING_MAX = 4000, HANDSHAKE_US = 5000000 };

typedef struct {
    router_t *core;
    memory_budget_t memory;
    zmtp_server_t *server; /* the router's connections */
    /* As "route:frame=frame,"; excess frames as their count. */
    buf_t heard;
    uint64_t now_us;
} rig_t;

static void on_message(void *context, const zmtp_client_t *client, slice_t route,
                       const slice_t *frames, size_t count)
{
    rig_t *rig = context;
    assert_non_null(client->connection);
    buf_append(&rig->heard, route.data, route.len);
    buf_byte(&rig->heard, ':');
    for (size_t i = 0; i < count && i < NATIVE_FRAMES_MAX; i++) {
        buf_append(&rig->heard, frames[i].data, frames[i].len);
        buf_byte(&rig->heard, i + 1 < count ? '=' : ',');
    }
    if (count > NATIVE_FRAMES_MAX) {
        buf_printf(&rig->heard, "%zu,", count);
    }
}

static void on_left(void *context, const zmtp_client_t *client, slice_t route)
{
    (void)client;
    rig_t *rig = context;
    buf_byte(&rig->heard, '-');
    buf_append(&rig->heard, route.data, route.len);
    buf_byte(&rig->heard, ',');
}

static void expect_heard(rig_t *rig, const char *text)
{
    buf_byte(&rig->heard, '\0');
    assert_string_equal((const char *)rig->heard.data, text);
    buf_clear(&rig->heard);
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->memory.limit = 4 * FRAME_MAX; /* admits one such frame at a time */
    router_cfg_t cfg = {.frame_max = FRAME_MAX,
                        .waiting_max = WAITING_MAX,
                        .memory = &rig->memory,
                        .handshake_us = HANDSHAKE_US};
    router_sink_t sink = {.context = rig, .message = on_message, .left = on_left};
    rig->core = router_new(&cfg, &sink);
    rig->server = router_server(rig->core);
    rig->now_us = 1000;
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    router_destroy(&rig->core);
    buf_deinit(&rig->heard);
    free(rig);
    return 0;
}

static zmtp_state_t say(rig_t *rig, zmtp_peer_t *peer, const buf_t *bytes)
{
    return zmtp_server_input(rig->server, peer->client, buf_slice(bytes), rig->now_us);
}

static void write_hello(buf_t *out, const char *type, const char *name)
{
    buf_t ready = {0};
    uint8_t sizes[] = {0, 0, 0, (uint8_t)strlen(type), 0, 0, 0, (uint8_t)strlen(name)};
    buf_append(out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    buf_text(&ready, "\013Socket-Type");
    buf_append(&ready, sizes, 4);
    buf_text(&ready, type);
    buf_text(&ready, "\010Identity");
    buf_append(&ready, sizes + 4, 4);
    buf_text(&ready, name);
    zmtp_write_command(out, "READY", buf_slice(&ready));
    buf_deinit(&ready);
}

static zmtp_peer_t *connect_as(rig_t *rig, const char *name)
{
    buf_t out = {0};
    zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
    write_hello(&out, "DEALER", name);
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    buf_deinit(&out);
    zmtp_peers_run(rig->server);
    return peer;
}

static void say_text(rig_t *rig, zmtp_peer_t *peer, const char *text)
{
    buf_t out = {0};
    zmtp_write_frame(&out, 0, slice_str(text));
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    buf_deinit(&out);
}

/* Formats the received messages as "frame=frame,", commands as "!name,", and long frames as their size. */
static void expect_got(zmtp_peer_t *peer, const char *expected)
{
    buf_t text = {0};
    zmtp_frame_t frame;
    slice_t rest = buf_slice(&peer->got);
    assert_true(rest.len >= peer->greeting);
    rest = slice_skip(rest, peer->greeting);
    peer->greeting = 0;
    while (rest.len > 0 && zmtp_read_frame(rest, SIZE_MAX, &frame) == 0) {
        if (frame.flags & ZMTP_COMMAND) {
            buf_byte(&text, '!');
            buf_append(&text, frame.body.data + 1, frame.body.data[0]);
        } else if (frame.body.len > 40) {
            buf_printf(&text, "%zu", frame.body.len);
        } else {
            buf_append(&text, frame.body.data, frame.body.len);
        }
        buf_byte(&text, frame.flags & ZMTP_MORE ? '=' : ',');
        rest = slice_skip(rest, frame.size);
    }
    buf_byte(&text, '\0');
    assert_string_equal((const char *)text.data, expected);
    assert_int_equal(rest.len, 0);
    buf_clear(&peer->got);
    buf_deinit(&text);
}

static bool answer(rig_t *rig, const char *route, const char *header, size_t body_len)
{
    uint8_t *data = NULL;
    bytes_t *body = body_len ? bytes_alloc(body_len, &data) : NULL;
    if (body) {
        memset(data, 'x', body_len);
    }
    bool is_sent = router_send(rig->core, slice_str(route), slice_str(header), body);
    bytes_unref(&body);
    return is_sent;
}

FIXTURE(set_up, tear_down)

/* ---- requests ---- */

TEST(messages_come_whole_however_they_are_cut)
{
    static uint8_t large[600];
    static const char expected[] = "me:a,me:a=b=c,me:==,me:1=2=3=6,me:";
    rig_t *rig = *state;
    buf_t all = {0};
    write_hello(&all, "DEALER", "me");
    zmtp_write_frame(&all, 0, slice_str("a"));
    zmtp_write_frame(&all, ZMTP_MORE, slice_str("a"));
    /* libzmq also sends commands between the frames of a message */
    zmtp_write_command(&all, "PING", slice_str("\0\1x"));
    zmtp_write_frame(&all, ZMTP_MORE, slice_str("b"));
    zmtp_write_frame(&all, 0, slice_str("c"));
    zmtp_write_frame(&all, ZMTP_MORE, slice(NULL, 0));
    zmtp_write_frame(&all, ZMTP_MORE, slice(NULL, 0));
    zmtp_write_frame(&all, 0, slice(NULL, 0));
    for (const char *digit = "123456"; *digit; digit++) {
        zmtp_write_frame(&all, digit[1] ? ZMTP_MORE : 0, slice(digit, 1));
        zmtp_write_command(&all, "PING", slice("\0\1", 2));
    }
    zmtp_write_frame(&all, 0, slice(large, sizeof large));
    for (size_t size = 1; size <= all.len; size += size < 100 ? 1 : 89) {
        zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
        for (size_t at = 0; at < all.len; at += size) {
            slice_t piece = slice(all.data + at, size < all.len - at ? size : all.len - at);
            assert_int_equal(zmtp_server_input(rig->server, peer->client, piece, rig->now_us),
                             ZMTP_OK);
        }
        assert_int_equal(peer->client->input.len, 0);
        zmtp_peer_hang_up(rig->server, &peer);
        assert_int_equal(rig->heard.len, sizeof expected - 1 + sizeof large + 1 + 4);
        assert_memory_equal(rig->heard.data, expected, sizeof expected - 1);
        buf_clear(&rig->heard);
    }
    buf_deinit(&all);
}

TEST(only_compatible_socket_types_may_connect)
{
    static const char *const types[] = {"DEALER", "REQ", "ROUTER", "SUB", "PULL", "dealer"};
    rig_t *rig = *state;
    for (size_t i = 0; i < sizeof types / sizeof *types; i++) {
        zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
        buf_t out = {0};
        write_hello(&out, types[i], "");
        assert_int_equal(say(rig, peer, &out), i < 3 ? ZMTP_OK : ZMTP_BROKEN);
        buf_deinit(&out);
        zmtp_peer_hang_up(rig->server, &peer);
    }
}

TEST(an_oversized_frame_closes_the_connection)
{
    static uint8_t large[FRAME_MAX + 1];
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, "me");
    buf_t out = {0};
    zmtp_write_head(&out, 0, sizeof large);
    assert_int_equal(say(rig, peer, &out), ZMTP_BROKEN); /* the frame's header is enough */
    buf_deinit(&out);
    zmtp_peer_hang_up(rig->server, &peer);
}

static zmtp_peer_t *begin_frame(rig_t *rig, const char *name, size_t len)
{
    zmtp_peer_t *peer = connect_as(rig, name);
    buf_t head = {0};
    zmtp_write_head(&head, 0, len);
    assert_int_equal(say(rig, peer, &head), ZMTP_OK);
    buf_deinit(&head);
    return peer;
}

TEST(large_frames_wait_for_memory_in_turn_and_light_ones_pass)
{
    static const uint8_t body[FRAME_MAX];
    rig_t *rig = *state;
    zmtp_peer_t *peers[] = {NULL, NULL, NULL, NULL};
    const size_t sizes[] = {FRAME_MAX, FRAME_MAX, FRAME_MAX / 2, 20000};
    for (size_t i = 0; i < 4; i++) {
        peers[i] = begin_frame(rig, &"abcd"[i], sizes[i]);
        assert_int_equal(zmtp_server_read_limit(rig->server, peers[i]->client),
                         i % 3 ? 0 : sizes[i]);
    }
    assert_null(zmtp_server_admit(rig->server, rig->now_us));
    assert_int_equal(zmtp_server_deadline(rig->server), rig->now_us + MEMORY_RETRY_US);
    assert_int_equal(
        zmtp_server_input(rig->server, peers[0]->client, slice(body, FRAME_MAX), rig->now_us),
        ZMTP_OK);
    assert_true(rig->heard.len > FRAME_MAX);
    assert_ptr_equal(zmtp_server_admit(rig->server, rig->now_us), peers[1]->client);
    for (size_t i = 0; i < 4; i++) {
        zmtp_peer_hang_up(rig->server, &peers[i]);
    }
    assert_int_equal(rig->server->admitted_bytes, 0);
}

TEST(a_light_frame_that_had_to_wait_goes_before_large_ones)
{
    rig_t *rig = *state;
    rig->memory.reserved = rig->memory.limit;
    zmtp_peer_t *large = begin_frame(rig, "large", FRAME_MAX);
    zmtp_peer_t *light = begin_frame(rig, "light", 20000);
    rig->memory.reserved = rig->memory.limit / 2;
    assert_ptr_equal(zmtp_server_admit(rig->server, rig->now_us), light->client);
    zmtp_peer_hang_up(rig->server, &large);
    zmtp_peer_hang_up(rig->server, &light);
}

TEST(neither_a_stalled_frame_nor_a_waiting_one_stays_forever)
{
    rig_t *rig = *state;
    zmtp_peer_t *stalled = begin_frame(rig, "stalled", FRAME_MAX);
    zmtp_peer_t *waiting = begin_frame(rig, "waiting", FRAME_MAX);
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us + HANDSHAKE_US), stalled->client);
    assert_null(zmtp_server_expire(rig->server, rig->now_us + HANDSHAKE_US));
    zmtp_peer_hang_up(rig->server, &stalled);
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us + ZMTP_MEMORY_WAIT_US),
                     waiting->client);
    zmtp_peer_hang_up(rig->server, &waiting);
}

/* ---- routing ids ---- */

TEST(a_routing_id_belongs_to_one_connection)
{
    rig_t *rig = *state;
    zmtp_peer_t *first = connect_as(rig, "me");
    zmtp_peer_t *second = connect_as(rig, "me");
    say_text(rig, second, "unheard");
    say_text(rig, first, "1");
    expect_heard(rig, "me:1,");
    assert_true(answer(rig, "me", "to the first", 0));
    zmtp_peers_run(rig->server);
    expect_got(second, "!READY,");
    expect_got(first, "!READY,to the first,");
    zmtp_peer_hang_up(rig->server, &first);
    assert_false(answer(rig, "me", "to nobody", 0));
    say_text(rig, second, "2");
    expect_heard(rig, "-me,me:2,");
    assert_true(answer(rig, "me", "to the second", 0));
    zmtp_peers_run(rig->server);
    expect_got(second, "to the second,");
    zmtp_peer_hang_up(rig->server, &second);
    expect_heard(rig, "-me,");
}

TEST(generated_routing_ids_are_unique)
{
    rig_t *rig = *state;
    zmtp_peer_t *peers[3];
    static const uint8_t taken[] = "\6\0\0\0\0\0\1";
    peers[0] = connect_as(rig, "");
    peers[1] = zmtp_peer_dial(rig->server, rig->now_us);
    buf_t out = {0};
    /* A ZMTP 2.0 client chooses a routing id that looks like a generated one. */
    buf_append(&out, "\xff\0\0\0\0\0\0\0\1\x7f\1\5\0\5\0\0\0\0\1", 19);
    assert_int_equal(say(rig, peers[1], &out), ZMTP_OK);
    peers[2] = connect_as(rig, "");
    for (size_t i = 0; i < 3; i++) {
        say_text(rig, peers[i], "x");
        assert_int_equal(rig->heard.len, 8);
        assert_memory_equal(rig->heard.data, taken + 1, 4);
        assert_int_equal(rig->heard.data[4], i);
        buf_clear(&rig->heard);
        zmtp_peer_hang_up(rig->server, &peers[i]);
        buf_clear(&rig->heard);
    }
    buf_deinit(&out);
}

TEST(zmtp_2_is_supported)
{
    static const uint8_t hello[] = "\xff\0\0\0\0\0\0\0\1\x7f\1\5\0\2me";
    static const uint8_t expected[] = "\xff\0\0\0\0\0\0\0\1\x7f\3\6\0\0";
    rig_t *rig = *state;
    for (size_t size = 1; size < sizeof hello; size++) {
        zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
        for (size_t at = 0; at < sizeof hello - 1; at += size) {
            size_t left = sizeof hello - 1 - at;
            slice_t piece = slice(hello + at, size < left ? size : left);
            assert_int_equal(zmtp_server_input(rig->server, peer->client, piece, rig->now_us),
                             ZMTP_OK);
        }
        zmtp_peers_run(rig->server);
        assert_int_equal(peer->got.len, sizeof expected - 1);
        assert_memory_equal(peer->got.data, expected, sizeof expected - 1);
        buf_clear(&peer->got);
        peer->greeting = 0;
        say_text(rig, peer, "1");
        assert_true(answer(rig, "me", "head", 3));
        zmtp_peers_run(rig->server);
        expect_got(peer, "head=xxx,");
        zmtp_peer_hang_up(rig->server, &peer);
        expect_heard(rig, "me:1,-me,");
    }
}

/* ---- responses ---- */

TEST(answers_leave_in_order_whatever_a_socket_takes)
{
    rig_t *rig = *state;
    for (size_t at_once = 1; at_once < 9000; at_once += at_once < 80 ? 1 : 977) {
        zmtp_peer_t *peer = connect_as(rig, "me");
        peer->at_once = at_once;
        assert_true(answer(rig, "me", "1", 0));
        assert_true(answer(rig, "me", "2", 3));
        assert_true(answer(rig, "me", "3", 2900));
        assert_true(answer(rig, "me", "4", 2901));
        buf_t ping = {0};
        zmtp_write_ping(&ping, 0);
        assert_int_equal(say(rig, peer, &ping), ZMTP_OK);
        assert_true(answer(rig, "me", "5", 100));
        zmtp_peers_run(rig->server);
        expect_got(peer, "!READY,1,2=xxx,3=2900,4=2901,!PONG,5=100,");
        buf_deinit(&ping);
        zmtp_peer_hang_up(rig->server, &peer);
    }
    buf_clear(&rig->heard);
}

/* The output never drains completely, so sent bytes must be freed while more are appended. */
TEST(output_that_never_drains_does_not_grow)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, "me");
    size_t got = 0;
    peer->at_once = 1500;
    for (unsigned i = 0; i < 2000; i++) {
        assert_true(answer(rig, "me", "a", i % 10 ? 1000 : 2500));
        zmtp_client_t *next = zmtp_server_next(rig->server);
        slice_t parts[ZMTP_PARTS_MAX];
        size_t count = zmtp_server_output(rig->server, next, SIZE_MAX, parts);
        size_t wanted = 0;
        for (size_t k = 0; k < count; k++) {
            wanted += parts[k].len;
        }
        size_t taken = wanted > 100 ? wanted - 100 : 0;
        zmtp_server_sent(rig->server, next, taken, false);
        got += taken;
    }
    assert_true(got > 2000000);
    assert_true(peer->client->own.capacity < 300000);
    zmtp_peer_hang_up(rig->server, &peer);
    buf_clear(&rig->heard);
}

TEST(unsent_output_of_a_client_is_bounded)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, "me");
    unsigned sent = 0;
    peer->capacity = 0;
    while (answer(rig, "me", "a", 100)) {
        sent++;
        zmtp_peers_run(rig->server);
    }
    assert_true(sent >= WAITING_MAX / 110 && sent <= WAITING_MAX / 100 + 1);
    peer->capacity = SIZE_MAX;
    zmtp_server_writable(rig->server, peer->client);
    zmtp_peers_run(rig->server);
    assert_true(answer(rig, "me", "a", 100));
    zmtp_peer_hang_up(rig->server, &peer);
    buf_clear(&rig->heard);
}

TEST(total_unsent_output_is_bounded_and_shared_fairly)
{
    rig_t *rig = *state;
    zmtp_peer_t *slow = connect_as(rig, "slow");
    zmtp_peer_t *quick = connect_as(rig, "quick");
    slow->capacity = 0;
    /* a single response may have any size */
    assert_true(answer(rig, "slow", "a", FRAME_MAX));
    rig->memory.reserved = rig->memory.limit;
    zmtp_peers_run(rig->server);
    assert_false(answer(rig, "slow", "a", 3000));
    assert_true(answer(rig, "slow", "a", 0));
    assert_true(answer(rig, "quick", "a", 3000));
    zmtp_peers_run(rig->server);
    expect_got(quick, "!READY,a=3000,");
    zmtp_peer_hang_up(rig->server, &slow);
    assert_true(answer(rig, "quick", "a", 3000));
    zmtp_peer_hang_up(rig->server, &quick);
    buf_clear(&rig->heard);
}

/* ---- time ---- */

static void send_ping(rig_t *rig, zmtp_peer_t *peer, uint16_t ttl_ds)
{
    buf_t out = {0};
    zmtp_write_ping(&out, ttl_ds);
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    buf_deinit(&out);
}

TEST(a_silent_client_gets_no_ping_and_is_removed_only_after_its_own_ttl)
{
    rig_t *rig = *state;
    zmtp_peer_t *mute = zmtp_peer_dial(rig->server, rig->now_us);
    zmtp_peer_t *silent = connect_as(rig, "a");
    zmtp_peer_t *hasty = connect_as(rig, "b");
    send_ping(rig, hasty, 20);
    rig->now_us += HANDSHAKE_US;
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us), mute->client);
    zmtp_peer_hang_up(rig->server, &mute);
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us), hasty->client);
    zmtp_peer_hang_up(rig->server, &hasty);
    assert_null(zmtp_server_expire(rig->server, rig->now_us));
    zmtp_peers_run(rig->server);
    for (int i = 0; i < 10; i++) {
        rig->now_us += HANDSHAKE_US;
        assert_null(zmtp_server_expire(rig->server, rig->now_us));
        zmtp_peers_run(rig->server);
    }
    expect_got(silent, "!READY,");
    zmtp_peer_hang_up(rig->server, &silent);
    buf_clear(&rig->heard);
}

TEST(a_stalled_server_times_out_no_client)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, "a");
    send_ping(rig, peer, 80);
    rig->now_us += 12 * HANDSHAKE_US;
    assert_null(zmtp_server_expire(rig->server, rig->now_us));
    rig->now_us += HANDSHAKE_US;
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us), peer->client);
    zmtp_peer_hang_up(rig->server, &peer);
    buf_clear(&rig->heard);
}
