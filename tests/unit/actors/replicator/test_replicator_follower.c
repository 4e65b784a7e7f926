/* What a follower does with what its leader says, and with what no leader can say. */
#include <string.h>

#include "messages/limits.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"
#include "tests/support/wal_rig.h"

#define TERMS(...) ((const uint64_t[]){__VA_ARGS__, 0})

static repl_t *follower_of(uint64_t term, const uint64_t *terms, uint64_t commit)
{
    repl_t *repl = repl_new(3, 1, terms, commit);
    repl_open(repl, term);
    repl_flush(repl);
    repl_clear(repl);
    return repl;
}

static void expect_ack(repl_t *repl, uint64_t index)
{
    msg_t *msg = repl_expect_peer(repl, 2, PEER_APPEND_ACK);
    assert_true(msg->u.peer.content->u.append_ack.ok);
    assert_int_equal(msg->u.peer.content->u.append_ack.index, index);
    msg_free(&msg);
}

static void expect_refusal(repl_t *repl, uint64_t index, uint64_t hint, uint64_t hint_term)
{
    msg_t *msg = repl_expect_peer(repl, 2, PEER_APPEND_ACK);
    const peer_append_ack_t *ack = &msg->u.peer.content->u.append_ack;
    assert_false(ack->ok);
    assert_int_equal(ack->index, index);
    assert_int_equal(ack->hint_index, hint);
    assert_int_equal(ack->hint_term, hint_term);
    msg_free(&msg);
}

/* Dropped and counted. */
static void expect_nonsense(repl_t *repl, uint64_t last_index)
{
    assert_int_equal(metrics_get(&repl->metrics, METRIC_PEER_NONSENSE), 1);
    repl_expect_no_peer(repl, 2, PEER_APPEND_ACK);
    assert_int_equal(repl_position(repl).last_index, last_index);
    repl_destroy(&repl);
}

TEST(only_what_is_durable_is_acknowledged)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(2, 2, 2), 0);
    repl_expect_no_peer(repl, 2, PEER_APPEND_ACK);
    msg_t *record = repl_expect(repl, ACTOR_WAL_WRITER, MSG_APPEND_LOG);
    assert_int_equal(record->u.append_log.first, 1);
    assert_int_equal(record->u.append_log.entries.count, 3);
    msg_free(&record);
    repl_durable(repl, 0);
    expect_ack(repl, 3);
    repl_destroy(&repl);
}

TEST(what_the_disk_has_beyond_the_leader_is_not_acknowledged)
{
    repl_t *repl = follower_of(2, TERMS(1, 1, 1, 1), 1);
    repl_hear_append(repl, 2, 2, 2, 1, NULL, 0);
    expect_ack(repl, 2);
    assert_int_equal(repl_position(repl).last_index, 4);
    repl_destroy(&repl);
}

TEST(what_is_there_already_is_not_written_again)
{
    repl_t *repl = follower_of(2, TERMS(1, 1), 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(1, 1), 0);
    expect_ack(repl, 2);
    repl_hear_append(repl, 2, 2, 1, 1, TERMS(1, 2), 0);
    msg_t *record = repl_expect(repl, ACTOR_WAL_WRITER, MSG_APPEND_LOG);
    assert_int_equal(record->u.append_log.first, 3);
    msg_free(&record);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(1, 1), 0); /* late */
    expect_ack(repl, 2);
    assert_int_equal(repl_position(repl).last_index, 3);
    repl_destroy(&repl);
}

TEST(a_conflicting_suffix_is_replaced)
{
    repl_t *repl = follower_of(4, TERMS(1, 1, 2, 2), 1);
    repl_hear_append(repl, 2, 4, 2, 1, TERMS(3), 0);
    msg_t *record = repl_expect(repl, ACTOR_WAL_WRITER, MSG_APPEND_LOG);
    assert_int_equal(record->u.append_log.first, 3);
    assert_int_equal(record->u.append_log.entries.count, 1);
    assert_int_equal(record->u.append_log.entries.items[0].term, 3);
    msg_free(&record);
    assert_int_equal(repl_position(repl).last_index, 3);
    repl_durable(repl, 0);
    expect_ack(repl, 3);
    repl_destroy(&repl);
}

