/* When consistency checks run, and how their verdicts are acted on. */
#include <stdlib.h>

#include "actors/support/maintenance/maintenance.h"
#include "base/wire.h"
#include "messages/raft_log/alarm.h"
#include "messages/raft_log/operations.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { SECOND_US = 1000000, TERM = 5, OTHER = 0xb };

typedef struct {
    core_test_t test;
    metrics_t metrics;
    shared_t *store;
    mvcc_t *mvcc;
} rig_t;

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static void tell_role(rig_t *rig, role_t role)
{
    msg_t *msg = msg_new(MSG_ROLE);
    msg->u.role = (msg_role_t){.term = TERM, .role = role, .leader = 1};
    core_test_send(&rig->test, ACTOR_ELECTION, &msg);
}

static void start(rig_t *rig, maintenance_cfg_t cfg)
{
    *rig = (rig_t){0};
    kv_t *kv = kv_memory_new();
    char *error = NULL;
    assert_int_equal(mvcc_new(&rig->mvcc, kv, &error), 0);
    rig->store = shared_new(kv, close_store);
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, maintenance_new(&cfg, &rig->metrics));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_ref(rig->store);
    core_test_send(&rig->test, ACTOR_APPLIER, &msg);
}

static void end(rig_t *rig)
{
    core_test_end(&rig->test);
    mvcc_destroy(&rig->mvcc);
    shared_unref(&rig->store);
}

static void compact(rig_t *rig, uint64_t index)
{
    bool existed = false;
    mvcc_put_t put = {.key = slice_str("k")};
    mvcc_entry_begin(rig->mvcc, index, 1, 0);
    assert_int_equal(mvcc_put(rig->mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(rig->mvcc);
    mvcc_entry_begin(rig->mvcc, index + 1, 1, 0);
    assert_int_equal(mvcc_compact(rig->mvcc, mvcc_current(rig->mvcc)->revision), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
}

/* Counts the checks requested from the keeper during this many seconds. */
static size_t checks_in(rig_t *rig, unsigned seconds)
{
    size_t count = 0;
    for (unsigned i = 0; i < seconds; i++) {
        actor_id_t to = ACTOR_NONE;
        rig->test.now_us += SECOND_US;
        core_test_flush(&rig->test);
        for (msg_t *msg; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
            count += msg->kind == MSG_COMPARE;
        }
    }
    return count;
}

TEST(the_leader_checks_at_the_configured_interval)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.corrupt_check_us = 10 * SECOND_US});
    assert_int_equal(checks_in(&rig, 30), 0); /* it does not lead */
    tell_role(&rig, ROLE_LEADER);
    assert_int_equal(checks_in(&rig, 30), 3);
    end(&rig);
}

TEST(a_leader_change_does_not_postpone_the_check)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.corrupt_check_us = 10 * SECOND_US});
    size_t questions = 0;
    for (int i = 0; i < 10; i++) {
        tell_role(&rig, i % 2 ? ROLE_FOLLOWER : ROLE_LEADER);
        questions += checks_in(&rig, 7);
    }
    assert_true(questions > 0);
    end(&rig);
}

TEST(the_compaction_check_runs_only_after_a_compaction)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.compact_hash_check_us = 10 * SECOND_US});
    tell_role(&rig, ROLE_LEADER);
    assert_int_equal(checks_in(&rig, 30), 0);
    compact(&rig, 1);
    assert_int_equal(checks_in(&rig, 30), 1);
    compact(&rig, 3);
    assert_int_equal(checks_in(&rig, 30), 1);
    end(&rig);
}

/* ---- the verdict ---- */

static void send_verdict(rig_t *rig, agreement_t agreement, bool is_own)
{
    msg_t *msg = msg_new(MSG_COMPARED);
    msg->u.compared = (msg_compared_t){.agreement = agreement,
                                       .member = OTHER,
                                       .is_own = is_own,
                                       .hash = 7,
                                       .revision = 9,
                                       .last_repair = 4};
    core_test_send(&rig->test, ACTOR_KEEPER, &msg);
}

