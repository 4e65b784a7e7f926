/* Consistency checks between keepers, and the resynchronization of a diverged member. */
#include <stdlib.h>

#include "actors/support/keeper/agreement.h"
#include "membership.pb-c.h"
#include "messages/version.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/meta/restore_id.h"
#include "store/mvcc/write/mvcc_load.h"
#include "tests/support/generations_memory.h"
#include "tests/support/keeper_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"

enum { MEMBERS = 3, SECOND_US = 1000000, SILENCE_US = 10 * SECOND_US };

typedef struct {
    keeper_member_t members[MEMBERS]; /* with the ids 1, 2, 3 */
    unsigned silent;                  /* bits: the partitioned members */
    msg_t *compared, *received;       /* the last messages of these kinds */
    msg_t *refused;                   /* the last failed transfer */
    unsigned questions;
    unsigned serving; /* bits: members whose applier has received COMPARED */
    buf_t log;        /* of all members */
} cluster_t;

static void apply(keeper_member_t *self, uint64_t index, const char *key, uint64_t level)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    bool existed = false;
    bytes_t *configuration = peer_sample_members(MEMBERS, false);
    mvcc_put_t put = {.key = slice_str(key), .value = slice_str("v")};
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, index, 1, 0);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, bytes_slice(configuration)), 0);
    mvcc_raise_level(mvcc, level);
    assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    bytes_unref(&configuration);
}

static void apply_nothing(keeper_member_t *self, uint64_t index)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, index, 1, 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
}

static void start(cluster_t *self, const char *const *keys)
{
    *self = (cluster_t){0};
    for (unsigned i = 0; i < MEMBERS; i++) {
        keeper_member_init(&self->members[i], i + 1);
        apply(&self->members[i], 1, "both", LEVEL_REPAIR);
        apply(&self->members[i], 2, keys[i], LEVEL_REPAIR);
    }
}

static void end(cluster_t *self)
{
    msg_free(&self->compared);
    msg_free(&self->received);
    msg_free(&self->refused);
    buf_deinit(&self->log);
    for (unsigned i = 0; i < MEMBERS; i++) {
        keeper_member_deinit(&self->members[i]);
    }
}

/* Delivers to another member. A snapshot's announcement goes to its replicator, which accepts it. */
static void carry(cluster_t *self, uint64_t from, msg_peer_t *peer)
{
    keeper_member_t *to = &self->members[peer->member - 1];
    self->questions += peer->content->kind == PEER_HASH;
    if ((self->silent >> (peer->member - 1) | self->silent >> (from - 1)) & 1) {
        return;
    }
    if (peer->content->kind == PEER_SNAP_META) {
        keeper_take(to, from, peer->content->u.snap_meta.id, &peer->content->u.snap_meta);
    } else {
        keeper_hear(to, from, &peer->content);
    }
}

static void keep(cluster_t *self, msg_t **msg_p)
{
    msg_t *msg = *msg_p;
    msg_t **place = msg->kind == MSG_COMPARED        ? &self->compared
                    : msg->kind == MSG_SNAP_RECEIVED ? &self->received
                    : msg->kind == MSG_SNAP_DONE     ? &self->refused
                                                     : NULL;
    if (place) {
        msg_free(place);
        *place = msg;
        *msg_p = NULL;
    }
}

static void run(cluster_t *self)
{
    for (bool is_busy = true; is_busy;) {
        is_busy = false;
        for (unsigned i = 0; i < MEMBERS; i++) {
            actor_id_t to = ACTOR_NONE;
            msg_t *msg = keeper_next(&self->members[i], &to);
            is_busy |= msg != NULL;
            if (msg && to == ACTOR_PEER) {
                carry(self, i + 1, &msg->u.peer);
            } else if (msg && to == ACTOR_APPLIER) {
                self->serving |= 1u << i;
            } else if (msg) {
                keep(self, &msg);
            }
            for (const outbox_line_t *line;
                 (line = outbox_next_line(self->members[i].test.outbox));) {
                buf_printf(&self->log, "%s %s\n", line->text, line->fields);
            }
            msg_free(&msg);
        }
    }
}

