/* A store that fills up: the warning, compaction with --compact-when-full, and the NOSPACE alarm. */
#include "actors/support/maintenance/maintenance_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/wire.h"
#include "membership.pb-c.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "tests/support/core_test.h"
#include "tests/support/managed_sample.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"

enum { QUOTA_BYTES = 1000000, VALUE_BYTES = QUOTA_BYTES / 200 };

typedef struct {
    core_test_t test;
    metrics_t metrics;
    capacity_cfg_t quota;
    uint64_t disk_bytes, reserve_bytes;
    shared_t *store;
    mvcc_t *mvcc;
    prng_t prng;
    uint64_t index;
    bool is_lost; /* compactions are dropped silently */
    size_t compactions, alarms;
    uint64_t others_percent[2]; /* of their disks, as members 2 and 3 report it; 0 = no answer */
    bool are_others_old;        /* they report no disk limit */
} rig_t;

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static void begin_entry(rig_t *rig)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 1);
}

static void end_entry(rig_t *rig)
{
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
}

static disk_capacity_t disk_of(void *context)
{
    const rig_t *rig = context;
    uint64_t size = kv_size_bytes(shared_object(rig->store));
    return (disk_capacity_t){.left = rig->disk_bytes > size ? rig->disk_bytes - size : 0,
                             .reserve = rig->reserve_bytes};
}

static rig_t *rig_new(bool compacts_when_full, role_t role)
{
    rig_t *rig = calloc(1, sizeof *rig);
    kv_t *kv = kv_memory_new();
    char *error = NULL;
    assert_int_equal(mvcc_new(&rig->mvcc, kv, &error), 0);
    rig->prng = (prng_t){1};
    begin_entry(rig);
    mvcc_raise_level(rig->mvcc, FEATURE_LEVEL);
    end_entry(rig);
    rig->store = shared_new(kv, close_store);
    rig->disk_bytes = 100 * QUOTA_BYTES;
    rig->quota = (capacity_cfg_t){
        .quota_bytes = QUOTA_BYTES, .compacts_when_full = compacts_when_full, .disk = disk_of, .context = rig};
    maintenance_cfg_t cfg = {.member_id = 1, .quota = rig->quota};
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, maintenance_new(&cfg, &rig->metrics));
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_ref(rig->store);
    core_test_send(&rig->test, ACTOR_APPLIER, &msg);
    msg = msg_new(MSG_ROLE);
    msg->u.role = (msg_role_t){.term = 2, .role = role, .leader = 1};
    core_test_send(&rig->test, ACTOR_ELECTION, &msg);
    return rig;
}

static void rig_destroy(rig_t **rig_p)
{
    rig_t *rig = *rig_p;
    core_test_end(&rig->test);
    mvcc_destroy(&rig->mvcc);
    shared_unref(&rig->store);
    free(rig);
    *rig_p = NULL;
}

static void compact(rig_t *rig, int64_t revision)
{
    begin_entry(rig);
    assert_int_equal(mvcc_compact(rig->mvcc, revision), 0);
    end_entry(rig);
}

static void send_status(rig_t *rig, uint64_t member)
{
    if (!rig->others_percent[member - 2]) {
        return;
    }
    buf_t text = {0};
    buf_field_u64(&text, PB_NATIVE_MEMBER_OVERVIEW_IN_USE_BYTES, rig->others_percent[member - 2]);
    buf_field_u64(&text, PB_NATIVE_MEMBER_OVERVIEW_DISK_LIMIT_BYTES, rig->are_others_old ? 0 : 100);
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = peer_msg_new(PEER_OVERVIEW, 0)};
    msg->u.peer.content->u.overview.text = buf_take_bytes(&text);
    core_test_send(&rig->test, ACTOR_PEER, &msg);
}

