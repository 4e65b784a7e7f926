/* subscribers: who subscribes gets what is published, once, in order and whole, however the bytes are cut; who does not
 * take it loses what is beyond the bounds and delays nobody; what is no subscriber's is the end of the connection. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/zmq/subscribers.h"
#include "base/xalloc.h"
#include "net/zmtp/zmtp.h"
#include "tests/support/test.h"
#include "tests/support/zmtp_peer.h"

enum {
    QUEUE = 8,
    QUEUED = 24,
    BACKLOG = 32,
    BACKLOG_BYTES = 4096,
    HANDSHAKE_US = 5000000
};

/* ---- the rig ---- */

typedef struct {
    subscribers_t *core;
    zmtp_server_t *server; /* its connections */
    metrics_t metrics;
    memory_budget_t memory;
    buf_t told; /* of subscriptions: "+text," and "-text," */
    uint64_t now_us;
} rig_t;

static void on_subscription(void *context, slice_t message)
{
    rig_t *rig = context;
    buf_byte(&rig->told, message.data[0] ? '+' : '-');
    buf_append(&rig->told, message.data + 1, message.len - 1);
    buf_byte(&rig->told, ',');
}

static void expect_told(rig_t *rig, const char *text)
{
    assert_int_equal(rig->told.len, strlen(text));
    assert_memory_equal(rig->told.data, text, strlen(text));
    buf_clear(&rig->told);
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->memory.limit = 64 * BACKLOG_BYTES;
    subscribers_cfg_t cfg = {.topics_max = 100,
                             .queue_max = QUEUE,
                             .backlog_max = BACKLOG,
                             .memory = &rig->memory,
                             .handshake_us = HANDSHAKE_US};
    subscribers_sink_t sink = {.context = rig, .subscription = on_subscription};
    rig->core = subscribers_new(&cfg, &sink, &rig->metrics);
    rig->server = subscribers_server(rig->core);
    rig->now_us = 1000;
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    subscribers_destroy(&rig->core);
    buf_deinit(&rig->told);
    free(rig);
    return 0;
}

static zmtp_state_t say(rig_t *rig, zmtp_peer_t *peer, const buf_t *bytes)
{
    return zmtp_server_input(rig->server, peer->client, buf_slice(bytes), rig->now_us);
}

static void say_command(rig_t *rig, zmtp_peer_t *peer, const char *name, slice_t content)
{
    buf_t out = {0};
    zmtp_write_command(&out, name, content);
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    buf_deinit(&out);
}

static zmtp_peer_t *connect_as(rig_t *rig, uint8_t minor)
{
    zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
    buf_t out = {0};
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    out.data[11] = minor;
    zmtp_write_ready(&out, "SUB");
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    buf_deinit(&out);
    zmtp_peers_run(rig->server);
    return peer;
}

static zmtp_peer_t *subscribed(rig_t *rig, const char *text)
{
    zmtp_peer_t *peer = connect_as(rig, 1);
    say_command(rig, peer, "SUBSCRIBE", slice_str(text));
    return peer;
}

static void publish(rig_t *rig, const char *topic, slice_t body)
{
    slice_t frames[] = {slice_str(topic), body};
    subscribers_publish(rig->core, frames, 2);
}

static void publish_number(rig_t *rig, const char *topic, unsigned number)
{
    char text[16];
    snprintf(text, sizeof text, "%u", number);
    publish(rig, topic, slice_str(text));
}

/* The next frame that came; false = none, or not all of it. */
static bool next_frame(zmtp_peer_t *peer, buf_t *body, uint8_t *flags)
{
    zmtp_frame_t frame;
    uint8_t minor = 0;
    if (peer->greeting && zmtp_read_greeting(buf_slice(&peer->got), &minor) == 0) {
        peer->greeting = 0;
        peer->got.len -= ZMTP_GREETING_BYTES;
        memmove(peer->got.data, peer->got.data + ZMTP_GREETING_BYTES, peer->got.len);
    }
    if (peer->greeting || zmtp_read_frame(buf_slice(&peer->got), 100000, &frame) != 0) {
        return false;
    }
    buf_clear(body);
    buf_append(body, frame.body.data, frame.body.len);
    *flags = frame.flags;
    peer->got.len -= frame.size;
    memmove(peer->got.data, peer->got.data + frame.size, peer->got.len);
    return true;
}

