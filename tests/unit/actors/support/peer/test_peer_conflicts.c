/* The rules of docs/internals/consensus.md, from the side of one member. The simulator runs whole accidents. */
#include "actors/support/peer/peer_private.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "messages/version.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

enum { PING_US = 250000, HOUR_S = 3600, ROOT = 500, CHILD = 600, OTHER = 700, FOUNDERS = 5 };

static struct {
    conflict_t own, stored, at_lease;
    bool has_others, has_exited;
    unsigned raft_messages, votes_requested, notices;
} seen;

static void note_frame(const bytes_t *bytes)
{
    peer_frame_t frame;
    peer_msg_t *msg = NULL;
    assert_int_equal(peer_frame_open(bytes_slice(bytes), FEATURE_LEVEL, &frame), 0);
    assert_int_equal(peer_frame_decode(&frame, &msg), 0);
    seen.votes_requested += frame.kind == PEER_REQ_VOTE;
    seen.notices += frame.kind == PEER_CLUSTER;
    peer_msg_free(&msg);
}

static void collect(core_test_t *test)
{
    core_test_flush(test);
    seen.has_exited |= outbox_end_text(test->outbox) != NULL;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(test, &to)) != NULL; msg_free(&msg)) {
        seen.raft_messages += msg->kind == MSG_PEER;
        if (msg->kind == MSG_FRAME) {
            note_frame(msg->u.frame.frame);
        } else if (msg->kind == MSG_CONFLICT && to == PORT_NETWORK) {
            seen.stored = msg->u.conflict.own;
        } else if (msg->kind == MSG_CONFLICT && to == ACTOR_LEASE) {
            seen.at_lease = msg->u.conflict.own;
        } else if (msg->kind == MSG_CONFLICT) {
            slice_t others = bytes_slice(msg->u.conflict.others);
            seen.own = msg->u.conflict.own;
            seen.has_others = others.len > 0;
            for (size_t i = 0; i < others.len; i++) {
                assert_true(others.data[i] == '\n' ||
                            (others.data[i] >= ' ' && others.data[i] <= '~'));
            }
        }
    }
    assert_int_equal(seen.at_lease, seen.own);
    peer_rig_skip_all(test);
}

/* A history is given by its ID: ROOT and OTHER have no ancestor, CHILD descends from ROOT, and 0 is none. */
static history_t history(uint64_t id)
{
    return history_of((uint64_t[]){id == CHILD ? ROOT : id, id}, id == CHILD ? 2 : id != 0);
}

static bytes_t *configuration(const char *members, const char *removed, uint64_t history_id)
{
    bytes_t *plain = peer_rig_members_of(members, removed);
    Quoral__Configuration *decoded = join_configuration_decode(bytes_slice(plain));
    Quoral__Configuration copy = *decoded;
    history_t ids = history(history_id);
    copy.history = ids.ids;
    copy.n_history = ids.count;
    bytes_t *encoded = join_message_encode(&copy.base);
    quoral__configuration__free_unpacked(decoded, NULL);
    bytes_unref(&plain);
    return encoded;
}