/* Applies compactions, and only counts alarms. */
static void answer(rig_t *rig)
{
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL; msg_free(&msg)) {
        if (msg->kind == MSG_PEER) {
            send_status(rig, msg->u.peer.member);
            continue;
        }
        assert_int_equal(msg->kind, MSG_PROPOSE);
        slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
        wire_field_t operation;
        assert_int_equal(wire_next(&payload, &operation), 0);
        rig->alarms += operation.number == OP_ALARM;
        rig->compactions += operation.number == OP_COMPACTION;
        if (operation.number == OP_COMPACTION && !rig->is_lost) {
            compact(rig, (int64_t)wire_get_u64(operation.data, 1));
        }
    }
}

/* A compaction deletes its rows over several checks. */
static void pass(rig_t *rig, uint64_t seconds)
{
    uint64_t until_us = rig->test.now_us + seconds * 1000000;
    for (uint64_t due_us; (due_us = maintenance_ops.deadline(rig->test.core)) <= until_us;) {
        size_t removed;
        rig->test.now_us = due_us > rig->test.now_us ? due_us : rig->test.now_us;
        assert_true(mvcc_compact_step(rig->mvcc, 60, &removed) >= 0);
        core_test_flush(&rig->test);
        answer(rig);
    }
    rig->test.now_us = until_us;
}

static uint64_t used_percent(const rig_t *rig)
{
    kv_t *kv = shared_object(rig->store);
    store_capacity_t space;
    assert_int_equal(capacity_measure(&rig->quota, kv, kv_latest(kv), &space), 0);
    return space.used_bytes * 100 / QUOTA_BYTES;
}

static void put(rig_t *rig, const char *key, size_t len)
{
    uint8_t value[VALUE_BYTES];
    for (size_t i = 0; i < len; i++) {
        value[i] = (uint8_t)prng_below(&rig->prng, 256);
    }
    bool existed;
    begin_entry(rig);
    assert_int_equal(
        mvcc_put(rig->mvcc, &(mvcc_put_t){.key = slice_str(key), .value = slice(value, len)}, NULL, &existed), 0);
    end_entry(rig);
}

static void add_history(rig_t *rig, uint64_t percent)
{
    while (used_percent(rig) < percent) {
        put(rig, "status", VALUE_BYTES);
    }
}

static void add_live_data(rig_t *rig, uint64_t percent)
{
    while (used_percent(rig) < percent) {
        char key[32];
        snprintf(key, sizeof key, "live/%d", (int)rig->index);
        put(rig, key, VALUE_BYTES);
    }
}

static bool reports(const rig_t *rig, const char *text)
{
    bytes_t *overview = maintenance_own_overview(rig->test.core, rig->test.now_us);
    slice_t all = bytes_slice(overview);
    bool is_found = memmem(all.data, all.len, text, strlen(text)) != NULL;
    bytes_unref(&overview);
    return is_found;
}

TEST(a_follower_warns_of_history_until_it_is_compacted)
{
    rig_t *rig = rig_new(false, ROLE_FOLLOWER);
    add_history(rig, 78);
    pass(rig, 2);
    assert_false(reports(rig, "is filling"));
    add_history(rig, 81);
    pass(rig, 2);
    assert_true(reports(rig, "history is filling the store: 81% of the quota"));
    assert_true(reports(rig, "--auto-compaction-retention=1h"));
    compact(rig, mvcc_current(rig->mvcc)->revision);
    pass(rig, 10);
    assert_false(reports(rig, "is filling"));
    rig_destroy(&rig);
}

TEST(without_the_flag_history_raises_the_alarm)
{
    rig_t *rig = rig_new(false, ROLE_LEADER);
    add_history(rig, 100);
    pass(rig, 2);
    assert_int_equal(rig->compactions, 0);
    assert_int_equal(rig->alarms, 1);
    rig_destroy(&rig);
}

