/* The peer actor's part in --join: it answers JOIN, keeps the leader's verdicts, and follows members that move. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "tests/support/managed_sample.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { NONE = QUORAL__JOIN_REPLY__VERDICT__NONE, WAIT = QUORAL__JOIN_REPLY__VERDICT__WAIT };

static void set_members(core_test_t *test, const char *notation)
{
    msg_t *msg = msg_new(MSG_PEERS);
    msg->u.members = (msg_members_t){
        .index = 5, .configuration = managed_sample_configuration(notation), .is_committed = true};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

static core_test_t start(const char *notation)
{
    core_test_t test = peer_rig_start("1");
    set_members(&test, notation);
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    return test;
}

/* Takes the content. */
static void give_join(core_test_t *test, bytes_t *encoded)
{
    peer_msg_t *msg = peer_msg_new(PEER_JOIN, 0);
    msg->u.join.encoded = encoded;
    peer_rig_give(test, &(peer_header_t){.from = 99}, msg, "route");
    peer_msg_free(&msg);
}

static Quoral__JoinReply *expect_reply(core_test_t *test)
{
    msg_t *msg = core_test_expect(test, PORT_NETWORK, MSG_FRAME);
    assert_true(slice_equal(bytes_slice(msg->u.frame.route), slice_str("route")));
    peer_frame_t frame;
    peer_msg_t *content = NULL;
    assert_int_equal(peer_frame_open(bytes_slice(msg->u.frame.frame), LEVEL_FLOOR, &frame), 0);
    assert_int_equal(peer_frame_decode(&frame, &content), 0);
    assert_int_equal(content->kind, PEER_JOIN_REPLY);
    Quoral__JoinReply *reply = join_reply_decode(bytes_slice(content->u.join.encoded));
    assert_non_null(reply);
    peer_msg_free(&content);
    msg_free(&msg);
    core_test_expect_nothing(test);
    return reply;
}

/* Applies as member `id`, and returns the verdict in the reply. The leader then answers WAIT if `is_answered`. */
static int apply_as(core_test_t *test, uint64_t id, bool is_answered)
{
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.application = managed_sample_application("4", 0);
    request.application->member->id = id;
    give_join(test, join_message_encode(&request.base));
    quoral__join_application__free_unpacked(request.application, NULL);
    msg_t *msg = core_test_expect(test, ACTOR_REPLICATOR, MSG_APPLICATION);
    Quoral__JoinReply *reply = expect_reply(test);
    int verdict = (int)reply->verdict;
    assert_string_equal(reply->reason, verdict == WAIT ? "why" : "");
    quoral__join_reply__free_unpacked(reply, NULL);
    if (is_answered) {
        msg_t *answer = msg_new(MSG_VERDICT);
        answer->u.application =
            (msg_application_t){.application = bytes_ref(msg->u.application.application),
                                .verdict = WAIT,
                                .reason = xstrdup("why")};
        core_test_send(test, ACTOR_REPLICATOR, &answer);
    }
    msg_free(&msg);
    return verdict;
}

TEST(any_process_learns_the_state_of_the_cluster)
{
    core_test_t test = start("1f 2f /2");
    msg_t *msg = msg_new(MSG_PUBLISHED);
    msg->u.published.ids = bytes_new("\2\1\0\0\0\0\0\0", 8);
    core_test_send(&test, ACTOR_APPLIER, &msg);
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.round = 9;
    request.application = managed_sample_application("4", 0);
    request.application->cluster_id = CLUSTER + 1; /* The replicator never sees it. */
    give_join(&test, join_message_encode(&request.base));
    quoral__join_application__free_unpacked(request.application, NULL);
    Quoral__JoinReply *reply = expect_reply(&test);
    assert_int_equal(reply->round, 9);
    assert_int_equal(reply->state, QUORAL__JOIN_REPLY__STATE__MEMBER);
    assert_int_equal(reply->member_id, ME);
    assert_int_equal(reply->cluster_id, CLUSTER);
    assert_int_equal(reply->index, 5);
    assert_true(reply->is_committed);
    assert_int_equal(reply->n_published, 1);
    assert_int_equal(reply->published[0], 0x102);
    char *members =
        managed_sample_describe(slice(reply->configuration.data, reply->configuration.len));
    assert_string_equal(members, "1f 2f /2");
    free(members);
    quoral__join_reply__free_unpacked(reply, NULL);
    core_test_end(&test);
}

TEST(a_verdict_is_given_once_to_its_own_applicant_while_it_is_recent)
{
    core_test_t test = start("1f /1");
    assert_int_equal(apply_as(&test, 4, true), NONE);
    assert_int_equal(apply_as(&test, 5, false), NONE);
    assert_int_equal(apply_as(&test, 4, false), WAIT);
    assert_int_equal(apply_as(&test, 4, true), NONE);
    test.now_us += 10000000;
    assert_int_equal(apply_as(&test, 4, false), NONE);
    core_test_end(&test);
}

