/* Reading a record log that is larger than memory: scans use a buffer, and gets request only their row. */
#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/record_log/record_log.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { FILE_BYTES = 1 << 20, ROWS = 200, VALUE_BYTES = 20000, MEMORY_BYTES = 1 << 20 };
enum { HUGE_ROW = 150, HUGE_BYTES = 3 << 20, LARGE_ROW = 160, LARGE_BYTES = 400 << 10 };

static struct {
    char *path;
    io_t io;
    io_ops_t ops;
    record_log_t *log;
    record_log_end_t end;
    memory_budget_t memory;
    uint64_t read_bytes, requested_bytes;
    int read_error;
    bool garbles_reads;
} rig;

static ssize_t watched_read(io_t *io, io_file_t *file, void *data, size_t len, uint64_t at)
{
    ssize_t n = rig.read_error ? rig.read_error : io_posix()->ops->read(io, file, data, len, at);
    if (n > 0) {
        rig.read_bytes += (uint64_t)n;
        ((uint8_t *)data)[n / 2] ^= rig.garbles_reads;
    }
    return n;
}

static void watched_read_ahead(io_t *io, slice_t mapped)
{
    rig.requested_bytes += mapped.len;
    io_posix()->ops->read_ahead(io, mapped);
}

static size_t size_of(uint64_t row)
{
    return row == HUGE_ROW ? HUGE_BYTES : row == LARGE_ROW ? LARGE_BYTES : VALUE_BYTES + row;
}

static void check_value(uint64_t row, slice_t value)
{
    assert_int_equal(value.len, size_of(row));
    assert_int_equal(value.data[0], row);
    assert_memory_equal(value.data, value.data + 1, value.len - 1);
}

static void open_with_rows(uint64_t memory_bytes)
{
    char *error = NULL;
    memset(&rig, 0, sizeof rig);
    rig.path = tmpdir_new_in_memory();
    rig.ops = *io_posix()->ops;
    rig.ops.read = watched_read;
    rig.ops.read_ahead = watched_read_ahead;
    rig.io.ops = &rig.ops;
    record_log_cfg_t cfg = {.io = &rig.io,
                            .path = rig.path,
                            .file_bytes = FILE_BYTES,
                            .memory_bytes = memory_bytes,
                            .memory = &rig.memory};
    assert_int_equal(record_log_open(&rig.log, &cfg, &rig.end, &error), 0);
    uint8_t *value = xmalloc(HUGE_BYTES);
    for (uint64_t row = 1; row <= ROWS; row++) {
        memset(value, (int)row, size_of(row));
        record_log_add(rig.log, (record_position_t){row, 0}, slice(value, size_of(row)));
        assert_int_equal(record_log_write(rig.log, &rig.end, &error), 0);
    }
    free(value);
    rig.read_bytes = rig.requested_bytes = 0;
}

static void finish(record_log_view_t **view_p)
{
    record_log_view_destroy(view_p);
    record_log_close(&rig.log);
    tmpdir_destroy(&rig.path);
}

/* ---- scans ---- */

static void scan_all(const record_log_view_t *view)
{
    record_log_end_t end = record_log_view_end(view);
    record_log_cursor_t *cursor = record_log_cursor_new(view, &end);
    record_log_cursor_scan(cursor);
    record_log_cursor_seek(cursor, (record_position_t){0});
    for (uint64_t row = 1; row <= ROWS; row++) {
        assert_true(record_log_cursor_valid(cursor));
        assert_int_equal(record_log_cursor_position(cursor).main, row);
        check_value(row, record_log_cursor_value(cursor));
        record_log_cursor_next(cursor);
    }
    assert_false(record_log_cursor_valid(cursor));
    assert_int_equal(record_log_cursor_error(cursor), 0);
    record_log_cursor_destroy(&cursor);
}

TEST(a_scan_reads_each_row_about_once_through_its_buffer)
{
    open_with_rows(0);
    record_log_view_t *view = record_log_view_new(rig.log);
    scan_all(view);
    assert_in_range(rig.read_bytes, ROWS * VALUE_BYTES, ROWS * VALUE_BYTES * 13 / 10);
    finish(&view);
}

