/* Which quota applies to a member, and how the member raises, annotates and clears its NOSPACE alarm. The test controls
 * the clock. */
#include "store/mvcc/meta/capacity.h"

#include <stdlib.h>

#include "actors/support/maintenance/maintenance.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { ME = 0xabc, SECOND_US = 1000000, CALM_US = 60 * SECOND_US };

typedef struct {
    core_test_t test;
    metrics_t metrics;
    shared_t *store;
    mvcc_t *mvcc;
    uint64_t index;
    alarm_types_t alarms;
    disk_capacity_t disk;
    uint64_t led_term;
    unsigned raised, explained, ended, lost; /* counts of proposals; `lost`: how many to drop */
} rig_t;

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static disk_capacity_t measure_disk(void *context)
{
    const rig_t *rig = context;
    return rig->disk;
}

static kv_t *kv_of(const rig_t *rig)
{
    return shared_object(rig->store);
}

static void commit(rig_t *rig)
{
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
}

static rig_t *rig_new_with(int64_t quota_bytes, bool compacts_when_full)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    char *error = NULL;
    kv_t *kv = kv_memory_new();
    rig->store = shared_new(kv, close_store);
    rig->disk = (disk_capacity_t){.left = 1 << 30, .reserve = 1000};
    assert_int_equal(mvcc_new(&rig->mvcc, kv, &error), 0);
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    mvcc_raise_level(rig->mvcc, LEVEL_ALARMS);
    commit(rig);
    maintenance_cfg_t cfg = {.member_id = ME,
                        .quota = {.quota_bytes = quota_bytes,
                                  .compacts_when_full = compacts_when_full,
                                  .disk = measure_disk,
                                  .context = rig},
                        .alarm_clear_us = CALM_US};
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, maintenance_new(&cfg, &rig->metrics));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_ref(rig->store);
    core_test_send(&rig->test, ACTOR_APPLIER, &msg);
    return rig;
}

static rig_t *rig_new(int64_t quota_bytes)
{
    return rig_new_with(quota_bytes, false);
}

static void rig_free(rig_t *rig)
{
    core_test_end(&rig->test);
    mvcc_destroy(&rig->mvcc);
    shared_unref(&rig->store);
    free(rig);
}

static void put(rig_t *rig, const char *key, size_t value_len)
{
    uint8_t *value = xcalloc(1, value_len + 1);
    bool existed = false;
    mvcc_put_t request = {.key = slice_str(key), .value = slice(value, value_len)};
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    assert_int_equal(mvcc_put(rig->mvcc, &request, NULL, &existed), 0);
    commit(rig);
    free(value);
}

static void set_alarm(rig_t *rig, const alarm_t *alarm, bool is_raised)
{
    bool changed = false;
    alarm_change_t news;
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    assert_int_equal(is_raised ? mvcc_alarm_raise(rig->mvcc, alarm, &news, &rig->alarms)
                               : mvcc_alarm_clear(rig->mvcc, alarm, &changed, &rig->alarms),
                     0);
    commit(rig);
    if (changed) {
        msg_t *msg = msg_new(MSG_ALARM_CLEARED);
        core_test_send(&rig->test, ACTOR_APPLIER, &msg);
    }
}

static void apply(rig_t *rig, const proposal_t *proposal)
{
    slice_t rest = bytes_slice(proposal->payload);
    wire_field_t operation;
    int32_t action = 0;
    alarm_t alarm;
    assert_int_equal(wire_next(&rest, &operation), 0);
    assert_int_equal(operation.number, OP_ALARM);
    assert_int_equal(alarm_request_parse(operation.data, &action, &alarm), 0);
    assert_true(alarm.member_id == ME && alarm.by_server && alarm.type == ALARM_NOSPACE);
    bool is_explained = alarm.note.len && !slice_equal(alarm.note, slice_str(CAPACITY_DISK_NOTE));
    unsigned *count = action == ALARM_DEACTIVATE ? &rig->ended
                      : is_explained             ? &rig->explained
                                                 : &rig->raised;
    (*count)++;
    if (rig->lost) {
        rig->lost--;
    } else {
        set_alarm(rig, &alarm, action == ALARM_ACTIVATE);
    }
}

