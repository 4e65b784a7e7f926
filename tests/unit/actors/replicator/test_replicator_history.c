/* Members whose committed entries differ. tests/sim/sim_history.c runs the whole accident. */
#include "actors/replicator/raft_log.h"
#include "base/prng.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

#define TERMS(...) ((const uint64_t[]){__VA_ARGS__, 0})

/* Contradicts the log of new_member(). */
static const log_mark_t foreign = {.index = 2, .term = 2};

static repl_t *new_member(void)
{
    return repl_new(3, 2, TERMS(1, 1, 1), 3);
}

static void hear_foreign_leader(repl_t *repl, uint64_t term, unsigned heartbeats)
{
    while (heartbeats-- > 0) {
        peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, term);
        content->u.heartbeat = (peer_heartbeat_t){.commit = 9, .committed = foreign};
        repl_hear(repl, 2, &content);
        repl_advance(repl, REPL_HEARTBEAT_US);
    }
}

static void expect(repl_t *repl, actor_id_t to, msg_kind_t kind)
{
    msg_t *msg = repl_expect(repl, to, kind);
    msg_free(&msg);
}

static void expect_no_part_in_consensus(repl_t *repl)
{
    repl_hear_append(repl, 3, 2, 3, 1, NULL, 3);
    repl_expect_none(repl, ACTOR_PEER, MSG_PEER);
    repl_lead(repl, 9);
    expect(repl, ACTOR_ELECTION, MSG_RESIGNED);
    repl_read(repl, 1);
    repl_flush(repl);
    expect(repl, ACTOR_GRPC_GATEWAY, MSG_READ_FAIL);
}

TEST(a_member_yields_to_a_lasting_leader_with_another_history_whatever_its_term)
{
    for (uint64_t term = 1; term <= 3; term++) {
        repl_t *repl = new_member();
        hear_foreign_leader(repl, term, 50);
        expect(repl, ACTOR_PEER, MSG_CONFLICT);
        repl_expect_none(repl, ACTOR_PEER, MSG_CONFLICT);
        repl_expect_none(repl, ACTOR_ELECTION, MSG_HIGHER_TERM);
        assert_null(outbox_fatal_text(repl->core.outbox));
        expect_no_part_in_consensus(repl);
        repl_destroy(&repl);
    }
}

TEST(a_member_that_starts_in_conflict_takes_no_part_in_consensus)
{
    bytes_t *three = repl_configuration(TERMS(1, 2, 3), NULL);
    entries_t entries = repl_entries(TERMS(1, 1, 1));
    repl_t *repl = repl_new_with(&(replicator_cfg_t){
        .term = 2, .configuration = three, .entries = &entries, .is_in_conflict = true});
    expect_no_part_in_consensus(repl);
    entries_deinit(&entries);
    bytes_unref(&three);
    repl_destroy(&repl);
}

TEST(a_stray_leader_that_is_heard_only_briefly_stops_no_member)
{
    repl_t *repl = new_member();
    hear_foreign_leader(repl, 5, 20);
    repl_advance(repl, 2 * REPL_ELECTION_US);
    hear_foreign_leader(repl, 5, 20);
    repl_expect_none(repl, ACTOR_PEER, MSG_CONFLICT);
    repl_destroy(&repl);
}

TEST(a_leader_that_has_not_accepted_this_process_cannot_make_it_exit)
{
    repl_t *repl = new_member();
    peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, 2);
    content->u.heartbeat = (peer_heartbeat_t){.commit = 9, .heard_incarnation = 12345};
    repl_hear(repl, 2, &content);
    assert_null(outbox_fatal_text(repl->core.outbox));
    repl_destroy(&repl);
}

TEST(a_member_with_a_leader_of_its_own_never_yields)
{
    repl_t *repl = new_member();
    for (int i = 0; i < 50; i++) {
        repl_hear_heartbeat(repl, 3, 2, 3, 0);
        hear_foreign_leader(repl, 5, 1);
    }
    repl_expect_none(repl, ACTOR_PEER, MSG_CONFLICT);
    repl_destroy(&repl);
}

