/* The replicator runs the policy for --join: when it acts, how it measures health, and which verdicts it sends.
 * Configurations are in the notation of managed_sample.h. */
#include <stdlib.h>

#include "actors/replicator/join_policy.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "tests/support/managed_sample.h"
#include "tests/support/replicator_rig.h"
#include "tests/support/test.h"

enum { BEATS = REPL_ELECTION_US / REPL_HEARTBEAT_US, END = 0 };

#define IDS(...) ((const uint64_t[]){__VA_ARGS__, END})
#define NOBODY   ((const uint64_t[]){END})

/* Member 1 leads term 2. Its first entry is on its own disk. */
static repl_t *new_leader(const char *notation, bool is_open)
{
    bytes_t *configuration = managed_sample_configuration(notation);
    entries_t entries = {0};
    repl_t *repl = repl_new_with(&(replicator_cfg_t){.term = 1,
                                                     .configuration = configuration,
                                                     .entries = &entries,
                                                     .uses_join = true,
                                                     .is_open_join = is_open});
    bytes_unref(&configuration);
    repl_flush(repl);
    repl_lead(repl, 2);
    repl_durable(repl, 0);
    return repl;
}

static void expect_members(repl_t *repl, const char *expected)
{
    msg_t *msg = msg_new(MSG_QUERY_POS);
    repl_send(repl, ACTOR_ELECTION, &msg);
    msg = repl_expect(repl, ACTOR_ELECTION, MSG_POS);
    char *actual = managed_sample_describe(bytes_slice(msg->u.position.configuration));
    msg_free(&msg);
    assert_string_equal(actual, expected);
    free(actual);
}

/* These members acknowledge the whole log. */
static void acknowledge(repl_t *repl, const uint64_t *members)
{
    repl_durable(repl, 0);
    msg_position_t position = repl_position(repl);
    for (; *members != END; members++) {
        repl_hear_ack(repl, *members, position.last_term, position.last_index, 0);
    }
}

static void run(repl_t *repl, int beats, const uint64_t *members)
{
    for (int i = 0; i < beats; i++) {
        repl_clear(repl);
        repl_advance(repl, REPL_HEARTBEAT_US);
        acknowledge(repl, members);
    }
}

/* Takes the application. */
static void submit(repl_t *repl, Quoral__JoinApplication *application)
{
    msg_t *msg = msg_new(MSG_APPLICATION);
    msg->u.application.application = join_message_encode(&application->base);
    quoral__join_application__free_unpacked(application, NULL);
    repl_send(repl, ACTOR_PEER, &msg);
    repl_flush(repl);
}

static void apply_for(repl_t *repl, const char *member, uint64_t replaces)
{
    submit(repl, managed_sample_application(member, replaces));
}

#define expect_verdict(repl, name) expect_verdict_is(repl, QUORAL__JOIN_REPLY__VERDICT__##name)

static void expect_verdict_is(repl_t *repl, int verdict)
{
    msg_t *msg = repl_expect(repl, ACTOR_PEER, MSG_VERDICT);
    assert_int_equal(msg->u.application.verdict, verdict);
    msg_free(&msg);
    repl_expect_none(repl, ACTOR_PEER, MSG_VERDICT);
}

static unsigned count_lines(repl_t *repl, const char *text)
{
    unsigned count = 0;
    for (const outbox_line_t *line; (line = outbox_next_line(repl->core.outbox)) != NULL;) {
        count += strcmp(line->text, text) == 0;
    }
    return count;
}

TEST(an_application_is_accepted_only_after_its_change_is_committed)
{
    repl_t *repl = new_leader("1f 2f 3f /3", false);
    apply_for(repl, "4", 0);
    expect_members(repl, "1f 2f 3f /3"); /* No entry of this term is committed yet. */
    acknowledge(repl, IDS(2));
    apply_for(repl, "4", 0);
    apply_for(repl, "5", 0);
    expect_members(repl, "1f 2f 3f 4r /3");
    repl_expect_none(repl, ACTOR_PEER, MSG_VERDICT);
    assert_int_equal(count_lines(repl, "admitting a member as a read replica"), 1);
    acknowledge(repl, IDS(2));
    expect_verdict(repl, ACCEPTED);
    expect_members(repl, "1f 2f 3f 4r 5r /3");
    repl_destroy(&repl);
}

