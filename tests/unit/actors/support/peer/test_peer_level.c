/* Feature levels between members: the common level is reported, a process is sent nothing that it does not support, and
 * processes below the cluster's level are refused. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/support/peer_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

static void receive_level(core_test_t *test, uint64_t from, uint64_t process, uint64_t level)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = from, .to = ME, .incarnation = process, .level = level};
    peer_msg_t *content = peer_msg_new(PEER_PONG, 0);
    peer_rig_give(test, &header, content, NULL);
    peer_msg_free(&content);
}

static void in_force(core_test_t *test, uint64_t level)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied.level = level;
    core_test_send(test, ACTOR_APPLIER, &msg);
}

/* There is no common level until every member has sent a frame, or while one may be restarting. */
TEST(the_level_that_all_members_have_is_reported)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    receive_level(&test, 2, 20, 1);
    peer_rig_expect_status(&test, 2, true);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    receive_level(&test, 3, 30, 1);
    peer_rig_expect_status(&test, 3, true);
    core_test_flush(&test);
    peer_rig_expect_level(&test, 1);
    receive_level(&test, 3, 31, 0); /* downgraded */
    peer_rig_skip_all(&test);   /* PEER_ENDED */
    core_test_flush(&test);
    peer_rig_expect_level(&test, 0);
    receive_level(&test, 3, 32, 1);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, 1);
    peer_rig_closed(&test, 3);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, 0);
    receive_level(&test, 3, 32, 1); /* a false alarm */
    core_test_flush(&test);
    peer_rig_expect_level(&test, 1);
    peer_rig_wait_until(&test, 2 * TIMEOUT);
    bool is_told = false;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&test, &to)) != NULL;) {
        is_told |= msg->kind == MSG_PEERS_LEVEL && msg->u.peers_level.level == 0;
        msg_free(&msg);
    }
    assert_true(is_told);
    core_test_end(&test);
}

/* A configured member that has never sent a frame has no known level. */
TEST(a_new_member_has_no_level_yet)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    receive_level(&test, 2, 20, 1);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, 1);
    peer_rig_peers(&test, 2, "123", "", false);
    peer_rig_expect_link(&test, 3, "http://m3:1");
    core_test_flush(&test);
    peer_rig_skip_frame(&test, 3, PEER_PING);
    peer_rig_expect_level(&test, 0);
    receive_level(&test, 3, 30, 1);
    peer_rig_expect_status(&test, 3, true);
    core_test_flush(&test);
    peer_rig_expect_level(&test, 1);
    core_test_end(&test);
}

static void send_raise(core_test_t *test, uint64_t member)
{
    peer_msg_t *append = peer_msg_new(PEER_APPEND, 7);
    entry_t entry = {.index = 1, .term = 7, .payload = peer_sample_raise(1)};
    entries_append(&append->u.append.entries, &entry);
    bytes_unref(&entry.payload);
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = append};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

TEST(a_process_is_not_sent_messages_above_its_level)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    send_raise(&test, 2); /* its level is not known yet */
    core_test_expect_nothing(&test);
    receive_level(&test, 2, 20, 0);
    peer_rig_skip_all(&test);
    send_raise(&test, 2);
    core_test_expect_nothing(&test);
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_DROPPED), 2);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
    peer_rig_skip_frame(&test, 2, PEER_HEARTBEAT);
    receive_level(&test, 2, 21, 1);
    peer_rig_skip_all(&test);
    send_raise(&test, 2);
    peer_rig_skip_frame(&test, 2, PEER_APPEND);
    core_test_end(&test);
}

TEST(a_broadcast_reaches_only_members_that_support_it)
{
    core_test_t test = peer_rig_start("1234");
    core_test_flush(&test);
    receive_level(&test, 2, 20, 5);
    receive_level(&test, 3, 30, 4); /* 4 is silent */
    peer_rig_skip_all(&test);
    peer_rig_send(&test, ACTOR_LEASE, EVERY_MEMBER, PEER_REPORTS);
    peer_rig_skip_frame(&test, 2, PEER_REPORTS);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(a_process_below_the_clusters_level_is_refused)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    in_force(&test, 1);
    receive_level(&test, 2, 20, 1);
    peer_rig_skip_all(&test);
    receive_level(&test, 2, 21, 0);
    peer_rig_expect_gone(&test, 2);
    peer_rig_expect_status(&test, 2, false);
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test),
                           "\"remote-peer-id\":\"2\",\"error\":\"the sender only supports feature level 0, "
                           "but the cluster is at level 1: upgrade that member\""));
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), 1);
    assert_int_equal(atomic_load(&peer_rig_by_member.members[0].received_failures), 1);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT); /* and nothing is sent to it */
    core_test_expect_nothing(&test);
    peer_rig_wait_until(&test, 3 * TIMEOUT);
    unsigned pings = 0;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&test, &to)) != NULL;) {
        peer_frame_t frame = {.kind = PEER_PING};
        assert_true(msg->kind != MSG_FRAME ||
                    peer_frame_open(bytes_slice(msg->u.frame.frame), 0, &frame) == 0);
        /* except PINGs, by which a newer process may learn of this member */
        assert_int_equal(frame.kind, PEER_PING);
        pings += msg->kind == MSG_FRAME;
        msg_free(&msg);
    }
    assert_true(pings > 0);
    receive_level(&test, 2, 22, 1);
    peer_rig_expect_status(&test, 2, true);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
    peer_rig_skip_frame(&test, 2, PEER_HEARTBEAT);
    core_test_end(&test);
}

TEST(a_joining_process_of_any_level_gets_the_clusters_level)
{
    core_test_t test = peer_rig_start("1");
    core_test_flush(&test);
    in_force(&test, 1);
    peer_rig_skip_all(&test);
    peer_msg_t *who = peer_msg_new(PEER_WHO, 0);
    peer_rig_give(&test, &(peer_header_t){.from = 999}, who, "the way back");
    peer_msg_free(&who);
    peer_msg_t *answer = peer_rig_expect_frame(&test, 0, PEER_CLUSTER);
    assert_int_equal(answer->u.cluster.level, 1);
    peer_msg_free(&answer);
    core_test_end(&test);
}