static void pass(rig_t *rig, uint64_t us)
{
    uint64_t until_us = rig->test.now_us + us;
    uint64_t due_us;
    while ((due_us = maintenance_ops.deadline(rig->test.core)) <= until_us) {
        rig->test.now_us = due_us > rig->test.now_us ? due_us : rig->test.now_us;
        core_test_flush(&rig->test);
        actor_id_t to;
        for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL;) {
            assert_int_equal(msg->kind, MSG_PROPOSE);
            assert_int_equal(msg->u.propose.expect_term, rig->led_term); /* 0 = any leader */
            apply(rig, &msg->u.propose.items[0]);
            msg_free(&msg);
        }
    }
    rig->test.now_us = until_us;
}

static void expect(const rig_t *rig, unsigned raised, unsigned explained, unsigned ended)
{
    assert_int_equal(rig->raised, raised);
    assert_int_equal(rig->explained, explained);
    assert_int_equal(rig->ended, ended);
}

/* ---- which quota ---- */

static int64_t quota(const capacity_cfg_t *cfg, kv_t *kv)
{
    store_capacity_t capacity;
    assert_int_equal(capacity_measure(cfg, kv, kv_latest(kv), &capacity), 0);
    assert_true(capacity.total_bytes >= capacity.used_bytes);
    assert_true((capacity.quota_left == UINT64_MAX) == (capacity.quota_bytes == -1));
    return capacity.quota_bytes;
}

TEST(only_clusters_created_with_quotas_have_a_default_quota)
{
    rig_t *rig = rig_new(0);
    kv_t *kv = kv_of(rig);
    assert_int_equal(quota(&(capacity_cfg_t){0}, kv), -1);
    assert_int_equal(quota(&(capacity_cfg_t){.has_default = true}, kv), CAPACITY_DEFAULT_QUOTA_BYTES);
    assert_int_equal(quota(&(capacity_cfg_t){.quota_bytes = 5}, kv), 5);
    assert_int_equal(quota(&(capacity_cfg_t){.quota_bytes = -7, .has_default = true}, kv), -1);
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    assert_int_equal(capacity_enable_default_quota(rig->mvcc), 0);
    commit(rig);
    assert_int_equal(quota(&(capacity_cfg_t){0}, kv), CAPACITY_DEFAULT_QUOTA_BYTES);
    assert_int_equal(quota(&(capacity_cfg_t){.quota_bytes = -1}, kv), -1);
    rig_free(rig);
}

static uint64_t used(rig_t *rig)
{
    store_capacity_t capacity;
    assert_int_equal(capacity_measure(&(capacity_cfg_t){0}, kv_of(rig), kv_latest(kv_of(rig)), &capacity), 0);
    return capacity.used_bytes;
}

TEST(leases_without_keys_count)
{
    enum { LEASES = 10000, ROW_BYTES = 20 };
    rig_t *rig = rig_new(0);
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    assert_int_equal(capacity_enable_default_quota(rig->mvcc), 0);
    commit(rig);
    mvcc_know_leases(rig->mvcc, 0);
    uint64_t before = used(rig);
    for (int64_t id = 1; id <= LEASES; id++) {
        mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
        assert_int_equal(mvcc_lease_grant(rig->mvcc, id, 60), 0);
        commit(rig);
    }
    assert_true(used(rig) > before + (uint64_t)LEASES * ROW_BYTES);
    for (int64_t id = 1; id <= LEASES; id++) {
        mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
        assert_int_equal(mvcc_lease_revoke(rig->mvcc, id), 0);
        commit(rig);
    }
    assert_int_equal(used(rig), before);
    rig_free(rig);
}

TEST(records_from_before_the_first_feature_level_count)
{
    enum { KEYS = 6, VALUE_BYTES = 900000 };
    char *error = NULL;
    rig_t rig = {.store = shared_new(kv_memory_new(), close_store)};
    assert_int_equal(mvcc_new(&rig.mvcc, kv_of(&rig), &error), 0);
    for (int i = 0; i < KEYS; i++) {
        put(&rig, (char[]){(char)('a' + i), '\0'}, VALUE_BYTES);
    }
    mvcc_entry_begin(rig.mvcc, ++rig.index, 1, 0);
    mvcc_raise_level(rig.mvcc, LEVEL_FLOOR);
    assert_int_equal(capacity_enable_default_quota(rig.mvcc), 0);
    commit(&rig);
    assert_true(used(&rig) >= (uint64_t)KEYS * VALUE_BYTES);
    mvcc_destroy(&rig.mvcc);
    shared_unref(&rig.store);
}

/* ---- the alarm ---- */

