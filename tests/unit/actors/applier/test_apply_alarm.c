/* What the applier tells maintenance about alarms. */
#include "messages/raft_log/alarm.h"
#include "messages/raft_log/operations.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

/* Returns the number of ALARM_CLEARED messages that the request causes. */
static size_t apply(applier_rig_t *rig, int32_t action, uint64_t member_id, int32_t type)
{
    buf_t request = {0};
    alarm_request_append(&request, action, &(alarm_t){.member_id = member_id, .type = type});
    rig_add_request_of(rig, RIG_ORIGIN, OP_ALARM, buf_slice(&request));
    buf_deinit(&request);
    rig_send(rig);
    size_t count = 0;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL; msg_free(&msg)) {
        count += msg->kind == MSG_ALARM_CLEARED && to == ACTOR_MAINTENANCE;
    }
    return count;
}

TEST(maintenance_hears_only_of_the_end_of_its_own_nospace_alarm)
{
    applier_rig_t *rig = rig_new(1000);
    for (uint64_t id = RIG_MEMBER; id <= RIG_MEMBER + 1; id++) {
        for (int32_t type = ALARM_NOSPACE; type <= ALARM_CORRUPT; type++) {
            assert_int_equal(apply(rig, ALARM_ACTIVATE, id, type), 0);
            assert_int_equal(apply(rig, ALARM_DEACTIVATE, id, type), id == RIG_MEMBER && type == ALARM_NOSPACE);
            assert_int_equal(apply(rig, ALARM_DEACTIVATE, id, type), 0);
        }
    }
    rig_destroy(&rig);
}