TEST(a_member_that_does_not_lead_forgets_applications)
{
    repl_t *repl = new_leader("1f 2f 3f /3", false);
    apply_for(repl, "4", 0);
    repl_open(repl, 3);
    apply_for(repl, "5", 0);
    repl_lead(repl, 4);
    run(repl, 2, IDS(2, 3));
    expect_members(repl, "1f 2f 3f /3");
    repl_destroy(&repl);
}

TEST(silence_counts_from_the_start_of_each_term)
{
    repl_t *repl = new_leader("1f 2f 3f /3", false);
    run(repl, 2 * POLICY_SILENT_TIMEOUTS * BEATS, IDS(2));
    repl_lead(repl, 3);
    run(repl, POLICY_SILENT_TIMEOUTS * BEATS - 1, IDS(2));
    apply_for(repl, "13f", 3);
    expect_verdict(repl, WAIT);
    run(repl, 2, IDS(2));
    apply_for(repl, "13f", 3);
    expect_members(repl, "1f 2f 13fr /3 -3");
    run(repl, (POLICY_STABLE_TIMEOUTS + 1) * BEATS, IDS(2, 13));
    expect_members(repl, "1f 2f 13f /3 -3");
    repl_destroy(&repl);
}

TEST(a_replica_is_promoted_only_after_it_has_kept_up_without_a_break)
{
    repl_t *repl = new_leader("1f 2f 4r /3", false);
    for (int i = 0; i < 2 * POLICY_STABLE_TIMEOUTS * BEATS; i++) {
        run(repl, 1, IDS(2));
        repl_hear_heartbeat_ack(repl, 4, 2, 0); /* It is alive, but has no entries. */
    }
    run(repl, POLICY_STABLE_TIMEOUTS * BEATS - BEATS / 2 - 1, IDS(2, 4));
    run(repl, BEATS, IDS(2)); /* It would become stable during this silence. */
    run(repl, POLICY_STABLE_TIMEOUTS * BEATS - 2, IDS(2, 4));
    expect_members(repl, "1f 2f 4r /3");
    run(repl, BEATS, IDS(2, 4));
    expect_members(repl, "1f 2f 4 /3");
    repl_destroy(&repl);
}

TEST(a_replica_that_falls_behind_is_not_promoted)
{
    repl_t *repl = new_leader("1f 2f 4r /3", false);
    run(repl, BEATS, IDS(2, 4));
    repl_propose(repl, 1, "write");
    for (int i = 0; i < 2 * POLICY_STABLE_TIMEOUTS * BEATS; i++) {
        run(repl, 1, IDS(2));
        repl_hear_heartbeat_ack(repl, 4, 2, 0);
    }
    expect_members(repl, "1f 2f 4r /3");
    repl_destroy(&repl);
}

static bool may_read_locally(repl_t *repl)
{
    repl_read(repl, 1);
    repl_flush(repl);
    msg_t *msg = repl_expect(repl, ACTOR_GRPC_GATEWAY, MSG_READ_AT);
    bool is_free = msg->u.read.is_free;
    msg_free(&msg);
    return is_free;
}

TEST(a_single_member_recalls_local_reads_and_grows_to_three_voters)
{
    repl_t *repl = new_leader("1f /3", false);
    assert_true(may_read_locally(repl));
    apply_for(repl, "2", 0);
    expect_members(repl, "1f /3");
    assert_false(may_read_locally(repl));
    msg_t *msg = repl_expect(repl, ACTOR_GRPC_GATEWAY, MSG_RECALL);
    msg_free(&msg);
    msg = msg_new(MSG_RECALLED);
    repl_send(repl, ACTOR_GRPC_GATEWAY, &msg);
    repl_read(repl, 2); /* This must not earn the permission again. */
    repl_flush(repl);
    apply_for(repl, "3", 0);
    run(repl, 2, NOBODY);
    expect_members(repl, "1f 2r 3r /3");
    run(repl, (POLICY_STABLE_TIMEOUTS + 1) * BEATS, IDS(2, 3));
    expect_members(repl, "1f 2 3 /3");
    repl_destroy(&repl);
}

