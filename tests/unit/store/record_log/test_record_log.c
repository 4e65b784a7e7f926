/* The record log's public interface: writing, views, cursors, deletions, and recovery to a given end. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/record_log/record_log.h"
#include "tests/support/fault_io.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

#define DIR "/data/db"

enum { FILE_BYTES = 4096 };

typedef struct {
    fault_io_t *disk;
    record_log_t *log;
    record_log_end_t end;
} rig_t;

static int reopen(rig_t *self, char **error)
{
    record_log_close(&self->log);
    record_log_cfg_t cfg = {.io = fault_io(self->disk), .path = DIR, .file_bytes = FILE_BYTES};
    return record_log_open(&self->log, &cfg, &self->end, error);
}

static void set_up(rig_t *self)
{
    char *error = NULL;
    *self = (rig_t){.disk = fault_io_new(1)};
    assert_int_equal(io_make_dir(fault_io(self->disk), DIR), 0);
    assert_int_equal(reopen(self, &error), 0);
}

static void tear_down(rig_t *self)
{
    record_log_close(&self->log);
    fault_io_destroy(&self->disk);
}

static void write_frame(rig_t *self)
{
    char *error = NULL;
    uint64_t before = self->end.frame;
    int rc = record_log_write(self->log, &self->end, &error);
    if (rc != 0) {
        fail_msg("%s", error);
    }
    assert_int_equal(self->end.frame, before + 1);
}

/* Row (main, sub) has a value of its own. */
static slice_t sample(record_position_t at, uint8_t storage[256])
{
    size_t len = (at.main * 37 + at.sub) % 256;
    for (size_t i = 0; i < len; i++) {
        storage[i] = (uint8_t)(at.main + at.sub + i);
    }
    return slice(storage, len);
}

static void add(rig_t *self, uint64_t main, uint32_t sub)
{
    uint8_t storage[256];
    record_position_t at = {main, sub};
    record_log_add(self->log, at, sample(at, storage));
}

static int get(const record_log_view_t *view, uint64_t main, uint32_t sub)
{
    uint8_t storage[256];
    record_position_t at = {main, sub};
    slice_t value;
    int rc = record_log_get(view, at, &value);
    if (rc == 0) {
        assert_true(slice_equal(value, sample(at, storage)));
    }
    return rc;
}

/* Checks the `main` of all rows, iterating forwards and backwards. */
static void check_rows(rig_t *self, const record_log_view_t *view, const record_log_end_t *end,
                       const uint64_t *mains, size_t count)
{
    (void)self;
    record_log_cursor_t *cursor = record_log_cursor_new(view, end);
    size_t i = 0;
    for (record_log_cursor_seek(cursor, (record_position_t){0, 0}); record_log_cursor_valid(cursor);
         record_log_cursor_next(cursor)) {
        assert_true(i < count);
        assert_int_equal(record_log_cursor_position(cursor).main, mains[i++]);
    }
    assert_int_equal(record_log_cursor_error(cursor), 0);
    assert_int_equal(i, count);
    for (record_log_cursor_last(cursor); record_log_cursor_valid(cursor);
         record_log_cursor_prev(cursor)) {
        assert_true(i > 0);
        assert_int_equal(record_log_cursor_position(cursor).main, mains[--i]);
    }
    assert_int_equal(record_log_cursor_error(cursor), 0);
    assert_int_equal(i, 0);
    record_log_cursor_destroy(&cursor);
}

TEST(rows_come_back_after_a_start)
{
    rig_t rig;
    set_up(&rig);
    enum { ROWS = 500 };
    uint64_t mains[ROWS];
    for (uint64_t i = 0; i < ROWS; i++) {
        mains[i] = 1 + i + i / 50; /* with gaps */
        add(&rig, mains[i], 0);
        if (i % 3 == 0) {
            write_frame(&rig);
        }
    }
    write_frame(&rig);
    for (int start = 0; start < 2; start++) {
        record_log_view_t *view = record_log_view_new(rig.log);
        check_rows(&rig, view, &rig.end, mains, ROWS);
        for (uint64_t main = 0, i = 0; main <= mains[ROWS - 1] + 1; main++) {
            bool is_there = i < ROWS && mains[i] == main;
            i += is_there;
            assert_int_equal(get(view, main, 0), is_there ? 0 : KV_ABSENT);
            assert_int_equal(get(view, main, 1), KV_ABSENT);
        }
        record_log_view_destroy(&view);
        char *error = NULL;
        assert_int_equal(record_log_sync(rig.log, &error), 0);
        assert_int_equal(reopen(&rig, &error), 0);
    }
    tear_down(&rig);
}

