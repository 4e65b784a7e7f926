/* The connections to the other members: whom they lead to, what is taken from whom and who gets it, who
 * counts as reachable, and how members that do not know each other any more, or yet, come together. */
#include <stdlib.h>

#include "actors/support/peer/peer.h"
#include "actors/support/peer/roster.h"
#include "membership.pb-c.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "messages/peer/peer_codec.h"
#include "messages/remedies.h"
#include "base/xalloc.h"
#include "tests/support/managed_sample.h"
#include "tests/support/peer_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

/* ---- links ---- */

TEST(it_links_to_the_others_of_the_log)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    peer_rig_expect_link(&test, 2, "http://m2:1");
    peer_rig_expect_link(&test, 3, "http://m3:1");
    peer_msg_t *ping = peer_rig_expect_frame(&test, 3, PEER_PING);
    assert_int_equal(ping->u.ping.sent_us, test.now_us);
    assert_true(slice_equal(bytes_slice(ping->u.ping.urls), slice_str("http://m1:1")));
    peer_msg_free(&ping);
    peer_rig_skip_frame(&test, 2, PEER_PING);
    peer_rig_expect_level(&test, LEVEL_FLOOR);
    core_test_expect_nothing(&test);
    assert_int_equal(peer_ops.deadline(test.core), test.now_us + 250000);
    core_test_end(&test);
}

TEST(alone_it_has_nothing_to_do)
{
    core_test_t test = peer_rig_start("1");
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    assert_true(peer_ops.deadline(test.core) == DEADLINE_NONE);
    core_test_end(&test);
}

TEST(a_new_configuration_links_and_unlinks)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_peers(&test, 2, "123", "", false);
    peer_rig_expect_link(&test, 3, "http://m3:1");
    core_test_expect_nothing(&test);
    peer_rig_peers(&test, 2, "123", "", true);
    core_test_expect_nothing(&test);
    /* Who is no member any more is unlinked once it is silent. */
    peer_rig_peers(&test, 3, "13", "", true);
    core_test_expect_nothing(&test);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    peer_rig_skip_all(&test);
    for (int i = 0; i < 10; i++) {
        peer_rig_wait_until(&test, TIMEOUT);
    }
    bool unlinked = false;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&test, &to)) != NULL;) {
        assert_false(msg->kind ==
                     MSG_PEER_STATUS); /* a guest's coming and going is nobody's business */
        unlinked |= msg->kind == MSG_LINK && msg->u.link.member == 2 && !msg->u.link.urls;
        msg_free(&msg);
    }
    assert_true(unlinked);
    core_test_end(&test);
}

TEST(a_new_member_gets_the_metrics_of_a_former_one_if_no_others_are_free)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_member_metrics_t *place = peer_metrics_of(&peer_rig_by_member, 2);
    peer_count(&place->sent_bytes, 70);
    for (uint64_t id = 100; id < 100 + PEER_METRICS_MEMBERS; id++) {
        peer_metrics_of(&peer_rig_by_member, id);
    }
    peer_rig_peers(&test, 2, "1", "", true);
    for (int i = 0; i < 11; i++) {
        peer_rig_wait_until(&test, TIMEOUT);
        peer_rig_skip_all(&test);
    }
    peer_rig_peers(&test, 3, "13", "", true);
    assert_int_equal(place->member, 3);
    assert_int_equal(place->is_known, 1);
    assert_int_equal(place->sent_bytes, 0);
    peer_rig_skip_all(&test);
    core_test_end(&test);
}

static void expect_unreachable_voters(core_test_t *test, uint64_t count)
{
    peer_rig_skip_all(test);
    peer_rig_send(test, ACTOR_REPLICATOR, 2, PEER_HB_ACK);
    peer_msg_t *ack = peer_rig_expect_frame(test, 2, PEER_HB_ACK);
    assert_int_equal(ack->u.heartbeat.condition.unreachable_voters, count);
    peer_msg_free(&ack);
    peer_rig_send(test, ACTOR_REPLICATOR, 2, PEER_APPEND_ACK);
    ack = peer_rig_expect_frame(test, 2, PEER_APPEND_ACK);
    assert_int_equal(ack->u.append_ack.condition.unreachable_voters, count);
    peer_msg_free(&ack);
}

