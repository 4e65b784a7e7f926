/* When the applier tells the replicator its applied index. */
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

enum { INTERVAL_US = 50000 };

/* Takes all messages. Returns the index that was reported to the replicator, or 0. */
static uint64_t take_report(applier_rig_t *rig)
{
    uint64_t index = 0;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL; msg_free(&msg)) {
        index = to == ACTOR_REPLICATOR && msg->kind == MSG_APPLIED ? msg->u.applied.index : index;
    }
    return index;
}

TEST(a_few_writes_are_reported_within_the_interval_but_not_one_by_one)
{
    applier_rig_t *rig = rig_new_stopped();
    rig->catchup_entries = 5000;
    rig->report_interval_us = INTERVAL_US;
    rig_start(rig, 0, 1000, NULL);
    core_test_flush(&rig->test);
    rig_drain(rig);
    for (uint64_t index = 1; index <= 3; index++) {
        rig_add_put(rig, "key", "value");
        rig_send(rig);
        assert_int_equal(take_report(rig), index == 1 ? 1 : 0);
    }
    rig->test.now_us += INTERVAL_US;
    assert_int_equal(applier_ops.deadline(rig->applier), rig->test.now_us);
    core_test_flush(&rig->test);
    assert_int_equal(take_report(rig), 3);
    assert_true(applier_ops.deadline(rig->applier) > rig->test.now_us + INTERVAL_US);
    rig_destroy(&rig);
}