TEST(a_store_at_its_quota_raises_the_alarm_with_a_reason)
{
    rig_t *rig = rig_new(100000);
    pass(rig, 10 * SECOND_US);
    expect(rig, 0, 0, 0);
    put(rig, "/big/one", 120000);
    pass(rig, 3 * SECOND_US);
    expect(rig, 1, 1, 0);
    alarms_t alarms = {0};
    assert_int_equal(mvcc_alarms(kv_latest(kv_of(rig)), &alarms), 0);
    char *note = xstrndup(alarms.items[0].note.data, alarms.items[0].note.len);
    assert_ptr_equal(
        strstr(note, "the quota was used up; largest prefixes with their history: \"/big/one\" 1"),
        note);
    free(note);
    alarms_deinit(&alarms);
    pass(rig, 10 * (uint64_t)CALM_US); /* nothing has changed */
    expect(rig, 1, 1, 0);
    rig_free(rig);
}

TEST(an_alarm_that_is_disarmed_before_it_is_explained_stays_disarmed)
{
    rig_t *rig = rig_new(100000);
    const alarm_t alarm = {.member_id = ME, .type = ALARM_NOSPACE, .by_server = true};
    put(rig, "/key", 10);
    pass(rig, 10 * SECOND_US);
    set_alarm(rig, &alarm, true);
    rig->test.now_us = maintenance_ops.deadline(rig->test.core);
    core_test_flush(&rig->test);
    assert_int_equal(maintenance_ops.deadline(rig->test.core), 0); /* the search for prefixes has begun */
    set_alarm(rig, &alarm, false);
    pass(rig, 3 * SECOND_US);
    expect(rig, 0, 0, 0);
    rig_free(rig);
}

/* Returns the time that passes until the alarm is in this state. */
static uint64_t time_until(rig_t *rig, bool is_raised)
{
    uint64_t began_us = rig->test.now_us;
    while ((rig->alarms != 0) != is_raised && rig->test.now_us - began_us < 2 * (uint64_t)CALM_US) {
        pass(rig, SECOND_US / 100);
    }
    return rig->test.now_us - began_us;
}

/* A write finds the disk full just after the alarm was cleared, and the space is back before the next check. */
TEST(an_alarm_that_returns_between_two_checks_is_treated_as_new)
{
    const alarm_t alarm = {.member_id = ME, .type = ALARM_NOSPACE, .by_server = true};
    rig_t *rig = rig_new(-1);
    for (unsigned round = 0; round < 3; round++) {
        set_alarm(rig, &alarm, true);
        assert_in_range(time_until(rig, false), CALM_US, CALM_US + 2 * SECOND_US);
        expect(rig, 0, round, round + 1); /* the first alarm is from before the start, and gets no reason */
    }
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE}, true);
    pass(rig, 2 * (uint64_t)CALM_US);
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE}, false);
    set_alarm(rig, &alarm, true);
    assert_in_range(time_until(rig, false), CALM_US, CALM_US + 2 * SECOND_US);
    rig_free(rig);
}

TEST(with_compact_when_full_an_alarm_that_returns_clears_at_the_next_check)
{
    rig_t *rig = rig_new_with(-1, true);
    for (unsigned round = 0; round < 3; round++) {
        set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE, .by_server = true}, true);
        assert_in_range(time_until(rig, false), 0, SECOND_US);
    }
    rig_free(rig);
}

TEST(an_alarm_that_is_disarmed_at_once_returns_at_the_next_check)
{
    for (int compacts_when_full = 0; compacts_when_full <= 1; compacts_when_full++) {
        rig_t *rig = rig_new_with(-1, compacts_when_full);
        rig->disk.left = 0;
        for (unsigned round = 0; round < 3; round++) {
            assert_in_range(time_until(rig, true), 0, SECOND_US);
            set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE}, false);
        }
        rig_free(rig);
    }
}

static bool do_writes_wait(const rig_t *rig)
{
    alarms_t alarms = {0};
    assert_int_equal(mvcc_alarms(kv_latest(kv_of(rig)), &alarms), 0);
    bool is_asked = alarms.count == 1 && slice_equal(alarms.items[0].note, slice_str(CAPACITY_WAIT_NOTE));
    alarms_deinit(&alarms);
    return is_asked;
}

