/* Which members raise the NOSPACE alarm when their disk or their quota is full. */
#include <membership.pb-c.h>

#include "actors/support/maintenance/maintenance.h"
#include "messages/version.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

typedef enum { AS_VOTER, AS_LEARNER, AS_REPLICA } tested_role_t;

static disk_capacity_t full_disk(void *context)
{
    (void)context;
    return (disk_capacity_t){.left = 0};
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

/* Returns a store in which member 1 has the role. */
static shared_t *new_store(tested_role_t role)
{
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = 1;
    member.learner = role != AS_VOTER;
    member.is_managed = role != AS_LEARNER;
    Quoral__ConfigurationMember *list = &member;
    Quoral__Configuration members = QUORAL__CONFIGURATION__INIT;
    members.members = &list;
    members.n_members = 1;
    uint8_t packed[64];
    size_t len = quoral__configuration__pack(&members, packed);

    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    mvcc_raise_level(mvcc, LEVEL_FLOOR);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, slice(packed, len)), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    return shared_new(kv, close_store);
}

static void expect_alarm(tested_role_t role, capacity_cfg_t capacity, bool is_raised)
{
    metrics_t metrics = {0};
    maintenance_cfg_t cfg = {.member_id = 1, .quota = capacity};
    core_test_t test =
        core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, maintenance_new(&cfg, &metrics));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = new_store(role);
    core_test_send(&test, ACTOR_APPLIER, &msg);
    core_test_flush(&test);
    if (is_raised) {
        msg = core_test_expect(&test, ACTOR_REPLICATOR, MSG_PROPOSE);
        msg_free(&msg);
    }
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(a_full_disk_raises_the_alarm_except_on_a_replica)
{
    const capacity_cfg_t capacity = {.disk = full_disk};
    expect_alarm(AS_VOTER, capacity, true);
    expect_alarm(AS_LEARNER, capacity, true);
    expect_alarm(AS_REPLICA, capacity, false);
}

TEST(a_full_quota_raises_the_alarm_on_a_replica_too)
{
    expect_alarm(AS_REPLICA, (capacity_cfg_t){.quota_bytes = 1, .disk = full_disk}, true);
}