TEST(a_view_still_shows_rows_deleted_later)
{
    rig_t rig;
    set_up(&rig);
    for (uint64_t main = 1; main <= 5; main++) {
        add(&rig, main, 0);
    }
    write_frame(&rig);
    record_log_end_t first = rig.end;
    record_log_view_t *before = record_log_view_new(rig.log);
    add(&rig, 6, 0);
    record_log_delete(rig.log, (record_position_t){2, 0});
    record_log_delete(rig.log, (record_position_t){6, 0});
    record_log_delete(rig.log, (record_position_t){9, 9});
    write_frame(&rig);
    record_log_view_t *now = record_log_view_new(rig.log);
    check_rows(&rig, before, &first, (uint64_t[]){1, 2, 3, 4, 5}, 5);
    check_rows(&rig, now, &first, (uint64_t[]){1, 2, 3, 4, 5}, 5);
    check_rows(&rig, now, &rig.end, (uint64_t[]){1, 3, 4, 5}, 4);
    record_log_view_destroy(&before);
    record_log_view_destroy(&now);
    char *error = NULL;
    assert_int_equal(record_log_sync(rig.log, &error), 0);
    assert_int_equal(reopen(&rig, &error), 0);
    now = record_log_view_new(rig.log);
    check_rows(&rig, now, &rig.end, (uint64_t[]){1, 3, 4, 5}, 4);
    record_log_view_destroy(&now);
    tear_down(&rig);
}

TEST(frames_after_the_end_are_discarded)
{
    rig_t rig;
    set_up(&rig);
    uint64_t mains[400];
    record_log_end_t ends[401] = {{0}};
    for (size_t i = 0; i < 400; i++) {
        mains[i] = i + 1;
        add(&rig, i + 1, 0);
        write_frame(&rig);
        ends[i + 1] = rig.end;
    }
    char *error = NULL;
    for (size_t left = 400; left > 0; left -= left > 30 ? 30 : left) {
        rig.end = ends[left];
        assert_int_equal(reopen(&rig, &error), 0);
        record_log_view_t *view = record_log_view_new(rig.log);
        check_rows(&rig, view, &rig.end, mains, left);
        record_log_view_destroy(&view);
    }
    rig.end = ends[11];
    assert_int_equal(reopen(&rig, &error), KV_ECORRUPT);
    assert_non_null(strstr(error, DIR "/records-"));
    free(error);
    tear_down(&rig);
}

static uint64_t bytes_on_disk(const rig_t *self)
{
    char **names;
    size_t count;
    uint64_t bytes = 0;
    assert_int_equal(io_list(fault_io(self->disk), DIR, &names, &count), 0);
    for (size_t i = 0; i < count; i++) {
        char *path = xasprintf(DIR "/%s", names[i]);
        size_t len;
        assert_non_null(fault_io_data(self->disk, path, &len));
        bytes += strcmp(names[i], "records.list") == 0 ? 0 : len;
        free(path);
    }
    io_names_free(&names, count);
    return bytes;
}

static void reclaim(rig_t *self)
{
    char *error = NULL;
    atomic_bool stop = false;
    assert_int_equal(record_log_sync(self->log, &error), 0);
    assert_int_equal(record_log_reclaim(self->log, self->end.frame, &stop, &error), 0);
    assert_int_equal(record_log_bytes(self->log), bytes_on_disk(self));
}

TEST(space_is_reclaimed_after_deletions_are_flushed)
{
    rig_t rig;
    set_up(&rig);
    for (uint64_t main = 1; main <= 1000; main++) {
        add(&rig, main, 0);
        write_frame(&rig);
    }
    reclaim(&rig);
    assert_false(record_log_wants_reclaiming(rig.log));
    uint64_t full = record_log_bytes(rig.log);
    record_log_view_t *view = record_log_view_new(rig.log);
    record_log_end_t end = rig.end;
    for (uint64_t main = 1; main < 1000; main++) {
        if (main % 100) {
            record_log_delete(rig.log, (record_position_t){main, 0});
        }
    }
    write_frame(&rig);
    assert_true(record_log_wants_reclaiming(rig.log));
    char *error = NULL;
    atomic_bool stop = false;
    assert_int_equal(record_log_reclaim(rig.log, end.frame, &stop, &error), 0);
    assert_true(record_log_bytes(rig.log) > full); /* the deletions have not been flushed */
    reclaim(&rig);
    assert_false(record_log_wants_reclaiming(rig.log));
    assert_true(record_log_bytes(rig.log) < full / 10);
    for (uint64_t main = 1; main <= 1000; main++) {
        assert_int_equal(get(view, main, 0), 0);
    }
    record_log_view_destroy(&view);
    const uint64_t left[] = {100, 200, 300, 400, 500, 600, 700, 800, 900, 1000};
    for (int start = 0; start < 2; start++) {
        view = record_log_view_new(rig.log);
        check_rows(&rig, view, &rig.end, left, 10);
        assert_int_equal(get(view, 99, 0), KV_ABSENT);
        record_log_view_destroy(&view);
        assert_int_equal(reopen(&rig, &error), 0);
    }
    tear_down(&rig);
}