static void commit(core_test_t *test, const char *members, const char *removed, uint64_t history_id)
{
    msg_t *msg = msg_new(MSG_PEERS);
    msg->u.members = (msg_members_t){.index = 5,
                                     .is_committed = true,
                                     .configuration = configuration(members, removed, history_id)};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

/* No other member answers, so one without a leader has no majority either. */
static core_test_t start(const char *members, const char *removed, uint64_t history_id,
                         uint64_t leader)
{
    memset(&seen, 0, sizeof seen);
    core_test_t test = peer_rig_start(members);
    ((peer_t *)test.core)->cfg.founders_hash = FOUNDERS;
    commit(&test, members, removed, history_id);
    peer_rig_set_leader(&test, leader);
    peer_rig_wait_until(&test, 2ull * TIMEOUT);
    collect(&test);
    return test;
}

/* A serving process that sends claims. */
typedef struct {
    peer_header_t header;
    Quoral__PeerClaim claim;
    history_t history;
    uint64_t voters[3];
} sender_t;

/* The sender is the first voter, and replies to this member. */
static sender_t sender(const char *voters, uint64_t history_id)
{
    static uint8_t name[] = "stray\033[2J";
    static uint8_t url[] = "http://stray:1";
    sender_t self = {.claim = QUORAL__PEER_CLAIM__INIT, .history = history(history_id)};
    for (; voters[self.claim.n_voters]; self.claim.n_voters++) {
        self.voters[self.claim.n_voters] = (uint64_t)(voters[self.claim.n_voters] - '0');
    }
    self.header = (peer_header_t){
        .cluster_id = CLUSTER, .from = self.voters[0], .incarnation = 70, .history_id = history_id};
    self.claim.name = (ProtobufCBinaryData){.len = sizeof name - 1, .data = name};
    self.claim.urls = (ProtobufCBinaryData){.len = sizeof url - 1, .data = url};
    self.claim.route = QUORAL__PEER_CLAIM__ROUTE__OTHER;
    self.claim.is_serving = true;
    self.claim.tracks_writes = true;
    self.claim.reply_to = PROCESS;
    return self;
}

/* The sender answers at the address of the member with its ID, so it is no drill. */
static sender_t in_place(sender_t self)
{
    self.claim.route = QUORAL__PEER_CLAIM__ROUTE__NAMED;
    return self;
}

/* A member of a cluster with another ID and the same --join, which has led it here. */
static sender_t namesake(const char *voters)
{
    sender_t self = sender(voters, OTHER);
    self.header.cluster_id++;
    self.claim.founders_hash = FOUNDERS;
    self.claim.route = QUORAL__PEER_CLAIM__ROUTE__NAMED;
    self.claim.reply_to = 0;
    return self;
}

static bytes_t *encode(sender_t *from)
{
    from->claim.voters = from->voters;
    from->claim.history = from->history.ids;
    from->claim.n_history = from->history.count;
    return join_message_encode(&from->claim.base);
}

static void give(core_test_t *test, peer_header_t header, bytes_t *claim)
{
    peer_rig_give(test, &header, &(peer_msg_t){.kind = PEER_PING, .u.ping.claim = claim}, NULL);
    bytes_unref(&claim);
    peer_rig_wait_until(test, PING_US);
    collect(test);
}

static void hear(core_test_t *test, sender_t from, unsigned seconds)
{
    for (unsigned i = 0; i < seconds * (TIMEOUT / PING_US) && !seen.has_exited; i++) {
        give(test, from.header, encode(&from));
    }
}

static void wait_s(core_test_t *test, uint64_t seconds)
{
    peer_rig_wait_until(test, seconds * TIMEOUT);
    collect(test);
}

static void set_empty(core_test_t *test, bool is_empty)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied.is_empty = is_empty;
    core_test_send(test, ACTOR_APPLIER, &msg);
}

/* ---- relatives ---- */