static void pass(cluster_t *self, uint64_t micros)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        self->members[i].test.now_us += micros;
    }
    run(self);
}

static void compare(cluster_t *self, unsigned asker)
{
    msg_t *msg = msg_new(MSG_COMPARE);
    core_test_send(&self->members[asker - 1].test, ACTOR_MAINTENANCE, &msg);
    run(self);
}

static void expect(cluster_t *self, agreement_t agreement, uint64_t member)
{
    assert_non_null(self->compared);
    assert_int_equal(self->compared->u.compared.agreement, agreement);
    assert_int_equal(self->compared->u.compared.member, member);
    msg_free(&self->compared);
}

static bool has_logged(const cluster_t *self, const char *text)
{
    return self->log.len && memmem(self->log.data, self->log.len, text, strlen(text));
}

static void expect_metrics(const cluster_t *self, uint64_t equal, uint64_t different,
                           uint64_t not_compared)
{
    const metrics_t *metrics = &self->members[0].metrics;
    assert_int_equal(metrics_get(metrics, METRIC_CHECK_EQUAL), equal);
    assert_int_equal(metrics_get(metrics, METRIC_CHECK_DIFFERENT), different);
    assert_int_equal(metrics_get(metrics, METRIC_CHECK_NOT_COMPARED), not_compared);
}

TEST(equal_stores_agree)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    compare(&cluster, 1);
    assert_int_equal(cluster.compared->u.compared.revision, 3);
    assert_int_equal(cluster.compared->u.compared.hash, keeper_hash(cluster.members[0].store));
    expect(&cluster, AGREEMENT_EQUAL, 0);
    expect_metrics(&cluster, 2, 0, 0);
    assert_true(has_logged(&cluster, "are consistent"));
    end(&cluster);
}

TEST(the_diverged_member_is_found_by_a_check_from_any_member)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    for (unsigned asker = 1; asker <= MEMBERS; asker++) {
        compare(&cluster, asker);
        assert_int_equal(cluster.compared->u.compared.is_own, asker == 3);
        expect(&cluster, AGREEMENT_DIFFERS, 3);
    }
    end(&cluster);
}

TEST(an_unresponsive_member_is_asked_again_and_then_left_out)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    cluster.silent = 1u << 2;
    compare(&cluster, 1);
    assert_null(cluster.compared);
    pass(&cluster, SECOND_US);
    assert_int_equal(cluster.questions, 3); /* not to the member that has responded */
    cluster.silent = 0;
    pass(&cluster, SECOND_US);
    expect(&cluster, AGREEMENT_DIFFERS, 3);
    cluster.silent = 1u << 2;
    compare(&cluster, 1);
    pass(&cluster, SILENCE_US);
    expect(&cluster, AGREEMENT_INCOMPLETE, 0);
    expect_metrics(&cluster, 1, 0, 1);
    assert_true(
        has_logged(&cluster, "not compared \"member\":\"3\",\"reason\":\"it did not respond"));
    assert_false(has_logged(&cluster, "are consistent"));
    end(&cluster);
}

/* Its store lacks what an entry has written: it will never have the revision that it is asked about. */
TEST(a_member_with_fewer_revisions_differs)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    apply(&cluster.members[0], 3, "z", LEVEL_REPAIR);
    apply(&cluster.members[1], 3, "z", LEVEL_REPAIR);
    apply_nothing(&cluster.members[2], 3);
    compare(&cluster, 1);
    expect(&cluster, AGREEMENT_DIFFERS, 3);
    end(&cluster);
}

/* It has not applied the revision yet. */
TEST(a_member_that_is_behind_answers_later)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    apply(&cluster.members[0], 3, "z", LEVEL_REPAIR);
    apply(&cluster.members[1], 3, "z", LEVEL_REPAIR);
    compare(&cluster, 1);
    assert_null(cluster.compared);
    apply(&cluster.members[2], 3, "z", LEVEL_REPAIR);
    pass(&cluster, SECOND_US);
    expect(&cluster, AGREEMENT_EQUAL, 0);
    end(&cluster);
}