/* All messages that came, as "topic=body,"; commands as "!name,". */
static void expect_got(zmtp_peer_t *peer, const char *expected)
{
    buf_t text = {0};
    buf_t body = {0};
    uint8_t flags = 0;
    while (next_frame(peer, &body, &flags)) {
        if (flags & ZMTP_COMMAND) {
            buf_byte(&text, '!');
            buf_append(&text, body.data + 1, body.data[0]);
            buf_byte(&text, ',');
        } else {
            buf_append(&text, body.data, body.len);
            buf_byte(&text, flags & ZMTP_MORE ? '=' : ',');
        }
    }
    buf_byte(&text, '\0');
    assert_string_equal((const char *)text.data, expected);
    assert_int_equal(peer->got.len, 0);
    buf_deinit(&text);
    buf_deinit(&body);
}

static uint64_t dropped(const rig_t *rig)
{
    return metrics_get(&rig->metrics, METRIC_NATIVE_DROPPED);
}

/* ---- what is published ---- */

FIXTURE(set_up, tear_down)

TEST(who_subscribes_gets_what_begins_so)
{
    rig_t *rig = *state;
    zmtp_peer_t *a = subscribed(rig, "a");
    zmtp_peer_t *all = subscribed(rig, "");
    publish(rig, "a", slice_str("1"));
    publish(rig, "b", slice_str("2"));
    publish(rig, "ab", slice_str("3"));
    zmtp_peers_run(rig->server);
    expect_got(a, "!READY,a=1,ab=3,");
    expect_got(all, "!READY,a=1,b=2,ab=3,");
    expect_told(rig, "+a,+,");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_SUBSCRIBERS), 2);
    zmtp_peer_hang_up(rig->server, &a);
    zmtp_peer_hang_up(rig->server, &all);
    expect_told(rig, "-a,-,");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_SUBSCRIBERS), 0);
}

TEST(several_subscriptions_get_a_message_once)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = subscribed(rig, "a");
    say_command(rig, peer, "SUBSCRIBE", slice_str("ab"));
    say_command(rig, peer, "SUBSCRIBE", slice_str(""));
    publish(rig, "abc", slice_str("1"));
    zmtp_peers_run(rig->server);
    expect_got(peer, "!READY,abc=1,");
    zmtp_peer_hang_up(rig->server, &peer);
}

TEST(the_owner_hears_of_every_subscription_and_of_the_last_that_goes)
{
    rig_t *rig = *state;
    zmtp_peer_t *one = subscribed(rig, "a");
    zmtp_peer_t *other = subscribed(rig, "a");
    say_command(rig, other, "SUBSCRIBE", slice_str("a"));
    expect_told(rig, "+a,+a,+a,");
    say_command(rig, other, "CANCEL", slice_str("a"));
    say_command(rig, other, "CANCEL", slice_str("a"));
    say_command(rig, other, "CANCEL", slice_str("never"));
    expect_told(rig, "");
    publish(rig, "a", slice_str("1"));
    zmtp_peers_run(rig->server);
    expect_got(other, "!READY,");
    zmtp_peer_hang_up(rig->server, &one);
    expect_told(rig, "-a,");
    zmtp_peer_hang_up(rig->server, &other);
    expect_told(rig, "");
}

TEST(before_3_1_subscriptions_are_messages)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, 0);
    static const uint8_t bytes[] = {
        0, 2, 1, 'a', 0, 2, 1, 'b', 0,   2, 0, 'b',      /* +a, +b, -b */
        1, 2, 1, 'c', 1, 2, 1, 'd', 0,   2, 1, 'e',      /* frames of one message: none */
        0, 0, 0, 1,   7, 0, 2, 2,   'f', 0, 2, 1,   'g', /* nothing, what is neither; +g */
    };
    buf_t out = {0};
    buf_append(&out, bytes, sizeof bytes);
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    expect_told(rig, "+a,+b,-b,+g,");
    buf_deinit(&out);
    zmtp_peer_hang_up(rig->server, &peer);
}

