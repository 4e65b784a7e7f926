/* Members that do not vote count toward no quorum, and do not hold up the leader. */
#include "messages/limits.h"
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

#define IDS(...) ((const uint64_t[]){__VA_ARGS__, 0})

/* The replicas have the lower ids, so that the order of ids does not favor the voters. */
enum { FIRST_REPLICA = 2, LAST_REPLICA = 6, VOTER = 8, OTHER_VOTER = 9 };
enum { TERM = 3, BASE = 50, FIRST = BASE + 1 };

/* Returns a leader that has committed its first entry with VOTER. Its log begins after BASE. Takes the
 * configuration. */
static repl_t *new_leader_with(bytes_t *configuration)
{
    entries_t none = {0};
    replicator_cfg_t cfg = {.term = TERM - 1,
                            .commit = BASE,
                            .applied = BASE,
                            .base_index = BASE,
                            .base_term = TERM - 1,
                            .configuration = configuration,
                            .configuration_index = 1,
                            .entries = &none,
                            .catchup_entries = 1};
    repl_t *repl = repl_new_with(&cfg);
    bytes_unref(&configuration);
    repl_lead(repl, TERM);
    repl_durable(repl, 0);
    repl_hear_ack(repl, VOTER, TERM, FIRST, 0);
    repl_applied(repl, FIRST);
    repl_clear(repl);
    return repl;
}

static repl_t *new_leader(void)
{
    return new_leader_with(repl_configuration(IDS(1, VOTER, OTHER_VOTER), IDS(2, 3, 4, 5, 6)));
}

static void hear_replicas(repl_t *repl, uint64_t index, uint64_t round)
{
    for (uint64_t member = FIRST_REPLICA; member <= LAST_REPLICA; member++) {
        repl_hear_ack(repl, member, TERM, index, round);
    }
}

/* Takes all messages of this kind, and returns their number. */
static size_t take_all(repl_t *repl, actor_id_t to, msg_kind_t kind)
{
    size_t count = 0;
    for (msg_t *msg = NULL; (msg = repl_take(repl, to, kind)); count++) {
        msg_free(&msg);
    }
    return count;
}

TEST(replicas_do_not_confirm_a_read)
{
    repl_t *repl = new_leader();
    repl_read(repl, 1);
    repl_flush(repl);
    hear_replicas(repl, FIRST, 1);
    repl_expect_none(repl, ACTOR_GRPC_GATEWAY, MSG_READ_AT);
    repl_hear_heartbeat_ack(repl, VOTER, TERM, 1);
    assert_int_equal(take_all(repl, ACTOR_GRPC_GATEWAY, MSG_READ_AT), 1);
    repl_destroy(&repl);
}

TEST(a_read_sends_messages_only_to_voters)
{
    repl_t *repl = new_leader();
    repl_read(repl, 1);
    repl_flush(repl);
    assert_int_equal(take_all(repl, ACTOR_PEER, MSG_PEER), 2);
    repl_destroy(&repl);
}

TEST(replicas_do_not_keep_a_leader_in_office)
{
    repl_t *repl = new_leader();
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_clear(repl);
    hear_replicas(repl, FIRST, 0);
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_expect_none(repl, ACTOR_ELECTION, MSG_QUORUM_SEEN);
    repl_hear_heartbeat_ack(repl, VOTER, TERM, 0);
    repl_advance(repl, REPL_HEARTBEAT_US);
    assert_int_equal(take_all(repl, ACTOR_ELECTION, MSG_QUORUM_SEEN), 1);
    repl_destroy(&repl);
}

TEST(voters_get_new_entries_first)
{
    repl_t *repl = new_leader();
    hear_replicas(repl, FIRST, 0);
    repl_clear(repl);
    repl_propose(repl, 1, "x");
    repl_flush(repl);
    msg_t *first = repl_expect(repl, ACTOR_PEER, MSG_PEER);
    assert_int_equal(first->u.peer.member, VOTER);
    msg_free(&first);
    assert_int_equal(take_all(repl, ACTOR_PEER, MSG_PEER), LAST_REPLICA - FIRST_REPLICA + 1);
    repl_destroy(&repl);
}