TEST(a_member_that_stays_behind_is_not_compared)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    apply(&cluster.members[0], 3, "z", LEVEL_REPAIR);
    apply(&cluster.members[1], 3, "z", LEVEL_REPAIR);
    compare(&cluster, 1);
    for (unsigned us = 0; us < SILENCE_US; us += SECOND_US) {
        pass(&cluster, SECOND_US);
    }
    expect(&cluster, AGREEMENT_INCOMPLETE, 0);
    assert_true(has_logged(&cluster, "it is behind"));
    end(&cluster);
}

static mvcc_t *begin_entry(keeper_member_t *self, uint64_t index)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, index, 1, 0);
    return mvcc;
}

static void end_entry(mvcc_t **mvcc_p)
{
    mvcc_entry_end(*mvcc_p);
    assert_int_equal(mvcc_commit(*mvcc_p), 0);
    mvcc_destroy(mvcc_p);
}

static void apply_compaction(keeper_member_t *self, uint64_t index)
{
    mvcc_t *mvcc = begin_entry(self, index);
    assert_int_equal(mvcc_compact(mvcc, mvcc_current(mvcc)->revision), 0);
    end_entry(&mvcc);
}

/* Up to the others' revision its hash is the same as theirs. */
TEST(extra_revisions_or_another_compaction_are_found_by_a_check_from_any_member)
{
    for (int compacts = 0; compacts < 2; compacts++) {
        cluster_t cluster;
        start(&cluster, (const char *const[]){"x", "x", "x"});
        apply_nothing(&cluster.members[0], 3);
        apply_nothing(&cluster.members[1], 3);
        if (compacts) {
            apply_compaction(&cluster.members[2], 3);
        } else {
            apply(&cluster.members[2], 3, "z", LEVEL_REPAIR);
        }
        for (unsigned asker = 1; asker <= MEMBERS; asker++) {
            compare(&cluster, asker);
            expect(&cluster, AGREEMENT_DIFFERS, 3);
        }
        expect_metrics(&cluster, 1, 1, 0);
        assert_false(has_logged(&cluster, "are consistent"));
        end(&cluster);
    }
}

/* Only the entry that the requester applies next shows whether the compaction is a legitimate one. */
TEST(a_member_that_is_ahead_is_judged_once_the_requester_has_caught_up)
{
    for (int is_in_log = 0; is_in_log < 2; is_in_log++) {
        cluster_t cluster;
        start(&cluster, (const char *const[]){"x", "x", "x"});
        apply_compaction(&cluster.members[2], 3);
        compare(&cluster, 1);
        assert_null(cluster.compared);
        (is_in_log ? apply_compaction : apply_nothing)(&cluster.members[0], 3);
        pass(&cluster, SECOND_US);
        assert_int_equal(has_logged(&cluster, "a compaction was applied during the check"),
                         is_in_log);
        assert_int_equal(has_logged(&cluster, "stores differ"), !is_in_log);
        expect(&cluster, is_in_log ? AGREEMENT_INCOMPLETE : AGREEMENT_DIFFERS, is_in_log ? 0 : 3);
        end(&cluster);
    }
}

/* Under load the two healthy members are at different revisions, and neither has the one that is requested. */
TEST(a_majority_that_lacks_the_requested_revision_is_compared_at_another_one)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    for (uint64_t index = 3; index <= 5; index++) {
        apply(&cluster.members[0], index, "only here", LEVEL_REPAIR);
        apply_nothing(&cluster.members[1], index);
        apply_nothing(&cluster.members[2], index);
    }
    apply(&cluster.members[2], 6, "z", LEVEL_REPAIR);
    compare(&cluster, 1);
    expect(&cluster, AGREEMENT_DIFFERS, 1);
    end(&cluster);
}