/* Rule 4: the notice for the record in flight must not count for what replaced it. */
TEST(the_notice_of_a_replaced_record_moves_nothing)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(2, 2, 2), 0);
    uint64_t replaced = repl->lsn;
    repl_open(repl, 3);
    repl_hear_append(repl, 2, 3, 1, 2, TERMS(3, 3), 3);
    repl_clear(repl);
    repl_durable(repl, replaced);
    expect_ack(repl, 0);
    repl_expect_none(repl, ACTOR_APPLIER, MSG_COMMITTED);
    repl_durable(repl, 0);
    expect_ack(repl, 3);
    msg_t *committed = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    assert_int_equal(committed->u.committed.entries.count, 3);
    assert_int_equal(committed->u.committed.entries.items[1].term, 3);
    msg_free(&committed);
    repl_destroy(&repl);
}

TEST(what_was_durable_and_is_replaced_is_durable_no_longer)
{
    repl_t *repl = follower_of(4, TERMS(1, 2, 2), 1);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(3, 3), 3);
    repl_clear(repl);
    repl_hear_append(repl, 2, 4, 3, 3, NULL, 3);
    expect_ack(repl, 1);
    repl_durable(repl, 0);
    expect_ack(repl, 3);
    repl_destroy(&repl);
}

TEST(a_gap_is_refused_with_where_the_log_ends)
{
    repl_t *repl = follower_of(5, TERMS(1, 2), 0);
    repl_hear_append(repl, 2, 5, 9, 5, TERMS(5), 0);
    expect_refusal(repl, 9, 2, 2);
    repl_destroy(&repl);
}

TEST(another_term_is_refused_with_the_last_index_that_may_agree)
{
    repl_t *repl = follower_of(9, TERMS(1, 1, 4, 4, 4), 0);
    repl_hear_append(repl, 2, 9, 5, 3, TERMS(9), 0);
    expect_refusal(repl, 5, 2, 1);
    repl_destroy(&repl);
}

TEST(a_hint_never_goes_below_what_is_committed)
{
    repl_t *repl = follower_of(9, TERMS(4, 4, 4, 5), 3);
    repl_hear_append(repl, 2, 9, 4, 3, TERMS(9), 0);
    expect_refusal(repl, 4, 3, 4);
    repl_destroy(&repl);
}

TEST(commit_follows_the_leader_as_far_as_the_logs_agree)
{
    repl_t *repl = follower_of(2, TERMS(1, 1, 1), 0);
    repl_hear_heartbeat(repl, 2, 2, 3, 0); /* nothing is known to agree yet */
    repl_expect_none(repl, ACTOR_APPLIER, MSG_COMMITTED);
    repl_hear_append(repl, 2, 2, 2, 1, NULL, 9);
    msg_t *committed = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    assert_int_equal(committed->u.committed.commit, 2);
    msg_free(&committed);
    repl_hear_append(repl, 2, 2, 3, 1, NULL, 0);
    repl_hear_heartbeat(repl, 2, 2, 3, 0);
    committed = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    assert_int_equal(committed->u.committed.commit, 3);
    msg_free(&committed);
    repl_destroy(&repl);
}

TEST(nothing_is_delivered_before_it_is_on_this_disk)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(2, 2), 2);
    repl_expect_none(repl, ACTOR_APPLIER, MSG_COMMITTED);
    repl_durable(repl, 0);
    msg_t *committed = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    assert_int_equal(committed->u.committed.entries.count, 2);
    msg_free(&committed);
    repl_destroy(&repl);
}

TEST(heartbeats_are_answered_with_their_round)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_heartbeat(repl, 2, 2, 0, 12);
    msg_t *msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    assert_int_equal(msg->u.peer.content->u.heartbeat.round, 12);
    assert_int_equal(msg->u.peer.content->term, 2);
    msg_free(&msg);
    repl_hear_heartbeat(repl, 2, 2, 0, 4); /* overtaken: nothing goes back */
    msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    assert_int_equal(msg->u.peer.content->u.heartbeat.round, 12);
    msg_free(&msg);
    repl_open(repl, 3);
    repl_hear_heartbeat(repl, 2, 3, 0, 1); /* rounds die with their term */
    msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    assert_int_equal(msg->u.peer.content->u.heartbeat.round, 1);
    msg_free(&msg);
    repl_destroy(&repl);
}

