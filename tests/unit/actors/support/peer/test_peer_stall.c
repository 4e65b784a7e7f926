/* The peer core decides when the connection to a member is stalled, and logs etcd's lines about its peers. */
#include <stdio.h>

#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { OTHER = 2, PING_US = 250000 };

static const char established[] = "established TCP streaming connection with remote peer";
static const char lost[] = "lost TCP streaming connection with remote peer";

/* Discards the log lines, and returns the fields of the one with this text, or NULL. */
static const char *take_line(core_test_t *test, const char *text)
{
    static char fields[600];
    bool is_found = false;
    for (const outbox_line_t *line; (line = outbox_next_line(test->outbox));) {
        if (strcmp(line->text, text) == 0) {
            assert_false(is_found);
            is_found = true;
            (void)snprintf(fields, sizeof fields, "%s", line->fields);
        }
    }
    peer_rig_skip_all(test);
    return is_found ? fields : NULL;
}

static void give(core_test_t *test, peer_header_t header, peer_kind_t kind, uint64_t sent_us)
{
    peer_msg_t *msg = peer_msg_new(kind, 0);
    msg->u.ping.sent_us = sent_us;
    header.incarnation = 10 * header.from;
    peer_rig_give(test, &header, msg, NULL);
    peer_msg_free(&msg);
}

static void give_pong(core_test_t *test, uint64_t sent_us)
{
    give(test, (peer_header_t){.cluster_id = CLUSTER, .from = OTHER, .to = ME}, PEER_PONG, sent_us);
}

static link_state_t link_state(const core_test_t *test)
{
    return peer_link_state(test->core, OTHER);
}

static core_test_t start_confirmed(void)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    give_pong(&test, test.now_us);
    peer_rig_skip_all(&test);
    assert_int_equal(link_state(&test), LINK_CONFIRMED);
    return test;
}

/* Lets time pass, in which the other member keeps sending this kind of message and answers nothing. */
static void hear_for(core_test_t *test, uint64_t us, peer_kind_t kind)
{
    for (uint64_t passed_us = 0; passed_us < us; passed_us += PING_US) {
        peer_rig_skip_all(test);
        peer_rig_say(test, OTHER, 10 * OTHER, kind);
        peer_rig_wait_until(test, PING_US);
    }
}

static void send_chunk(core_test_t *test, size_t size)
{
    uint8_t *data = NULL;
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = OTHER, .content = peer_msg_new(PEER_SNAP_CHUNK, 1)};
    msg->u.peer.content->u.snap_chunk.rows = bytes_alloc(size, &data);
    memset(data, 0, size);
    core_test_send(test, ACTOR_KEEPER, &msg);
}

TEST(a_member_that_is_heard_but_does_not_answer_is_stalled)
{
    core_test_t test = start_confirmed();
    hear_for(&test, TIMEOUT, PEER_PING);
    assert_int_equal(link_state(&test), LINK_CONFIRMED);
    hear_for(&test, 2 * PING_US, PEER_PING);
    assert_int_equal(link_state(&test), LINK_STALLED);
    give_pong(&test, test.now_us);
    assert_int_equal(link_state(&test), LINK_CONFIRMED);
    core_test_end(&test);
}

TEST(a_silent_member_stays_stalled_until_the_new_connection_delivers)
{
    core_test_t test = start_confirmed();
    uint64_t before_us = test.now_us + PING_US;
    peer_rig_wait_until(&test, TIMEOUT);
    assert_non_null(take_line(&test, lost));
    assert_int_equal(link_state(&test), LINK_STALLED);
    hear_for(&test, PING_US, PEER_PING);
    give_pong(&test, before_us);
    assert_int_equal(link_state(&test), LINK_STALLED);
    give_pong(&test, test.now_us);
    assert_int_equal(link_state(&test), LINK_CONFIRMED);
    assert_non_null(take_line(&test, established));
    core_test_end(&test);
}

TEST(a_member_that_was_never_heard_is_stalled_after_an_election_timeout)
{
    core_test_t test = peer_rig_start("12");
    peer_rig_wait_until(&test, TIMEOUT - 1);
    assert_int_equal(link_state(&test), LINK_CONNECTING);
    peer_rig_wait_until(&test, 1);
    assert_int_equal(link_state(&test), LINK_STALLED);
    assert_null(take_line(&test, lost));
    core_test_end(&test);
}

TEST(pongs_may_be_queued_behind_the_members_own_frames)
{
    core_test_t test = start_confirmed();
    hear_for(&test, 20 * TIMEOUT, PEER_HEARTBEAT);
    assert_int_equal(link_state(&test), LINK_CONFIRMED);
    peer_rig_skip_all(&test);
    core_test_end(&test);
}