/* Files that hold only deletions are reclaimed too. */
TEST(files_with_only_deletions_are_reclaimed)
{
    rig_t rig;
    set_up(&rig);
    for (uint64_t main = 1; main <= 2000; main++) {
        add(&rig, main, 0);
        if (main > 1) {
            record_log_delete(rig.log, (record_position_t){main - 1, 0});
        }
        write_frame(&rig);
        if (main % 100 == 0) {
            reclaim(&rig);
        }
    }
    assert_true(record_log_bytes(rig.log) <= 3 * FILE_BYTES);
    tear_down(&rig);
}

TEST(one_revision_may_have_many_rows_in_a_frame_larger_than_a_file)
{
    rig_t rig;
    set_up(&rig);
    enum { ROWS = 3000 };
    char *error = NULL;
    add(&rig, 1, 0);
    write_frame(&rig);
    for (uint32_t sub = 0; sub < ROWS; sub++) {
        add(&rig, 2, sub);
    }
    write_frame(&rig);
    add(&rig, 3, 0);
    write_frame(&rig);
    for (int start = 0; start < 2; start++) {
        record_log_view_t *view = record_log_view_new(rig.log);
        for (uint32_t sub = 0; sub < ROWS; sub++) {
            assert_int_equal(get(view, 2, sub), 0);
        }
        assert_int_equal(get(view, 2, ROWS), KV_ABSENT);
        assert_int_equal(get(view, 3, 0), 0);
        record_log_view_destroy(&view);
        assert_int_equal(record_log_sync(rig.log, &error), 0);
        assert_int_equal(reopen(&rig, &error), 0);
    }
    tear_down(&rig);
}

TEST(a_row_out_of_order_is_refused)
{
    rig_t rig;
    set_up(&rig);
    add(&rig, 5, 1);
    write_frame(&rig);
    add(&rig, 5, 1);
    add(&rig, 6, 0);
    record_log_end_t end;
    char *error = NULL;
    assert_int_equal(record_log_write(rig.log, &end, &error), -EINVAL);
    assert_non_null(strstr(error, "out of order"));
    assert_int_equal(end.frame, 1);
    free(error);
    record_log_view_t *view = record_log_view_new(rig.log);
    check_rows(&rig, view, &end, (uint64_t[]){5}, 1);
    record_log_view_destroy(&view);
    tear_down(&rig);
}

/* ---- a crash at each step ---- */

enum { STEP_ROWS = 150 };

/* Most rows are deleted before a flush. After it, more are deleted and new ones are added. */
static void prepare_steps(rig_t *self, record_log_end_t *flushed)
{
    char *error = NULL;
    set_up(self);
    assert_int_equal(io_sync_dir(fault_io(self->disk), "/data"), 0);
    for (uint64_t main = 1; main <= STEP_ROWS; main++) {
        add(self, main, 0);
        if (main > 40 && main % 10) {
            record_log_delete(self->log, (record_position_t){main - 40, 0});
        }
        write_frame(self);
    }
    assert_int_equal(record_log_sync(self->log, &error), 0);
    *flushed = self->end;
    for (uint64_t main = STEP_ROWS; main <= STEP_ROWS + 60; main++) {
        add(self, main + 1, 0);
        record_log_delete(self->log, (record_position_t){main - 20, 0});
        write_frame(self);
    }
}

static void check_steps(rig_t *self)
{
    uint64_t left[STEP_ROWS];
    size_t count = 0;
    for (uint64_t main = 1; main <= STEP_ROWS; main++) {
        left[count] = main;
        count += main + 40 > STEP_ROWS || main % 10 == 0;
    }
    record_log_view_t *view = record_log_view_new(self->log);
    check_rows(self, view, &self->end, left, count);
    record_log_view_destroy(&view);
}