TEST(a_copy_of_etcd_gets_its_own_remedy_and_is_compacted_only_after_the_switch)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    add_history(rig, 92);
    step_store(rig->mvcc, ++rig->index, MOVE_COPYING, NULL);
    pass(rig, 2);
    assert_int_equal(rig->compactions, 0);
    assert_true(reports(rig, "history is filling") && reports(rig, "Compact etcd"));
    step_store(rig->mvcc, ++rig->index, MOVE_SWITCHED, NULL);
    pass(rig, 2);
    assert_int_equal(rig->compactions, 1);
    rig_destroy(&rig);
}

static int64_t advised_revision(const rig_t *rig)
{
    static const char advice[] = "Writes are refused. Run `quoralctl compaction ";
    bytes_t *overview = maintenance_own_overview(rig->test.core, rig->test.now_us);
    slice_t all = bytes_slice(overview);
    const char *found = memmem(all.data, all.len, advice, strlen(advice));
    assert_non_null(found);
    int64_t revision = strtoll(found + strlen(advice), NULL, 10);
    bytes_unref(&overview);
    return revision;
}

TEST(the_alarm_names_a_compaction_that_frees_enough_space)
{
    rig_t *rig = rig_new(false, ROLE_LEADER);
    add_history(rig, 100);
    begin_entry(rig);
    const alarm_t alarm = {.member_id = 1, .type = ALARM_NOSPACE, .by_server = true};
    alarm_change_t change;
    alarm_types_t types;
    assert_int_equal(mvcc_alarm_raise(rig->mvcc, &alarm, &change, &types), 0);
    end_entry(rig);
    pass(rig, 2);
    assert_false(reports(rig, "unneeded keys"));
    compact(rig, advised_revision(rig));
    pass(rig, 20);
    assert_in_range(used_percent(rig), 60, 74);
    assert_true(reports(rig, "Writes are refused. There is enough space again."));
    rig_destroy(&rig);
}

TEST(alerts_are_held_back_only_while_the_flag_suffices)
{
    for (int has_flag = 0; has_flag <= 1; has_flag++) {
        rig_t *rig = rig_new(has_flag, ROLE_LEADER);
        add_history(rig, 85);
        pass(rig, 2);
        assert_int_equal(metrics_get(&rig->metrics, METRIC_COMPACTION_SUFFICES), has_flag);
        compact(rig, mvcc_current(rig->mvcc)->revision);
        pass(rig, 20);
        add_live_data(rig, 85);
        pass(rig, 2);
        assert_int_equal(metrics_get(&rig->metrics, METRIC_COMPACTION_SUFFICES), 0);
        rig_destroy(&rig);
    }
}

TEST(only_the_oldest_history_is_compacted_and_only_near_the_quota)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    add_live_data(rig, 30);
    for (size_t round = 0; round < 5; round++) {
        add_history(rig, 88);
        pass(rig, 100);
        assert_int_equal(rig->compactions, round);
        assert_false(reports(rig, "is filling"));
        add_history(rig, 90);
        pass(rig, 100);
        assert_int_equal(rig->compactions, round + 1);
        assert_in_range(used_percent(rig), 67, 71);
    }
    assert_int_equal(rig->alarms, 0);
    rig_destroy(&rig);
}

TEST(a_burst_beyond_the_quota_raises_no_alarm)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    pass(rig, 1);
    add_history(rig, 1000);
    pass(rig, 100);
    assert_int_equal(rig->alarms, 0);
    assert_int_equal(rig->compactions, 1);
    assert_in_range(used_percent(rig), 60, 75);
    rig_destroy(&rig);
}

TEST(live_data_raises_the_alarm_and_its_history_stays)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    add_history(rig, 3);
    add_live_data(rig, 81);
    pass(rig, 2);
    assert_true(reports(rig, "live data is filling the store"));
    assert_true(reports(rig, "--quota-backend-bytes"));
    add_live_data(rig, 100);
    pass(rig, 2);
    assert_int_equal(rig->alarms, 1);
    pass(rig, 1000);
    assert_int_equal(rig->compactions, 0);
    rig_destroy(&rig);
}

