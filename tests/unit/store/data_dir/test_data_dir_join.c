/* Tests the promise, the damage markers and setting data aside, with a crash after every change to the disk. */
#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/data_dir/data_dir_join.h"
#include "store/io/dir.h"
#include "tests/support/fault_io.h"
#include "tests/support/test.h"

#define SEGMENT "0000000000000001.wal"

static const crash_t crashes[] = {CRASH_PROCESS, CRASH_LOSE, CRASH_TORN_PREFIX, CRASH_TORN_SECTORS};
enum { CRASH_COUNT = sizeof crashes / sizeof *crashes };

static const data_dir_cfg_t one_disk = {.path = "/v/data"};
static const data_dir_cfg_t two_disks = {.path = "/v/data", .wal_path = "/v/wal"};

static data_dir_t *must_open(fault_io_t *disk, const data_dir_cfg_t *cfg)
{
    data_dir_t *dir = NULL;
    char *error = NULL;
    if (data_dir_open(&dir, fault_io(disk), cfg, &error) != 0) {
        fail_msg("%s", error);
    }
    return dir;
}

static void put(fault_io_t *disk, const char *dir, const char *name)
{
    char *error = NULL;
    assert_int_equal(dir_replace_file(fault_io(disk), dir, name, slice_str(name), &error), 0);
}

static bool has(fault_io_t *disk, const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    size_t len = 0;
    const uint8_t *data = fault_io_data(disk, path, &len);
    free(path);
    return data && slice_equal(slice(data, len), slice_str(name));
}

/* A disk with a member's data, a promise and a damage marker. */
static fault_io_t *used_disk(const data_dir_cfg_t *cfg, uint64_t seed)
{
    fault_io_t *disk = fault_io_new(seed);
    assert_int_equal(io_make_dir(fault_io(disk), "/v"), 0);
    data_dir_t *dir = must_open(disk, cfg);
    char *error = NULL;
    put(disk, data_dir_store(dir), "table");
    put(disk, data_dir_wal(dir), SEGMENT);
    put(disk, data_dir_wal(dir), "unrelated");
    assert_int_equal(data_dir_limit(dir, &error), 0);
    assert_int_equal(data_dir_save_note(dir, NOTE_PROMISE, slice_str("old"), &error), 0);
    assert_int_equal(data_dir_mark(dir, DAMAGE_SHORT_LOG, &error), 0);
    data_dir_close(&dir);
    return disk;
}

/* An empty `expected` stands for no promise. */
static bool has_promise(const data_dir_t *dir, const char *expected)
{
    bytes_t *promise = NULL;
    char *error = NULL;
    assert_int_equal(data_dir_read_note(dir, NOTE_PROMISE, &promise, &error), 0);
    bool is_equal = *expected ? slice_equal(bytes_slice(promise), slice_str(expected)) : !promise;
    bytes_unref(&promise);
    return is_equal;
}

static damage_t mark_of(const data_dir_t *dir)
{
    damage_t mark;
    char *error = NULL;
    assert_int_equal(data_dir_read_mark(dir, &mark, &error), 0);
    return mark;
}

/* Runs `change` with its k-th write to the disk failing, and then crashes. Returns true if it succeeded anyway. */
static bool crash_during(fault_io_t *disk, const data_dir_cfg_t *cfg, uint64_t k, crash_t how,
                         int (*change)(data_dir_t *dir, char **error))
{
    data_dir_t *dir = must_open(disk, cfg);
    char *error = NULL;
    fault_io_fail(disk, k, EIO);
    int rc = change(dir, &error);
    assert_true(rc == 0 || (rc == -EIO && strstr(error, "/v/")));
    free(error);
    data_dir_close(&dir);
    fault_io_crash(disk, how);
    return rc == 0;
}

static int save_newer(data_dir_t *dir, char **error)
{
    return data_dir_save_note(dir, NOTE_PROMISE, slice_str("newer"), error);
}

static int delete_promise(data_dir_t *dir, char **error)
{
    return data_dir_delete_note(dir, NOTE_PROMISE, error);
}

static void check_promise_change(int (*change)(data_dir_t *dir, char **error), const char *after)
{
    for (size_t c = 0; c < CRASH_COUNT; c++) {
        bool is_done = false;
        for (uint64_t k = 0; !is_done; k++) {
            fault_io_t *disk = used_disk(&one_disk, k);
            is_done = crash_during(disk, &one_disk, k, crashes[c], change);
            data_dir_t *dir = must_open(disk, &one_disk);
            assert_true(has_promise(dir, after) || (!is_done && has_promise(dir, "old")));
            data_dir_close(&dir);
            fault_io_destroy(&disk);
        }
    }
}