TEST(a_silent_replica_expires_but_not_because_the_leader_was_paused)
{
    repl_t *repl = new_leader("1f 4r /1", false);
    run(repl, 2, IDS(4));
    repl_advance(repl, (uint64_t)POLICY_EXPIRY_TIMEOUTS * REPL_ELECTION_US);
    run(repl, (POLICY_EXPIRY_TIMEOUTS - 2) * BEATS, NOBODY);
    expect_members(repl, "1f 4r /1");
    run(repl, 2 * BEATS, NOBODY);
    expect_members(repl, "1f /1");
    apply_for(repl, "4l", 0);
    run(repl, BEATS, NOBODY);
    expect_members(repl, "1f 4r /1");
    repl_destroy(&repl);
}

TEST(a_member_with_a_log_is_admitted_only_if_its_id_has_expired)
{
    repl_t *repl = new_leader("1f /1 ~5", false);
    apply_for(repl, "4l", 0);
    expect_verdict(repl, REFUSED);
    apply_for(repl, "5l", 0);
    expect_members(repl, "1f 5r /1");
    repl_destroy(&repl);
}

TEST(only_the_latest_expired_ids_are_kept)
{
    bytes_t *encoded = managed_sample_configuration("1f /1");
    for (uint64_t id = 2; id <= 2 + MEMBERSHIP_EXPIRED_IDS_MAX; id++) {
        Quoral__Configuration *before = join_configuration_decode(bytes_slice(encoded));
        bytes_unref(&encoded);
        encoded = membership_edit(before, &(membership_edit_t){.dropped = id, .voters = 1});
        quoral__configuration__free_unpacked(before, NULL);
    }
    Quoral__Configuration *after = join_configuration_decode(bytes_slice(encoded));
    assert_int_equal(after->n_expired_ids, MEMBERSHIP_EXPIRED_IDS_MAX);
    assert_false(membership_has_expired(after, 2));
    assert_true(membership_has_expired(after, 3));
    quoral__configuration__free_unpacked(after, NULL);
    bytes_unref(&encoded);
}

TEST(a_stopped_replica_is_not_replaced_by_a_member_that_only_has_its_address)
{
    repl_t *repl = new_leader("1f 4r /1", false);
    run(repl, (POLICY_SILENT_TIMEOUTS + 1) * BEATS, NOBODY);
    Quoral__JoinApplication *application = managed_sample_application("14", 4);
    application->member->name[0] = 'x';
    submit(repl, application);
    expect_members(repl, "1f 4r 14r /1");
    repl_destroy(&repl);
}

TEST(a_failed_hand_over_is_not_repeated_at_once)
{
    repl_t *repl = new_leader("1 2f 3f 4f /3", false);
    run(repl, 9 * BEATS, IDS(2, 3, 4));
    assert_int_equal(count_lines(repl, "transferring leadership"), 1);
    run(repl, 2 * BEATS, IDS(2, 3, 4));
    assert_int_equal(count_lines(repl, "transferring leadership"), 1);
    expect_members(repl, "1 2f 3f 4f /3");
    repl_destroy(&repl);
}

static void report_applied(repl_t *repl, bool has_auth)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied = (msg_applied_t){.index = 1, .has_auth = has_auth};
    repl_send(repl, ACTOR_APPLIER, &msg);
}

TEST(open_joining_waits_until_authentication_is_known_to_be_disabled)
{
    repl_t *repl = new_leader("1f /1", true);
    apply_for(repl, "4", 0);
    expect_verdict(repl, WAIT);
    report_applied(repl, true);
    apply_for(repl, "4", 0);
    expect_verdict(repl, REFUSED);
    report_applied(repl, false);
    apply_for(repl, "4", 0);
    expect_members(repl, "1f 4r /1");
    repl_destroy(&repl);
}