TEST(each_compaction_of_a_crowded_store_needs_new_history)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    add_live_data(rig, 91);
    for (size_t round = 1; round <= 3; round++) {
        add_history(rig, 98);
        pass(rig, 1000);
        assert_int_equal(rig->compactions, round);
        assert_true(mvcc_current(rig->mvcc)->compacted < mvcc_current(rig->mvcc)->revision);
    }
    assert_int_equal(rig->alarms, 0);
    rig_destroy(&rig);
}

TEST(one_large_deletion_among_many_small_writes_counts_as_history)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    add_live_data(rig, 70);
    const mvcc_interval_t prefix = {.key = slice_str("live/"), .range_end = slice_str("live0")};
    int64_t deleted;
    begin_entry(rig);
    assert_int_equal(mvcc_delete_range(rig->mvcc, &prefix, &deleted, NULL), 0);
    end_entry(rig);
    int64_t deletion = mvcc_current(rig->mvcc)->revision;
    while (used_percent(rig) < 90) {
        put(rig, "small", 1);
    }
    pass(rig, 100);
    assert_int_equal(mvcc_current(rig->mvcc)->compacted, deletion);
    rig_destroy(&rig);
}

/* Its disk may be smaller than the leader's, and its alarm would stop all writes. */
TEST(a_follower_compacts_too)
{
    rig_t *rig = rig_new(true, ROLE_FOLLOWER);
    add_history(rig, 101);
    pass(rig, 100);
    assert_int_equal(rig->compactions, 1);
    assert_int_equal(rig->alarms, 0);
    rig_destroy(&rig);
}

TEST(a_replica_leaves_the_history_to_the_voters_but_stops_waiting_for_them)
{
    rig_t *rig = rig_new(true, ROLE_FOLLOWER);
    Quoral__ConfigurationMember own = QUORAL__CONFIGURATION_MEMBER__INIT;
    own.id = 1;
    own.learner = own.is_managed = true;
    Quoral__Configuration members = QUORAL__CONFIGURATION__INIT;
    members.members = (Quoral__ConfigurationMember *[]){&own};
    members.n_members = 1;
    uint8_t packed[64];
    size_t len = quoral__configuration__pack(&members, packed);
    begin_entry(rig);
    assert_int_equal(mvcc_meta_put(rig->mvcc, MVCC_META_MEMBERS, slice(packed, len)), 0);
    end_entry(rig);
    add_history(rig, 101);
    pass(rig, 25);
    assert_int_equal(rig->alarms, 0);
    pass(rig, 10);
    assert_int_equal(rig->alarms, 1);
    assert_true(reports(rig, "No voter is compacting"));
    assert_int_equal(rig->compactions, 0);
    rig_destroy(&rig);
}

TEST(a_lost_proposal_is_repeated)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    rig->is_lost = true;
    add_history(rig, 95);
    pass(rig, 5);
    assert_int_equal(rig->compactions, 1);
    rig->is_lost = false;
    pass(rig, 20);
    assert_int_equal(rig->compactions, 2);
    assert_true(used_percent(rig) <= 71);
    rig_destroy(&rig);
}

TEST(the_corrupt_alarm_preserves_the_history)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    const alarm_t alarm = {.member_id = 2, .type = ALARM_CORRUPT, .by_server = true};
    alarm_change_t change;
    alarm_types_t types = 0;
    begin_entry(rig);
    assert_int_equal(mvcc_alarm_raise(rig->mvcc, &alarm, &change, &types), 0);
    end_entry(rig);
    add_history(rig, 95);
    pass(rig, 100);
    assert_int_equal(rig->compactions, 0);
    rig_destroy(&rig);
}

