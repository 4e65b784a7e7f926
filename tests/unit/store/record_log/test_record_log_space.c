/* Reclaiming the record log on a disk that is nearly full: it spares the reserve, and still frees space. */
#include <stdlib.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "store/record_log/record_log.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { FILE_BYTES = 65536, RESERVE = 2 * FILE_BYTES, ROWS = 1280, VALUE_BYTES = 1000 };
enum { ONE_COPY = FILE_BYTES * 6 / 10 }; /* half of a file, with its index and the list of files */

/* A simulated disk of a given capacity over a real directory. */
static struct {
    char *path;
    io_t io;
    io_ops_t ops;
    record_log_t *log;
    record_log_end_t end;
    uint64_t capacity, least_free;
    unsigned writes_until_full; /* then another program takes all the space; 0 = never */
} rig;

static uint64_t used_bytes(void)
{
    char **names = NULL;
    size_t count = 0;
    uint64_t bytes = 0;
    assert_int_equal(io_list(io_posix(), rig.path, &names, &count), 0);
    for (size_t i = 0; i < count; i++) {
        char *path = xasprintf("%s/%s", rig.path, names[i]);
        struct stat status;
        assert_int_equal(stat(path, &status), 0);
        bytes += (uint64_t)status.st_size;
        free(path);
    }
    io_names_free(&names, count);
    return bytes;
}

static disk_space_t measure(const char *path)
{
    (void)path;
    uint64_t used = used_bytes();
    return (disk_space_t){.free_bytes = rig.capacity > used ? rig.capacity - used : 0,
                          .reserve_bytes = RESERVE};
}

static ssize_t watched_write(io_t *io, io_file_t *file, const void *data, size_t len, uint64_t at)
{
    ssize_t written = io_posix()->ops->write(io, file, data, len, at);
    if (rig.capacity > 0) {
        uint64_t free_bytes = measure(rig.path).free_bytes;
        rig.least_free = free_bytes < rig.least_free ? free_bytes : rig.least_free;
    }
    if (rig.writes_until_full > 0 && --rig.writes_until_full == 0) {
        rig.capacity = used_bytes();
    }
    return written;
}

static void set_free(uint64_t bytes)
{
    rig.capacity = used_bytes() + bytes;
    rig.least_free = bytes;
}

static void write_frame(void)
{
    char *error = NULL;
    assert_int_equal(record_log_write(rig.log, &rig.end, &error), 0);
}

/* Deletes the rows up to `last` that are not a multiple of `spared`, and treats the deletions as flushed. */
static void delete_rows(uint64_t last, uint64_t spared)
{
    char *error = NULL;
    for (uint64_t main = 1; main <= last; main++) {
        if (main % spared != 0) {
            record_log_delete(rig.log, (record_position_t){main, 0});
        }
    }
    write_frame();
    assert_int_equal(record_log_sync(rig.log, &error), 0);
}

static int reclaim(void)
{
    char *error = NULL;
    atomic_bool stop = false;
    return record_log_reclaim(rig.log, rig.end.frame, &stop, &error);
}

/* About twenty files, two thirds of each deleted. */
static int set_up(void **state)
{
    static const uint8_t value[VALUE_BYTES];
    char *error = NULL;
    (void)state;
    memset(&rig, 0, sizeof rig);
    rig.path = tmpdir_new_in_memory();
    rig.ops = *io_posix()->ops;
    rig.ops.write = watched_write;
    rig.io.ops = &rig.ops;
    record_log_cfg_t cfg = {
        .io = &rig.io, .path = rig.path, .file_bytes = FILE_BYTES, .disk_space = measure};
    assert_int_equal(record_log_open(&rig.log, &cfg, &rig.end, &error), 0);
    for (uint64_t main = 1; main <= ROWS; main++) {
        record_log_add(rig.log, (record_position_t){main, 0}, slice(value, sizeof value));
        write_frame();
    }
    delete_rows(ROWS, 3);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    record_log_close(&rig.log);
    tmpdir_destroy(&rig.path);
    return 0;
}

FIXTURE(set_up, tear_down)