TEST(acknowledgments_count_the_voters_that_do_not_answer_pings)
{
    core_test_t test = peer_rig_start("1");
    msg_t *msg = msg_new(MSG_PEERS);
    msg->u.members.configuration = managed_sample_configuration("1f 2f 3f 4r /3");
    core_test_send(&test, ACTOR_REPLICATOR, &msg);
    core_test_flush(&test);
    peer_rig_say(&test, 3, 30, PEER_HEARTBEAT); /* This proves only one direction. */
    expect_unreachable_voters(&test, 2);
    peer_msg_t *pong = peer_msg_new(PEER_PONG, 0);
    pong->u.ping.sent_us = test.now_us;
    peer_header_t header = {
        .cluster_id = CLUSTER, .from = 3, .to = ME, .incarnation = 30, .level = FEATURE_LEVEL};
    peer_rig_give(&test, &header, pong, "route");
    peer_msg_free(&pong);
    expect_unreachable_voters(&test, 1);
    peer_rig_closed(&test, 3);
    expect_unreachable_voters(&test, 2);
    core_test_end(&test);
}

TEST(changed_urls_are_linked_afresh)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    Quoral__Configuration *configuration = NULL;
    bytes_t *encoded = peer_rig_members_of("12", "");
    slice_t slice = bytes_slice(encoded);
    configuration = quoral__configuration__unpack(NULL, slice.len, slice.data);
    configuration->members[1]->peer_urls[0][7] = 'x';
    uint8_t *room = NULL;
    msg_t *msg = msg_new(MSG_PEERS);
    msg->u.members.configuration =
        bytes_alloc(quoral__configuration__get_packed_size(configuration), &room);
    quoral__configuration__pack(configuration, room);
    quoral__configuration__free_unpacked(configuration, NULL);
    bytes_unref(&encoded);
    core_test_send(&test, ACTOR_REPLICATOR, &msg);
    peer_rig_expect_link(&test, 2, "http://x2:1");
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* ---- messages ---- */

TEST(what_is_said_goes_out_as_a_frame)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_send(&test, ACTOR_ELECTION, 3, PEER_REQ_VOTE);
    peer_rig_skip_frame(&test, 3, PEER_REQ_VOTE);
    peer_rig_send(&test, ACTOR_KEEPER, 2, PEER_SNAP_CHUNK);
    peer_rig_skip_frame(&test, 2, PEER_SNAP_CHUNK);
    peer_rig_send(&test, ACTOR_REPLICATOR, 9, PEER_HEARTBEAT); /* to nobody: lost */
    core_test_expect_nothing(&test);
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_DROPPED), 1);
    core_test_end(&test);
}

TEST(what_comes_goes_to_whom_it_belongs)
{
    static const struct {
        peer_kind_t kind;
        actor_id_t to;
    } cases[] = {
#define X(kind, handler, level) {PEER_##kind, ACTOR_##handler},
        PEER_KINDS(X)
#undef X
    };
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    peer_rig_skip_all(&test);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (cases[i].kind == PEER_JOIN) {
            continue; /* It needs valid content: see test_peer_applicants.c. */
        }
        peer_rig_say(&test, 2, 20, cases[i].kind);
        if (cases[i].to == ACTOR_PEER) {
            peer_rig_skip_all(&test);
            continue;
        }
        msg_t *msg = core_test_expect(&test, cases[i].to, MSG_PEER);
        assert_int_equal(msg->u.peer.member, 2);
        assert_int_equal(msg->u.peer.content->kind, cases[i].kind);
        assert_int_equal(msg->u.peer.content->incarnation, 20);
        msg_free(&msg);
        core_test_expect_nothing(&test);
    }
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), 0);
    core_test_end(&test);
}

TEST(without_room_a_message_is_lost_and_counted)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    unsigned passed = 0;
    for (unsigned i = 0; i < 300; i++) {
        peer_rig_say(&test, 2, 20, PEER_VOTE);
    }
    actor_id_t to;
    for (msg_t *msg; (msg = outbox_take(test.outbox, &to)) != NULL;) {
        passed += msg->kind == MSG_PEER;
        msg_free(&msg);
    }
    assert_int_equal(passed, 256);
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_DROPPED), 300 - 256);
    core_test_end(&test);
}