TEST(replicas_leave_a_snapshot_transfer_for_a_voter)
{
    repl_t *repl = new_leader();
    for (uint64_t member = FIRST_REPLICA; member <= LAST_REPLICA; member++) {
        repl_hear_refusal(repl, member, TERM, BASE, 0, 0);
    }
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), LIMIT_SNAPSHOT_SENDS - 1);
    repl_hear_refusal(repl, OTHER_VOTER, TERM, BASE, 0, 0);
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), 1);
    repl_destroy(&repl);
}

TEST(replicas_leave_a_snapshot_transfer_for_the_successor_of_a_voter)
{
    repl_t *repl = new_leader_with(managed_sample_configuration("1f 2rn 3rn 4rn 5rn 6fr 8f /3"));
    for (uint64_t member = FIRST_REPLICA; member < LAST_REPLICA; member++) {
        repl_hear_refusal(repl, member, TERM, BASE, 0, 0);
    }
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), LIMIT_SNAPSHOT_SENDS - 2);
    repl_hear_refusal(repl, LAST_REPLICA, TERM, BASE, 0, 0);
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), 1);
    repl_destroy(&repl);
}

TEST(a_waiting_replica_gets_its_snapshot_when_a_transfer_ends)
{
    repl_t *repl = new_leader();
    for (uint64_t member = FIRST_REPLICA; member <= LAST_REPLICA; member++) {
        repl_hear_refusal(repl, member, TERM, BASE, 0, 0);
    }
    msg_t *read = repl_expect(repl, ACTOR_KEEPER, MSG_SNAP_READ);
    msg_t *done = msg_new(MSG_SNAP_DONE);
    done->u.snap = (msg_snap_t){.id = read->u.snap.id, .member = FIRST_REPLICA, .index = FIRST};
    msg_free(&read);
    repl_clear(repl);
    repl_send(repl, ACTOR_KEEPER, &done);
    repl_advance(repl, REPL_HEARTBEAT_US);
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), 1);
    repl_destroy(&repl);
}

/* The replica then needs a snapshot, which shows that the leader did not keep the entries for it. */
TEST(a_silent_replica_does_not_hold_the_log)
{
    enum { LAST = FIRST + 10 };
    repl_t *repl = new_leader();
    hear_replicas(repl, FIRST, 0);
    for (uint64_t index = FIRST + 1; index <= LAST; index++) {
        repl_propose(repl, index, "x");
        repl_flush(repl);
        repl_durable(repl, 0);
        repl_hear_ack(repl, VOTER, TERM, index, 0);
        repl_applied(repl, index);
    }
    repl_clear(repl);
    repl_hear_refusal(repl, FIRST_REPLICA, TERM, LAST, FIRST, TERM);
    assert_int_equal(take_all(repl, ACTOR_KEEPER, MSG_SNAP_READ), 1);
    repl_destroy(&repl);
}

TEST(leadership_is_not_transferred_to_a_replica)
{
    repl_t *repl = new_leader();
    hear_replicas(repl, FIRST, 0);
    msg_t *msg = msg_new(MSG_TRANSFER);
    msg->u.transfer = (msg_transfer_t){.req_id = 1, .target = FIRST_REPLICA};
    repl_send(repl, ACTOR_GRPC_GATEWAY, &msg);
    repl_flush(repl);
    msg = repl_expect(repl, ACTOR_GRPC_GATEWAY, MSG_REJECTED);
    assert_int_equal(msg->u.refusal.error, API_BAD_LEADER_TRANSFEREE);
    msg_free(&msg);

    msg = msg_new(MSG_TRANSFER); /* to the member that is best prepared */
    msg->u.transfer.req_id = 2;
    repl_send(repl, ACTOR_GRPC_GATEWAY, &msg);
    repl_flush(repl);
    msg = repl_expect_peer(repl, VOTER, PEER_TIMEOUT_NOW);
    msg_free(&msg);
    repl_destroy(&repl);
}