static void expect_repair(rig_t *rig, uint64_t expect_term)
{
    msg_t *msg = core_test_expect(&rig->test, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.expect_term, expect_term);
    slice_t rest = bytes_slice(msg->u.propose.items[0].payload);
    wire_field_t operation;
    repair_t repair;
    assert_int_equal(wire_next(&rest, &operation), 0);
    assert_int_equal(operation.number, OP_REPAIR);
    assert_int_equal(repair_decode(operation.data, &repair), 0);
    assert_int_equal(repair.member, OTHER);
    assert_int_equal(repair.revision, 9);
    assert_int_equal(repair.hash, 7);
    assert_int_equal(repair.after, 4);
    msg_free(&msg);
}

TEST(a_repair_is_proposed_for_the_diverged_member)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.corrupt_check_us = 100 * SECOND_US});
    tell_role(&rig, ROLE_FOLLOWER);
    send_verdict(&rig, AGREEMENT_DIFFERS, false); /* only the leader proposes it */
    core_test_expect_nothing(&rig.test);
    send_verdict(&rig, AGREEMENT_DIFFERS, true);
    expect_repair(&rig, 0);
    tell_role(&rig, ROLE_LEADER);
    send_verdict(&rig, AGREEMENT_DIFFERS, false);
    expect_repair(&rig, TERM);
    assert_int_equal(checks_in(&rig, 15), 1); /* an early check verifies the repair */
    send_verdict(&rig, AGREEMENT_EQUAL, false);
    assert_int_equal(checks_in(&rig, 15), 0);
    end(&rig);
}

TEST(a_verdict_from_before_the_first_election_is_proposed_after_it)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){0});
    send_verdict(&rig, AGREEMENT_DIFFERS, true);
    core_test_expect_nothing(&rig.test);
    tell_role(&rig, ROLE_FOLLOWER);
    expect_repair(&rig, 0);
    tell_role(&rig, ROLE_LEADER);
    core_test_expect_nothing(&rig.test);
    end(&rig);
}

TEST(the_check_after_a_compaction_is_repeated_until_it_has_a_result)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.compact_hash_check_us = 10 * SECOND_US});
    tell_role(&rig, ROLE_LEADER);
    compact(&rig, 1);
    assert_int_equal(checks_in(&rig, 30), 1);
    send_verdict(&rig, AGREEMENT_OPEN, false);
    assert_int_equal(checks_in(&rig, 30), 1);
    send_verdict(&rig, AGREEMENT_EQUAL, false);
    assert_int_equal(checks_in(&rig, 30), 0);
    end(&rig);
}

TEST(without_a_majority_there_is_an_alarm)
{
    rig_t rig;
    start(&rig, (maintenance_cfg_t){.corrupt_check_us = 100 * SECOND_US});
    tell_role(&rig, ROLE_FOLLOWER);
    send_verdict(&rig, AGREEMENT_SPLIT, false);
    core_test_expect_nothing(&rig.test);
    tell_role(&rig, ROLE_LEADER);
    send_verdict(&rig, AGREEMENT_SPLIT, false);
    msg_t *msg = core_test_expect(&rig.test, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t rest = bytes_slice(msg->u.propose.items[0].payload);
    wire_field_t operation;
    int32_t action = 0;
    alarm_t alarm;
    assert_int_equal(wire_next(&rest, &operation), 0);
    assert_int_equal(operation.number, OP_ALARM);
    assert_int_equal(alarm_request_parse(operation.data, &action, &alarm), 0);
    assert_int_equal(action, ALARM_ACTIVATE);
    assert_int_equal(alarm.type, ALARM_CORRUPT);
    assert_int_equal(alarm.member_id, OTHER);
    msg_free(&msg);
    end(&rig);
}