TEST(a_heartbeat_that_only_commits_acknowledged_entries_is_not_acknowledged)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(2, 2, 2), 0);
    repl_durable(repl, 0);
    repl_clear(repl);
    repl_hear_heartbeat(repl, 2, 2, 1, 0);
    repl_expect_no_peer(repl, 2, PEER_HB_ACK);

    repl_hear_heartbeat(repl, 2, 2, 2, 1); /* a read waits for this round */
    msg_t *msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    msg_free(&msg);
    repl_advance(repl, REPL_HEARTBEAT_US); /* the leader needs a sign of life */
    repl_hear_heartbeat(repl, 2, 2, 3, 1);
    msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    msg_free(&msg);
    repl_destroy(&repl);
}

TEST(a_round_that_came_with_an_append_is_confirmed_without_waiting_for_the_disk)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_append(repl, 2, 2, 0, 0, TERMS(2), 0);
    repl_durable(repl, 0);
    repl_clear(repl);
    peer_msg_t *append = peer_msg_new(PEER_APPEND, 2);
    append->u.append = (peer_append_t){.prev_index = 1, .prev_term = 2, .round = 1};
    entry_t entry = {.index = 2, .term = 2, .payload = bytes_new("x", 1)};
    entries_append(&append->u.append.entries, &entry);
    bytes_unref(&entry.payload);
    repl_hear(repl, 2, &append);
    repl_expect_no_peer(repl, 2, PEER_APPEND_ACK);

    repl_hear_heartbeat(repl, 2, 2, 1, 1); /* the faster voter has not answered */
    msg_t *msg = repl_expect_peer(repl, 2, PEER_HB_ACK);
    msg_free(&msg);
    repl_destroy(&repl);
}

TEST(election_hears_of_the_leader_now_and_then)
{
    repl_t *repl = follower_of(2, NULL, 0);
    repl_hear_heartbeat(repl, 2, 2, 0, 1);
    msg_t *seen = repl_expect(repl, ACTOR_ELECTION, MSG_LEADER_SEEN);
    assert_int_equal(seen->u.term.term, 2);
    assert_int_equal(seen->u.term.member, 2);
    msg_free(&seen);
    repl_hear_append(repl, 2, 2, 0, 0, NULL, 0);
    repl_expect_none(repl, ACTOR_ELECTION, MSG_LEADER_SEEN);
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_hear_append(repl, 2, 2, 0, 0, NULL, 0);
    seen = repl_expect(repl, ACTOR_ELECTION, MSG_LEADER_SEEN);
    msg_free(&seen);
    repl_destroy(&repl);
}

TEST(one_acknowledgement_answers_a_burst)
{
    repl_t *repl = follower_of(2, TERMS(1, 1), 0);
    for (int i = 0; i < 3; i++) {
        msg_t *msg = msg_new(MSG_PEER);
        msg->u.peer = (msg_peer_t){.member = 2, .content = peer_msg_new(PEER_APPEND, 2)};
        msg->u.peer.content->u.append = (peer_append_t){.prev_index = 2, .prev_term = 1};
        repl_send(repl, ACTOR_PEER, &msg);
    }
    repl_flush(repl);
    expect_ack(repl, 2);
    repl_expect_no_peer(repl, 2, PEER_APPEND_ACK);
    repl_expect_no_peer(repl, 2, PEER_HB_ACK);
    repl_destroy(&repl);
}

/* ---- nonsense ---- */

TEST(entries_with_a_gap_are_dropped)
{
    repl_t *repl = follower_of(2, TERMS(1), 0);
    peer_msg_t *content = peer_msg_new(PEER_APPEND, 2);
    content->u.append = (peer_append_t){.prev_index = 1, .prev_term = 1};
    entry_t entry = {.index = 3, .term = 2};
    entries_append(&content->u.append.entries, &entry);
    repl_hear(repl, 2, &content);
    expect_nonsense(repl, 1);
}

TEST(terms_that_fall_are_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1), 0);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(3, 2), 0);
    expect_nonsense(repl, 1);
}

TEST(entries_of_a_later_term_than_their_leader_are_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1), 0);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(5), 0);
    expect_nonsense(repl, 1);
}

TEST(a_configuration_that_is_none_is_dropped)
{
    repl_t *repl = follower_of(2, TERMS(1), 0);
    peer_msg_t *content = peer_msg_new(PEER_APPEND, 2);
    content->u.append = (peer_append_t){.prev_index = 1, .prev_term = 1};
    entry_t entry = {
        .index = 2, .term = 2, .type = ENTRY_CONFIGURATION, .payload = bytes_new("nonsense", 8)};
    entries_append(&content->u.append.entries, &entry);
    bytes_unref(&entry.payload);
    repl_hear(repl, 2, &content);
    expect_nonsense(repl, 1);
}

