/* The entry that declares a member diverged: all members record it, and that member applies nothing after it until a
 * snapshot replaces its store. */
#include <stdlib.h>

#include "messages/raft_log/operations.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/meta/restore_id.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

enum { OTHER = 0xb };

static void add_repair(applier_rig_t *rig, uint64_t member, uint64_t after)
{
    repair_t repair = {.member = member, .revision = 1, .hash = 7, .after = after};
    buf_t request = {0};
    repair_encode(&repair, &request);
    rig_add_request_of(rig, 0, OP_REPAIR, buf_slice(&request));
    buf_deinit(&request);
}

static repairs_t repairs_of(applier_rig_t *rig, uint64_t member)
{
    repairs_t repairs;
    assert_int_equal(repairs_read(kv_latest(rig_kv(rig)), member, &repairs), 0);
    return repairs;
}

static bool is_marked(applier_rig_t *rig)
{
    bool yes = false;
    assert_int_equal(repairs_is_diverged(kv_latest(rig_kv(rig)), &yes), 0);
    return yes;
}

TEST(every_member_records_the_repair)
{
    applier_rig_t *rig = rig_new(1000);
    add_repair(rig, OTHER, 0);
    add_repair(rig, 0xc, 0); /* proposed without knowledge of the first repair */
    rig_send(rig);
    rig_drain(rig);
    assert_int_equal(repairs_of(rig, OTHER).member, 1);
    assert_int_equal(repairs_of(rig, 0xc).member, 0);
    add_repair(rig, 0xc, 1);
    rig_send(rig);
    rig_drain(rig);
    assert_int_equal(repairs_of(rig, 0xc).last, 3);
    assert_false(is_marked(rig));
    rig_add_put(rig, "after", "v");
    rig_send(rig);
    rig_drain(rig);
    assert_true(rig_exists(rig, "after"));
    rig_destroy(&rig);
}

static void expect_told(applier_rig_t *rig, uint64_t index)
{
    unsigned told = 0;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
        if (msg->kind == MSG_APPLIED && msg->u.applied.is_in_repair) {
            assert_int_equal(msg->u.applied.index, index);
            told |= 1u << to;
        } else if (msg->kind == MSG_RESTORED) {
            assert_int_equal(to, ACTOR_KEEPER);
            told |= 1u << to;
        }
    }
    assert_int_equal(told, 1u << ACTOR_GRPC_GATEWAY | 1u << ACTOR_ZMQ_GATEWAY |
                               1u << ACTOR_REPLICATOR | 1u << ACTOR_KEEPER);
}

TEST(the_diverged_member_applies_nothing_more)
{
    applier_rig_t *rig = rig_new(1000);
    rig_add_put(rig, "before", "v");
    add_repair(rig, RIG_MEMBER, 0);
    rig_add_put(rig, "after", "v");
    rig_send(rig);
    expect_told(rig, 2);
    assert_true(rig_exists(rig, "before"));
    assert_false(rig_exists(rig, "after"));
    assert_true(is_marked(rig));
    rig_add_put(rig, "later", "v");
    rig_send(rig);
    assert_int_equal(applier_applied_index(rig->applier), 2);
    rig_destroy(&rig);
}

/* Returns the actors that have been given the store, as bits. */
static unsigned take_restored(applier_rig_t *rig)
{
    unsigned actors = 0;
    actor_id_t to = ACTOR_NONE;
    core_test_flush(&rig->test);
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
        actors |= msg->kind == MSG_RESTORED ? 1u << to : 0;
    }
    return actors;
}

TEST(a_restored_store_is_replayed_and_compared_before_clients_see_it)
{
    applier_rig_t *rig = rig_new_stopped();
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, shared_object(rig->store), &error), 0);
    mvcc_entry_begin(mvcc, ++rig->index, 1, 0);
    assert_int_equal(restore_id_write(mvcc, 7), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    rig_start(rig, 2, 1000, NULL);
    assert_int_equal(take_restored(rig), 0);
    rig_add_entry(rig, ENTRY_NORMAL, slice(NULL, 0));
    rig_send(rig);
    assert_int_equal(take_restored(rig), 1u << ACTOR_KEEPER);
    msg_t *compared = msg_new(MSG_COMPARED);
    core_test_send(&rig->test, ACTOR_KEEPER, &compared);
    assert_true(take_restored(rig) & 1u << ACTOR_GRPC_GATEWAY);
    rig_destroy(&rig);
}

TEST(the_repair_survives_a_restart)
{
    applier_rig_t *rig = rig_new(1000);
    add_repair(rig, RIG_MEMBER, 0);
    rig_send(rig);
    rig_drain(rig);
    core_test_end(&rig->test);
    rig_start(rig, 5, 1000, NULL);
    core_test_flush(&rig->test);
    expect_told(rig, 1);
    rig_destroy(&rig);
}

static bool is_served(applier_rig_t *rig)
{
    bool is_served = false;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
        is_served |= msg->kind == MSG_RESTORED && to == ACTOR_GRPC_GATEWAY;
    }
    return is_served;
}

/* The member's log ends with the repair entry, and a new leader has a shorter log. */
TEST(the_member_serves_when_a_later_term_has_replaced_the_entry)
{
    enum { TERM = 3 }; /* of the rig's entries */
    for (uint64_t term = TERM - 1; term <= TERM; term++) {
        applier_rig_t *rig = rig_new_stopped();
        rig->repair_index = 3;
        rig->repair_term = term;
        rig_start(rig, 1, 1000, NULL);
        core_test_flush(&rig->test);
        assert_false(is_served(rig));
        rig_add_put(rig, "a", "v");
        rig_send(rig);
        assert_true(is_served(rig) == (term < TERM));
        rig_add_put(rig, "b", "v");
        rig_add_put(rig, "c", "v");
        rig_send(rig);
        assert_true(is_served(rig) == (term == TERM));
        rig_destroy(&rig);
    }
}

/* A second divergence needs an operator: another snapshot is unlikely to help. */
TEST(a_member_that_diverges_again_stops)
{
    applier_rig_t *rig = rig_new(1000);
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, rig_kv(rig), &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    assert_int_equal(repairs_add(mvcc, RIG_MEMBER, 1), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    core_test_end(&rig->test);
    rig->index = 1;
    rig_start(rig, 1, 1000, NULL);
    core_test_flush(&rig->test);
    rig_drain(rig);
    add_repair(rig, RIG_MEMBER, 1);
    rig_send(rig);
    assert_non_null(strstr(outbox_fatal_text(rig->test.outbox), "again after a repair"));
    rig_destroy(&rig);
}