TEST(ancestry_and_voters_decide_which_relative_stops)
{
    const struct {
        const char *members;
        uint64_t history, leader;
        const char *rival_voters;
        uint64_t rival_history;
        conflict_t stored;
    } cases[] = {
        {"123", ROOT, ME, "7", CHILD, CONFLICT_NONE},   /* production meets a drill */
        {"1", CHILD, ME, "789", ROOT, CONFLICT_RIVAL},  /* and the drill meets production */
        {"123", ROOT, ME, "789", CHILD, CONFLICT_NONE}, /* a copy that has grown into a cluster */
        {"123", ROOT, 0, "3", CHILD, CONFLICT_REMOVED}, /* an old member returns after a recovery */
        {"123", ROOT, ME, "389", CHILD, CONFLICT_REMOVED}, /* too late: the recovery is complete */
        {"189", CHILD, 0, "234", ROOT, CONFLICT_NONE},     /* even if the old members start first */
        {"1", ROOT, ME, "7", CHILD, CONFLICT_NONE},
        {"1", CHILD, ME, "7", ROOT, CONFLICT_RIVAL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        core_test_t test = start(cases[i].members, "", cases[i].history, cases[i].leader);
        bool yields = cases[i].stored != CONFLICT_NONE;
        sender_t rival = sender(cases[i].rival_voters, cases[i].rival_history);
        rival = rival.header.from == 3 ? in_place(rival) : rival;
        hear(&test, rival, 1);
        assert_int_equal(seen.own, cases[i].stored);
        assert_int_equal(seen.stored, CONFLICT_NONE);
        hear(&test, rival, 3);
        assert_int_equal(seen.stored, cases[i].stored);
        assert_int_equal(seen.has_exited, cases[i].stored == CONFLICT_REMOVED);
        assert_int_equal(seen.has_others, !yields && cases[i].leader);
        if (!seen.has_exited) {
            wait_s(&test, 10);
            assert_int_equal(seen.own, seen.stored);
            assert_false(seen.has_others);
        }
        core_test_end(&test);
    }
}

TEST(two_serving_relatives_never_both_yield)
{
    const kin_t opposite[] = {[KIN_ANCESTOR] = KIN_DESCENDANT,
                              [KIN_DESCENDANT] = KIN_ANCESTOR,
                              [KIN_SIBLING] = KIN_SIBLING};
    for (kin_t kin = KIN_ANCESTOR; kin <= KIN_SIBLING; kin++) {
        for (unsigned bits = 0; bits < 64; bits++) {
            bool several[] = {bits & 1, bits & 2};
            bool written[] = {bits & 8, bits & 16};
            bool is_copy = bits & 32;
            unsigned yielding = 0;
            for (int side = 0; side < 2; side++) {
                const own_state_t own = {.is_serving = true,
                                         .has_several = several[side],
                                         .is_alone = !several[side],
                                         .has_writes = written[side]};
                const rival_t rival = {.kin = side ? opposite[kin] : kin,
                                       .has_several = several[!side],
                                       .is_first = side == !(bits & 4),
                                       .was_member = true,
                                       .has_writes = written[!side],
                                       .is_original = is_copy,
                                       .may_be_drill = is_copy};
                bool yields = rivals_judge(&own, &rival) != CONFLICT_NONE;
                assert_false(yields && (is_copy ? rival.kin != KIN_ANCESTOR : written[side]));
                yielding += yields;
            }
            bool must_decide = bits < 8 && !(kin == KIN_SIBLING && several[0] && several[1]);
            assert_in_range(yielding, must_decide, 1);
        }
    }
}

enum { FORK_INDEX = 100, FORK_TERM = 5, FORK_MS = 100000000 };

/* A used recovery in the place of member 3. */
static sender_t survivor(void)
{
    static Quoral__PeerHistoryEnd end = QUORAL__PEER_HISTORY_END__INIT;
    static Quoral__PeerHistoryEnd *ends[] = {&end};
    end.id = ROOT;
    end.index = FORK_INDEX;
    end.term = FORK_TERM;
    end.time_ms = FORK_MS;
    sender_t self = sender("3", CHILD);
    self.claim.route = QUORAL__PEER_CLAIM__ROUTE__NAMED;
    self.claim.written_in = CHILD;
    self.claim.ends = ends;
    self.claim.n_ends = 1;
    return self;
}

static void apply_up_to(core_test_t *test, uint64_t history_id, uint64_t index, uint64_t written)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied.use =
        (history_use_t){.id = history_id, .written_in = history_id, .written_ms = 1};
    msg->u.applied.positions = xcalloc(1, sizeof(history_positions_t));
    msg->u.applied.positions->written = (history_position_t){.index = written, .term = FORK_TERM};
    msg->u.applied.index = index;
    msg->u.applied.term = FORK_TERM;
    core_test_send(test, ACTOR_APPLIER, &msg);
}