TEST(what_would_replace_committed_entries_is_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1, 1, 1), 3);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(2, 2, 2), 0);
    expect_nonsense(repl, 3);
}

TEST(an_append_after_another_committed_entry_is_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1, 1, 1), 3);
    repl_hear_append(repl, 2, 4, 2, 3, TERMS(4), 0);
    expect_nonsense(repl, 3);
}

TEST(a_leader_that_contradicts_itself_is_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1), 1);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(2, 2), 0);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(3, 3), 0);
    expect_nonsense(repl, 3);
}

TEST(a_second_leader_of_a_term_is_dropped)
{
    repl_t *repl = follower_of(4, TERMS(1), 1);
    repl_hear_heartbeat(repl, 2, 4, 1, 1);
    repl_clear(repl);
    repl_hear_append(repl, 3, 4, 1, 1, TERMS(4), 0);
    repl_expect_no_peer(repl, 3, PEER_APPEND_ACK);
    expect_nonsense(repl, 1);
}

TEST(a_leader_of_our_own_term_is_dropped)
{
    repl_t *repl = repl_new(3, 1, TERMS(1), 1);
    repl_lead(repl, 4);
    repl_hear_append(repl, 2, 4, 1, 1, TERMS(4, 4), 0);
    repl_expect_none(repl, ACTOR_ELECTION, MSG_LEADER_SEEN);
    expect_nonsense(repl, 2);
}

TEST(complaints_are_logged_once_a_second)
{
    repl_t *repl = follower_of(4, TERMS(1), 0);
    unsigned lines = 0;
    for (int i = 0; i < 30; i++) {
        repl_hear_append(repl, 2, 4, 1, 1, TERMS(5), 0);
        repl_advance(repl, 100000);
        while (outbox_next_line(repl->core.outbox)) {
            lines++;
        }
    }
    assert_int_equal(metrics_get(&repl->metrics, METRIC_PEER_NONSENSE), 30);
    assert_int_equal(lines, 3);
    repl_destroy(&repl);
}

/* ---- a log whose beginning is forgotten ---- */

/* Entries up to the fifth are committed and gone; that one was of term 2. */
static repl_t *follower_without_a_beginning(void)
{
    bytes_t *three = repl_configuration(TERMS(1, 2, 3), NULL);
    entries_t none = {0};
    replicator_cfg_t cfg = {.term = 3,
                            .commit = 5,
                            .applied = 5,
                            .base_index = 5,
                            .base_term = 2,
                            .configuration = three,
                            .configuration_index = 1,
                            .entries = &none};
    repl_t *repl = repl_new_with(&cfg);
    bytes_unref(&three);
    repl_open(repl, 4);
    return repl;
}

TEST(appends_that_reach_below_the_log_are_taken_from_there_on)
{
    repl_t *repl = follower_without_a_beginning();
    repl_hear_append(repl, 2, 4, 3, 2, TERMS(2, 2, 4), 0);
    assert_int_equal(repl_position(repl).last_index, 6);
    repl_durable(repl, 0);
    expect_ack(repl, 6);
    repl_destroy(&repl);
}

/* A member with a restored store is among others that began without one, and have another history. */
TEST(another_entry_where_the_log_begins_is_dropped)
{
    repl_t *repl = follower_without_a_beginning();
    repl_hear_append(repl, 2, 4, 3, 2, TERMS(2, 3, 4), 0);
    expect_nonsense(repl, 5);
}

static uint64_t take_committed(repl_t *repl)
{
    msg_t *msg = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    uint64_t last = msg->u.committed.entries.items[msg->u.committed.entries.count - 1].index;
    msg_free(&msg);
    return last;
}

TEST(the_applier_gets_committed_entries_at_once)
{
    repl_t *repl = follower_of(2, TERMS(2, 2), 0);
    repl_hear_append(repl, 2, 2, 2, 2, NULL, 1);
    assert_int_equal(take_committed(repl), 1);
    repl_hear_heartbeat(repl, 2, 2, 2, 0);
    assert_int_equal(take_committed(repl), 2);
    repl_destroy(&repl);
}

/* ---- lost entries ---- */

static bool has_exited(const repl_t *repl)
{
    const char *text = outbox_fatal_text(repl->core.outbox);
    return text && strstr(text, "no longer has it") && strstr(text, "member remove");
}

