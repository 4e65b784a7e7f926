/* Scheduled backups: each is written completely or not at all, and verified before old ones are deleted. */
#include <errno.h>
#include <membership.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/support/backup/backup.h"
#include "actors/support/backup/backup_names.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/core_test.h"
#include "tests/support/fault_io.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"

enum { MEMBER = 0xabc, HOUR_S = 3600, YEAR_S = 365 * 24 * HOUR_S, KEYS = 3000 };
#define START_S   1800000000u
#define SECOND_US UINT64_C(1000000)
#define HOUR_US   ((uint64_t)HOUR_S * 1000000)

typedef struct {
    fault_io_t *disk;
    metrics_t metrics;
    core_test_t test;
    shared_t *store;
    uint64_t left;              /* free bytes on the disk */
    unsigned checks_until_full; /* 0 = never */
    int64_t clock_error_s;
    size_t keep;
    uint64_t read_index;
    bool has_no_leader;
} rig_t;

static uint64_t read_clock_ms(void *context)
{
    const rig_t *self = context;
    return (uint64_t)(START_S + self->clock_error_s) * 1000 + self->test.now_us / 1000;
}

static disk_capacity_t look(void *context)
{
    rig_t *self = context;
    if (self->checks_until_full > 0 && --self->checks_until_full == 0) {
        self->left = 0;
    }
    return (disk_capacity_t){.left = self->left};
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static void restored(rig_t *self)
{
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_ref(self->store);
    core_test_send(&self->test, ACTOR_APPLIER, &msg);
}

static void start(rig_t *self)
{
    backup_cfg_t cfg = {.io = fault_io(self->disk),
                        .directory = "d",
                        .member_id = MEMBER,
                        .interval_us = HOUR_US,
                        .keep = self->keep,
                        .clock = {.read_ms = read_clock_ms, .context = self},
                        .maintenance = &self->metrics,
                        .disk = look,
                        .context = self};
    uint64_t now_us = self->test.now_us;
    self->test = core_test_new(ACTOR_BACKUP, &backup_ops, backup_new(&cfg, &self->metrics));
    self->test.now_us = now_us;
    restored(self);
}

static uint64_t next_index(kv_t *kv)
{
    mvcc_head_t head;
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    assert_int_equal(mvcc_head(kv_snapshot_reader(snapshot), &head), 0);
    kv_snapshot_destroy(&snapshot);
    return head.applied_index + 1;
}

static void put_keys(kv_t *kv, int count)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    bool existed = false;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    uint64_t index = next_index(kv);
    for (int i = 0; i < count; i++) {
        char key[20];
        size_t len = (size_t)snprintf(key, sizeof key, "%d", i);
        mvcc_entry_begin(mvcc, index++, 1, 0);
        mvcc_put_t put = {.key = slice(key, len), .value = slice_str("value")};
        assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
        mvcc_entry_end(mvcc);
    }
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
}

static void set_history(kv_t *kv, uint64_t id)
{
    Quoral__Configuration members = QUORAL__CONFIGURATION__INIT;
    members.history = &id;
    members.n_history = id != 0;
    uint8_t row[32];
    size_t len = quoral__configuration__pack(&members, row);
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_entry_begin(mvcc, next_index(kv), 1, 0);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, slice(row, len)), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
}

static int setup(void **state)
{
    rig_t *self = xcalloc(1, sizeof *self);
    kv_t *kv = kv_memory_new();
    self->disk = fault_io_new(1);
    self->left = UINT64_MAX;
    self->keep = 2;
    assert_int_equal(io_make_dir(fault_io(self->disk), "d"), 0);
    put_keys(kv, KEYS - 1);
    set_history(kv, 1);
    self->store = shared_new(kv, close_store);
    start(self);
    *state = self;
    return 0;
}

static int teardown(void **state)
{
    rig_t *self = *state;
    core_test_end(&self->test);
    shared_unref(&self->store);
    fault_io_destroy(&self->disk);
    free(self);
    return 0;
}