static void expect_all_reclaimed(void)
{
    char *error = NULL;
    assert_int_equal(reclaim(), 0);
    assert_false(record_log_wants_reclaiming(rig.log));
    assert_true(used_bytes() < ROWS * VALUE_BYTES / 2);
    record_log_close(&rig.log);
    record_log_cfg_t cfg = {.io = io_posix(), .path = rig.path};
    assert_int_equal(record_log_open(&rig.log, &cfg, &rig.end, &error), 0);
    record_log_view_t *view = record_log_view_new(rig.log);
    for (uint64_t main = 3; main <= ROWS; main += 3) {
        slice_t value;
        assert_int_equal(record_log_get(view, (record_position_t){main, 0}, &value), 0);
    }
    record_log_view_destroy(&view);
}

TEST(with_a_little_spare_space_the_reserve_is_not_touched)
{
    set_free(RESERVE + FILE_BYTES);
    expect_all_reclaimed();
    assert_true(rig.least_free >= RESERVE);
}

TEST(on_a_full_disk_one_file_at_a_time_borrows_from_the_reserve)
{
    set_free(RESERVE * 3 / 4);
    expect_all_reclaimed();
    assert_true(rig.least_free >= RESERVE * 3 / 4 - ONE_COPY);
}

TEST(the_last_quarter_of_the_reserve_is_never_used_and_reclaiming_resumes_without_a_flush)
{
    set_free(RESERVE / 4);
    assert_int_equal(reclaim(), KV_LATER);
    assert_int_equal(rig.least_free, RESERVE / 4);
    set_free(RESERVE);
    expect_all_reclaimed();
}

TEST(files_without_live_rows_are_removed_even_without_space_for_a_copy)
{
    delete_rows(ROWS / 4, ROWS);
    set_free(RESERVE / 8);
    assert_int_equal(reclaim(), 0);
    assert_false(record_log_wants_reclaiming(rig.log));
}

TEST(nothing_more_is_borrowed_while_a_reader_holds_replaced_files)
{
    record_log_view_t *view = record_log_view_new(rig.log);
    uint64_t before = used_bytes();
    set_free(RESERVE);
    assert_int_equal(reclaim(), KV_LATER);
    assert_in_range(before - used_bytes(), 1, FILE_BYTES);
    record_log_view_destroy(&view);
    expect_all_reclaimed();
}

TEST(a_reader_also_holds_a_file_that_was_still_growing)
{
    enum { MORE_ROWS = 10 };
    static const uint8_t value[VALUE_BYTES];
    char *error = NULL;
    record_log_end_file(rig.log);
    assert_int_equal(record_log_sync(rig.log, &error), 0);
    set_free(0); /* only files without live rows can go */
    assert_int_equal(reclaim(), KV_LATER);
    set_free(RESERVE);
    uint64_t earlier_files = used_bytes();
    for (uint64_t i = 1; i <= MORE_ROWS; i++) {
        record_log_add(rig.log, (record_position_t){ROWS + i, 0}, slice(value, sizeof value));
    }
    write_frame();
    record_log_view_t *view = record_log_view_new(rig.log);
    for (uint64_t i = 2; i <= MORE_ROWS; i++) { /* the file with the fewest rows is copied first */
        record_log_delete(rig.log, (record_position_t){ROWS + i, 0});
    }
    write_frame();
    record_log_end_file(rig.log);
    assert_int_equal(record_log_sync(rig.log, &error), 0);
    uint64_t all_files = used_bytes();
    set_free(RESERVE / 2);
    assert_int_equal(reclaim(), KV_LATER);
    assert_in_range(used_bytes(), earlier_files, all_files - 1);
    record_log_view_destroy(&view);
    expect_all_reclaimed();
}

TEST(a_copy_is_abandoned_when_the_disk_fills_up_meanwhile)
{
    uint64_t before = used_bytes();
    set_free(100 * RESERVE);
    rig.writes_until_full = 1;
    assert_int_equal(reclaim(), KV_LATER);
    assert_int_equal(used_bytes(), before);
}