TEST(a_follower_exits_when_its_log_ends_before_what_it_has_acknowledged)
{
    repl_t *repl = follower_of(2, TERMS(1, 1), 1);
    repl_hear_heartbeat(repl, 2, 2, 2, 0);
    assert_false(has_exited(repl));
    repl_hear_heartbeat(repl, 2, 2, 3, 0);
    assert_true(has_exited(repl));
    repl_destroy(&repl);
}

/* The old copy is long enough, but its tail is one that the member has since replaced. */
TEST(a_follower_exits_when_it_has_other_entries_than_it_has_acknowledged)
{
    repl_t *repl = follower_of(2, TERMS(1, 1, 1, 1), 1);
    repl_hear_heartbeat(repl, 2, 2, 3, 0);
    assert_false(has_exited(repl));
    repl_hear_append(repl, 2, 2, 3, 2, NULL, 3);
    assert_true(has_exited(repl));
    repl_destroy(&repl);
}

TEST(early_late_and_repeated_messages_are_no_evidence_of_lost_entries)
{
    repl_t *repl = follower_of(2, TERMS(1, 1, 1), 1);
    repl_hear_heartbeat(repl, 2, 2, 1, 0);
    repl_hear_append(repl, 2, 2, 9, 2, TERMS(2), 9); /* has overtaken those before it */
    repl_hear_append(repl, 2, 2, 3, 2, NULL, 9);     /* a probe */
    repl_hear_heartbeat(repl, 3, 1, 9, 0);           /* of an earlier term */
    repl_hear_heartbeat(repl, 3, 3, 9, 0);           /* of a term that is not open yet */
    repl_hear_heartbeat(repl, 3, 2, 9, 0);           /* not from the leader */
    repl_hear_heartbeat(repl, 2, 2, 3, 0);
    repl_open(repl, 3); /* what was acknowledged to one leader means nothing to the next */
    repl_hear_append(repl, 3, 3, 3, 3, NULL, 1);
    assert_null(outbox_fatal_text(repl->core.outbox));
    repl_destroy(&repl);
}

/* ---- memory ---- */

static void hear_large_append(repl_t *repl, uint64_t index, const bytes_t *payload, uint64_t commit)
{
    peer_msg_t *content = peer_msg_new(PEER_APPEND, 2);
    content->u.append = (peer_append_t){.prev_index = index - 1, .prev_term = 2, .commit = commit};
    entry_t entry = {.index = index, .term = 2, .payload = (bytes_t *)(uintptr_t)payload};
    entries_append(&content->u.append.entries, &entry);
    repl_hear(repl, 2, &content);
    repl_flush(repl);
    repl_clear(repl);
    repl_durable(repl, 0);
}

TEST(acknowledgements_wait_while_too_much_is_committed_and_not_applied)
{
    enum { ENTRIES = (LIMIT_INFLIGHT_BYTES >> 20) + 1 };
    uint8_t *data;
    bytes_t *payload = bytes_alloc(1 << 20, &data);
    repl_t *repl = follower_of(2, TERMS(2), 1);
    for (uint64_t index = 2; index <= ENTRIES + 1; index++) {
        hear_large_append(repl, index, payload, 1);
        expect_ack(repl, index); /* uncommitted entries may need this acknowledgement */
    }
    hear_large_append(repl, ENTRIES + 2, payload, ENTRIES + 1);
    repl_hear_heartbeat(repl, 2, 2, ENTRIES + 1, 0);
    repl_flush(repl);
    repl_expect_no_peer(repl, 2, PEER_APPEND_ACK);
    msg_t *alive = repl_expect_peer(repl, 2, PEER_HB_ACK);
    msg_free(&alive);
    repl_propose(repl, 5, "x"); /* its own clients are not refused */
    msg_t *forward = repl_expect_peer(repl, 2, PEER_PROPOSE_FWD);
    msg_free(&forward);
    repl_applied(repl, 5);
    repl_flush(repl);
    expect_ack(repl, ENTRIES + 2);
    bytes_unref(&payload);
    repl_destroy(&repl);
}

static void expect_read(repl_t *repl, uint64_t first)
{
    repl_flush(repl);
    msg_t *msg = repl_expect(repl, ACTOR_WAL_WRITER, MSG_READ_LOG);
    assert_int_equal(msg->u.read_log.first, first);
    msg_free(&msg);
    repl_flush(repl);
    repl_expect_none(repl, ACTOR_WAL_WRITER, MSG_READ_LOG);
}

