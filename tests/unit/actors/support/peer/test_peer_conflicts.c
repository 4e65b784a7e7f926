/* The rules of docs/internals/consensus.md, from the side of one member. The simulator runs whole accidents. */
#include "actors/support/peer/peer_private.h"
#include "base/prng.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { PING_US = 250000, HOUR_S = 3600 };

static struct {
    conflict_t own, stored, at_lease;
    bool has_others;
    unsigned raft_messages;
} seen;

static void collect(core_test_t *test)
{
    core_test_flush(test);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(test, &to)) != NULL; msg_free(&msg)) {
        seen.raft_messages += msg->kind == MSG_PEER;
        if (msg->kind == MSG_CONFLICT && to == PORT_NETWORK) {
            seen.stored = msg->u.conflict.own;
        } else if (msg->kind == MSG_CONFLICT && to == ACTOR_LEASE) {
            seen.at_lease = msg->u.conflict.own;
        } else if (msg->kind == MSG_CONFLICT) {
            slice_t others = bytes_slice(msg->u.conflict.others);
            seen.own = msg->u.conflict.own;
            seen.has_others = others.len > 0;
            for (size_t i = 0; i < others.len; i++) {
                assert_true(others.data[i] == '\n' || (others.data[i] >= ' ' && others.data[i] <= '~'));
            }
        }
    }
    assert_int_equal(seen.at_lease, seen.own);
    peer_rig_skip_all(test);
}

static void set_leader(core_test_t *test, uint64_t leader)
{
    msg_t *msg = msg_new(MSG_ROLE);
    msg->u.role = (msg_role_t){.term = 2, .leader = leader};
    core_test_send(test, ACTOR_ELECTION, &msg);
}

static core_test_t start(const char *members, uint64_t leader, uint64_t age_s)
{
    memset(&seen, 0, sizeof seen);
    core_test_t test = peer_rig_start(members);
    set_leader(&test, leader);
    peer_rig_wait_until(&test, age_s * TIMEOUT);
    collect(&test);
    return test;
}

static Quoral__PeerClaim rival(size_t voters, uint64_t age_s)
{
    static uint64_t ids[] = {7, 8, 9};
    static uint8_t name[] = "stray\033[2J";
    static uint8_t url[] = "http://stray:1";
    Quoral__PeerClaim claim = QUORAL__PEER_CLAIM__INIT;
    claim.name = (ProtobufCBinaryData){.len = sizeof name - 1, .data = name};
    claim.urls = (ProtobufCBinaryData){.len = sizeof url - 1, .data = url};
    claim.voters = ids;
    claim.n_voters = voters;
    claim.serving_us = age_s * TIMEOUT;
    claim.reply_to = PROCESS;
    return claim;
}

static const peer_header_t stranger = {.cluster_id = CLUSTER, .from = 7, .incarnation = 70};

static void give(core_test_t *test, peer_header_t header, bytes_t *claim)
{
    peer_rig_give(test, &header, &(peer_msg_t){.kind = PEER_PING, .u.ping.claim = claim}, NULL);
    bytes_unref(&claim);
    peer_rig_wait_until(test, PING_US);
    collect(test);
}

static void hear(core_test_t *test, peer_header_t header, Quoral__PeerClaim claim, unsigned seconds)
{
    for (unsigned i = 0; i < seconds * (TIMEOUT / PING_US); i++) {
        give(test, header, join_message_encode(&claim.base));
    }
}

