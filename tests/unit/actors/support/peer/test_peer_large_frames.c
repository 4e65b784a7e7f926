/* Large frames to a member do not delay heartbeats, which use the other connection until the first one has drained. */
#include "base/xalloc.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { LARGE = 3 << 20, PING_US = 250000, OTHER = 2 };

static void forward(core_test_t *test, size_t bytes)
{
    static const uint8_t zeros[LARGE];
    msg_t *msg = msg_new(MSG_PEER);
    peer_msg_t *content = peer_msg_new(PEER_PROPOSE_FWD, 0);
    content->u.propose =
        (peer_propose_t){.id = 1, .items = xcalloc(1, sizeof(proposal_t)), .count = 1};
    content->u.propose.items[0].payload = bytes_new(zeros, bytes);
    msg->u.peer = (msg_peer_t){.member = OTHER, .content = content};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

static void say_much(core_test_t *test)
{
    forward(test, LARGE);
}

/* Expects the next frame on this connection. */
static void expect(core_test_t *test, uint64_t member, bool is_bulk)
{
    msg_t *msg = core_test_expect(test, PORT_NETWORK, MSG_FRAME);
    assert_int_equal(msg->u.frame.member, member);
    assert_int_equal(msg->u.frame.is_bulk, is_bulk);
    msg_free(&msg);
}

static void send(core_test_t *test, peer_kind_t kind, bool is_bulk)
{
    peer_rig_send(test, ACTOR_REPLICATOR, OTHER, kind);
    expect(test, OTHER, is_bulk);
}

static void answer_ping(core_test_t *test, uint64_t sent_us)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = OTHER, .to = ME, .incarnation = 20};
    peer_msg_t *pong = peer_msg_new(PEER_PONG, 0);
    pong->u.ping.sent_us = sent_us;
    peer_rig_give(test, &header, pong, NULL);
    peer_msg_free(&pong);
}

/* Both are linked, and the first PINGs are sent. */
static core_test_t start(uint64_t *ping_us)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    *ping_us = test.now_us;
    answer_ping(&test, *ping_us);
    peer_rig_skip_all(&test);
    return test;
}

TEST(heartbeats_overtake_large_frames)
{
    uint64_t ping_us = 0;
    core_test_t test = start(&ping_us);
    send(&test, PEER_HEARTBEAT, false);
    say_much(&test);
    expect(&test, OTHER, false);
    send(&test, PEER_HEARTBEAT, true);
    send(&test, PEER_HB_ACK, true);
    /* an append must not overtake the large one, or it is rejected */
    send(&test, PEER_APPEND, false);
    peer_rig_send(&test, ACTOR_REPLICATOR, 3, PEER_HEARTBEAT);
    expect(&test, 3, false);
    core_test_end(&test);
}

TEST(keepalives_overtake_a_series_of_medium_frames_but_not_small_ones)
{
    uint64_t ping_us = 0;
    core_test_t test = start(&ping_us);
    for (int i = 0; i < 20; i++) {
        forward(&test, 100 << 10);
    }
    forward(&test, 300 << 10);
    peer_rig_skip_all(&test);
    send(&test, PEER_HEARTBEAT, false);
    forward(&test, 300 << 10);
    expect(&test, OTHER, false);
    const peer_kind_t urgent[] = {PEER_LEASE_FWD, PEER_LEASE_REPLY, PEER_READ_FWD, PEER_READ_FWD_AT,
                                  PEER_HEARTBEAT, PEER_APPEND_ACK};
    for (size_t i = 0; i < sizeof urgent / sizeof *urgent; i++) {
        send(&test, urgent[i], true);
    }
    core_test_end(&test);
}

TEST(the_connection_has_drained_when_a_later_ping_is_answered)
{
    uint64_t ping_us = 0;
    core_test_t test = start(&ping_us);
    say_much(&test);
    peer_rig_skip_all(&test);
    answer_ping(&test, ping_us); /* this PING was sent before the large frame */
    send(&test, PEER_HEARTBEAT, true);
    test.now_us += PING_US;
    core_test_flush(&test);
    expect(&test, 3, false);
    expect(&test, OTHER, false); /* the next PING queues behind the large frame */
    send(&test, PEER_HEARTBEAT, true);
    answer_ping(&test, test.now_us);
    send(&test, PEER_HEARTBEAT, false);
    core_test_end(&test);
}

TEST(a_new_connection_counts_as_drained)
{
    uint64_t ping_us = 0;
    core_test_t test = start(&ping_us);
    say_much(&test);
    peer_rig_wait_until(&test, 2 * TIMEOUT); /* the silence causes a reconnect */
    peer_rig_skip_all(&test);
    send(&test, PEER_HEARTBEAT, false);
    core_test_end(&test);
}