static void answer(rig_t *self, msg_t **read_p)
{
    (*read_p)->kind = self->has_no_leader ? MSG_READ_FAIL : MSG_READ_AT;
    (*read_p)->u.read.index = self->read_index;
    core_test_send(&self->test, ACTOR_REPLICATOR, read_p);
}

static void step(rig_t *self)
{
    actor_id_t to;
    core_test_flush(&self->test);
    msg_t *read = core_test_take(&self->test, &to);
    if (read) {
        assert_int_equal(read->kind, MSG_READ);
        answer(self, &read);
    }
}

static void run(rig_t *self)
{
    while (self->test.ops->deadline(self->test.core) <= self->test.now_us) {
        step(self);
    }
}

/* Lets time pass until the next attempt has ended, and returns how long that took. */
static uint64_t await_backup_us(rig_t *self)
{
    uint64_t from_us = self->test.now_us;
    metrics_set(&self->metrics, METRIC_BACKUP_RESULT, 0);
    for (run(self); !metrics_get(&self->metrics, METRIC_BACKUP_RESULT); run(self)) {
        self->test.now_us = self->test.ops->deadline(self->test.core);
    }
    return self->test.now_us - from_us;
}

/* The names of the backups, concatenated. */
static void expect_files(rig_t *self, const char *expected)
{
    char **names = NULL;
    size_t count = 0;
    buf_t all = {0};
    assert_int_equal(io_list(fault_io(self->disk), "d", &names, &count), 0);
    for (size_t i = 0; i < count; i++) {
        if (names[i][0] != '.') {
            buf_printf(&all, "%s ", names[i]);
        }
    }
    buf_byte(&all, 0);
    assert_string_equal((const char *)all.data, expected);
    io_names_free(&names, count);
    buf_deinit(&all);
}

FIXTURE(setup, teardown)

TEST(a_member_in_conflict_finishes_no_backup)
{
    rig_t *self = *state;
    for (int i = 0; i < 3; i++) {
        step(self);
    }
    expect_files(self, "abc.part ");
    metrics_set(&self->metrics, METRIC_IN_CONFLICT, 1);
    for (int hour = 0; hour < 2; hour++) {
        run(self);
        expect_files(self, "");
        self->test.now_us += HOUR_US;
    }
    metrics_set(&self->metrics, METRIC_IN_CONFLICT, 0);
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_PASSED);
}

TEST(old_backups_are_deleted_when_a_new_one_is_complete)
{
    rig_t *self = *state;
    run(self);
    expect_files(self, "abc-20270115T080000Z.db ");
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_LAST), START_S);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_PASSED);
    size_t len = 0;
    assert_non_null(fault_io_data(self->disk, "d/abc-20270115T080000Z.db", &len));
    assert_int_equal(len, metrics_get(&self->metrics, METRIC_BACKUP_BYTES));
    assert_int_equal(len % 4096, 32);
    for (int i = 0; i < 3; i++) {
        self->test.now_us += HOUR_US;
        run(self);
    }
    expect_files(self, "abc-20270115T100000Z.db abc-20270115T110000Z.db ");
}

/* Otherwise a new cluster would have only an empty backup on its first day. */
TEST(the_first_backup_comes_soon_after_the_first_key)
{
    rig_t *self = *state;
    kv_t *kv = kv_memory_new();
    put_keys(kv, 0);
    set_history(kv, 1);
    core_test_end(&self->test);
    shared_unref(&self->store);
    self->store = shared_new(kv, close_store);
    start(self);
    run(self);
    expect_files(self, "");
    put_keys(kv, 1);
    assert_int_equal(await_backup_us(self), HOUR_US / 12);
    expect_files(self, "abc-20270115T080500Z.db ");
    assert_int_equal(await_backup_us(self), HOUR_US);
}