TEST(the_older_cluster_prevails_but_a_sole_voter_never_stops_an_established_majority)
{
    const struct {
        const char *members;
        uint64_t age_s, rival_voters, rival_age_s;
        bool yields;
    } cases[] = {{"123", 6, 1, HOUR_S, false}, {"123", 1, 1, HOUR_S, true}, {"123", 20, 3, 10, false},
                 {"123", 10, 3, 20, true},     {"1", HOUR_S, 3, 6, true},   {"1", HOUR_S, 3, 1, false},
                 {"1", 10, 1, 10, true},       {"1", 0, 3, 0, false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        core_test_t test = start(cases[i].members, ME, cases[i].age_s);
        hear(&test, stranger, rival(cases[i].rival_voters, cases[i].rival_age_s), 4);
        assert_int_equal(seen.own, cases[i].yields ? CONFLICT_RIVAL : CONFLICT_NONE);
        assert_int_equal(seen.stored, seen.own);
        assert_int_equal(seen.has_others, !cases[i].yields);
        peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
        peer_rig_wait_until(&test, 10ull * TIMEOUT);
        collect(&test);
        assert_int_equal(seen.own, seen.stored);
        assert_false(seen.has_others);
        assert_int_equal(seen.raft_messages, !cases[i].yields && cases[i].members[1]);
        core_test_end(&test);
    }
}

TEST(members_that_are_restored_one_by_one_serve_once_the_old_cluster_has_stopped)
{
    core_test_t test = start("123", 0, 0);
    hear(&test, stranger, rival(3, HOUR_S), 20);
    set_leader(&test, ME);
    hear(&test, stranger, rival(3, HOUR_S), 2);
    assert_int_equal(seen.own, CONFLICT_RIVAL);
    hear(&test, stranger, rival(3, 0), 6);
    assert_int_equal(seen.own, CONFLICT_NONE);
    assert_int_equal(seen.stored, CONFLICT_NONE);
    core_test_end(&test);
}

TEST(if_two_clusters_yield_to_each_other_the_larger_one_resumes_first)
{
    for (int is_larger = 0; is_larger < 2; is_larger++) {
        core_test_t test = start(is_larger ? "123" : "1", ME, 1);
        size_t voters = is_larger ? 1 : 3;
        hear(&test, stranger, rival(voters, 1), 1);
        assert_int_equal(seen.own, CONFLICT_RIVAL);
        hear(&test, stranger, rival(voters, 0), 6);
        assert_int_equal(seen.own, is_larger ? CONFLICT_NONE : CONFLICT_RIVAL);
        hear(&test, stranger, rival(voters, 0), 2);
        assert_int_equal(seen.own, CONFLICT_NONE);
        core_test_end(&test);
    }
}

TEST(an_unrelated_cluster_or_one_that_does_not_reply_stops_nobody)
{
    core_test_t test = start("1", ME, 1);
    peer_header_t unrelated = stranger;
    unrelated.cluster_id++;
    Quoral__PeerClaim claim = rival(3, HOUR_S);
    hear(&test, unrelated, claim, 5);
    claim.reply_to = PROCESS + 1; /* a copy advertises this member's address */
    hear(&test, stranger, claim, 5);
    claim.reply_to = 0;
    hear(&test, stranger, claim, 5);
    assert_int_equal(seen.own, CONFLICT_NONE);
    core_test_end(&test);
}

TEST(a_restarted_member_takes_its_clusters_age_and_a_pause_ends_it)
{
    core_test_t test = start("123", 0, 0);
    hear(&test, (peer_header_t){.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20}, rival(3, HOUR_S), 1);
    hear(&test, stranger, rival(3, 60), 1);
    assert_int_equal(seen.own, CONFLICT_NONE);
    test.now_us += 60ull * TIMEOUT;
    hear(&test, stranger, rival(1, 30), 1);
    assert_int_equal(seen.own, CONFLICT_RIVAL);
    core_test_end(&test);
}

TEST(another_cluster_at_a_members_fixed_address_is_a_rival)
{
    core_test_t test = start("123", ME, 10);
    uint8_t url[] = "http://m3:1";
    Quoral__PeerClaim claim = rival(1, 0);
    claim.urls = (ProtobufCBinaryData){.len = sizeof url - 1, .data = url};
    hear(&test, (peer_header_t){.cluster_id = CLUSTER + 1, .from = 7, .incarnation = 70}, claim, 1);
    assert_true(seen.has_others);
    core_test_end(&test);
}

TEST(a_shared_name_in_join_is_not_enough_to_stop_several_voters)
{
    for (int is_one_name = 0; is_one_name < 2; is_one_name++) {
        core_test_t test = start("123", ME, 10);
        peer_cfg_t *cfg = &((peer_t *)test.core)->cfg;
        Quoral__PeerClaim claim = rival(3, HOUR_S);
        cfg->founders_hash = claim.founders_hash = 5;
        cfg->joins_by_one_name = is_one_name;
        hear(&test, (peer_header_t){.cluster_id = CLUSTER + 1, .from = 7, .incarnation = 70}, claim, 1);
        assert_int_equal(seen.own, is_one_name ? CONFLICT_NONE : CONFLICT_RIVAL);
        assert_int_equal(seen.has_others, is_one_name);
        core_test_end(&test);
    }
}

static void answer_ping(core_test_t *test, uint64_t incarnation)
{
    const peer_header_t header = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = incarnation};
    peer_rig_wait_until(test, PING_US);
    peer_rig_give(test, &header, &(peer_msg_t){.kind = PEER_PONG, .u.ping.sent_us = test->now_us}, NULL);
}

static bool is_heard(core_test_t *test, uint64_t incarnation)
{
    seen.raft_messages = 0;
    peer_rig_say(test, 2, incarnation, PEER_HEARTBEAT);
    collect(test);
    return seen.raft_messages > 0;
}

TEST(an_id_belongs_to_the_process_that_answers_at_its_address)
{
    core_test_t test = start("123", ME, 0);
    assert_true(is_heard(&test, 21)); /* the clone happens to speak first */
    answer_ping(&test, 20);
    assert_false(is_heard(&test, 21));
    assert_true(is_heard(&test, 20));
    answer_ping(&test, 22); /* a restart */
    assert_true(is_heard(&test, 22));
    peer_rig_closed(&test, 2); /* a move */
    assert_true(is_heard(&test, 23));
    core_test_end(&test);
}