TEST(too_long_a_subscription_is_told_of_and_matches_nothing)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, 1);
    static uint8_t text[LIMIT_NATIVE_TOPIC_BYTES + 4];
    say_command(rig, peer, "SUBSCRIBE", slice(text, sizeof text));
    assert_int_equal(rig->told.len, sizeof text + 2);
    buf_clear(&rig->told);
    say_command(rig, peer, "CANCEL", slice(text, sizeof text));
    zmtp_peer_hang_up(rig->server, &peer);
    expect_told(rig, "");
}

/* ---- cut into any pieces ---- */

TEST(what_comes_in_pieces_is_understood)
{
    rig_t *rig = *state;
    buf_t all = {0};
    buf_append(&all, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    zmtp_write_ready(&all, "XSUB");
    zmtp_write_command(&all, "SUBSCRIBE", slice_str("a"));
    zmtp_write_command(&all, "PING", slice("\0\1context", 9));
    zmtp_write_command(&all, "SUBSCRIBE", slice_str("b"));
    for (size_t size = 1; size <= all.len; size++) {
        zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
        for (size_t at = 0; at < all.len; at += size) {
            size_t len = size < all.len - at ? size : all.len - at;
            assert_int_equal(zmtp_server_input(rig->server, peer->client, slice(all.data + at, len),
                                               rig->now_us),
                             ZMTP_OK);
        }
        zmtp_peers_run(rig->server);
        expect_told(rig, "+a,+b,");
        expect_got(peer, "!READY,!PONG,");
        zmtp_peer_hang_up(rig->server, &peer);
        expect_told(rig, "-b,-a,");
    }
    buf_deinit(&all);
}

TEST(what_is_taken_in_pieces_comes_whole)
{
    rig_t *rig = *state;
    for (size_t at_once = 1; at_once < 40; at_once++) {
        zmtp_peer_t *peer = subscribed(rig, "a");
        peer->at_once = at_once;
        for (unsigned i = 0; i < QUEUE; i++) {
            publish_number(rig, "a", i);
        }
        say_command(rig, peer, "PING", slice("\0\1", 2));
        zmtp_peers_run(rig->server);
        expect_got(peer, "!READY,!PONG,a=0,a=1,a=2,a=3,a=4,a=5,a=6,a=7,");
        zmtp_peer_hang_up(rig->server, &peer);
        buf_clear(&rig->told);
    }
}

TEST(a_command_waits_for_the_end_of_a_message)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = subscribed(rig, "a");
    peer->capacity = 3;
    publish(rig, "a", slice_str("1"));
    publish(rig, "a", slice_str("2"));
    zmtp_peers_run(rig->server);
    say_command(rig, peer, "PING", slice("\0\1", 2));
    peer->capacity = SIZE_MAX;
    zmtp_server_writable(rig->server, peer->client);
    zmtp_peers_run(rig->server);
    expect_got(peer, "!READY,a=1,!PONG,a=2,");
    zmtp_peer_hang_up(rig->server, &peer);
}

/* ---- who is slow ---- */

TEST(who_takes_nothing_loses_what_is_beyond_its_queue)
{
    rig_t *rig = *state;
    zmtp_peer_t *slow = subscribed(rig, "a");
    zmtp_peer_t *quick = subscribed(rig, "a");
    slow->capacity = 4;
    for (unsigned i = 0; i < 12; i++) {
        publish_number(rig, "a", i);
        zmtp_peers_run(rig->server);
    }
    expect_got(quick, "!READY,a=0,a=1,a=2,a=3,a=4,a=5,a=6,a=7,a=8,a=9,a=10,a=11,");
    assert_int_equal(dropped(rig), 3); /* one is half sent, eight wait */
    slow->capacity = SIZE_MAX;
    zmtp_server_writable(rig->server, slow->client);
    zmtp_peers_run(rig->server);
    publish_number(rig, "a", 12);
    zmtp_peers_run(rig->server);
    expect_got(slow, "!READY,a=0,a=1,a=2,a=3,a=4,a=5,a=6,a=7,a=8,a=12,");
    zmtp_peer_hang_up(rig->server, &slow);
    zmtp_peer_hang_up(rig->server, &quick);
}

