/* Alarms: how the applier stores them, which actors are notified, and which alarms a server may clear. */
#include <membership.pb-c.h>
#include <stdlib.h>

#include "messages/limits.h"
#include "messages/raft_log/alarm.h"
#include "messages/raft_log/operations.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

enum { ME = 0x1234, OTHER = 0x99 };

static result_t alarm_entry(applier_rig_t *rig, int32_t action, alarm_t alarm)
{
    buf_t request = {0};
    alarm_request_append(&request, action, &alarm);
    rig_add_request_of(rig, RIG_ORIGIN, OP_ALARM, buf_slice(&request));
    buf_deinit(&request);
    return rig_result(rig);
}

/* Checks that the response lists this alarm, or none for ALARM_NONE. */
static void expect_answer(result_t result, uint64_t member_id, int32_t type)
{
    assert_int_equal(result.error, API_NONE);
    slice_t body = bytes_slice(result.body);
    Etcdserverpb__AlarmResponse *answer =
        etcdserverpb__alarm_response__unpack(NULL, body.len, body.data);
    assert_non_null(answer);
    assert_int_equal(answer->n_alarms, type != ALARM_NONE);
    if (answer->n_alarms) {
        assert_true(answer->alarms[0]->memberid == member_id);
        assert_int_equal((int32_t)answer->alarms[0]->alarm, type);
        assert_int_equal(answer->alarms[0]->base.n_unknown_fields, 0);
    }
    etcdserverpb__alarm_response__free_unpacked(answer, NULL);
    bytes_unref(&result.body);
}

static alarms_t stored(applier_rig_t *rig)
{
    alarms_t alarms = {0};
    assert_int_equal(mvcc_alarms(kv_latest(rig_kv(rig)), &alarms), 0);
    return alarms;
}

static size_t stored_count(applier_rig_t *rig)
{
    alarms_t alarms = stored(rig);
    size_t count = alarms.count;
    alarms_deinit(&alarms);
    return count;
}

TEST(alarms_are_raised_once_and_cleared_by_member_and_type)
{
    applier_rig_t *rig = rig_new(1000);
    const alarm_t nospace = {.member_id = ME, .type = ALARM_NOSPACE};
    const alarm_t corrupt = {.member_id = ME, .type = ALARM_CORRUPT};
    const alarm_t other = {.member_id = OTHER, .type = ALARM_NOSPACE};
    const alarm_t odd = {.member_id = UINT64_MAX, .type = -7};
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, nospace), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, nospace), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, corrupt), ME, ALARM_CORRUPT);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, odd), UINT64_MAX, -7);
    assert_int_equal(stored_count(rig), 3);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, other), 0, ALARM_NONE);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, nospace), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, nospace), 0, ALARM_NONE);
    alarms_t left = stored(rig);
    assert_int_equal(left.count, 2);
    assert_int_equal(alarms_types(&left), alarm_bit(ALARM_CORRUPT) | alarm_bit(-7));
    alarms_deinit(&left);
    assert_int_equal(rig_put(rig, "a", "1").revision,
                     2); /* alarms do not change the revision */
    rig_destroy(&rig);
}

TEST(gateways_know_the_alarms_before_the_result)
{
    applier_rig_t *rig = rig_new(1000);
    buf_t request = {0};
    alarm_request_append(&request, ALARM_ACTIVATE,
                         &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE});
    rig_add_request_of(rig, RIG_ORIGIN, OP_ALARM, buf_slice(&request));
    buf_deinit(&request);
    rig_send(rig);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_GRPC_GATEWAY, MSG_APPLIED);
    assert_int_equal(msg->u.applied.alarms, alarm_bit(ALARM_NOSPACE));
    msg_free(&msg);
    msg = core_test_expect(&rig->test, ACTOR_GRPC_GATEWAY, MSG_RESULT);
    msg_free(&msg);
    rig_drain(rig);

    core_test_end(&rig->test); /* and after a restart */
    rig_start(rig, 0, 1000, NULL);
    core_test_flush(&rig->test);
    unsigned notified = 0;
    actor_id_t to;
    while ((msg = core_test_take(&rig->test, &to)) != NULL) {
        if (msg->kind == MSG_RESTORED) {
            assert_int_equal(msg->u.restored.alarms, alarm_bit(ALARM_NOSPACE));
            notified++;
        }
        msg_free(&msg);
    }
    assert_true(notified > 0);
    rig_destroy(&rig);
}

TEST(a_server_clears_only_alarms_raised_by_a_server)
{
    applier_rig_t *rig = rig_new(1000);
    const alarm_t by_hand = {.member_id = ME, .type = ALARM_NOSPACE};
    const alarm_t by_server = {.member_id = ME, .type = ALARM_NOSPACE, .by_server = true};
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_server), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, by_server), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_server), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_hand), ME,
                  ALARM_NOSPACE); /* replaces the server's alarm */
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_server), ME,
                  ALARM_NOSPACE); /* does not replace the operator's */
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, by_server), 0, ALARM_NONE);
    assert_int_equal(stored_count(rig), 1);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, by_hand), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_server), ME, ALARM_NOSPACE);
    expect_answer(alarm_entry(rig, ALARM_DEACTIVATE, by_hand), ME,
                  ALARM_NOSPACE); /* an operator can clear any alarm */
    rig_destroy(&rig);
}