TEST(too_many_verdicts_push_out_the_oldest)
{
    core_test_t test = start("1f /1");
    for (uint64_t id = 100; id <= 100 + LIMIT_MEMBERS; id++) {
        test.now_us++;
        apply_as(&test, id, true);
    }
    assert_int_equal(apply_as(&test, 100, false), NONE);
    assert_int_equal(apply_as(&test, 101, false), WAIT);
    assert_int_equal(apply_as(&test, 100 + LIMIT_MEMBERS, false), WAIT);
    core_test_end(&test);
}

TEST(a_malformed_request_and_a_stray_reply_are_dropped)
{
    core_test_t test = start("1f 2f /2");
    give_join(&test, bytes_new("\x12\0", 2)); /* an empty application */
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test), "malformed message"));
    peer_rig_say_ping(&test, 2, NULL);
    peer_rig_skip_all(&test);
    peer_rig_say(&test, 2, 20, PEER_JOIN_REPLY);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* Checks the URLs that the core has last told the sockets to connect to, or "" for none. Drops all messages. */
static void expect_connected_to(core_test_t *test, const char *urls)
{
    bytes_t *last = NULL;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(test, &to)) != NULL; msg_free(&msg)) {
        if (msg->kind == MSG_LINK) {
            bytes_unref(&last);
            last = bytes_ref(msg->u.link.urls);
        }
    }
    assert_true(slice_equal(bytes_slice(last), slice_str(urls)));
    bytes_unref(&last);
}

TEST(a_link_follows_only_a_managed_member)
{
    core_test_t test = start("1f 2f 3u /3");
    peer_rig_wait_until(&test, TIMEOUT); /* The configured URLs have failed. */
    peer_rig_say_ping(&test, 3, "http://new:1");
    expect_connected_to(&test, "");
    peer_rig_say_ping(&test, 2, "http://new:1");
    expect_connected_to(&test, "http://new:1");
    set_members(&test, "1f 2f 3u /5"); /* An unrelated change does not move it back. */
    expect_connected_to(&test, "");
    core_test_end(&test);
}

TEST(a_link_follows_the_application_of_a_running_member)
{
    core_test_t test = start("1f 2f /2");
    peer_rig_wait_until(&test, TIMEOUT); /* The configured URLs have failed. */
    for (int has_log = 0; has_log < 2; has_log++) {
        Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
        request.application = managed_sample_application("4", 0);
        request.application->member->id = 2;
        request.application->has_log = has_log;
        give_join(&test, join_message_encode(&request.base));
        quoral__join_application__free_unpacked(request.application, NULL);
        expect_connected_to(&test, has_log ? "http://m4:1" : "");
    }
    core_test_end(&test);
}

TEST(a_working_link_stays_where_it_is)
{
    core_test_t test = start("1f 2f /2");
    peer_rig_say_ping(&test, 2, "http://new:1"); /* A clone may be heard before the first PONG. */
    peer_msg_t *pong = peer_msg_new(PEER_PONG, 0);
    pong->u.ping.sent_us = test.now_us;
    peer_rig_give(&test,
                  &(peer_header_t){.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20},
                  pong, NULL);
    peer_msg_free(&pong);
    peer_rig_say_ping(&test, 2, "http://new:1");
    expect_connected_to(&test, "");
    core_test_end(&test);
}

TEST(a_link_returns_to_the_configured_urls_if_the_members_own_do_not_work)
{
    core_test_t test = start("1f 2f /2");
    peer_rig_wait_until(&test, TIMEOUT); /* The configured URLs have failed. */
    for (int i = 0; i < 12; i++) {
        peer_rig_say_ping(&test, 2, "http://stale:1");
        peer_rig_wait_until(&test, TIMEOUT / 4);
        expect_connected_to(&test, i == 0 ? "http://stale:1" : "");
    }
    peer_rig_say_ping(&test, 2, "http://stale:1");
    expect_connected_to(&test, "http://m2:1");
    core_test_end(&test);
}

TEST(with_join_pings_carry_the_advertised_urls_instead_of_those_in_the_log)
{
    bytes_t *configuration = managed_sample_configuration("1f 2f /2");
    bytes_t *urls = bytes_new("http://new:1", 12);
    const peer_cfg_t cfg = {.cluster_id = CLUSTER,
                            .member_id = ME,
                            .incarnation = PROCESS,
                            .level = FEATURE_LEVEL,
                            .configuration = configuration,
                            .urls = urls,
                            .uses_join = true,
                            .election_timeout_us = TIMEOUT};
    core_test_t test = core_test_new(ACTOR_PEER, &peer_ops,
                                     peer_new(&cfg, &peer_rig_metrics, &peer_rig_by_member));
    core_test_flush(&test);
    peer_rig_expect_link(&test, 2, "http://m2:1");
    peer_msg_t *ping = peer_rig_expect_frame(&test, 2, PEER_PING);
    assert_true(slice_equal(bytes_slice(ping->u.ping.urls), bytes_slice(urls)));
    peer_msg_free(&ping);
    bytes_unref(&urls);
    bytes_unref(&configuration);
    core_test_end(&test);
}