/* Four of these fit. What has begun is held by who has begun it. */
TEST(queues_are_bounded_for_all_of_them)
{
    rig_t *rig = *state;
    zmtp_peer_t *slow[QUEUED / QUEUE + 1];
    for (size_t i = 0; i <= QUEUED / QUEUE; i++) {
        slow[i] = subscribed(rig, "a");
        slow[i]->capacity = 0;
    }
    zmtp_peer_t *quick = subscribed(rig, "a");
    for (unsigned i = 0; i < QUEUE; i++) {
        rig->memory.reserved = i < 6 ? 0 : rig->memory.limit;
        publish_number(rig, "a", i);
        zmtp_peers_run(rig->server);
    }
    /* Six wait for each of four, not eight; who reads gets everything. */
    assert_int_equal(dropped(rig), QUEUE);
    expect_got(quick, "!READY,a=0,a=1,a=2,a=3,a=4,a=5,a=6,a=7,");
    for (size_t i = 0; i <= QUEUED / QUEUE; i++) {
        zmtp_peer_hang_up(rig->server, &slow[i]);
    }
    /* And the room is there again. */
    rig->memory.reserved = 0;
    quick->capacity = 0;
    for (unsigned i = 0; i < QUEUE; i++) {
        publish_number(rig, "a", i);
    }
    assert_int_equal(dropped(rig), QUEUE);
    zmtp_peer_hang_up(rig->server, &quick);
}

TEST(what_waits_for_slow_ones_is_bounded_for_all_of_them)
{
    enum { SLOW = 3, ROUNDS = 4, ROOM = 5, WHOLE = 3 + 9 + 1000 };
    rig_t *rig = *state;
    static uint8_t body[1000];
    zmtp_peer_t *slow[SLOW];
    for (size_t i = 0; i < SLOW; i++) {
        slow[i] = subscribed(rig, i == 0 ? "b" : "a");
        slow[i]->capacity = ROOM;
    }
    for (unsigned i = 0; i < ROUNDS; i++) {
        publish(rig, "b", slice(body, sizeof body));
        publish(rig, "a", slice(body, sizeof body));
        zmtp_peers_run(rig->server);
    }
    rig->memory.reserved = rig->memory.limit;
    publish(rig, "a", slice_str("last"));
    publish(rig, "b", slice_str("last"));
    for (size_t i = 0; i < SLOW; i++) {
        buf_clear(&slow[i]->got);
        slow[i]->capacity = SIZE_MAX;
        zmtp_server_writable(rig->server, slow[i]->client);
    }
    zmtp_peers_run(rig->server);
    assert_int_equal(dropped(rig), 2 * SLOW); /* the second and the last of each */
    for (size_t i = 0; i < SLOW; i++) {
        assert_int_equal(slow[i]->got.len, WHOLE - ROOM + 2 * WHOLE);
        zmtp_peer_hang_up(rig->server, &slow[i]);
    }
}

TEST(who_hangs_up_leaves_nothing_waiting)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = subscribed(rig, "a");
    peer->capacity = 3;
    for (unsigned i = 0; i < 5; i++) {
        publish_number(rig, "a", i);
    }
    zmtp_peers_run(rig->server);
    zmtp_peer_hang_up(rig->server, &peer); /* the sanitizer sees what is left */
    assert_false(zmtp_server_pending(rig->server));
}

/* ---- the end of a connection ---- */

static void expect_end(rig_t *rig, const buf_t *bytes, zmtp_state_t state)
{
    zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
    assert_int_equal(say(rig, peer, bytes), state);
    zmtp_peer_hang_up(rig->server, &peer);
}