TEST(a_server_may_update_the_note)
{
    applier_rig_t *rig = rig_new(1000);
    alarm_t alarm = {.member_id = ME, .type = ALARM_NOSPACE, .by_server = true};
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, alarm), ME, ALARM_NOSPACE);
    alarm.note = slice_str("\"/a/\" 2 GiB");
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, alarm), ME, ALARM_NOSPACE);
    alarms_t alarms = stored(rig);
    assert_int_equal(alarms.count, 1);
    assert_true(slice_equal(alarms.items[0].note, alarm.note));
    alarm.note = slice(NULL, 0); /* another gateway is out of space too */
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, alarm), ME, ALARM_NOSPACE);
    alarms_deinit(&alarms);
    alarms = stored(rig);
    assert_true(slice_equal(alarms.items[0].note, slice_str("\"/a/\" 2 GiB")));
    alarms_deinit(&alarms);
    rig_destroy(&rig);
}

TEST(operators_cannot_fill_the_store_with_alarms)
{
    applier_rig_t *rig = rig_new(1000);
    for (uint64_t i = 0; i < LIMIT_ALARMS; i++) {
        result_t result =
            alarm_entry(rig, ALARM_ACTIVATE, (alarm_t){.member_id = i + 1, .type = 1});
        assert_int_equal(result.error, API_NONE);
        bytes_unref(&result.body);
    }
    result_t result = alarm_entry(rig, ALARM_ACTIVATE, (alarm_t){.member_id = ME, .type = 2});
    assert_int_equal(result.error, API_TOO_MANY_ALARMS);
    expect_answer(
        alarm_entry(rig, ALARM_ACTIVATE, (alarm_t){.member_id = ME, .type = 2, .by_server = true}),
        ME, 2); /* the limit does not apply to a server's alarm */
    rig_destroy(&rig);
}

/* Three members; without `left_out`, which may be 0. */
static bytes_t *members_without(uint64_t left_out)
{
    static const uint64_t ids[] = {ME, OTHER, 7};
    Quoral__ConfigurationMember members[3];
    Quoral__ConfigurationMember *pointers[3];
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = pointers;
    for (size_t i = 0; i < 3; i++) {
        if (ids[i] != left_out) {
            Quoral__ConfigurationMember *member = &members[configuration.n_members];
            quoral__configuration_member__init(member);
            member->id = ids[i];
            pointers[configuration.n_members++] = member;
        }
    }
    uint8_t packed[256];
    return bytes_new(packed, quoral__configuration__pack(&configuration, packed));
}

static void apply_members(applier_rig_t *rig, uint64_t left_out)
{
    bytes_t *members = members_without(left_out);
    rig_add_entry(rig, ENTRY_CONFIGURATION, bytes_slice(members));
    rig_send(rig);
    rig_drain(rig);
    bytes_unref(&members);
}

TEST(the_alarms_of_a_removed_member_end_with_it)
{
    applier_rig_t *rig = rig_new(1000);
    apply_members(rig, 0);
    static const alarm_t alarms[] = {
        {.member_id = OTHER, .type = ALARM_NOSPACE, .by_server = true},
        {.member_id = OTHER, .type = ALARM_CORRUPT}, /* an operator's alarm stays */
        {.member_id = ME, .type = ALARM_NOSPACE, .by_server = true},
    };
    for (size_t i = 0; i < 3; i++) {
        expect_answer(alarm_entry(rig, ALARM_ACTIVATE, alarms[i]), alarms[i].member_id,
                      alarms[i].type);
    }
    apply_members(rig, OTHER);
    alarms_t left = stored(rig);
    assert_int_equal(left.count, 2);
    assert_true(left.items[0].member_id == ME);
    assert_int_equal(left.items[1].type, ALARM_CORRUPT);
    alarms_deinit(&left);
    rig_destroy(&rig);
}

TEST(a_removed_members_late_alarm_is_void)
{
    applier_rig_t *rig = rig_new(1000);
    const alarm_t by_server = {.member_id = OTHER, .type = ALARM_NOSPACE, .by_server = true};
    const alarm_t by_hand = {.member_id = OTHER, .type = ALARM_NOSPACE};
    apply_members(rig, 0);
    apply_members(rig, OTHER);
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_server), 0, ALARM_NONE);
    assert_int_equal(stored_count(rig), 0); /* it could never be cleared */
    expect_answer(alarm_entry(rig, ALARM_ACTIVATE, by_hand), OTHER, ALARM_NOSPACE);
    assert_int_equal(stored_count(rig), 1); /* an operator may name any member, as in etcd */
    rig_destroy(&rig);
}

TEST(a_damaged_row_is_found)
{
    kv_t *kv = kv_memory_new();
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("Malarms"), slice("\x0a\x05\x08", 3));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
    alarm_types_t types = 0;
    assert_int_equal(mvcc_alarm_types(kv_latest(kv), &types), KV_ECORRUPT);
    kv_close(&kv);
}
