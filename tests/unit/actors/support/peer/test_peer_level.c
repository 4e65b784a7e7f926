/* Feature levels between members: the common level is reported, a process is sent nothing that it does not support, and
 * processes below the cluster's level or the floor are refused. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "messages/remedies.h"
#include "messages/version.h"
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

/* The common level is the floor until every member has sent a frame, or while one may be restarting. */
TEST(the_level_that_all_members_have_is_reported)
{
    core_test_t test = peer_rig_start("123");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    receive_level(&test, 2, 20, FEATURE_LEVEL);
    peer_rig_expect_status(&test, 2, true);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    receive_level(&test, 3, 30, FEATURE_LEVEL);
    peer_rig_expect_status(&test, 3, true);
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    receive_level(&test, 3, 31, LEVEL_FLOOR); /* downgraded */
    peer_rig_skip_all(&test);   /* PEER_ENDED */
    core_test_flush(&test);
    peer_rig_expect_level(&test, LEVEL_FLOOR);
    receive_level(&test, 3, 32, FEATURE_LEVEL);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    peer_rig_closed(&test, 3);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, LEVEL_FLOOR);
    receive_level(&test, 3, 32, FEATURE_LEVEL); /* a false alarm */
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    peer_rig_wait_until(&test, 2 * TIMEOUT);
    bool is_told = false;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&test, &to)) != NULL;) {
        is_told |= msg->kind == MSG_PEERS_LEVEL && msg->u.peers_level.level == LEVEL_FLOOR;
        msg_free(&msg);
    }
    assert_true(is_told);
    core_test_end(&test);
}

/* A configured member that has never sent a frame may be of the oldest version that is accepted. */
TEST(a_new_member_counts_as_the_floor)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    receive_level(&test, 2, 20, FEATURE_LEVEL);
    peer_rig_skip_all(&test);
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    peer_rig_peers(&test, 2, "123", "", false);
    peer_rig_expect_link(&test, 3, "http://m3:1");
    core_test_flush(&test);
    peer_rig_skip_frame(&test, 3, PEER_PING);
    peer_rig_expect_level(&test, LEVEL_FLOOR);
    receive_level(&test, 3, 30, FEATURE_LEVEL);
    peer_rig_expect_status(&test, 3, true);
    core_test_flush(&test);
    peer_rig_expect_level(&test, FEATURE_LEVEL);
    core_test_end(&test);
}

static void send_raise(core_test_t *test, uint64_t member)
{
    peer_msg_t *append = peer_msg_new(PEER_APPEND, 7);
    entry_t entry = {.index = 1, .term = 7, .payload = peer_sample_raise(FEATURE_LEVEL)};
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
    receive_level(&test, 2, 20, LEVEL_FLOOR);
    peer_rig_skip_all(&test);
    send_raise(&test, 2);
    core_test_expect_nothing(&test);
    assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_DROPPED), 2);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
    peer_rig_skip_frame(&test, 2, PEER_HEARTBEAT);
    receive_level(&test, 2, 21, FEATURE_LEVEL);
    peer_rig_skip_all(&test);
    send_raise(&test, 2);
    peer_rig_skip_frame(&test, 2, PEER_APPEND);
    core_test_end(&test);
}

TEST(a_broadcast_reaches_only_members_that_support_it)
{
    core_test_t test = peer_rig_start("1234");
    core_test_flush(&test);
    receive_level(&test, 2, 20, FEATURE_LEVEL);
    receive_level(&test, 3, 30, LEVEL_FLOOR); /* 4 is silent */
    peer_rig_skip_all(&test);
    send_raise(&test, EVERY_MEMBER);
    peer_rig_skip_frame(&test, 2, PEER_APPEND);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(a_process_below_the_clusters_level_is_refused)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    in_force(&test, FEATURE_LEVEL);
    receive_level(&test, 2, 20, FEATURE_LEVEL);
    peer_rig_skip_all(&test);
    receive_level(&test, 2, 21, LEVEL_FLOOR);
    peer_rig_expect_gone(&test, 2);
    peer_rig_expect_status(&test, 2, false);
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test),
                           "\"remote-peer-id\":\"2\",\"error\":\"the sender only supports feature level 12, "
                           "but the cluster is at level 13: upgrade that member\""));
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
    receive_level(&test, 2, 22, FEATURE_LEVEL);
    peer_rig_expect_status(&test, 2, true);
    peer_rig_send(&test, ACTOR_REPLICATOR, 2, PEER_HEARTBEAT);
    peer_rig_skip_frame(&test, 2, PEER_HEARTBEAT);
    core_test_end(&test);
}

/* The cluster's own level is still 0 here, as in the data of an old cluster. */
TEST(a_process_below_the_floor_is_refused_at_any_level)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20, .level = LEVEL_FLOOR - 1};
    const peer_kind_t kinds[] = {PEER_PING, PEER_PREVOTE, PEER_HEARTBEAT, PEER_JOIN};
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        peer_rig_give(&test, &header, &(peer_msg_t){.kind = kinds[i], .term = 1}, "route");
        core_test_expect_nothing(&test);
        assert_int_equal(metrics_get(&peer_rig_metrics, METRIC_PEER_REFUSED), i + 1);
    }
    assert_non_null(strstr(peer_rig_last_refusal(&test), "the sender " TOO_OLD_REMEDY));
    receive_level(&test, 2, 21, LEVEL_FLOOR);
    peer_rig_expect_status(&test, 2, true);
    core_test_end(&test);
}

TEST(a_process_whose_claim_tracks_no_writes_is_refused)
{
    core_test_t test = peer_rig_start("12");
    core_test_flush(&test);
    peer_rig_skip_all(&test);
    uint8_t url[] = "http://m2:1";
    Quoral__PeerClaim claim = QUORAL__PEER_CLAIM__INIT;
    claim.urls = (ProtobufCBinaryData){.len = sizeof url - 1, .data = url};
    peer_msg_t ping = {.kind = PEER_PING, .u.ping.claim = join_message_encode(&claim.base)};
    const peer_header_t header = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    peer_rig_give(&test, &header, &ping, NULL);
    bytes_unref(&ping.u.ping.claim);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    core_test_expect_nothing(&test);
    assert_non_null(strstr(peer_rig_last_refusal(&test), "the sender " TOO_OLD_REMEDY));
    receive_level(&test, 2, 21, LEVEL_FLOOR); /* upgraded */
    peer_rig_expect_status(&test, 2, true);
    core_test_end(&test);
}

TEST(a_joining_process_of_any_level_gets_the_clusters_level)
{
    core_test_t test = peer_rig_start("1");
    core_test_flush(&test);
    in_force(&test, FEATURE_LEVEL);
    peer_rig_skip_all(&test);
    peer_msg_t *who = peer_msg_new(PEER_WHO, 0);
    peer_rig_give(&test, &(peer_header_t){.from = 999, .level = 1}, who, "the way back");
    peer_msg_free(&who);
    peer_msg_t *answer = peer_rig_expect_frame(&test, 0, PEER_CLUSTER);
    assert_int_equal(answer->u.cluster.level, FEATURE_LEVEL);
    peer_msg_free(&answer);
    core_test_end(&test);
}