static void port_refuses(core_test_t *test, uint64_t forward_id)
{
    msg_t *msg = NULL;
    msg_add_unsent(&msg, forward_id);
    core_test_send(test, PORT_NETWORK, &msg);
}

static void expect_unsent(core_test_t *test, uint64_t forward_id)
{
    msg_t *msg = core_test_expect(test, ACTOR_REPLICATOR, MSG_UNSENT);
    assert_int_equal(msg->u.unsent.count, 1);
    assert_int_equal(msg->u.unsent.ids[0], forward_id);
    msg_free(&msg);
}

static uint64_t forward_to(core_test_t *test, uint64_t member)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(PEER_PROPOSE_FWD, 2)};
    msg->u.peer.content->u.propose.id = 70 + member;
    core_test_send(test, ACTOR_REPLICATOR, &msg);
    return 70 + member;
}

TEST(the_replicator_hears_which_forward_was_never_sent)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    uint64_t id = forward_to(&test, 2);
    msg_t *frame = core_test_expect(&test, PORT_NETWORK, MSG_FRAME);
    assert_int_equal(frame->u.frame.forward_id, id);
    msg_free(&frame);
    port_refuses(&test, id);
    core_test_flush(&test);
    expect_unsent(&test, id);
    id = forward_to(&test, 9); /* nobody */
    core_test_flush(&test);
    expect_unsent(&test, id);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
    frame = core_test_expect(&test, PORT_NETWORK, MSG_FRAME);
    assert_int_equal(frame->u.frame.forward_id, 0);
    msg_free(&frame);
    core_test_end(&test);
}

/* The answer to a later forward would count for this one as well. */
TEST(what_was_never_sent_is_told_before_the_leader_speaks)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    peer_rig_skip_all(&test);
    while (outbox_room(test.outbox, ACTOR_REPLICATOR)) {
        peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    }
    port_refuses(&test, 7);
    peer_rig_say(&test, 2, 20, PEER_PROPOSE_ACK); /* no room: lost */
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_PROPOSE_ACK);
    expect_unsent(&test, 7);
    msg_t *msg = core_test_expect(&test, ACTOR_REPLICATOR, MSG_PEER);
    msg_free(&msg);
    core_test_end(&test);
}

TEST(a_ping_is_answered)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say_ping(&test, 2, NULL);
    peer_rig_expect_status(&test, 2, true);
    peer_msg_t *pong = peer_rig_expect_frame(&test, 2, PEER_PONG);
    assert_int_equal(pong->u.ping.sent_us, 5);
    peer_msg_free(&pong);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(a_pong_tells_the_round_trip_time)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    const peer_header_t header = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    peer_msg_t *pong = peer_msg_new(PEER_PONG, 0);
    pong->u.ping.sent_us = test.now_us;
    test.now_us += 350;
    peer_rig_give(&test, &header, pong, NULL);
    pong->u.ping.sent_us = test.now_us + 1; /* answers what was never asked */
    peer_rig_give(&test, &header, pong, NULL);
    peer_msg_free(&pong);
    peer_member_metrics_t *counted = peer_metrics_of(&peer_rig_by_member, 2);
    assert_int_equal(counted->rtt[2], 1); /* above 200, up to 400 */
    assert_int_equal(counted->rtt_sum_us, 350);
    core_test_end(&test);
}

/* ---- refusing ---- */

TEST(what_is_not_for_it_is_refused)
{
    static const struct {
        peer_header_t header;
        const char *error;
    } cases[] = {
        {{CLUSTER + 1, 2, ME, 20, LEVEL_FLOOR, 0}, "cluster ID mismatch: " OTHER_CLUSTER_REMEDY},
        {{CLUSTER, 2, 3, 20, LEVEL_FLOOR, 0}, "the message is for another member"},
        {{CLUSTER, 2, 0, 20, LEVEL_FLOOR, 0}, "the message is for another member"},
        {{CLUSTER, ME, ME, 20, LEVEL_FLOOR, 0}, "the sender has this member's ID"},
        {{CLUSTER, 8, ME, 20, LEVEL_FLOOR, 0}, "the sender is not a member"},
        {{CLUSTER, 2, ME, 0, LEVEL_FLOOR, 0}, "malformed message"},
    };
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_msg_t *content = peer_msg_new(PEER_REQ_VOTE, 1u << 20);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        peer_rig_give(&test, &cases[i].header, content, NULL);
        core_test_expect_nothing(&test);
        char *expected = xasprintf("\"error\":\"%s\",\"refused\":1", cases[i].error);
        assert_non_null(strstr(peer_rig_last_refusal(&test), expected));
        free(expected);
        assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), i + 1);
        test.now_us += 60000000; /* one line a minute */
    }
    peer_msg_free(&content);
    core_test_end(&test);
}