TEST(an_ancestor_yields_only_if_the_survivor_has_its_last_write)
{
    const struct {
        uint64_t index, term, time_ms;
        bool yields;
    } cases[] = {
        {FORK_INDEX, FORK_TERM, FORK_MS, true},
        {FORK_INDEX - 9, FORK_TERM - 1, FORK_MS - 1, true},
        {FORK_INDEX + 1, FORK_TERM, FORK_MS, false},
        {FORK_INDEX - 9, FORK_TERM + 1, FORK_MS - 1, false}, /* the survivor was a deposed leader */
        {0, 0, FORK_MS, true},                               /* the colleague runs 0.20.0 */
        {0, 0, FORK_MS + 1, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (uint64_t leader = 0; leader <= ME; leader++) {
            core_test_t test = start("123", "", ROOT, leader);
            sender_t colleague = sender("213", ROOT); /* this member has not applied the write */
            colleague.claim.written_in = ROOT;
            colleague.claim.written_index = cases[i].index;
            colleague.claim.written_term = cases[i].term;
            colleague.claim.written_ms = cases[i].time_ms;
            hear(&test, colleague, 1);
            hear(&test, survivor(), 5);
            assert_int_equal(seen.stored, cases[i].yields ? CONFLICT_REMOVED : CONFLICT_NONE);
            core_test_end(&test);
        }
    }
}

TEST(a_survivor_that_does_not_know_its_fork_never_stops_a_cluster_with_writes)
{
    for (int is_serving = 0; is_serving < 2; is_serving++) {
        core_test_t test = start("123", "", ROOT, is_serving ? ME : 0);
        apply_up_to(&test, ROOT, FORK_INDEX, FORK_INDEX);
        hear(&test, in_place(sender("389", CHILD)), 5);
        assert_false(seen.has_exited);
        core_test_end(&test);
    }
}

TEST(a_restarted_ancestor_does_not_yield_until_it_has_applied_the_end_of_its_log)
{
    for (unsigned bits = 0; bits < 4; bits++) {
        bool is_later = bits & 1;
        bool is_write = bits & 2;
        core_test_t test = start("123", "", ROOT, 0);
        ((peer_t *)test.core)->cfg.unsettled =
            (history_position_t){.index = FORK_INDEX + is_later, .term = FORK_TERM};
        apply_up_to(&test, ROOT, FORK_INDEX - 1, 1);
        hear(&test, survivor(), 5);
        assert_int_equal(seen.stored, is_later ? CONFLICT_NONE : CONFLICT_REMOVED);
        if (is_later) {
            apply_up_to(&test, ROOT, FORK_INDEX + 1, FORK_INDEX + is_write);
            hear(&test, survivor(), 5);
            assert_int_equal(seen.stored, is_write ? CONFLICT_NONE : CONFLICT_REMOVED);
        }
        core_test_end(&test);
    }
}

TEST(a_used_copy_yields_only_to_an_original_that_still_has_its_address)
{
    core_test_t test = start("1", "", CHILD, ME);
    apply_up_to(&test, CHILD, FORK_INDEX, FORK_INDEX);
    sender_t original = sender("123", ROOT);
    hear(&test, original, 5);
    assert_int_equal(seen.own, CONFLICT_NONE);
    original.claim.route = QUORAL__PEER_CLAIM__ROUTE__NAMED;
    hear(&test, original, 5);
    assert_int_equal(seen.stored, CONFLICT_RIVAL);
    core_test_end(&test);
}

TEST(a_member_that_yields_to_a_relative_does_not_campaign_until_that_has_gone)
{
    core_test_t test = start("123", "", ROOT, 0);
    hear(&test, in_place(sender("3", CHILD)), 1);
    peer_rig_send(&test, ACTOR_ELECTION, 2, PEER_REQ_VOTE);
    collect(&test);
    assert_int_equal(seen.votes_requested, 0);
    wait_s(&test, 6);
    peer_rig_send(&test, ACTOR_ELECTION, 2, PEER_REQ_VOTE);
    collect(&test);
    assert_int_equal(seen.votes_requested, 1);
    assert_int_equal(seen.own, CONFLICT_NONE);
    core_test_end(&test);
}

TEST(a_member_that_regains_a_majority_first_waits_for_the_other_voters)
{
    core_test_t test = start("123", "", ROOT, ME);
    peer_rig_set_leader(&test, 0);
    peer_rig_closed(&test, 3);
    wait_s(&test, 10);
    for (int second = 0; second < 5; second++) {
        for (int i = 0; i < 4; i++) {
            peer_rig_say(&test, 2, 20, PEER_PREVOTE);
            peer_rig_wait_until(&test, PING_US);
        }
        peer_rig_send(&test, ACTOR_ELECTION, 2, PEER_REQ_VOTE);
        collect(&test);
        assert_false(second < 2 && seen.votes_requested);
    }
    assert_true(seen.votes_requested);
    core_test_end(&test);
}

/* Ends a long partition from member 2 for one second. Returns whether a vote request is then sent. */
static bool campaigns_after_brief_contact(core_test_t *test)
{
    wait_s(test, 10);
    for (int i = 0; i < 4; i++) {
        peer_rig_say(test, 2, 20, PEER_PREVOTE);
        peer_rig_wait_until(test, PING_US);
    }
    seen.votes_requested = 0;
    peer_rig_send(test, ACTOR_ELECTION, 2, PEER_REQ_VOTE);
    collect(test);
    return seen.votes_requested;
}

TEST(the_wait_for_other_voters_is_spent_once_for_each_period_without_a_leader)
{
    core_test_t test = start("123", "", ROOT, ME);
    peer_rig_closed(&test, 3);
    for (int period = 0; period < 2; period++) {
        peer_rig_set_leader(&test, 0);
        assert_false(campaigns_after_brief_contact(&test));
        campaigns_after_brief_contact(&test); /* the wait ends about here */
        assert_true(campaigns_after_brief_contact(&test));
        assert_true(campaigns_after_brief_contact(&test));
        peer_rig_set_leader(&test, 2);
        wait_s(&test, 1);
    }
    core_test_end(&test);
}

TEST(a_relative_that_only_reaches_a_reused_address_stops_nobody)
{
    core_test_t test = start("1", "", CHILD, ME);
    sender_t production = sender("789", ROOT);
    production.header.to = 6;
    production.claim.reply_to = 0;
    hear(&test, production, 10);
    assert_int_equal(seen.own, CONFLICT_NONE);
    assert_false(seen.has_others);
    core_test_end(&test);
}

TEST(a_reply_to_a_copy_that_advertises_this_members_address_is_ignored)
{
    core_test_t test = start("1", "", CHILD, ME);
    sender_t production = sender("789", ROOT);
    production.claim.reply_to = PROCESS + 1;
    hear(&test, production, 5);
    assert_int_equal(seen.own, CONFLICT_NONE);
    core_test_end(&test);
}

TEST(a_removed_member_of_the_same_history_is_never_a_rival)
{
    core_test_t test = start("1", "2345", ROOT, 0); /* the survivor has just restarted */
    hear(&test, sender("345", ROOT), 20);
    assert_int_equal(seen.own, CONFLICT_NONE);
    assert_false(seen.has_others);
    core_test_end(&test);
}

TEST(without_a_history_a_removed_member_is_a_rival_only_if_it_keeps_serving)
{
    core_test_t test = start("1", "23", 0, ME);
    sender_t removed = sender("321", 0);
    for (int i = 0; i < 3; i++) {
        hear(&test, removed, 2);
        wait_s(&test, 2);
    }
    assert_int_equal(seen.own, CONFLICT_NONE);
    hear(&test, removed, 4);
    assert_int_equal(seen.stored, CONFLICT_RIVAL);
    core_test_end(&test);
}

TEST(an_old_copy_of_a_sole_voter_yields_to_its_grown_cluster)
{
    core_test_t test = start("1", "", ROOT, ME);
    sender_t original = sender("123", ROOT);
    original.claim.is_rival = true;
    hear(&test, original, 4);
    assert_int_equal(seen.stored, CONFLICT_RIVAL);
    core_test_end(&test);
}

TEST(a_sole_voters_previous_process_is_a_rival_only_if_it_keeps_sending)
{
    for (int has_leader = 0; has_leader < 2; has_leader++) {
        core_test_t test = start("1", "", ROOT, has_leader ? ME : 0);
        sender_t previous = sender("1", ROOT);
        previous.claim.reply_to = 0;
        hear(&test, previous, 2);
        assert_int_equal(seen.own, CONFLICT_NONE);
        assert_false(seen.has_others);
        hear(&test, previous, 2);
        assert_int_equal(seen.own, CONFLICT_RIVAL);
        core_test_end(&test);
    }
}

TEST(a_new_member_does_not_take_the_history_of_configurations_that_it_replays)
{
    core_test_t test = start("17", "", CHILD, 0);
    commit(&test, "789", "", ROOT);
    hear(&test, sender("7", CHILD), 5);
    assert_int_equal(seen.own, CONFLICT_NONE);
    core_test_end(&test);
}

/* ---- removals ---- */

static void give_notice(core_test_t *test, const char *members, const char *removed,
                        uint64_t history_id)
{
    peer_msg_t notice = {
        .kind = PEER_CLUSTER,
        .u.cluster = {.is_committed = true,
                      .configuration = configuration(members, removed, history_id)}};
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = 3, .to = ME, .incarnation = 30, .history_id = history_id};
    peer_rig_give(test, &header, &notice, NULL);
    bytes_unref(&notice.u.cluster.configuration);
    collect(test);
}