static void expect_delivery(repl_t *repl, uint64_t first, size_t count)
{
    msg_t *msg = repl_expect(repl, ACTOR_APPLIER, MSG_COMMITTED);
    assert_int_equal(msg->u.committed.entries.items[0].index, first);
    assert_int_equal(msg->u.committed.entries.count, count);
    msg_free(&msg);
}

static void replay_piece(repl_t *repl, uint64_t first, size_t count)
{
    expect_read(repl, first);
    repl_expect_none(repl, ACTOR_APPLIER, MSG_COMMITTED);
    msg_t *msg = msg_new(MSG_LOG_ENTRIES);
    for (size_t i = 0; i < count; i++) {
        entries_append(&msg->u.log_entries, &(entry_t){.index = first + i, .term = 1});
    }
    repl_send(repl, ACTOR_WAL_WRITER, &msg);
    expect_delivery(repl, first, count);
}

TEST(the_replay_stays_at_most_two_pieces_ahead_of_the_applier)
{
    bytes_t *configuration = repl_configuration(TERMS(1, 2, 3), NULL);
    entries_t entries = {0};
    entries_append(&entries, &(entry_t){.index = 2501, .term = 1});
    repl_t *repl = repl_new_with(&(replicator_cfg_t){.term = 1,
                                                     .commit = 2501,
                                                     .applied = 100,
                                                     .base_index = 2500,
                                                     .base_term = 1,
                                                     .configuration = configuration,
                                                     .entries = &entries});
    replay_piece(repl, 101, 1000);
    replay_piece(repl, 1101, 1000);
    repl_applied(repl, 1099);
    repl_flush(repl);
    repl_expect_none(repl, ACTOR_WAL_WRITER, MSG_READ_LOG);
    repl_applied(repl, 1100);
    replay_piece(repl, 2101, 400);
    repl_flush(repl);
    expect_delivery(repl, 2501, 1);
    repl_expect_none(repl, ACTOR_WAL_WRITER, MSG_READ_LOG);
    entries_deinit(&entries);
    bytes_unref(&configuration);
    repl_destroy(&repl);
}

/* A batch never spans segments, and the WAL writer cannot split an APPEND_LOG. A member with a full disk counts on
 * nearly all of each segment, also if its leader's appends arrive in bursts. */
TEST(bursts_of_large_appends_fill_their_segments)
{
    enum { ENTRY_BYTES = 1 << 20, BURST = 10, ENTRIES = 3 * BURST }; /* a segment holds 15 */
    repl_t *repl = follower_of(1, TERMS(1), 1);
    wal_rig_t wal;
    wal_rig_init(&wal, 1, LIMIT_WAL_SEGMENT_BYTES);
    assert_int_equal(wal_rig_create(&wal), 0);
    assert_int_equal(wal_rig_start(&wal), 0);
    uint8_t *data;
    entry_t entry = {.term = 1, .payload = bytes_alloc(ENTRY_BYTES, &data)};
    memset(data, 0, ENTRY_BYTES);
    for (uint64_t prev = 1; prev <= ENTRIES; prev++) {
        peer_msg_t *content = peer_msg_new(PEER_APPEND, 1);
        content->u.append = (peer_append_t){.prev_index = prev, .prev_term = 1};
        entry.index = prev + 1;
        entries_append(&content->u.append.entries, &entry);
        msg_t *msg = msg_new(MSG_PEER);
        msg->u.peer = (msg_peer_t){.member = 2, .content = content};
        repl_send(repl, ACTOR_PEER, &msg);
        if (prev % BURST == 0) {
            repl_flush(repl);
        }
    }
    msg_t *msg;
    while ((msg = repl_take(repl, ACTOR_WAL_WRITER, MSG_APPEND_LOG))) {
        const msg_append_log_t *append = &msg->u.append_log;
        wal_rig_append(&wal, append->first, append->entries.count, ENTRY_BYTES, 0);
        msg_free(&msg);
    }
    assert_int_equal(wal_rig_settle(&wal), 0);
    assert_int_equal(wal.acked.entries.count, 1 + ENTRIES);
    assert_int_equal(wal.segments_begun, 1);
    bytes_unref(&entry.payload);
    wal_rig_deinit(&wal);
    repl_destroy(&repl);
}