TEST(members_that_do_not_support_the_check_are_not_asked)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    keeper_member_t old;
    keeper_member_init(&old, 1);
    apply(&old, 1, "x", 1);
    msg_t *msg = msg_new(MSG_COMPARE);
    core_test_send(&old.test, ACTOR_MAINTENANCE, &msg);
    actor_id_t to = ACTOR_NONE;
    msg = keeper_next(&old, &to);
    assert_int_equal(msg->kind, MSG_COMPARED);
    assert_int_equal(msg->u.compared.agreement, AGREEMENT_OPEN);
    msg_free(&msg);
    keeper_member_deinit(&old);
    end(&cluster);
}

/* ---- repair ---- */

static void mark(keeper_member_t *self)
{
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored = (msg_restored_t){.store = shared_ref(self->store), .is_in_repair = true};
    core_test_send(&self->test, ACTOR_APPLIER, &msg);
}

TEST(a_member_in_repair_reports_that)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    mark(&cluster.members[2]);
    compare(&cluster, 1);
    expect(&cluster, AGREEMENT_INCOMPLETE, 0); /* that member is being repaired */
    compare(&cluster, 3);
    assert_null(cluster.compared);
    end(&cluster);
}

/* It cannot catch up without a snapshot, and gets none while the check is open. So its vote is not awaited. */
TEST(a_member_that_has_not_applied_its_repair_counts_as_being_repaired)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "y", "z"});
    for (unsigned i = 0; i < 2; i++) {
        mvcc_t *mvcc = begin_entry(&cluster.members[i], 3);
        assert_int_equal(repairs_add(mvcc, 3, 3), 0);
        end_entry(&mvcc);
    }
    compare(&cluster, 1);
    pass(&cluster, SILENCE_US);
    expect(&cluster, AGREEMENT_SPLIT, 2);
    end(&cluster);
}

static void send_store_as(cluster_t *self, uint64_t id, uint64_t index)
{
    msg_t *msg = msg_new(MSG_SNAP_READ);
    msg->u.snap = (msg_snap_t){.id = id, .member = 3, .term = 5, .index = index};
    core_test_send(&self->members[0].test, ACTOR_REPLICATOR, &msg);
    run(self);
}

static void send_store(cluster_t *self, uint64_t index)
{
    send_store_as(self, 7, index);
}

TEST(the_diverged_store_is_kept_when_it_is_replaced)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    mark(&cluster.members[2]);
    apply(&cluster.members[0], 3, "z", LEVEL_REPAIR);
    apply(&cluster.members[1], 3, "z", LEVEL_REPAIR);
    send_store(&cluster, 4);
    assert_null(cluster.received); /* the sender's store is not above that index yet */
    apply(&cluster.members[0], 4, "z", LEVEL_REPAIR);
    apply(&cluster.members[1], 4, "z", LEVEL_REPAIR);
    send_store(&cluster, 4);
    assert_non_null(cluster.received);
    keeper_member_t *repaired = &cluster.members[2];
    char *error = NULL;
    uint64_t generation = cluster.received->u.snap.generation;
    shared_t *store = cluster.received->u.snap.store;
    assert_int_equal(generations_put_in_force(repaired->generations, generation, store, &error), 0);
    shared_unref(&repaired->store);
    repaired->store = shared_ref(store);
    keeper_restored(repaired, store);
    msg_free(&cluster.received);
    pass(&cluster, SECOND_US);
    assert_true(generations_memory_is_kept(repaired->generations, 1));
    assert_false(generations_memory_has(repaired->generations, 1));
    end(&cluster);
}

TEST(a_repair_waits_for_disk_space)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    mark(&cluster.members[2]);
    generations_memory_limit(cluster.members[2].generations, 1000);
    send_store(&cluster, 0);
    assert_null(cluster.received);
    generations_memory_limit(cluster.members[2].generations, UINT64_MAX);
    send_store(&cluster, 0);
    assert_non_null(cluster.received);
    end(&cluster);
}

/* Members 1 and 2 apply the entry that orders the repair of member 3. */
static void record_repair(cluster_t *self)
{
    for (unsigned i = 0; i < 2; i++) {
        char *error = NULL;
        mvcc_t *mvcc = NULL;
        assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(&self->members[i]), &error), 0);
        mvcc_entry_begin(mvcc, 3, 1, 0);
        assert_int_equal(repairs_add(mvcc, 3, 3), 0);
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
        mvcc_destroy(&mvcc);
    }
}