TEST(a_scan_uses_the_mapping_if_reads_fail_or_return_wrong_bytes)
{
    open_with_rows(0);
    record_log_view_t *view = record_log_view_new(rig.log);
    rig.garbles_reads = true;
    scan_all(view);
    rig.read_error = -EIO;
    scan_all(view);
    finish(&view);
}

TEST(a_scan_reads_files_that_reclaiming_has_removed)
{
    char *error = NULL;
    atomic_bool stop = false;
    open_with_rows(0);
    record_log_view_t *view = record_log_view_new(rig.log);
    for (uint64_t row = 1; row <= ROWS; row++) {
        record_log_delete(rig.log, (record_position_t){row, 0});
    }
    assert_int_equal(record_log_write(rig.log, &rig.end, &error), 0);
    assert_int_equal(record_log_sync(rig.log, &error), 0);
    assert_int_equal(record_log_reclaim(rig.log, rig.end.frame, &stop, &error), 0);
    assert_true(record_log_bytes(rig.log) <= FILE_BYTES);
    scan_all(view);
    finish(&view);
}

/* ---- gets ---- */

static uint64_t requested_by_get(const record_log_view_t *view, uint64_t row)
{
    slice_t value;
    rig.requested_bytes = 0;
    assert_int_equal(record_log_get(view, (record_position_t){row, 0}, &value), 0);
    check_value(row, value);
    return rig.requested_bytes;
}

static bool is_cold(const record_log_view_t *view, uint64_t row)
{
    kv_place_t place;
    record_log_prefetch(view, &(record_position_t){row, 0}, 1, &place);
    return place.is_cold;
}

TEST(a_prefetch_locates_every_row_that_exists)
{
    open_with_rows(64 << 20);
    record_log_view_t *view = record_log_view_new(rig.log);
    const record_position_t at[] = {{ROWS, 0}, {0, 0}, {1, 0}, {5, 1}, {6, 0}, {ROWS + 1, 0}};
    enum { COUNT = sizeof at / sizeof *at };
    kv_place_t places[COUNT];
    record_log_prefetch(view, at, COUNT, places);
    for (size_t i = 0; i < COUNT; i += 2) {
        slice_t value;
        assert_non_null(places[i].file);
        assert_int_equal(record_log_get_prefetched(view, places[i], at[i], &value), 0);
        check_value(at[i].main, value);
        assert_null(places[i + 1].file);
    }
    finish(&view);
}

TEST(a_log_that_fits_in_memory_requests_nothing)
{
    open_with_rows(64 << 20);
    record_log_view_t *view = record_log_view_new(rig.log);
    assert_int_equal(requested_by_get(view, 5), 0);
    assert_false(is_cold(view, 6));
    finish(&view);
}

TEST(a_log_requests_its_rows_while_the_process_needs_their_memory)
{
    open_with_rows(64 << 20);
    record_log_view_t *view = record_log_view_new(rig.log);
    rig.memory.allocated = (64 << 20) - (int64_t)record_log_bytes(rig.log) - (1 << 20);
    assert_true(requested_by_get(view, 5) >= size_of(5));
    assert_true(is_cold(view, 6));
    rig.memory.allocated = 32 << 20;
    assert_int_equal(requested_by_get(view, 7), 0);
    rig.memory.limit = 256 << 20;
    rig.memory.allocated = 128 << 20;
    assert_int_equal(requested_by_get(view, 8), 0);
    finish(&view);
}

TEST(a_larger_log_requests_a_row_again_only_after_it_may_have_been_evicted)
{
    open_with_rows(MEMORY_BYTES);
    record_log_view_t *view = record_log_view_new(rig.log);
    assert_in_range(requested_by_get(view, 5), size_of(5), size_of(5) + 100);
    assert_int_equal(requested_by_get(view, 5), 0);
    assert_false(is_cold(view, 5));
    assert_true(is_cold(view, 6));
    for (uint64_t row = 7; row <= ROWS; row++) {
        assert_true(requested_by_get(view, row) >= size_of(row));
    }
    assert_true(requested_by_get(view, 5) > 0);
    finish(&view);
}