TEST(a_promise_is_saved_and_deleted_atomically_and_durably)
{
    check_promise_change(save_newer, "newer");
    check_promise_change(delete_promise, "");
}

TEST(markers_survive_a_power_failure_and_a_short_log_takes_precedence)
{
    static const damage_t steps[][2] = {
        {DAMAGE_FILES, DAMAGE_SHORT_LOG}, {DAMAGE_NONE, DAMAGE_NONE}, {DAMAGE_FILES, DAMAGE_FILES}};
    fault_io_t *disk = used_disk(&one_disk, 1);
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        data_dir_t *dir = must_open(disk, &one_disk);
        char *error = NULL;
        assert_int_equal(steps[i][0] ? data_dir_mark(dir, steps[i][0], &error)
                                     : data_dir_clear_marks(dir, &error),
                         0);
        data_dir_close(&dir);
        fault_io_crash(disk, CRASH_LOSE);
        dir = must_open(disk, &one_disk);
        assert_int_equal(mark_of(dir), steps[i][1]);
        data_dir_close(&dir);
    }
    fault_io_destroy(&disk);
}

/* Checks that all of the data is in one place, and returns true if that is the set-aside directory. */
static bool is_set_aside(fault_io_t *disk, const data_dir_t *dir, const data_dir_cfg_t *cfg)
{
    char *path = data_dir_find_set_aside(dir);
    bool is_moved = path != NULL;
    free(path);
    const char *old_wal = cfg->wal_path ? "/v/wal/set-aside" : "/v/data/set-aside/member/wal";
    assert_int_equal(has(disk, old_wal, SEGMENT), is_moved);
    assert_int_equal(has(disk, "/v/data/set-aside/member/store/1", "table"), is_moved);
    assert_int_equal(has(disk, data_dir_wal(dir), SEGMENT), !is_moved);
    assert_int_equal(has(disk, data_dir_store(dir), "table"), !is_moved);
    assert_int_equal(data_dir_is_limited(dir), !is_moved);
    assert_true(has_promise(dir, is_moved ? "" : "old"));
    assert_int_equal(mark_of(dir), is_moved ? DAMAGE_NONE : DAMAGE_SHORT_LOG);
    assert_true(has(disk, data_dir_wal(dir), "unrelated"));
    return is_moved;
}

/* Crashes at step k of setting data aside, and at every step of the start that follows. */
static bool check_crash_at(const data_dir_cfg_t *cfg, uint64_t k, crash_t how)
{
    bool is_done = false;
    bool has_started = false;
    for (uint64_t j = 0; !has_started; j++) {
        fault_io_t *disk = used_disk(cfg, k * 100 + j);
        is_done = crash_during(disk, cfg, k, how, data_dir_set_aside);
        data_dir_t *dir = NULL;
        char *error = NULL;
        fault_io_fail(disk, j, EIO);
        has_started = data_dir_open(&dir, fault_io(disk), cfg, &error) == 0;
        free(error);
        data_dir_close(&dir);
        fault_io_crash(disk, CRASH_LOSE);
        dir = must_open(disk, cfg);
        assert_true(is_set_aside(disk, dir, cfg) || !is_done);
        data_dir_close(&dir);
        fault_io_destroy(&disk);
    }
    return is_done;
}

TEST(after_any_crash_either_all_data_or_none_is_set_aside)
{
    for (size_t c = 0; c < CRASH_COUNT; c++) {
        for (uint64_t k = 0; !check_crash_at(&one_disk, k, crashes[c]); k++) {
        }
        for (uint64_t k = 0; !check_crash_at(&two_disks, k, crashes[c]); k++) {
        }
    }
}

TEST(a_directory_that_cannot_be_loaded_is_set_aside_but_only_once)
{
    fault_io_t *disk = used_disk(&two_disks, 1);
    fault_io_cut(disk, "/v/data/member/store/CURRENT", 0);
    data_dir_t *dir = NULL;
    char *error = NULL;
    assert_int_equal(data_dir_lock(&dir, fault_io(disk), &two_disks, &error), 0);
    assert_int_equal(data_dir_load(dir, &error), DATA_DIR_CORRUPT);
    free(error);
    assert_int_equal(data_dir_set_aside(dir, &error), 0);
    assert_true(is_set_aside(disk, dir, &two_disks));
    assert_int_equal(data_dir_check_new(dir, &error), 0);

    uint64_t changes = fault_io_changes(disk);
    assert_int_equal(data_dir_set_aside(dir, &error), -EEXIST);
    assert_int_equal(fault_io_changes(disk), changes);
    free(error);
    data_dir_close(&dir);
    fault_io_destroy(&disk);
}