/* Fails reclaiming from its k-th modifying call on, and then does the same to the following start. */
TEST(a_crash_at_any_step_loses_nothing)
{
    size_t failed_starts = 0;
    for (crash_t how = CRASH_PROCESS; how <= CRASH_TORN_SECTORS; how++) {
        int rc = -1;
        for (uint64_t k = 0; rc != 0; k++) {
            rig_t rig;
            record_log_end_t flushed;
            char *error = NULL;
            atomic_bool stop = false;
            prepare_steps(&rig, &flushed);
            fault_io_fail(rig.disk, k, EIO);
            rc = record_log_reclaim(rig.log, flushed.frame, &stop, &error);
            assert_int_equal(rc != 0, error != NULL);
            free(error);
            record_log_close(&rig.log);
            fault_io_crash(rig.disk, how);
            rig.end = flushed;
            for (uint64_t j = 0; !rig.log; j++) {
                fault_io_fail(rig.disk, j, EIO);
                error = NULL;
                int opened = reopen(&rig, &error);
                assert_int_equal(opened, rig.log ? 0 : -EIO);
                failed_starts += opened != 0;
                free(error);
                if (opened != 0) {
                    fault_io_crash(rig.disk, how);
                }
            }
            fault_io_fail(rig.disk, 0, 0);
            check_steps(&rig);
            tear_down(&rig);
        }
    }
    assert_true(failed_starts > 100);
}

/* Reclaiming runs beside the writer. Here a failing call stops the writer at each step of starting a new file. */
TEST(reclaiming_does_not_rely_on_an_unsynced_trailer)
{
    static const uint8_t value[FILE_BYTES];
    int rc = -1;
    for (uint64_t k = 0; rc != 0; k++) {
        rig_t rig;
        char *error = NULL;
        atomic_bool stop = false;
        set_up(&rig);
        assert_int_equal(io_sync_dir(fault_io(rig.disk), "/data"), 0);
        for (uint64_t main = 1; main <= 3; main++) { /* one file each */
            record_log_add(rig.log, (record_position_t){main, 0}, slice(value, FILE_BYTES / 2));
            write_frame(&rig);
        }
        for (uint64_t main = 1; main <= 2; main++) {
            record_log_delete(rig.log, (record_position_t){main, 0});
            write_frame(&rig);
            assert_int_equal(record_log_sync(rig.log, &error), 0);
        }
        record_log_end_t unflushed;
        record_log_add(rig.log, (record_position_t){4, 0}, slice(value, FILE_BYTES));
        fault_io_fail(rig.disk, k, ENOSPC);
        rc = record_log_write(rig.log, &unflushed, &error);
        free(error);
        fault_io_fail(rig.disk, 0, 0);
        assert_int_equal(record_log_reclaim(rig.log, rig.end.frame - 1, &stop, &error), 0);
        assert_int_equal(record_log_reclaim(rig.log, rig.end.frame, &stop, &error), 0);
        record_log_close(&rig.log);
        fault_io_crash(rig.disk, CRASH_LOSE);
        if (reopen(&rig, &error) != 0) {
            fail_msg("%s", error);
        }
        record_log_view_t *view = record_log_view_new(rig.log);
        check_rows(&rig, view, &rig.end, (const uint64_t[]){3}, 1);
        record_log_view_destroy(&view);
        tear_down(&rig);
    }
}

/* Unsynced files keep their descriptors, but release them if the next file cannot get one. */
TEST(descriptors_are_not_used_up)
{
    char *dir = tmpdir_new_in_memory();
    record_log_cfg_t cfg = {.io = io_posix(), .path = dir, .file_bytes = FILE_BYTES};
    record_log_end_t end = {0};
    char *error = NULL;
    record_log_t *log;
    assert_int_equal(record_log_open(&log, &cfg, &end, &error), 0);
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    int next = dup(0);
    assert_true(next >= 0);
    close(next);
    struct rlimit few = {.rlim_cur = (rlim_t)next + 4, .rlim_max = before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
    uint8_t value[1000] = {0};
    int rc = 0;
    for (uint64_t main = 1; main <= 300 && rc == 0; main++) {
        record_log_add(log, (record_position_t){main, 0}, slice(value, sizeof value));
        rc = record_log_write(log, &end, &error);
    }
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(rc, 0);
    record_log_close(&log);
    tmpdir_destroy(&dir);
}