TEST(damaged_frames_are_refused_one_line_a_second)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    for (int i = 0; i < 100; i++) {
        msg_t *msg = msg_new(MSG_FRAME);
        msg->u.frame.frame = bytes_new("xxxxxxxxxx", 10);
        core_test_send(&test, PORT_NETWORK, &msg);
    }
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test),
                           "\"error\":\"checksum mismatch; " MAYBE_TLS_REMEDY "\",\"refused\":1"));
    test.now_us += 1000000;
    msg_t *msg = msg_new(MSG_FRAME);
    msg->u.frame.frame = bytes_new("x", 1);
    core_test_send(&test, PORT_NETWORK, &msg);
    assert_non_null(strstr(peer_rig_last_refusal(&test),
                           "\"error\":\"malformed message; " MAYBE_TLS_REMEDY
                           "\",\"refused\":100"));
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), 101);
    core_test_end(&test);
}

TEST(what_is_refused_again_and_again_is_told_once_a_minute)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    const peer_header_t header = {
        .cluster_id = CLUSTER + 1, .from = 2, .to = ME, .incarnation = 20};
    peer_msg_t *content = peer_msg_new(PEER_REQ_VOTE, 1u << 20);
    for (unsigned second = 0; second <= 120; second++) {
        peer_rig_give(&test, &header, content, NULL);
        const char *fields = peer_rig_last_refusal(&test);
        assert_int_equal(*fields != '\0', second % 60 == 0);
        assert_true(second != 60 || strstr(fields, "\"refused\":60"));
        test.now_us += 1000000;
    }
    peer_msg_free(&content);
    core_test_end(&test);
}

/* Frames of a member's earlier process may still be under way when it is up again. */
TEST(an_earlier_process_is_not_listened_to)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    for (uint64_t process = 20; process < 40; process++) {
        peer_rig_skip_all(&test);
        peer_rig_say(&test, 2, process, PEER_HEARTBEAT);
        peer_rig_skip_all(&test);
        for (uint64_t past = process - 1; past >= 10; past--) { /* some were never heard before */
            peer_rig_say(&test, 2, past, PEER_HEARTBEAT);
            core_test_expect_nothing(&test);
        }
    }
    core_test_end(&test);
}

TEST(a_silent_member_may_come_back_with_an_earlier_clock)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_expect_status(&test, 2, true);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 10, PEER_HB_ACK);
    core_test_expect_nothing(&test);
    for (int i = 0; i < 40; i++) {
        test.now_us += 100000;
        core_test_flush(&test);
        peer_rig_skip_all(&test);
    }
    peer_rig_say(&test, 2, 10, PEER_HB_ACK);
    peer_rig_expect_status(&test, 2, true);
    core_test_end(&test);
}

/* ---- activity ---- */

/* How many there are among all that went out. */
static unsigned take_links(core_test_t *test)
{
    unsigned links = 0;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(test, &to)) != NULL;) {
        links += msg->kind == MSG_LINK;
        msg_free(&msg);
    }
    return links;
}

TEST(a_silent_member_is_reported_and_linked_afresh)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_expect_status(&test, 2, true);
    peer_rig_skip_all(&test);
    peer_rig_wait_until(&test, TIMEOUT - 1);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_skip_all(&test);
    peer_rig_wait_until(&test, TIMEOUT - 1);
    peer_rig_skip_all(&test);
    peer_rig_wait_until(&test, 1);
    peer_rig_expect_status(&test, 2, false);
    peer_rig_expect_link(&test, 2, "http://m2:1");
    core_test_expect_nothing(&test);
    assert_int_equal(peer_metrics_of(&peer_rig_by_member, 2)->disconnected, 1);
    assert_int_equal(peer_metrics_of(&peer_rig_by_member, 2)->is_active, 0);
    /* The shell makes the further attempts, without interrupting this one. */
    peer_rig_wait_until(&test, 8 * TIMEOUT);
    assert_int_equal(take_links(&test), 0);
    assert_int_equal(peer_link_state(test.core, 2), LINK_STALLED);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_expect_status(&test, 2, true);
    core_test_end(&test);
}