TEST(with_compact_when_full_a_full_disk_makes_writes_wait_before_it_refuses_them)
{
    rig_t *rig = rig_new_with(-1, true);
    rig->disk.left = 100; /* just enough */
    pass(rig, CALM_US);
    expect(rig, 0, 0, 0);
    for (int is_overdue = 0; is_overdue <= 1; is_overdue++) {
        rig->disk.left = 99;
        pass(rig, CAPACITY_WAIT_US - SECOND_US);
        assert_true(do_writes_wait(rig));
        pass(rig, is_overdue ? 2 * SECOND_US : 0);
        assert_int_equal(do_writes_wait(rig), !is_overdue);
        assert_int_equal(rig->alarms, alarm_bit(ALARM_NOSPACE));
        rig->disk.left = 100;
        pass(rig, SECOND_US / 4);
        assert_int_equal(rig->alarms, 0);
    }
    rig_free(rig);
}

TEST(a_full_disk_raises_the_alarm_which_clears_after_a_delay)
{
    rig_t *rig = rig_new(-1);
    rig->disk.left = 0;
    pass(rig, 3 * SECOND_US);
    expect(rig, 1, 1, 0);
    rig->disk.left = 50; /* almost no free space */
    pass(rig, 2 * (uint64_t)CALM_US);
    rig->disk.left = 5000;
    pass(rig, CALM_US - 2 * SECOND_US);
    rig->disk.left = 0; /* for a moment */
    pass(rig, 2 * SECOND_US);
    rig->disk.left = 5000;
    pass(rig, CALM_US - SECOND_US);
    expect(rig, 1, 1, 0);
    pass(rig, 3 * SECOND_US);
    expect(rig, 1, 1, 1);
    assert_int_equal(rig->alarms, 0);
    pass(rig, 2 * (uint64_t)CALM_US);
    expect(rig, 1, 1, 1);
    rig_free(rig);
}

static void send_role(rig_t *rig, role_t role, uint64_t term)
{
    msg_t *msg = msg_new(MSG_ROLE);
    msg->u.role = (msg_role_t){.term = term, .role = role, .leader = ME};
    core_test_send(&rig->test, ACTOR_ELECTION, &msg);
    rig->led_term = role == ROLE_LEADER ? term : 0;
}

TEST(an_alarm_for_a_brief_shortage_stays_for_a_while)
{
    rig_t *rig = rig_new(100000);
    pass(rig, 3 * (uint64_t)CALM_US); /* no periodic check found it full, but a write does */
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE, .by_server = true}, true);
    pass(rig, CALM_US - 2 * SECOND_US);
    expect(rig, 0, 1, 0); /* the reason is still added */
    pass(rig, 5 * SECOND_US);
    assert_int_equal(rig->ended, 1);
    rig_free(rig);
}

TEST(the_alarm_clears_despite_frequent_leader_changes)
{
    rig_t *rig = rig_new(100000);
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE, .by_server = true}, true);
    for (uint64_t term = 2; term < 12; term++) {
        send_role(rig, term % 2 ? ROLE_FOLLOWER : ROLE_LEADER, term);
        pass(rig, CALM_US / 8);
    }
    assert_int_equal(rig->ended, 1);
    rig_free(rig);
}

TEST(an_alarm_raised_by_a_client_stays)
{
    rig_t *rig = rig_new(100000);
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE}, true);
    pass(rig, 3 * (uint64_t)CALM_US);
    expect(rig, 0, 0, 0);
    rig_free(rig);
}

TEST(the_alarm_clears_when_the_quota_is_removed)
{
    rig_t *rig = rig_new(-1);
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE, .by_server = true}, true);
    pass(rig, 2 * (uint64_t)CALM_US);
    assert_int_equal(rig->ended, 1);
    rig_free(rig);
}

TEST(no_reason_is_added_once_there_is_space_again)
{
    rig_t *rig = rig_new(1000000); /* after a restart with a larger quota */
    put(rig, "/big/one", 120000);
    set_alarm(rig, &(alarm_t){.member_id = ME, .type = ALARM_NOSPACE, .by_server = true}, true);
    pass(rig, 2 * (uint64_t)CALM_US);
    expect(rig, 0, 0, 1);
    rig_free(rig);
}

TEST(a_lost_proposal_is_retried)
{
    rig_t *rig = rig_new(-1);
    rig->disk.left = 0;
    rig->lost = 1;
    pass(rig, 5 * SECOND_US);
    expect(rig, 1, 0, 0);
    pass(rig, 10 * SECOND_US);
    expect(rig, 2, 1, 0);
    rig_free(rig);
}