static void add_file(rig_t *self, const char *path)
{
    io_file_t *file = NULL;
    assert_int_equal(io_open(fault_io(self->disk), path, IO_WRITE | IO_CREATE, &file), 0);
    assert_int_equal(io_close(fault_io(self->disk), &file), 0);
}

static size_t size_of(rig_t *self, const char *path)
{
    size_t len = 0;
    (void)fault_io_data(self->disk, path, &len);
    return len;
}

TEST(backups_from_the_future_are_renamed_in_their_order)
{
    rig_t *self = *state;
    self->clock_error_s = YEAR_S;
    run(self);
    expect_files(self, "abc-20280115T080000Z.db ");
    add_file(self, "d/abc-20270115T080459Z.db"); /* it has the name that the other one needs */
    add_file(self, "d/abd-20400101T000000Z.db");
    self->keep = 0;
    self->clock_error_s = 0;
    core_test_end(&self->test);
    start(self);
    assert_int_equal(await_backup_us(self), HOUR_US / 12);
    expect_files(self, "abc-20270115T080458Z.db abc-20270115T080459Z.db abc-20270115T080500Z.db "
                       "abd-20400101T000000Z.db ");
    assert_int_equal(size_of(self, "d/abc-20270115T080458Z.db"), 0);
    assert_true(size_of(self, "d/abc-20270115T080459Z.db") > 0);
}

static const io_ops_t *plain_ops;

static int rename_only_new_files(io_t *io, const char *from, const char *to)
{
    return strstr(from, ".part") ? plain_ops->rename(io, from, to) : -EPERM;
}

TEST(backups_from_the_future_that_cannot_be_renamed_are_deleted_first)
{
    rig_t *self = *state;
    io_t *io = fault_io(self->disk);
    io_ops_t ops = *io->ops;
    plain_ops = io->ops;
    ops.rename = rename_only_new_files;
    io->ops = &ops;
    add_file(self, "d/abc-20400101T000000Z.db");
    add_file(self, "d/abc-20400102T000000Z.db");
    add_file(self, "d/.abc-20400101T000000Z.history-1");
    add_file(self, "d/.abc-20400102T000000Z.history-1");
    run(self);
    expect_files(self, "abc-20270115T080000Z.db abc-20400102T000000Z.db ");
    await_backup_us(self);
    expect_files(self, "abc-20270115T080000Z.db abc-20270115T090000Z.db ");
    io->ops = plain_ops;
}

TEST(a_clock_that_was_behind_is_followed_by_a_backup_with_the_right_date)
{
    rig_t *self = *state;
    self->clock_error_s = -YEAR_S;
    run(self);
    self->clock_error_s = 0;
    assert_int_equal(await_backup_us(self), 10 * SECOND_US);
    expect_files(self, "abc-20260115T080000Z.db abc-20270115T080010Z.db ");
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_LAST), START_S + 10);
    assert_int_equal(await_backup_us(self), HOUR_US);
}

TEST(a_clock_that_was_ahead_leaves_no_date_in_the_future)
{
    rig_t *self = *state;
    self->clock_error_s = YEAR_S;
    run(self);
    self->clock_error_s = 0;
    self->test.now_us += 10 * SECOND_US;
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_LAST), START_S);
    assert_int_equal(await_backup_us(self), HOUR_US / 12);
    expect_files(self, "abc-20270115T080509Z.db abc-20270115T080510Z.db ");
}

TEST(a_clock_that_is_set_soon_after_booting_renames_nothing)
{
    rig_t *self = *state;
    run(self);
    core_test_end(&self->test);
    self->clock_error_s = -(int64_t)START_S;
    start(self);
    self->test.now_us += 60 * SECOND_US;
    run(self);
    self->clock_error_s = 0;
    await_backup_us(self);
    expect_files(self, "abc-20270115T080000Z.db abc-20270115T080500Z.db ");
}