/* Its own pause is no silence of others: what they have said is still on its way in, what was sent on its way out. */
TEST(after_a_pause_nobody_is_linked_afresh_at_once)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_skip_all(&test);
    test.now_us += 30 * TIMEOUT;
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_PROPOSE_FWD);
    core_test_flush(&test);
    peer_rig_skip_frame(&test, 2, PEER_PROPOSE_FWD);
    peer_rig_skip_frame(&test, 2, PEER_PING);
    core_test_expect_nothing(&test);
    peer_rig_wait_until(&test, TIMEOUT / 2);
    assert_int_equal(take_links(&test), 0);
    peer_rig_wait_until(&test, TIMEOUT); /* still nothing: now it is silent */
    assert_int_equal(take_links(&test), 1);
    core_test_end(&test);
}

TEST(a_silent_member_gets_an_append_now_and_then)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    for (int i = 0; i < 3; i++) {
        peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_APPEND);
        peer_rig_skip_frame(&test, 2, PEER_APPEND);
        peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_APPEND);
        core_test_expect_nothing(&test);
        peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
        peer_rig_skip_frame(&test, 2, PEER_HEARTBEAT);
        test.now_us += HEARTBEAT;
    }
    peer_rig_say(&test, 2, 20, PEER_APPEND_ACK);
    peer_rig_skip_all(&test);
    for (int i = 0; i < 10; i++) {
        peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_APPEND);
        peer_rig_skip_frame(&test, 2, PEER_APPEND);
    }
    core_test_end(&test);
}

/* ---- who is gone ---- */

TEST(who_was_just_heard_and_closes_the_connection_is_gone)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_closed(&test, 2); /* not there yet */
    peer_rig_closed(&test, 9); /* nobody */
    core_test_expect_nothing(&test);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_skip_all(&test);
    test.now_us += 3 * 250000 - 1;
    peer_rig_closed(&test, 2);
    peer_rig_expect_gone(&test, 2);
    peer_rig_expect_status(&test, 2, false);
    peer_rig_closed(&test, 2); /* the next attempt */
    peer_rig_expect_gone(&test, 2);
    core_test_expect_nothing(&test);
    test.now_us += 1; /* silent: that may be the network */
    peer_rig_closed(&test, 2);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* A member can be removed as soon as its process has ended; one that has only lost a connection was never away. */
TEST(who_seems_gone_is_reached_again_when_it_speaks_on)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_PONG);
    uint64_t since_us = test.now_us;
    peer_rig_expect_status(&test, 2, true);
    core_test_expect_nothing(&test);
    test.now_us += 1000;
    peer_rig_closed(&test, 2);
    peer_rig_expect_gone(&test, 2);
    peer_rig_expect_status(&test, 2, false);
    test.now_us += 250000 - 1;
    peer_rig_say(&test, 2, 20, PEER_PONG); /* may be its last words */
    core_test_expect_nothing(&test);
    test.now_us += 1;
    peer_rig_say(&test, 2, 20, PEER_PONG);
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        msg_t *msg = core_test_expect(&test, gateway_at(i), MSG_PEER_STATUS);
        assert_true(msg->u.peer_status.is_active);
        assert_int_equal(msg->u.peer_status.since_us, since_us);
        msg_free(&msg);
    }
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(a_later_process_says_that_the_one_before_is_gone)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_HB_ACK);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 21, PEER_HB_ACK);
    peer_rig_expect_gone(&test, 2);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 21, PEER_PING);
    peer_rig_skip_frame(&test, 2, PEER_PONG);
    core_test_expect_nothing(&test);
    peer_rig_wait_until(&test, TIMEOUT); /* it is silent: nobody waits for it any more */
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 22, PEER_PING);
    peer_rig_expect_status(&test, 2, true);
    peer_rig_skip_frame(&test, 2, PEER_PONG);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* ---- who does not know whom ---- */