TEST(an_older_process_is_a_duplicate_only_if_it_keeps_sending)
{
    core_test_t test = start("123", ME, 0);
    const peer_header_t older = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    Quoral__PeerClaim claim = rival(3, 0);
    for (int i = 0; i < 14; i++) {
        answer_ping(&test, 21);
        give(&test, older, join_message_encode(&claim.base));
        assert_false(i < 8 && seen.has_others);
    }
    assert_true(seen.has_others);
    core_test_end(&test);
}

TEST(a_forced_member_does_not_follow_the_old_leader_before_its_first_commit)
{
    bytes_t *forced = peer_rig_members_of("1", "23");
    const peer_cfg_t cfg = {.cluster_id = CLUSTER,
                            .member_id = ME,
                            .incarnation = PROCESS,
                            .configuration = forced,
                            .election_timeout_us = TIMEOUT};
    core_test_t test = core_test_new(ACTOR_PEER, &peer_ops, peer_new(&cfg, &peer_rig_metrics, &peer_rig_by_member));
    peer_rig_say_ping(&test, 2, "http://m2:1");
    assert_false(is_heard(&test, 20));
    bytes_unref(&forced);
    core_test_end(&test);
}

TEST(a_member_is_notified_as_soon_as_its_removal_is_committed)
{
    core_test_t test = start("123", ME, 10);
    peer_rig_say(&test, 3, 30, PEER_HEARTBEAT);
    peer_rig_peers(&test, 5, "12", "3", false);
    collect(&test);
    peer_rig_peers(&test, 5, "12", "3", true);
    peer_rig_skip_frame(&test, 3, PEER_CLUSTER);
    collect(&test);
    core_test_end(&test);
}

TEST(a_member_that_has_missed_two_removals_is_a_rival_only_if_it_keeps_serving)
{
    core_test_t test = start("123", ME, 10);
    peer_rig_peers(&test, 5, "12", "3", true);
    peer_rig_peers(&test, 6, "1", "23", true);
    const peer_header_t removed = {.cluster_id = CLUSTER, .from = 3, .incarnation = 30};
    uint64_t voters[] = {1, 2, 3};
    Quoral__PeerClaim claim = rival(3, 10);
    claim.voters = voters;
    peer_rig_wait_until(&test, 60ull * TIMEOUT); /* it is paused */
    hear(&test, removed, claim, 9);
    assert_int_equal(seen.own, CONFLICT_NONE);
    hear(&test, removed, claim, 2);
    assert_int_equal(seen.own, CONFLICT_RIVAL);
    core_test_end(&test);
}

TEST(a_removal_excuses_neither_other_members_nor_one_that_is_then_forced)
{
    for (int is_forced = 0; is_forced < 2; is_forced++) {
        core_test_t test = start(is_forced ? "17" : "12", ME, 10);
        peer_rig_peers(&test, 5, "1", "2789", true);
        hear(&test, stranger, rival(is_forced ? 1 : 3, HOUR_S), 1);
        assert_int_equal(seen.own, CONFLICT_RIVAL);
        core_test_end(&test);
    }
}

TEST(a_sole_voters_previous_process_is_a_rival_only_if_it_keeps_sending)
{
    for (int has_leader = 0; has_leader < 2; has_leader++) {
        core_test_t test = start("1", has_leader ? ME : 0, 2);
        const peer_header_t previous = {.cluster_id = CLUSTER, .from = ME, .incarnation = PROCESS - 1};
        uint64_t voter = ME;
        Quoral__PeerClaim claim = rival(1, 1);
        claim.voters = &voter;
        claim.reply_to = 0;
        hear(&test, previous, claim, 4);
        assert_int_equal(seen.own, CONFLICT_NONE);
        assert_false(seen.has_others);
        hear(&test, previous, claim, 2);
        assert_int_equal(seen.own, has_leader ? CONFLICT_NONE : CONFLICT_RIVAL);
        assert_int_equal(seen.has_others, has_leader);
        core_test_end(&test);
    }
}

TEST(damaged_claims_from_many_processes_are_harmless)
{
    prng_t prng = {.state = 1};
    core_test_t test = start("123", ME, 10);
    Quoral__PeerClaim claim = rival(1, 1);
    claim.reply_to = 0;
    bytes_t *valid = join_message_encode(&claim.base);
    for (int i = 0; i < 2000; i++) {
        uint8_t *data = NULL;
        bytes_t *damaged = bytes_alloc(bytes_len(valid), &data);
        memcpy(data, bytes_slice(valid).data, bytes_len(valid));
        data[prng_below(&prng, bytes_len(valid))] = (uint8_t)prng_next(&prng);
        peer_header_t header = stranger;
        for (int k = 0; k < 3; k++) {
            header.incarnation = 1 + prng_below(&prng, 1000);
            peer_rig_give(&test, &header, &(peer_msg_t){.kind = PEER_PING, .u.ping.claim = damaged}, NULL);
        }
        give(&test, header, damaged);
        assert_int_equal(seen.own, CONFLICT_NONE);
    }
    assert_true(seen.has_others);
    bytes_unref(&valid);
    core_test_end(&test);
}