TEST(an_ordinary_snapshot_for_a_repaired_member_is_compared_first)
{
    const char *const second_values[] = {"x", "y"};
    for (size_t i = 0; i < 2; i++) {
        cluster_t cluster;
        start(&cluster, (const char *const[]){"x", second_values[i], "z"});
        record_repair(&cluster);
        send_store(&cluster, 0);
        pass(&cluster, 11 * SECOND_US); /* member 3 is behind, and does not respond */
        bool is_leader_confirmed = i == 0;
        assert_int_equal(cluster.received != NULL, is_leader_confirmed);
        assert_int_equal(cluster.refused != NULL, !is_leader_confirmed);
        end(&cluster);
    }
}

/* The recipient is silent if it restarts before its repair entry is committed. Waiting for its vote would block the
 * snapshot that it needs to cast one. */
TEST(a_silent_member_that_waits_for_the_snapshot_has_no_vote)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "y", "z"});
    record_repair(&cluster);
    cluster.silent = 1u << 2;
    send_store(&cluster, 0);
    pass(&cluster, SILENCE_US);
    expect(&cluster, AGREEMENT_SPLIT, 2);
    end(&cluster);
}

/* The member has not applied its repair entry yet, so its old store's hash is not a second divergence. */
TEST(a_member_that_has_not_applied_its_repair_entry_is_not_judged)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    record_repair(&cluster);
    compare(&cluster, 1);
    assert_null(cluster.compared);
    mark(&cluster.members[2]);
    pass(&cluster, SECOND_US);
    expect(&cluster, AGREEMENT_INCOMPLETE, 0);
    end(&cluster);
}

/* It would spread its own damage. */
TEST(a_diverged_leader_sends_nothing)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "y", "x"});
    mark(&cluster.members[2]);
    send_store(&cluster, 1); /* neither of the other two has a majority */
    assert_null(cluster.received);
    assert_true(cluster.refused && !cluster.refused->u.snap.differs);
    end(&cluster);
}

/* They may be gone for good, and then this store is the only one known to be good. */
TEST(the_leaders_store_is_sent_if_the_others_do_not_respond)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    mark(&cluster.members[2]);
    cluster.silent = 1u << 1;
    send_store(&cluster, 1);
    pass(&cluster, SILENCE_US / 2);
    assert_null(cluster.received);
    pass(&cluster, SILENCE_US);
    assert_non_null(cluster.received);
    end(&cluster);
}

/* The entries that the member needs are compacted, so the replicator waits only for the second transfer. */
TEST(a_newer_transfer_takes_the_place_of_one_that_waits_for_the_comparison)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    mark(&cluster.members[2]);
    cluster.silent = 1u << 1;
    send_store_as(&cluster, 7, 1);
    assert_null(cluster.received);
    send_store_as(&cluster, 8, 0);
    assert_int_equal(cluster.received->u.snap.id, 8);
    cluster.silent = 0;
    pass(&cluster, SECOND_US);
    expect(&cluster, AGREEMENT_INCOMPLETE, 0);
    assert_int_equal(cluster.received->u.snap.id, 8);
    assert_null(cluster.refused);
    end(&cluster);
}

/* The keeper knows of the divergence, but its replicator does not yet. */
TEST(a_store_that_is_to_be_replaced_is_not_sent)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "x"});
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(&cluster.members[0]), &error), 0);
    mvcc_entry_begin(mvcc, 3, 1, 0);
    assert_int_equal(repairs_mark_diverged(mvcc), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    send_store(&cluster, 0);
    assert_null(cluster.received);
    assert_true(cluster.refused && cluster.refused->u.snap.failed);
    end(&cluster);
}

/* ---- after a restore ---- */