TEST(what_is_no_subscriber_is_the_end)
{
    rig_t *rig = *state;
    buf_t out = {0};
    buf_append(&out, "GET / HTTP/1.1\r\n\r\n", 18);
    expect_end(rig, &out, ZMTP_BROKEN);
    buf_clear(&out);
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    memcpy(out.data + 12, "CURVE", 5);
    expect_end(rig, &out, ZMTP_MECHANISM_MISMATCH);
    buf_clear(&out);
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    zmtp_write_ready(&out, "DEALER");
    expect_end(rig, &out, ZMTP_BROKEN);
    buf_clear(&out);
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    zmtp_write_command(&out, "SUBSCRIBE", slice_str("a")); /* before READY */
    expect_end(rig, &out, ZMTP_BROKEN);
    buf_clear(&out);
    static uint8_t large[LIMIT_NATIVE_SUBSCRIPTION_MESSAGE_BYTES + 1];
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    zmtp_write_ready(&out, "SUB");
    zmtp_write_frame(&out, 0, slice(large, sizeof large));
    expect_end(rig, &out, ZMTP_BROKEN);
    buf_deinit(&out);
    expect_told(rig, "");
}

TEST(a_mechanism_is_heard_before_ours_is_told)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = zmtp_peer_dial(rig->server, rig->now_us);
    buf_t out = {0};
    zmtp_peers_run(rig->server);
    assert_int_equal(peer->got.len, ZMTP_VERSION_BYTES);
    buf_append(&out, zmtp_greeting().data, ZMTP_VERSION_BYTES);
    assert_int_equal(say(rig, peer, &out), ZMTP_OK);
    zmtp_peers_run(rig->server);
    assert_int_equal(peer->got.len, ZMTP_GREETING_BYTES);
    buf_deinit(&out);
    zmtp_peer_hang_up(rig->server, &peer);
}

TEST(more_subscriptions_than_there_is_room_for_are_the_end)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, 1);
    for (unsigned i = 0; i < 100; i++) {
        uint8_t text = (uint8_t)i;
        say_command(rig, peer, "SUBSCRIBE", slice(&text, 1));
    }
    buf_t out = {0};
    zmtp_write_command(&out, "SUBSCRIBE", slice_str("one more"));
    assert_int_equal(say(rig, peer, &out), ZMTP_BROKEN);
    buf_deinit(&out);
    zmtp_peer_hang_up(rig->server, &peer);
}

TEST(a_silent_subscriber_gets_no_ping_and_stays_connected)
{
    rig_t *rig = *state;
    zmtp_peer_t *half = zmtp_peer_dial(rig->server, rig->now_us); /* never says a word */
    zmtp_peer_t *silent = connect_as(rig, 1);
    assert_int_equal(zmtp_server_deadline(rig->server), rig->now_us + HANDSHAKE_US);
    rig->now_us += HANDSHAKE_US;
    assert_ptr_equal(zmtp_server_expire(rig->server, rig->now_us), half->client);
    zmtp_peer_hang_up(rig->server, &half);
    for (int i = 0; i < 10; i++) {
        assert_null(zmtp_server_expire(rig->server, rig->now_us));
        zmtp_peers_run(rig->server);
        rig->now_us += HANDSHAKE_US;
    }
    expect_got(silent, "!READY,");
    zmtp_peer_hang_up(rig->server, &silent);
    assert_true(zmtp_server_deadline(rig->server) == DEADLINE_NONE);
}

TEST(who_pings_without_reading_gets_few_answers)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = connect_as(rig, 1);
    peer->capacity = 0;
    for (int i = 0; i < 1000; i++) {
        say_command(rig, peer, "PING", slice("\0\1sixteen octets..", 18));
        zmtp_peers_run(rig->server);
    }
    peer->capacity = SIZE_MAX;
    zmtp_server_writable(rig->server, peer->client);
    zmtp_peers_run(rig->server);
    assert_true(peer->got.len < 500);
    zmtp_peer_hang_up(rig->server, &peer);
}