/* The log of a member that was away may not know the leader yet. */
TEST(a_guest_says_where_it_listens_and_may_speak)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 5, 50, PEER_APPEND);
    core_test_expect_nothing(&test);
    peer_rig_say_ping(&test, 5, NULL);
    core_test_expect_nothing(&test);
    peer_rig_say_ping(&test, 5, "http://guest:1");
    peer_rig_expect_link(&test, 5, "http://guest:1");
    peer_rig_skip_frame(&test, 5, PEER_PONG);
    core_test_expect_nothing(&test); /* the gateway counts members only */
    peer_rig_say(&test, 5, 50, PEER_APPEND);
    msg_t *msg = core_test_expect(&test, ACTOR_REPLICATOR, MSG_PEER);
    assert_int_equal(msg->u.peer.member, 5);
    msg_free(&msg);
    peer_rig_send(&test, ACTOR_REPLICATOR, 5, PEER_APPEND_ACK);
    peer_rig_skip_frame(&test, 5, PEER_APPEND_ACK);
    /* Then it turns up in the log. */
    peer_rig_peers(&test, 7, "125", "", true);
    peer_rig_expect_link(&test, 5, "http://m5:1");
    peer_rig_expect_status(&test, 5, true);
    core_test_end(&test);
}

TEST(guests_are_few)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    for (uint64_t id = 1000; id < 1000 + LIMIT_PEER_GUESTS; id++) {
        peer_rig_say_ping(&test, id, "http://guest:1");
        peer_rig_expect_link(&test, id, "http://guest:1");
        peer_rig_skip_frame(&test, id, PEER_PONG);
    }
    peer_rig_say_ping(&test, 2000, "http://guest:1");
    core_test_expect_nothing(&test);
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), 1);
    peer_rig_wait_until(&test, 20 * TIMEOUT); /* they go: the next one may come */
    peer_rig_skip_all(&test);
    peer_rig_say_ping(&test, 2000, "http://guest:1");
    peer_rig_expect_link(&test, 2000, "http://guest:1");
    core_test_end(&test);
}

TEST(a_removed_member_is_told)
{
    core_test_t test = peer_rig_start("123");
    peer_rig_set_leader(&test, ME);
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    /* As long as the removal may be undone, it is listened to. */
    peer_rig_peers(&test, 5, "12", "3", false);
    peer_rig_say(&test, 3, 30, PEER_REQ_VOTE);
    msg_t *msg = core_test_expect(&test, ACTOR_ELECTION, MSG_PEER);
    msg_free(&msg);
    peer_rig_peers(&test, 5, "12", "3", true);
    peer_rig_skip_all(&test);
    test.now_us += 2ull * HEARTBEAT; /* the first notice was lost */
    peer_rig_say(&test, 3, 30, PEER_REQ_VOTE);
    peer_msg_t *told = peer_rig_expect_frame(&test, 3, PEER_CLUSTER);
    roster_t roster = {0};
    assert_int_equal(roster_decode(&roster, bytes_slice(told->u.cluster.configuration)), 0);
    assert_true(told->u.cluster.is_committed);
    assert_int_equal(told->u.cluster.index, 5);
    assert_true(roster_has_removed(&roster, 3));
    roster_deinit(&roster);
    peer_msg_free(&told);
    core_test_expect_nothing(&test);
    peer_rig_say(&test, 3, 30, PEER_REQ_VOTE); /* once a second */
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test), "the sender has been removed"));
    test.now_us += 1000000;
    peer_rig_say_ping(&test, 3, "http://m3:1");
    peer_rig_skip_frame(&test, 3, PEER_CLUSTER);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* It has been away so long that nobody links to it any more. */