/* `index`: what the applier reports as applied at the end of the WAL replay. */
static void restart(keeper_member_t *self, uint64_t index, bool compares_first)
{
    keeper_cfg_t cfg = {
        .generations = self->generations, .member_id = self->id, .compares_first = compares_first};
    core_test_end(&self->test);
    self->test = core_test_new(ACTOR_KEEPER, &keeper_ops, keeper_new(&cfg, &self->metrics));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored = (msg_restored_t){.store = shared_ref(self->store), .index = index};
    core_test_send(&self->test, ACTOR_APPLIER, &msg);
}

/* Members with equal keys and these restore ids; 0 = none. `silent`: bits of those that do not run yet. */
static void start_restored(cluster_t *self, const uint32_t *ids, unsigned silent)
{
    start(self, (const char *const[]){"x", "x", "x"});
    self->silent = silent;
    for (unsigned i = 0; i < MEMBERS; i++) {
        mvcc_t *mvcc = begin_entry(&self->members[i], 3);
        assert_int_equal(ids[i] ? restore_id_write(mvcc, ids[i]) : 0, 0);
        end_entry(&mvcc);
        restart(&self->members[i], LOAD_INDEX, false);
    }
    run(self);
}

static void pass_seconds(cluster_t *self, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        pass(self, SECOND_US);
    }
}

/* Sets the members to 1 ... count. `is_published`: member 1 has client URLs. */
static void apply_members(keeper_member_t *self, uint64_t index, size_t count, bool is_published)
{
    char url[] = "http://localhost:2379";
    Quoral__ConfigurationMember members[MEMBERS];
    Quoral__ConfigurationMember *list[MEMBERS];
    for (size_t i = 0; i < count; i++) {
        quoral__configuration_member__init(list[i] = &members[i]);
        members[i].id = i + 1;
    }
    members[0].client_urls = (char *[]){url};
    members[0].n_client_urls = is_published;
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = list;
    configuration.n_members = count;
    uint8_t encoded[100];
    size_t len = quoral__configuration__pack(&configuration, encoded);
    mvcc_t *mvcc = begin_entry(self, index);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, slice(encoded, len)), 0);
    end_entry(&mvcc);
}

TEST(restored_members_serve_only_if_no_majority_can_be_against_them)
{
    static const struct {
        uint32_t ids[MEMBERS];
        unsigned silent, serving; /* bits */
        bool is_mismatch;
    } cases[] = {
        {{1, 1, 1}, 0, 7, false}, {{1, 1, 0}, 0, 3, false}, {{1, 0, 0}, 0, 1, false},
        {{1, 1, 2}, 0, 3, true},  {{2, 1, 1}, 0, 6, true},  {{1, 2, 3}, 0, 0, true},
        {{1, 1, 2}, 4, 3, false}, {{1, 2, 1}, 4, 0, true},  {{1, 1, 1}, 6, 0, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        cluster_t cluster;
        start_restored(&cluster, cases[i].ids, cases[i].silent);
        assert_int_equal(cluster.serving, cases[i].serving);
        assert_int_equal(has_logged(&cluster, "restored from different"), cases[i].is_mismatch);
        pass_seconds(&cluster, 45);
        assert_int_equal(cluster.serving, cases[i].serving);
        assert_true(cluster.serving || has_logged(&cluster, "not serving clients"));
        end(&cluster);
    }
}

TEST(the_member_that_starts_last_breaks_a_tie)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){1, 2, 1}, 1u << 2);
    pass_seconds(&cluster, 15);
    cluster.silent = 0;
    pass(&cluster, SECOND_US);
    assert_int_equal(cluster.serving, 5);
    expect(&cluster, AGREEMENT_DIFFERS, 2);
    end(&cluster);
}

TEST(a_member_that_serves_checks_itself_when_it_meets_another_restore_id)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){2, 1, 1}, 7);
    apply_members(&cluster.members[0], 4, MEMBERS, true);
    apply_nothing(&cluster.members[1], 4);
    apply_nothing(&cluster.members[2], 4);
    restart(&cluster.members[0], 4, false);
    run(&cluster);
    assert_int_equal(cluster.serving, 1);
    cluster.silent = 0;
    pass(&cluster, SECOND_US);
    expect_metrics(&cluster, 0, 2, 0);
    end(&cluster);
}