TEST(a_clock_that_keeps_jumping_does_not_postpone_backups)
{
    rig_t *self = *state;
    run(self);
    metrics_set(&self->metrics, METRIC_BACKUP_RESULT, 0);
    for (int minute = 0; minute < 6; minute++) {
        self->clock_error_s -= HOUR_S;
        self->test.now_us += 60 * SECOND_US;
        run(self);
    }
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_PASSED);
}

TEST(a_restart_continues_the_schedule)
{
    rig_t *self = *state;
    run(self);
    core_test_end(&self->test);
    self->test.now_us += HOUR_US / 3;
    metrics_set(&self->metrics, METRIC_BACKUP_LAST, 0);
    start(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_LAST), START_S);
    assert_int_equal(await_backup_us(self), HOUR_US - HOUR_US / 3);
}

TEST(a_failure_at_any_point_leaves_no_file)
{
    rig_t *self = *state;
    run(self);
    uint64_t changes = fault_io_changes(self->disk);
    self->test.now_us += HOUR_US;
    run(self);
    changes = fault_io_changes(self->disk) - changes;
    for (uint64_t k = 0; k + 1 < changes; k++) { /* the last one removes an old backup */
        self->test.now_us += HOUR_US;
        fault_io_fail(self->disk, k, ENOSPC);
        run(self);
        fault_io_fail(self->disk, 0, 0);
        bool is_failed = metrics_get(&self->metrics, METRIC_BACKUP_RESULT) == METRIC_FAILED;
        uint64_t again_us = await_backup_us(self);
        assert_true(is_failed ? again_us < HOUR_US : again_us == HOUR_US);
    }
    self->test.now_us += HOUR_US;
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_PASSED);
    char **names = NULL;
    size_t count = 0;
    assert_int_equal(io_list(fault_io(self->disk), "d", &names, &count), 0);
    assert_int_equal(count, 4); /* two backups and their labels */
    io_names_free(&names, count);
}

TEST(a_disk_that_is_nearly_full_is_left_alone)
{
    rig_t *self = *state;
    self->left = 100000;
    uint64_t changes = fault_io_changes(self->disk);
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_FAILED);
    assert_int_equal(fault_io_changes(self->disk), changes + 2); /* created and removed */
    expect_files(self, "");
}

TEST(a_backup_is_abandoned_when_the_disk_fills_up_meanwhile)
{
    rig_t *self = *state;
    self->checks_until_full = 2;
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_FAILED);
    expect_files(self, "");
}

TEST(a_diverged_store_is_not_backed_up)
{
    rig_t *self = *state;
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, shared_object(self->store), &error), 0);
    mvcc_entry_begin(mvcc, KEYS + 1, 1, 0);
    assert_int_equal(repairs_mark_diverged(mvcc), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_FAILED);
    expect_files(self, "");
}

TEST(a_copy_of_etcd_is_backed_up_only_after_the_switch)
{
    rig_t *self = *state;
    step_store_in(shared_object(self->store), KEYS + 1, MOVE_SWITCHING, NULL);
    run(self);
    expect_files(self, "");
    assert_int_not_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_FAILED);
    step_store_in(shared_object(self->store), KEYS + 2, MOVE_SWITCHED, NULL);
    self->test.now_us += HOUR_US;
    run(self);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_PASSED);
}

TEST(only_the_names_of_this_members_backups_are_recognized)
{
    uint64_t at_s = 0;
    assert_true(backup_name_parse("abc-20270115T080000Z.db", MEMBER, &at_s));
    assert_int_equal(at_s, START_S);
    static const char *const others[] = {"abd-20270115T080000Z.db",  "abc-20270115T080000Z.db.part",
                                         "abc-2027011T080000Z.db",   "abc.part",
                                         "0abc-20270115T080000Z.db", ""};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_false(backup_name_parse(others[i], MEMBER, &at_s));
    }
}