TEST(a_removal_counts_only_within_its_history)
{
    const struct {
        uint64_t own, other;
        const char *left;
        bool exits;
    } cases[] = {{ROOT, ROOT, "3", true},
                 {ROOT, OTHER, "23", false},
                 {ROOT, 0, "23", false},
                 {0, ROOT, "23", true},
                 {0, 0, "3", false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        core_test_t test = start("123", "", cases[i].own, ME);
        give_notice(&test, cases[i].left, "1", cases[i].other);
        assert_int_equal(seen.has_exited, cases[i].exits);
        assert_int_equal(seen.stored, CONFLICT_NONE);
        core_test_end(&test);
    }
}

TEST(only_a_member_with_a_leader_reports_a_removal)
{
    for (uint64_t leader = 0; leader <= ME; leader++) {
        core_test_t test = start("12", "3", ROOT, leader);
        peer_rig_say_ping(&test, 3, "http://m3:1");
        collect(&test);
        assert_int_equal(seen.notices, leader);
        core_test_end(&test);
    }
}

TEST(a_restarted_member_knows_the_committed_removals_and_history)
{
    bytes_t *committed = configuration("124", "3", ROOT);
    bytes_t *newest = configuration("1245", "3", ROOT);
    const peer_cfg_t cfg = {.cluster_id = CLUSTER,
                            .member_id = ME,
                            .incarnation = PROCESS,
                            .level = FEATURE_LEVEL,
                            .configuration = newest,
                            .committed = committed,
                            .election_timeout_us = TIMEOUT};
    core_test_t test = core_test_new(ACTOR_PEER, &peer_ops,
                                     peer_new(&cfg, &peer_rig_metrics, &peer_rig_by_member));
    memset(&seen, 0, sizeof seen);
    peer_rig_say_ping(&test, 3, "http://m3:1");
    peer_rig_say(&test, 3, 30, PEER_HEARTBEAT);
    const peer_header_t foreign = {
        .cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20, .history_id = OTHER};
    peer_rig_give(&test, &foreign, &(peer_msg_t){.kind = PEER_HEARTBEAT, .term = 1}, NULL);
    collect(&test);
    assert_int_equal(seen.raft_messages, 0);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    collect(&test);
    assert_int_equal(seen.raft_messages, 1);
    bytes_unref(&committed);
    bytes_unref(&newest);
    core_test_end(&test);
}

/* ---- suspects ---- */

TEST(suspicion_is_only_reported_by_a_serving_cluster)
{
    for (int is_alone = 0; is_alone < 2; is_alone++) {
        core_test_t test = start(is_alone ? "1" : "123", "", ROOT, ME);
        hear(&test, namesake("789"), 20);
        assert_int_equal(seen.own, CONFLICT_NONE);
        assert_true(seen.has_others);
        core_test_end(&test);
    }
}

TEST(the_same_join_list_means_nothing_at_a_reused_address)
{
    core_test_t test = start("123", "", ROOT, 0);
    sender_t other = namesake("789");
    other.claim.route = QUORAL__PEER_CLAIM__ROUTE__OTHER;
    set_empty(&test, true);
    hear(&test, other, 20);
    assert_int_equal(seen.own, CONFLICT_NONE);
    assert_false(seen.has_others);
    core_test_end(&test);
}

TEST(a_member_without_a_majority_refuses_clients_on_suspicion_but_still_campaigns)
{
    core_test_t test = start("123", "", ROOT, 0);
    hear(&test, namesake("7"), 20);
    assert_int_equal(seen.own, CONFLICT_RIVAL);
    peer_rig_send(&test, ACTOR_ELECTION, 2, PEER_REQ_VOTE);
    peer_rig_say(&test, 2, 20, PEER_HEARTBEAT);
    collect(&test);
    assert_int_equal(seen.votes_requested, 1);
    assert_int_equal(seen.own, CONFLICT_NONE);
    assert_int_equal(seen.stored, CONFLICT_NONE);
    core_test_end(&test);
}

TEST(a_sole_voter_that_starts_beside_a_cluster_with_data_waits_until_that_has_stopped)
{
    for (int is_empty = 0; is_empty < 2; is_empty++) {
        core_test_t test = start("1", "", ROOT, 0);
        sender_t other = namesake("789");
        other.claim.is_empty = is_empty;
        hear(&test, other, 1);
        peer_rig_set_leader(&test, ME);
        hear(&test, other, 20);
        other.claim.is_serving = false;
        hear(&test, other, 3); /* an election */
        assert_int_equal(seen.own, is_empty ? CONFLICT_NONE : CONFLICT_RIVAL);
        hear(&test, other, 3);
        assert_int_equal(seen.own, CONFLICT_NONE);
        assert_int_equal(seen.stored, CONFLICT_NONE);
        core_test_end(&test);
    }
}

TEST(an_empty_founder_rejoins_unless_a_write_arrives_meanwhile)
{
    for (int is_written = 0; is_written < 2; is_written++) {
        core_test_t test = start("1", "", ROOT, ME);
        set_empty(&test, true);
        hear(&test, namesake("789"), 1);
        assert_int_equal(seen.own, CONFLICT_EMPTY);
        set_empty(&test, !is_written);
        hear(&test, namesake("789"), 10);
        assert_int_equal(seen.stored, is_written ? CONFLICT_NONE : CONFLICT_EMPTY);
        assert_int_equal(seen.own, seen.stored);
        core_test_end(&test);
    }
}

/* ---- duplicates ---- */

static void answer_ping(core_test_t *test, uint64_t incarnation)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = incarnation};
    peer_rig_wait_until(test, PING_US);
    peer_rig_give(test, &header, &(peer_msg_t){.kind = PEER_PONG, .u.ping.sent_us = test->now_us},
                  NULL);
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
    core_test_t test = start("123", "", ROOT, ME);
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
    core_test_t test = start("123", "", ROOT, ME);
    const peer_header_t older = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 20};
    sender_t from = sender("213", ROOT);
    for (int i = 0; i < 14; i++) {
        answer_ping(&test, 21);
        give(&test, older, encode(&from));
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
                            .level = FEATURE_LEVEL,
                            .configuration = forced,
                            .election_timeout_us = TIMEOUT};
    core_test_t test = core_test_new(ACTOR_PEER, &peer_ops,
                                     peer_new(&cfg, &peer_rig_metrics, &peer_rig_by_member));
    peer_rig_say_ping(&test, 2, "http://m2:1");
    assert_false(is_heard(&test, 20));
    bytes_unref(&forced);
    core_test_end(&test);
}