/* The copy would turn a tie into a majority. */
TEST(a_restored_store_is_not_sent_before_it_is_verified)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){1, 2, 0}, 1u << 2);
    cluster.silent = 0;
    send_store(&cluster, 0);
    assert_null(cluster.received);
    assert_true(cluster.refused && cluster.refused->u.snap.failed);
    end(&cluster);
}

/* They started without data, and cannot catch up until this member sends them its store. */
TEST(members_that_are_behind_do_not_keep_a_restored_one_from_serving)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){1, 0, 0}, 7);
    cluster.silent = 0;
    apply_nothing(&cluster.members[0], 4);
    restart(&cluster.members[0], LOAD_INDEX, false);
    run(&cluster);
    assert_int_equal(cluster.serving, 1);
    end(&cluster);
}

TEST(a_restored_member_that_has_served_before_restarts_without_the_others)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){1, 1, 1}, 7);
    restart(&cluster.members[0], 3, false);
    run(&cluster);
    apply_members(&cluster.members[0], 4, MEMBERS, true);
    restart(&cluster.members[0], LOAD_INDEX, false); /* the URLs are those of its predecessor */
    run(&cluster);
    assert_int_equal(cluster.serving, 0);
    cluster.questions = 0;
    restart(&cluster.members[0], 4, false);
    run(&cluster);
    assert_int_equal(cluster.serving, 1);
    assert_int_equal(cluster.questions, 0);
    end(&cluster);
}

TEST(a_restored_member_stops_waiting_for_members_that_are_removed)
{
    cluster_t cluster;
    start_restored(&cluster, (const uint32_t[]){1, 1, 1}, 6);
    apply_members(&cluster.members[0], 4, 1, false);
    pass(&cluster, SECOND_US);
    assert_int_equal(cluster.serving, 1);
    end(&cluster);
}

TEST(the_initial_check_never_releases_a_store_that_is_known_to_be_wrong)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"y", "x", "x"});
    restart(&cluster.members[0], 2, true);
    pass_seconds(&cluster, 25);
    assert_int_equal(cluster.serving, 0);
    assert_true(has_logged(&cluster, "differs from the majority's"));
    end(&cluster);
}

/* ---- an unfinished copy of etcd ---- */

static void copy_change(keeper_member_t *self, uint64_t index, int64_t sub, const char *key)
{
    const mvcc_load_change_t change = step_put(4, sub, key, 0);
    step_store_in(keeper_member_kv(self), index, MOVE_COPYING, &change);
}

TEST(a_member_with_more_of_a_copys_newest_revision_does_not_differ)
{
    for (int compacts = 0; compacts < 2; compacts++) {
        cluster_t cluster;
        start(&cluster, (const char *const[]){"x", "x", "x"});
        for (unsigned i = 0; i < MEMBERS; i++) {
            copy_change(&cluster.members[i], 3, 0, "a");
            (compacts ? apply_compaction : apply_nothing)(&cluster.members[i], 4);
        }
        compare(&cluster, 1);
        expect(&cluster, AGREEMENT_EQUAL, 0);
        copy_change(&cluster.members[2], 5, 1, "b");
        compare(&cluster, 1);
        if (compacts) { /* there is no earlier revision to compare */
            pass(&cluster, SILENCE_US);
        }
        expect(&cluster, compacts ? AGREEMENT_INCOMPLETE : AGREEMENT_EQUAL, 0);
        end(&cluster);
    }
}

TEST(a_diverged_member_is_found_during_a_copy)
{
    cluster_t cluster;
    start(&cluster, (const char *const[]){"x", "x", "y"});
    for (unsigned i = 0; i < MEMBERS; i++) {
        copy_change(&cluster.members[i], 3, 0, "a");
    }
    copy_change(&cluster.members[1], 4, 1, "b");
    compare(&cluster, 1);
    expect(&cluster, AGREEMENT_DIFFERS, 3);
    end(&cluster);
}