TEST(labels_round_trip_and_never_pass_for_backups)
{
    prng_t prng = {.state = 1};
    for (int i = 0; i < 1000; i++) {
        uint64_t member = prng_next(&prng) >> i % 64;
        uint64_t history = prng_next(&prng) >> i % 61;
        uint64_t at_s = prng_next(&prng) >> 30;
        uint64_t parsed_s = 0;
        uint64_t parsed_history = 0;
        char name[BACKUP_LABEL_BYTES];
        backup_label(name, member, at_s, history);
        assert_true(backup_label_parse(name, member, &parsed_s, &parsed_history));
        assert_true(parsed_s == at_s && parsed_history == history);
        assert_false(backup_label_parse(name, member + 1, &parsed_s, &parsed_history));
        assert_false(backup_name_parse(name, member, &parsed_s));
    }
}

TEST(a_member_without_a_leader_reports_a_failure_and_writes_nothing)
{
    rig_t *self = *state;
    run(self);
    self->has_no_leader = true;
    assert_int_equal(await_backup_us(self), HOUR_US + HOUR_US / 12);
    assert_int_equal(metrics_get(&self->metrics, METRIC_BACKUP_RESULT), METRIC_FAILED);
    expect_files(self, "abc-20270115T080000Z.db ");
}

TEST(a_backup_waits_for_an_election_and_for_the_read_index)
{
    rig_t *self = *state;
    self->has_no_leader = true;
    run(self);
    self->has_no_leader = false;
    self->read_index = KEYS + 1;
    self->test.now_us += 60 * SECOND_US;
    run(self);
    expect_files(self, "");
    put_keys(shared_object(self->store), 1);
    assert_true(await_backup_us(self) < SECOND_US);
    expect_files(self, "abc-20270115T080000Z.db ");
}

TEST(the_read_index_of_an_earlier_attempt_is_ignored)
{
    rig_t *self = *state;
    core_test_flush(&self->test);
    core_test_flush(&self->test);
    msg_t *read = core_test_expect(&self->test, ACTOR_REPLICATOR, MSG_READ);
    await_backup_us(self);
    self->test.now_us += HOUR_US;
    run(self);
    answer(self, &read);
    self->read_index = KEYS + 1;
    await_backup_us(self);
    expect_files(self, "");
}

TEST(the_newest_backup_of_each_history_is_kept)
{
    rig_t *self = *state;
    add_file(self, "d/abc-20260101T000000Z.db"); /* released versions write no labels */
    add_file(self, "d/abc-20260102T000000Z.db");
    for (uint64_t hour = 0; hour < 9; hour++) {
        set_history(shared_object(self->store), 1 + hour / 3);
        await_backup_us(self);
        core_test_end(&self->test);
        start(self);
    }
    expect_files(self, "abc-20260102T000000Z.db abc-20270115T100000Z.db abc-20270115T130000Z.db "
                       "abc-20270115T150000Z.db abc-20270115T160000Z.db ");
}

TEST(another_historys_backup_of_the_same_second_is_renamed_with_its_label)
{
    rig_t *self = *state;
    add_file(self, "d/abc-20260101T000000Z.db");
    add_file(self, "d/abc-20270115T080000Z.db");
    add_file(self, "d/.abc-20270115T080000Z.history-2");
    for (int hour = 0; hour < 3; hour++) {
        await_backup_us(self);
    }
    expect_files(self, "abc-20260101T000000Z.db abc-20270115T075959Z.db abc-20270115T090000Z.db "
                       "abc-20270115T100000Z.db ");
}

TEST(a_cluster_without_a_history_id_is_backed_up_and_pruned)
{
    rig_t *self = *state;
    set_history(shared_object(self->store), 0);
    assert_int_equal(await_backup_us(self), 5 * SECOND_US);
    await_backup_us(self);
    await_backup_us(self);
    expect_files(self, "abc-20270115T090000Z.db abc-20270115T100000Z.db ");
}