TEST(a_ping_behind_a_large_frame_gets_more_time_and_twice_that_after_a_failure)
{
    core_test_t test = start_confirmed();
    for (uint64_t transfer_us = 16 * TIMEOUT; transfer_us <= 32 * TIMEOUT; transfer_us *= 2) {
        send_chunk(&test, 1000000);
        hear_for(&test, transfer_us, PEER_PING);
        assert_int_equal(link_state(&test), LINK_CONFIRMED);
        hear_for(&test, 2 * TIMEOUT, PEER_PING);
        assert_int_equal(link_state(&test), LINK_STALLED);
        give_pong(&test, test.now_us);
    }
    peer_rig_skip_all(&test);
    core_test_end(&test);
}

TEST(on_a_stalled_link_a_ping_goes_ahead_of_each_large_frame)
{
    core_test_t test = start_confirmed();
    hear_for(&test, 2 * TIMEOUT, PEER_PING);
    peer_rig_skip_all(&test);
    send_chunk(&test, 100000);
    peer_rig_skip_frame(&test, OTHER, PEER_PING);
    peer_rig_skip_frame(&test, OTHER, PEER_SNAP_CHUNK);
    give_pong(&test, test.now_us);
    send_chunk(&test, 100000);
    peer_rig_skip_frame(&test, OTHER, PEER_SNAP_CHUNK);
    core_test_end(&test);
}

/* ---- log lines ---- */

/* A removed member also hears the others, but gets no PONG. */
TEST(a_connection_is_logged_as_established_once_after_the_first_pong)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_say_ping(&test, OTHER, NULL);
    assert_null(take_line(&test, established));
    give_pong(&test, test.now_us);
    assert_string_equal(take_line(&test, established),
                        "\"local-member-id\":\"1\",\"remote-peer-id\":\"2\"");
    peer_rig_wait_until(&test, PING_US);
    give_pong(&test, test.now_us);
    assert_null(take_line(&test, established));
    peer_rig_closed(&test, OTHER);
    peer_rig_closed(&test, OTHER);
    assert_non_null(take_line(&test, lost));
    assert_int_equal(link_state(&test), LINK_STALLED);
    core_test_end(&test);
}

TEST(a_pong_from_before_the_connection_closed_does_not_establish_it)
{
    core_test_t test = start_confirmed();
    peer_rig_wait_until(&test, PING_US);
    peer_rig_closed(&test, OTHER);
    give_pong(&test, test.now_us);
    assert_null(take_line(&test, established));
    peer_rig_wait_until(&test, PING_US);
    give_pong(&test, test.now_us);
    assert_non_null(take_line(&test, established));
    core_test_end(&test);
}

TEST(membership_changes_are_logged_when_they_are_committed)
{
    core_test_t test = start_confirmed();
    peer_rig_peers(&test, 2, "123", "", false);
    assert_null(take_line(&test, "added member"));
    peer_rig_peers(&test, 2, "123", "", true);
    assert_string_equal(
        take_line(&test, "added member"),
        "\"cluster-id\":\"4d\",\"local-member-id\":\"1\",\"added-peer-id\":\"3\","
        "\"added-peer-peer-urls\":[\"http://m3:1\"],\"added-peer-is-learner\":false");
    peer_rig_peers(&test, 3, "13", "2", true);
    assert_non_null(strstr(take_line(&test, "removed member"), "\"removed-remote-peer-id\":\"2\""));
    core_test_end(&test);
}

TEST(an_id_mismatch_is_logged_only_for_frames_from_members)
{
    static const char mismatch[] = "ignored streaming request; ID mismatch";
    const struct {
        peer_header_t header;
        const char *text;
        bool is_logged;
    } cases[] = {
        {{.cluster_id = CLUSTER, .from = OTHER, .to = 7}, mismatch, true},
        {{.cluster_id = CLUSTER, .from = 9, .to = 7}, mismatch, false},
        {{.cluster_id = CLUSTER + 1, .from = OTHER, .to = 7}, mismatch, false},
        {{.cluster_id = CLUSTER + 1, .from = OTHER, .to = ME}, "request cluster ID mismatch", true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        core_test_t test = start_confirmed();
        give(&test, cases[i].header, PEER_PING, 1);
        give(&test, cases[i].header, PEER_PING, 1);
        assert_int_equal(take_line(&test, cases[i].text) != NULL, cases[i].is_logged);
        core_test_end(&test);
    }
}