TEST(a_member_is_notified_as_soon_as_its_removal_is_committed)
{
    core_test_t test = start("123", "", 0, ME);
    peer_rig_say(&test, 3, 30, PEER_HEARTBEAT);
    peer_rig_peers(&test, 5, "12", "3", false);
    collect(&test);
    peer_rig_peers(&test, 5, "12", "3", true);
    peer_rig_skip_frame(&test, 3, PEER_CLUSTER);
    collect(&test);
    core_test_end(&test);
}

TEST(damaged_claims_from_many_processes_are_harmless)
{
    prng_t prng = {.state = 1};
    core_test_t test = start("123", "", 0, ME);
    sender_t from = sender("7", CHILD);
    from.claim.reply_to = 0;
    from.claim.conflict = CONFLICT_RIVAL;
    bytes_t *valid = encode(&from);
    for (int i = 0; i < 2000; i++) {
        uint8_t *data = NULL;
        bytes_t *damaged = bytes_alloc(bytes_len(valid), &data);
        memcpy(data, bytes_slice(valid).data, bytes_len(valid));
        data[prng_below(&prng, bytes_len(valid))] = (uint8_t)prng_next(&prng);
        peer_header_t header = from.header;
        for (int k = 0; k < 3; k++) {
            header.incarnation = 1 + prng_below(&prng, 1000);
            peer_rig_give(&test, &header, &(peer_msg_t){.kind = PEER_PING, .u.ping.claim = damaged},
                          NULL);
        }
        give(&test, header, damaged);
        assert_int_equal(seen.own, CONFLICT_NONE);
    }
    assert_true(seen.has_others);
    bytes_unref(&valid);
    core_test_end(&test);
}

TEST(a_process_that_has_held_the_id_is_no_duplicate_of_its_successor)
{
    core_test_t test = start("123", "", ROOT, ME);
    const peer_header_t second = {.cluster_id = CLUSTER, .from = 2, .to = ME, .incarnation = 21};
    sender_t from = sender("213", ROOT);
    answer_ping(&test, 20);
    give(&test, second, encode(&from)); /* it speaks before it has the ID */
    for (int i = 0; i < 12; i++) {
        answer_ping(&test, 21);
    }
    for (int i = 0; i < 6; i++) {
        answer_ping(&test, 22);
        give(&test, second, encode(&from));
    }
    assert_false(seen.has_others);
    core_test_end(&test);
}