TEST(a_disk_below_the_quota_is_the_limit_unless_the_store_is_tiny)
{
    rig_t *rig = rig_new(true, ROLE_LEADER);
    rig->disk_bytes = QUOTA_BYTES / 2;
    rig->reserve_bytes = QUOTA_BYTES;
    add_history(rig, 47);
    pass(rig, 100);
    assert_int_equal(rig->compactions, 0);
    rig->reserve_bytes = QUOTA_BYTES / 10;
    pass(rig, 100);
    assert_int_equal(rig->compactions, 1);
    assert_in_range(used_percent(rig), 26, 29); /* of the disk less the margin */
    rig_destroy(&rig);
}

/* ---- one small disk ---- */

static void set_needed(rig_t *rig, bool is_needed)
{
    msg_t *msg = msg_new(MSG_BEHIND);
    msg->u.behind = (behind_t){.others_have_space = !is_needed};
    core_test_send(&rig->test, ACTOR_REPLICATOR, &msg);
}

/* A follower of three voters, whose disk is 92% full of history. */
static rig_t *small_disk_new(int64_t retention, uint64_t second_percent, uint64_t third_percent)
{
    rig_t *rig = rig_new(true, ROLE_FOLLOWER);
    ((maintenance_t *)rig->test.core)->cfg.history_revisions = retention;
    rig->others_percent[0] = second_percent;
    rig->others_percent[1] = third_percent;
    rig->reserve_bytes = QUOTA_BYTES / 10;
    rig->disk_bytes = QUOTA_BYTES / 2 + rig->reserve_bytes;
    bytes_t *members = managed_sample_configuration("1f 2f 3f 4r /3");
    begin_entry(rig);
    assert_int_equal(mvcc_meta_put(rig->mvcc, MVCC_META_MEMBERS, bytes_slice(members)), 0);
    end_entry(rig);
    bytes_unref(&members);
    set_needed(rig, false);
    add_history(rig, 46);
    return rig;
}

TEST(a_disk_costs_retained_history_only_if_no_majority_has_space)
{
    static const struct {
        int64_t retention;
        uint64_t second, third;
        bool are_old, compacts;
    } cases[] = {{1000, 10, 69, false, false}, {1000, 10, 0, false, false},
                 {1000, 10, 71, false, true},  {1000, 90, 90, false, true},
                 {1000, 10, 10, true, true},   {0, 10, 10, false, true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        rig_t *rig = small_disk_new(cases[i].retention, cases[i].second, cases[i].third);
        rig->are_others_old = cases[i].are_old;
        pass(rig, 1);
        assert_int_equal(rig->compactions, cases[i].compacts);
        pass(rig, 1000);
        assert_int_equal(rig->compactions, cases[i].compacts);
        assert_int_equal(reports(rig, "or this member will pause"), !cases[i].compacts);
        assert_false(reports(rig, "quoralctl compaction"));
        rig_destroy(&rig);
    }
}

TEST(a_needed_disk_outwaits_a_restart_unless_it_is_full)
{
    for (int is_full = 0; is_full <= 1; is_full++) {
        rig_t *rig = small_disk_new(1000, 10, 0);
        rig->disk_bytes = is_full ? 0 : rig->disk_bytes;
        set_needed(rig, true);
        pass(rig, is_full ? 3 : 290);
        assert_int_equal(rig->compactions, 0);
        pass(rig, is_full ? 3 : 20);
        assert_true(rig->compactions > 0);
        rig_destroy(&rig);
    }
}

TEST(the_quota_prevails_over_the_retention_on_a_small_disk_too)
{
    rig_t *rig = small_disk_new(1000, 10, 10);
    rig->disk_bytes = QUOTA_BYTES;
    add_history(rig, 88);
    pass(rig, 100);
    assert_int_equal(rig->compactions, 0);
    add_history(rig, 91);
    pass(rig, 100);
    assert_int_equal(rig->compactions, 1);
    assert_in_range(used_percent(rig), 67, 71);
    rig_destroy(&rig);
}