TEST(a_removed_member_that_comes_back_is_told)
{
    core_test_t test = peer_rig_start("12");
    peer_rig_set_leader(&test, ME);
    core_test_flush(&test);
    peer_rig_peers(&test, 5, "12", "3", true);
    peer_rig_peers(&test, 6, "124", "3", false);
    peer_rig_skip_all(&test);
    peer_rig_say_ping(&test, 3, "http://m3:1");
    peer_rig_expect_link(&test, 3, "http://m3:1");
    core_test_expect_nothing(&test); /* refused; what could be told is not committed yet */
    peer_rig_peers(&test, 6, "124", "3", true);
    test.now_us += 1000000;
    peer_rig_say_ping(&test, 3, "http://m3:1");
    peer_rig_skip_frame(&test, 3, PEER_CLUSTER);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

static void tell_it(core_test_t *test, const char *removed, bool is_committed)
{
    const peer_header_t header = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    peer_msg_t *msg = peer_msg_new(PEER_CLUSTER, 0);
    msg->u.cluster = (peer_cluster_t){.index = 5,
                                      .is_committed = is_committed,
                                      .configuration = peer_rig_members_of("23", removed)};
    peer_rig_give(test, &header, msg, NULL);
    peer_msg_free(&msg);
}

TEST(who_is_told_that_it_was_removed_ends)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    tell_it(&test, "1", false);
    tell_it(&test, "4", true);
    assert_null(outbox_end_text(test.outbox));
    peer_rig_skip_all(&test);
    tell_it(&test, "41", true);
    peer_rig_expect_status(&test, ME, false); /* a client may have asked for it, here */
    assert_string_equal(outbox_end_text(test.outbox), REMOVED_REMEDY);
    core_test_end(&test);
}

TEST(who_was_removed_and_added_again_is_told_so)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    const peer_header_t header = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    peer_msg_t *msg = peer_msg_new(PEER_CLUSTER, 0);
    Quoral__Configuration *configuration = NULL;
    bytes_t *encoded = peer_rig_members_of("25", "1");
    slice_t slice = bytes_slice(encoded);
    configuration = quoral__configuration__unpack(NULL, slice.len, slice.data);
    configuration->members[1]->peer_urls[0][8] = '1'; /* where this member listens */
    uint8_t *room = NULL;
    msg->u.cluster = (peer_cluster_t){
        .index = 5,
        .is_committed = true,
        .configuration = bytes_alloc(quoral__configuration__get_packed_size(configuration), &room)};
    quoral__configuration__pack(configuration, room);
    quoral__configuration__free_unpacked(configuration, NULL);
    bytes_unref(&encoded);
    peer_rig_give(&test, &header, msg, NULL);
    peer_msg_free(&msg);
    assert_string_equal(outbox_end_text(test.outbox), REMOVED_AND_ADDED_REMEDY);
    core_test_end(&test);
}

TEST(who_asks_which_cluster_this_is_gets_an_answer)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    msg_t *published = msg_new(MSG_PUBLISHED);
    published->u.published.ids = bytes_new("\1\0\0\0\0\0\0\0", 8);
    core_test_send(&test, ACTOR_APPLIER, &published);
    const peer_header_t header = {.from = 999};
    peer_msg_t *who = peer_msg_new(PEER_WHO, 0);
    peer_rig_give(&test, &header, who, "the way back");
    peer_rig_give(&test, &header, who, NULL); /* not from outside: no answer */
    peer_msg_free(&who);
    msg_t *msg = core_test_expect(&test, PORT_NETWORK, MSG_FRAME);
    core_test_expect_nothing(&test);
    assert_true(slice_equal(bytes_slice(msg->u.frame.route), slice_str("the way back")));
    peer_frame_t frame;
    peer_msg_t *answer = NULL;
    assert_int_equal(peer_frame_open(bytes_slice(msg->u.frame.frame), PEER_FRAME_ANY_LEVEL, &frame),
                     0);
    assert_int_equal(frame.header.cluster_id, CLUSTER);
    assert_int_equal(peer_frame_decode(&frame, &answer), 0);
    roster_t roster = {0};
    assert_int_equal(roster_decode(&roster, bytes_slice(answer->u.cluster.configuration)), 0);
    assert_int_equal(roster.count, 2);
    assert_true(
        slice_equal(bytes_slice(answer->u.cluster.published), slice("\1\0\0\0\0\0\0\0", 8)));
    assert_true(slice_equal(bytes_slice(roster_find(&roster, 2)->urls), slice_str("http://m2:1")));
    roster_deinit(&roster);
    peer_msg_free(&answer);
    msg_free(&msg);
    core_test_end(&test);
}

TEST(it_stops_when_told)
{
    core_test_t test = peer_rig_start("12");
    msg_t *stop = msg_new(MSG_STOP);
    core_test_send(&test, ACTOR_NONE, &stop);
    assert_true(outbox_is_stopped(test.outbox));
    core_test_end(&test);
}