TEST(a_leader_ignores_the_term_of_another_history_and_sends_the_evidence)
{
    repl_t *repl = new_member();
    repl_lead(repl, 3);
    repl_clear(repl);
    peer_msg_t *ack = peer_msg_new(PEER_APPEND_ACK, 8);
    ack->u.append_ack.committed = foreign;
    repl_hear(repl, 2, &ack);
    repl_advance(repl, REPL_HEARTBEAT_US);
    repl_expect_none(repl, ACTOR_ELECTION, MSG_HIGHER_TERM);
    msg_t *heartbeat = repl_expect_peer(repl, 2, PEER_HEARTBEAT);
    assert_int_equal(heartbeat->u.peer.content->u.heartbeat.committed.index, foreign.index);
    msg_free(&heartbeat);
    repl_destroy(&repl);
}

TEST(a_read_waits_until_the_committed_entries_are_known_to_match_this_leader)
{
    repl_t *repl = new_member();
    for (int leaders = 0; leaders < 2; leaders++) { /* the second one reuses the term */
        repl->incarnation++;
        repl_hear_heartbeat(repl, 2, 2, 0, 0);
        repl_read(repl, 1);
        repl_hear_append(repl, 2, 2, 2, 1, NULL, 0);
        repl_expect_no_peer(repl, 2, PEER_READ_FWD);
        repl_hear_append(repl, 2, 2, 3, 1, NULL, 0);
        msg_t *question = repl_expect_peer(repl, 2, PEER_READ_FWD);
        msg_free(&question);
        repl_advance(repl, REPL_ELECTION_US);
        repl_clear(repl);
    }
    repl_destroy(&repl);
}

TEST(entries_with_the_same_timestamp_differ_by_their_content)
{
    entry_t a = {.index = 5, .term = 2, .time_ms = 7, .payload = bytes_new("a", 1)};
    entry_t b = {.index = 5, .term = 2, .time_ms = 7, .payload = bytes_new("b", 1)};
    const log_fingerprint_t unknown = {0};
    assert_true(log_marks_contradict(log_mark_of(&a, unknown), log_mark_of(&b, unknown)));
    bytes_unref(&a.payload);
    bytes_unref(&b.payload);
}

TEST(no_mark_of_a_log_contradicts_that_log_however_it_is_trimmed)
{
    enum { ENTRIES = 200 };
    bytes_t *three = repl_configuration(TERMS(1, 2, 3), NULL);
    for (uint64_t seed = 1; seed <= 20; seed++) {
        prng_t prng = {.state = seed};
        raft_log_t log;
        raft_log_init(&log, 0, 0, 0, three);
        log_mark_t marks[ENTRIES + 1] = {0};
        uint64_t term = 1;
        uint64_t time_ms = 1;
        for (uint64_t i = 1; i <= ENTRIES; i++) {
            term += prng_below(&prng, seed) == 0;
            time_ms += prng_below(&prng, 2);
            entry_t entry = {.index = i, .term = term, .payload = bytes_new(&i, sizeof i)};
            entry.time_ms = prng_below(&prng, seed) == 0 ? time_ms : 0;
            raft_log_append(&log, &entry);
            marks[i] = log_mark_of(&entry, marks[i - 1].fingerprint);
            bytes_unref(&entry.payload);
        }
        for (uint64_t base = 1; base < ENTRIES; base += 1 + prng_below(&prng, 40)) {
            if (prng_below(&prng, 8) == 0) {
                raft_log_reset(&log, base, marks[base].term, three);
            }
            raft_log_drop_until(&log, base);
            for (uint64_t i = 0; i <= ENTRIES; i++) {
                uint64_t commit = base + prng_below(&prng, ENTRIES - base);
                assert_int_equal(raft_log_find_contradiction(&log, commit, marks[i]).index, 0);
            }
        }
        raft_log_deinit(&log);
    }
    bytes_unref(&three);
}
