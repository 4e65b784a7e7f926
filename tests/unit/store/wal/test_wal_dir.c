/* A log as a directory: making it, opening it, what may lie in it, and what errors say. On a disk in
 * memory, and on the real file system, also a full one. */
#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/wal/wal_end.h"
#include "store/wal/wal_reader.h"
#include "store/wal/wal_spare.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"
#include "tests/support/wal_open.h"
#include "tests/support/wal_rig.h"

static long count_page_faults(void)
{
    struct rusage usage;
    assert_int_equal(getrusage(RUSAGE_SELF, &usage), 0);
    return usage.ru_minflt;
}

/* This test runs first. As in a starting member, calloc then maps new pages instead of clearing freed ones. */
TEST(the_zeros_of_a_new_segment_are_checked_without_taking_memory)
{
    enum { SEGMENT_BYTES = 16 << 20, PAGES = SEGMENT_BYTES / 4096, STRAY_AT = 9000000 };
    io_t *io = io_posix();
    char *dir = tmpdir_new();
    char *error = NULL;
    const wal_initial_t initial = {.identity = {1, 2}, .segment_bytes = SEGMENT_BYTES};
    assert_int_equal(wal_create(io, dir, &initial, &error), 0);
    wal_recovered_t recovered = {0};
    long before = count_page_faults();
    assert_int_equal(wal_read(io, dir, &(wal_read_cfg_t){0}, &recovered, &error), 0);
    if (SCALED(PAGES) == PAGES) { /* a sanitizer's allocator touches the pages */
        assert_in_range(count_page_faults() - before, 0, PAGES / 4);
    }
    assert_false(recovered.is_torn);
    wal_recovered_deinit(&recovered);

    char *path = wal_segment_path(dir, 1);
    io_file_t *file = NULL;
    assert_int_equal(io_open(io, path, IO_WRITE, &file), 0);
    assert_int_equal(io_write(io, file, slice_str("x"), STRAY_AT), 0);
    assert_int_equal(io_close(io, &file), 0);
    assert_int_equal(wal_read(io, dir, &(wal_read_cfg_t){0}, &recovered, &error), 0);
    assert_true(recovered.is_torn);
    assert_int_equal(recovered.torn_end, STRAY_AT + 1);
    wal_recovered_deinit(&recovered);
    free(path);
    tmpdir_destroy(&dir);
}

TEST(a_log_is_made_once)
{
    wal_rig_t rig;
    wal_rig_init(&rig, 1, 4096);
    assert_int_equal(wal_rig_start(&rig), WAL_ABSENT);
    assert_non_null(strstr(rig.error, "contains no write-ahead log"));
    assert_int_equal(wal_rig_create(&rig), 0);
    wal_rig_crash(&rig, CRASH_LOSE); /* it is durable at once, its directory too */
    assert_int_equal(wal_rig_start(&rig), 0);
    assert_int_equal(rig.recovered.commit, 1);
    assert_int_equal(rig.recovered.term, 1);
    assert_int_equal(rig.recovered.vote, 0);
    assert_int_equal(rig.recovered.entries.count, 1);
    assert_int_equal(rig.recovered.entries.items[0].type, ENTRY_CONFIGURATION);
    wal_initial_t initial = {.segment_bytes = 4096};
    free(rig.error);
    rig.error = NULL;
    assert_int_equal(wal_create(fault_io(rig.disk), WAL_RIG_DIR, &initial, &rig.error),
                     WAL_PRESENT);
    assert_non_null(strstr(rig.error, "already contains a write-ahead log"));
    wal_rig_deinit(&rig);
}

/* A member that begins with another's snapshot, or with nothing at all. */
TEST(a_log_may_begin_later)
{
    fault_io_t *disk = fault_io_new(1);
    char *error = NULL;
    bytes_t *configuration = bytes_new("members", 7);
    wal_initial_t initial = {
        .identity = {.cluster_id = 3, .member_id = 4},
        .segment_bytes = 4096,
        .term = 9,
        .base_index = 1000,
        .base_term = 8,
        .configuration_index = 900,
        .configuration = configuration,
        .commit = 1000,
    };
    assert_int_equal(wal_create(fault_io(disk), "/a", &initial, &error), 0);
    wal_recovered_t recovered = {0};
    assert_int_equal(wal_open(fault_io(disk), "/a", &recovered, &error), 0);
    assert_int_equal(wal_recovered_last_index(&recovered), 1000);
    assert_int_equal(wal_recovered_last_term(&recovered), 8);
    assert_int_equal(recovered.commit, 1000);
    assert_int_equal(recovered.term, 9);
    uint64_t index;
    slice_t found = bytes_slice(wal_recovered_configuration(&recovered, &index));
    assert_true(slice_equal(found, slice_str("members")));
    assert_int_equal(index, 900);
    wal_recovered_deinit(&recovered);

    wal_initial_t nothing = {.identity = {.cluster_id = 3, .member_id = 5}, .segment_bytes = 4096};
    assert_int_equal(wal_create(fault_io(disk), "/b", &nothing, &error), 0);
    assert_int_equal(wal_open(fault_io(disk), "/b", &recovered, &error), 0);
    assert_int_equal(wal_recovered_last_index(&recovered), 0);
    assert_null(wal_recovered_configuration(&recovered, &index));
    wal_recovered_deinit(&recovered);
    bytes_unref(&configuration);
    fault_io_destroy(&disk);
}

/* Three segments or more, stopped. */
static void make_segments(wal_rig_t *rig)
{
    wal_rig_init(rig, 1, 4096);
    assert_int_equal(wal_rig_create(rig), 0);
    assert_int_equal(wal_rig_start(rig), 0);
    while (rig->segments_begun < 3) {
        wal_rig_append(rig, wal_rig_last(rig) + 1, 1, 300, 0);
        assert_int_equal(wal_rig_settle(rig), 0);
    }
    wal_rig_kill(rig);
}

static void expect_refusal(wal_rig_t *rig, const char *text)
{
    assert_int_equal(wal_rig_start(rig), WAL_CORRUPT);
    if (!strstr(rig->error, text)) {
        fail_msg("\"%s\" does not say \"%s\"", rig->error, text);
    }
    wal_rig_deinit(rig);
}

TEST(a_missing_segment_is_refused)
{
    wal_rig_t rig;
    make_segments(&rig);
    char *path = wal_rig_segment(&rig, 1);
    assert_int_equal(io_remove(fault_io(rig.disk), path), 0);
    free(path);
    expect_refusal(&rig, "segment 0000000000000002.wal is missing");
}

static void remove_segment(wal_rig_t *rig, uint64_t sequence)
{
    char *path = wal_segment_path(WAL_RIG_DIR, sequence);
    assert_int_equal(io_remove(fault_io(rig->disk), path), 0);
    free(path);
}

TEST(missing_newest_segments_are_refused)
{
    static const char *const named[] = {
        "4.wal is missing", "3.wal is missing", "2.wal is missing",
        "4.wal is missing" /* all are gone: the marker names the newest */};
    for (uint64_t lost = 1; lost <= 4; lost++) {
        wal_rig_t rig;
        make_segments(&rig);
        fault_io_crash(rig.disk, CRASH_LOSE);
        for (uint64_t i = 0; i < lost; i++) {
            remove_segment(&rig, 4 - i);
        }
        uint64_t changes = fault_io_changes(rig.disk);
        assert_int_equal(wal_rig_start(&rig), WAL_CORRUPT);
        assert_int_equal(fault_io_changes(rig.disk), changes);
        expect_refusal(&rig, named[lost - 1]);
    }
}

/* The power fails at each step of a change of segments. The log always opens, and it opens without the new segment
 * only if nothing in that segment was acknowledged (wal_rig_start compares the log with what was). */
TEST(a_segment_is_recorded_after_it_is_durable_and_before_it_is_acknowledged)
{
    for (crash_t how = CRASH_PROCESS; how <= CRASH_TORN_SECTORS; how++) {
        bool is_acknowledged = false;
        for (uint64_t k = 0; !is_acknowledged; k++) {
            for (int loses = 0; loses < 2; loses++) {
                wal_rig_t rig;
                wal_rig_init(&rig, k, 4096);
                assert_int_equal(wal_rig_create(&rig), 0);
                assert_int_equal(wal_rig_start(&rig), 0);
                wal_rig_append(&rig, 2, 1, 3900, 0);
                fault_io_fail(rig.disk, k, EIO);
                is_acknowledged = wal_rig_settle(&rig) == 0;
                assert_int_equal(rig.segments_begun, 1);
                wal_rig_crash(&rig, how);
                if (loses) {
                    remove_segment(&rig, 2);
                }
                int rc = wal_rig_start(&rig);
                assert_true(loses ? rc == WAL_CORRUPT || (rc == 0 && !is_acknowledged) : rc == 0);
                wal_rig_deinit(&rig);
            }
        }
    }
}

/* Zeros in place of the last batch look like a write that never happened, except after an orderly stop or a start. */
TEST(a_lost_vote_is_refused_once_the_end_is_recorded)
{
    for (int by_start = 0; by_start < 2; by_start++) {
        wal_rig_t rig;
        make_segments(&rig);
        assert_int_equal(wal_rig_start(&rig), 0);
        uint64_t before = rig.recovered.position;
        wal_rig_hardstate(&rig, 2, 7);
        assert_int_equal(wal_rig_settle(&rig), 0);
        assert_int_equal(
            by_start ? wal_rig_start(&rig) : wal_disk_record_end(rig.files, &rig.error), 0);
        wal_rig_crash(&rig, CRASH_LOSE);
        size_t len;
        uint8_t *data = fault_io_data(rig.disk, WAL_RIG_DIR "/0000000000000004.wal", &len);
        memset(data + before, 0, len - before);
        expect_refusal(&rig, "0000000000000004.wal ends at offset");
    }
}

/* Earlier versions write no marker, and after a rollback they leave it behind while the log grows and is purged. */
TEST(a_log_with_no_marker_or_an_outdated_one_opens_and_is_protected_from_then_on)
{
    for (int is_outdated = 0; is_outdated < 2; is_outdated++) {
        wal_rig_t rig;
        make_segments(&rig);
        assert_int_equal(wal_rig_start(&rig), 0);
        char *marker = wal_end_path(WAL_RIG_DIR, rig.recovered.recorded_end);
        char *outdated = wal_end_path(WAL_RIG_DIR, (wal_end_t){.sequence = 1, .offset = 4000});
        io_t *io = fault_io(rig.disk);
        assert_int_equal(is_outdated ? io_rename(io, marker, outdated) : io_remove(io, marker), 0);
        wal_rig_flushed(&rig, wal_rig_last(&rig));
        assert_int_equal(wal_rig_settle(&rig), 0);
        assert_int_equal(wal_rig_start(&rig), 0);
        assert_true(rig.recovered.segments[0].sequence > 1);
        size_t len;
        assert_null(fault_io_data(rig.disk, outdated, &len));
        remove_segment(&rig, 4);
        expect_refusal(&rig, "0000000000000004.wal is missing");
        free(outdated);
        free(marker);
    }
}

TEST(a_marker_that_is_removed_while_the_member_runs_comes_back)
{
    wal_rig_t rig;
    make_segments(&rig);
    assert_int_equal(wal_rig_start(&rig), 0);
    char *marker = wal_end_path(WAL_RIG_DIR, rig.recovered.recorded_end);
    assert_int_equal(io_remove(fault_io(rig.disk), marker), 0);
    free(marker);
    wal_rig_append(&rig, wal_rig_last(&rig) + 1, 1, 3900, 0);
    assert_int_equal(wal_rig_settle(&rig), 0);
    remove_segment(&rig, 5);
    expect_refusal(&rig, "0000000000000005.wal is missing");
}

/* Any position survives the round trip, and a changed name is either no marker or exactly another one's name. */
TEST(marker_names_are_parsed_exactly)
{
    prng_t prng = {.state = 1};
    for (int round = 0; round < 10000; round++) {
        wal_end_t end = {.sequence = 1 + (prng_next(&prng) >> (1 + round % 63)),
                         .offset = prng_next(&prng)};
        char *path = wal_end_path("", end);
        wal_end_t parsed;
        assert_true(wal_end_parse(path + 1, &parsed));
        assert_memory_equal(&parsed, &end, sizeof end);
        path[1 + prng_below(&prng, strlen(path + 1))] = (char)prng_next(&prng);
        if (wal_end_parse(path + 1, &parsed)) {
            char *again = wal_end_path("", parsed);
            assert_string_equal(again, path);
            free(again);
        }
        free(path);
    }
}

TEST(an_exchanged_segment_is_refused)
{
    wal_rig_t rig;
    make_segments(&rig);
    char *second = wal_rig_segment(&rig, 1);
    char *third = wal_rig_segment(&rig, 2);
    assert_int_equal(io_rename(fault_io(rig.disk), third, second), 0);
    char *fourth = wal_rig_segment(&rig, 2);
    assert_int_equal(io_rename(fault_io(rig.disk), fourth, third), 0);
    free(second);
    free(third);
    free(fourth);
    expect_refusal(&rig, "0000000000000002.wal is corrupt at offset 0: the segment's sequence "
                         "number does not match");
}

TEST(damage_is_named_with_file_and_offset)
{
    wal_rig_t rig;
    make_segments(&rig);
    char *path = wal_rig_segment(&rig, 0);
    size_t len;
    uint8_t *data = fault_io_data(rig.disk, path, &len);
    data[1000] ^= 4;
    free(path);
    expect_refusal(&rig, "/data/wal/0000000000000001.wal is corrupt at offset ");
}

TEST(a_cut_segment_is_refused)
{
    for (size_t number = 0; number < 4; number++) {
        wal_rig_t rig;
        make_segments(&rig);
        char *path = wal_rig_segment(&rig, number);
        fault_io_cut(rig.disk, path, 4095);
        free(path);
        expect_refusal(&rig, "the file is shorter than when it was created");
    }
    wal_rig_t rig;
    make_segments(&rig);
    char *path = wal_rig_segment(&rig, 3);
    fault_io_cut(rig.disk, path, 0);
    free(path);
    expect_refusal(&rig, "too short for a segment header");
}

TEST(a_newer_format_is_refused)
{
    wal_rig_t rig;
    make_segments(&rig);
    char *path = wal_rig_segment(&rig, 0);
    size_t len;
    uint8_t *data = fault_io_data(rig.disk, path, &len);
    data[8] = WAL_FORMAT_VERSION + 1;
    free(path);
    expect_refusal(&rig, "a format that this version does not support");
}

static void write_file(io_t *io, const char *path, slice_t data)
{
    io_file_t *file;
    assert_int_equal(io_open(io, path, IO_WRITE | IO_CREATE, &file), 0);
    assert_int_equal(io_write(io, file, data, 0), 0);
    assert_int_equal(io_close(io, &file), 0);
}

/* A crash while the next segment was being made leaves spare.tmp, with anything in it. */
TEST(other_files_do_not_disturb)
{
    wal_rig_t rig;
    make_segments(&rig);
    io_t *io = fault_io(rig.disk);
    char *path = wal_rig_segment(&rig, 3);
    size_t len;
    const uint8_t *data = fault_io_data(rig.disk, path, &len);
    write_file(io, WAL_RIG_DIR "/spare.tmp", slice(data, len / 2));
    write_file(io, WAL_RIG_DIR "/notes", slice_str("hello"));
    write_file(io, WAL_RIG_DIR "/00000000000000AB.wal", slice_str("not ours"));
    free(path);
    assert_int_equal(wal_rig_start(&rig), 0);
    char **names;
    size_t count;
    assert_int_equal(io_list(io, WAL_RIG_DIR, &names, &count), 0);
    assert_int_equal(count, 7); /* with the end marker */
    assert_string_equal(names[0], "0000000000000001.wal");
    assert_string_equal(names[6], "notes");
    io_names_free(&names, count);
    wal_rig_deinit(&rig);
}

TEST(reading_changes_nothing)
{
    wal_rig_t rig;
    make_segments(&rig);
    io_t *io = fault_io(rig.disk);
    write_file(io, WAL_RIG_DIR "/spare.tmp", slice_str("unfinished"));
    size_t len;
    uint8_t *data = fault_io_data(rig.disk, WAL_RIG_DIR "/0000000000000004.wal", &len);
    data[len - 1] = 1; /* a sector of a torn write */
    uint64_t changes = fault_io_changes(rig.disk);
    assert_int_equal(wal_read(io, WAL_RIG_DIR, &(wal_read_cfg_t){0}, &rig.recovered, &rig.error),
                     0);
    assert_true(rig.recovered.is_torn);
    assert_int_equal(fault_io_changes(rig.disk), changes);

    assert_int_equal(wal_repair(io, WAL_RIG_DIR, &rig.recovered, &rig.error), 0);
    data = fault_io_data(rig.disk, WAL_RIG_DIR "/0000000000000004.wal", &len);
    assert_int_equal(data[len - 1], 0);
    assert_null(fault_io_data(rig.disk, WAL_RIG_DIR "/spare.tmp", &len));
    wal_rig_deinit(&rig);
}

TEST(the_log_can_be_read_up_to_damage_and_after_it)
{
    wal_rig_t rig;
    make_segments(&rig);
    io_t *io = fault_io(rig.disk);
    size_t len;
    fault_io_data(rig.disk, WAL_RIG_DIR "/0000000000000002.wal", &len)[2000] ^= 4;
    wal_recovered_t *log = &rig.recovered;
    wal_read_cfg_t cfg = {.memory_bytes_max = 1};
    assert_int_equal(wal_read(io, WAL_RIG_DIR, &cfg, log, &rig.error), WAL_CORRUPT);
    assert_int_equal(log->damaged_sequence, 2);
    uint64_t last = wal_recovered_last_index(log);
    assert_true(last > log->segments[1].base_index);
    wal_reader_t *reader = wal_reader_new(io, WAL_RIG_DIR, log);
    entries_t entries = {0};
    assert_int_equal(wal_reader_read(reader, 1, last, &entries, &rig.error), 0);
    assert_int_equal(entries.count, last);
    entries_deinit(&entries);

    fault_io_data(rig.disk, WAL_RIG_DIR "/0000000000000001.wal", &len)[2000] ^= 4;
    free(rig.error);
    assert_int_equal(wal_reader_read(reader, 1, last, &entries, &rig.error), WAL_CORRUPT);
    assert_non_null(strstr(rig.error, "0000000000000001.wal is corrupt at offset"));
    entries_deinit(&entries);
    wal_reader_destroy(&reader);

    wal_recovered_deinit(log);
    cfg.first_sequence = 3;
    assert_int_equal(wal_read(io, WAL_RIG_DIR, &cfg, log, &rig.error), 0);
    assert_true(log->base_index > last);
    assert_int_equal(wal_recovered_last_index(log), wal_rig_last(&rig));
    wal_rig_deinit(&rig);
}

/* A failed fdatasync leaves pages that look clean and are not on the disk. The process dies of it; the
 * next one reads them from the cache and calls them durable: then they must be. */
TEST(what_a_start_claims_is_on_the_disk)
{
    wal_rig_t rig;
    wal_rig_init(&rig, 1, 8192);
    assert_int_equal(wal_rig_create(&rig), 0);
    assert_int_equal(wal_rig_start(&rig), 0);
    wal_rig_append(&rig, 2, 1, 2000, 0);
    fault_io_fail(rig.disk, 1, EIO); /* the sync */
    assert_int_equal(wal_rig_settle(&rig), -EIO);
    assert_int_equal(rig.lsn_acked, 0);
    wal_rig_crash(&rig, CRASH_PROCESS);
    assert_int_equal(wal_rig_start(&rig), 0);
    assert_int_equal(wal_recovered_last_index(&rig.recovered), 2);
    wal_rig_crash(&rig, CRASH_LOSE);
    assert_int_equal(wal_rig_start(&rig), 0);
    assert_int_equal(wal_recovered_last_index(&rig.recovered), 2);
    wal_rig_deinit(&rig);
}

TEST(a_full_disk_stops_and_loses_nothing)
{
    wal_rig_t rig;
    wal_rig_init(&rig, 1, 4096);
    assert_int_equal(wal_rig_create(&rig), 0);
    assert_int_equal(wal_rig_start(&rig), 0);
    fault_io_limit(rig.disk, 5 * 4096 + 100);
    int rc = 0;
    while (rc == 0) {
        wal_rig_append(&rig, wal_rig_last(&rig) + 1, 1, 300, 0);
        rc = wal_rig_settle(&rig);
    }
    assert_int_equal(rc, -ENOSPC);
    assert_non_null(strstr(rig.error, "No space left on device"));
    assert_true(wal_rig_last(&rig) > 30);
    wal_rig_crash(&rig, CRASH_LOSE);
    assert_int_equal(wal_rig_start(&rig), 0);
    wal_rig_deinit(&rig);
}

/* ---- large batches ---- */

enum { LARGE_SEGMENT = 2 << 20, LARGE_ENTRY = 300 << 10, SMALL_ENTRY = 100 };

static struct {
    const io_ops_t *inner;
    io_ops_t ops;
    uint64_t bytes;
} counted;

static ssize_t counted_write(io_t *io, io_file_t *file, const void *data, size_t len, uint64_t at)
{
    counted.bytes += len;
    return counted.inner->write(io, file, data, len, at);
}

static int refuse_allocation(io_t *io, io_file_t *file, uint64_t offset, uint64_t len)
{
    (void)io;
    (void)file;
    (void)offset;
    (void)len;
    return -EOPNOTSUPP;
}

static void start_counted(wal_rig_t *rig, uint64_t seed)
{
    wal_rig_init(rig, seed, LARGE_SEGMENT);
    io_t *io = fault_io(rig->disk);
    counted.inner = io->ops;
    counted.ops = *io->ops;
    counted.ops.write = counted_write;
    io->ops = &counted.ops;
    assert_int_equal(wal_rig_create(rig), 0);
    assert_int_equal(wal_rig_start(rig), 0);
    counted.bytes = 0;
}

static int write_batches(wal_rig_t *rig, size_t count, size_t len)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count; i++) {
        wal_rig_append(rig, wal_rig_last(rig) + 1, 1, len, 0);
        rc = wal_rig_settle(rig);
    }
    return rc;
}

static void crash_and_finish(wal_rig_t *rig, crash_t how)
{
    wal_rig_crash(rig, how);
    assert_int_equal(wal_rig_start(rig), 0);
    wal_rig_deinit(rig);
}

TEST(large_batches_are_not_preceded_by_zeros)
{
    wal_rig_t rig;
    start_counted(&rig, 1);
    assert_int_equal(write_batches(&rig, 20, LARGE_ENTRY), 0);
    assert_in_range(counted.bytes, 20 * LARGE_ENTRY, 21 * LARGE_ENTRY);
    crash_and_finish(&rig, CRASH_LOSE);
}

TEST(without_fallocate_segments_are_filled_with_zeros_in_slices)
{
    wal_rig_t rig;
    start_counted(&rig, 1);
    counted.ops.allocate = refuse_allocation;
    for (int i = 0; i < 20; i++) {
        uint64_t before = counted.bytes;
        assert_int_equal(write_batches(&rig, 1, LARGE_ENTRY), 0);
        assert_in_range(counted.bytes - before, LARGE_ENTRY, LARGE_SEGMENT - 1);
    }
    assert_true(counted.bytes > 20 * LARGE_ENTRY + 2 * LARGE_SEGMENT);
    crash_and_finish(&rig, CRASH_LOSE);
}

TEST(small_batches_in_an_allocated_segment_write_zeros_ahead_once)
{
    wal_rig_t rig;
    start_counted(&rig, 1);
    assert_int_equal(write_batches(&rig, 7, LARGE_ENTRY), 0); /* the last one opens a segment */
    counted.bytes = 0;
    assert_int_equal(write_batches(&rig, 100, SMALL_ENTRY), 0);
    assert_in_range(counted.bytes, 128 << 10, 160 << 10);
    crash_and_finish(&rig, CRASH_LOSE);
}

TEST(a_fault_at_any_step_of_large_and_small_batches_loses_nothing)
{
    for (uint64_t step = 0;; step++) {
        wal_rig_t rig;
        start_counted(&rig, step);
        fault_io_fail(rig.disk, step, EIO);
        int rc = write_batches(&rig, 7, LARGE_ENTRY);
        rc = rc ? rc : write_batches(&rig, 2, SMALL_ENTRY);
        crash_and_finish(&rig, step % 2 ? CRASH_TORN_SECTORS : CRASH_LOSE);
        if (rc == 0) {
            break;
        }
    }
}

/* ---- the real file system ---- */

enum { OK = 0, SKIPPED = 77 };

static wal_disk_t *open_disk(const char *dir, wal_recovered_t *recovered, wal_writer_t **core,
                             outbox_t **outbox)
{
    static const outbox_edge_t edges[] = {
        {.to = ACTOR_REPLICATOR, .policy = EDGE_FREE},
        {.to = PORT_DISK, .policy = EDGE_FREE},
    };
    char *error = NULL;
    wal_disk_t *disk = NULL;
    if (wal_open(io_posix(), dir, recovered, &error) != 0 ||
        wal_disk_new(io_posix(), dir, recovered, 65536, NULL, &disk, &error) != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
    *core = wal_writer_new(recovered, 65536);
    *outbox = outbox_new(ACTOR_WAL_WRITER, edges, 2);
    return disk;
}

/* Appends one entry and writes it. 0 or the disk's error. */
static int put(void *core, outbox_t *outbox, wal_disk_t *disk, uint64_t index, char **error)
{
    static const uint8_t value[1000] = {1};
    msg_t *msg = msg_new(MSG_APPEND_LOG);
    entry_t entry = {.index = index, .term = 1, .payload = bytes_new(value, sizeof value)};
    msg->u.append_log.lsn = index;
    msg->u.append_log.first = index;
    entries_append(&msg->u.append_log.entries, &entry);
    bytes_unref(&entry.payload);
    wal_writer_ops.step(core, &(step_in_t){.msg = msg}, outbox);
    msg_free(&msg);
    wal_writer_ops.step(core, &(step_in_t){.msg = NULL}, outbox);
    actor_id_t to;
    msg_t *request = outbox_take(outbox, &to);
    msg_t *done = NULL;
    int rc = wal_disk_port(disk, request, &done, error);
    msg_free(&request);
    if (rc == 0) {
        wal_writer_ops.step(core, &(step_in_t){.msg = done}, outbox);
        msg_free(&done);
        msg_t *durable = outbox_take(outbox, &to);
        msg_free(&durable);
    }
    return rc;
}

/* Writes `count` entries, or until the disk is full; opens again and counts. */
static int write_and_read(const char *dir, uint64_t count, bool fills_disk)
{
    bytes_t *configuration = bytes_new("c", 1);
    wal_initial_t initial = wal_initial_cluster((wal_identity_t){1, 2}, configuration);
    initial.segment_bytes = 65536;
    char *error = NULL;
    int rc = wal_create(io_posix(), dir, &initial, &error);
    entries_deinit(&initial.entries);
    bytes_unref(&configuration);
    wal_recovered_t recovered = {0};
    wal_writer_t *writer;
    outbox_t *outbox;
    wal_disk_t *disk = open_disk(dir, &recovered, &writer, &outbox);
    void *core = writer;
    uint64_t index = 1;
    while (rc == 0 && index < count) {
        rc = put(core, outbox, disk, index + 1, &error);
        index += rc == 0;
    }
    bool is_as_expected =
        fills_disk ? rc == -ENOSPC && strstr(error, "No space left on device") : rc == 0;
    free(error);
    error = NULL;
    wal_writer_ops.destroy(&core);
    outbox_destroy(&outbox);
    wal_disk_destroy(&disk);
    wal_recovered_deinit(&recovered);
    rc = wal_open(io_posix(), dir, &recovered, &error);
    /* The write that failed may be there, since nobody was told either way. */
    uint64_t last = wal_recovered_last_index(&recovered);
    is_as_expected &= rc == 0 && (last == index || (fills_disk && last == index + 1));
    is_as_expected &= recovered.segment_count > 2;
    wal_recovered_deinit(&recovered);
    free(error);
    return is_as_expected ? OK : 1;
}

TEST(on_the_real_file_system)
{
    char dir[] = "/tmp/quoral-test-wal-XXXXXX";
    assert_non_null(mkdtemp(dir));
    char *wal = xasprintf("%s/wal", dir);
    assert_int_equal(write_and_read(wal, 200, false), OK);
    char *command = xasprintf("rm -r '%s'", dir);
    assert_int_equal(system(command), 0); /* NOLINT(concurrency-mt-unsafe) */
    free(command);
    free(wal);
}

/* In a child with a mount of its own: a tmpfs of 400 KiB. */
static int fill_tmpfs(const char *dir)
{
    if (unshare(CLONE_NEWNS) < 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("none", dir, "tmpfs", 0, "size=400k") < 0) {
        return SKIPPED;
    }
    char *wal = xasprintf("%s/wal", dir);
    int rc = write_and_read(wal, 10000, true);
    free(wal);
    return rc;
}

TEST(on_a_full_tmpfs)
{
    char dir[] = "/tmp/quoral-test-wal-XXXXXX";
    assert_non_null(mkdtemp(dir));
    pid_t child = fork();
    if (child == 0) {
        _exit(fill_tmpfs(dir));
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    rmdir(dir);
    assert_true(WIFEXITED(status));
    if (WEXITSTATUS(status) == SKIPPED) {
        skip(); /* mounting needs privileges; a_full_disk_… covers the logic */
    }
    assert_int_equal(WEXITSTATUS(status), OK);
}

TEST(a_lock_keeps_others_out)
{
    char path[] = "/tmp/quoral-test-lock-XXXXXX";
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    close(fd);
    io_t *io = io_posix();
    io_file_t *first;
    io_file_t *second;
    assert_int_equal(io_open(io, path, IO_WRITE, &first), 0);
    assert_int_equal(io_open(io, path, IO_WRITE, &second), 0);
    assert_int_equal(io_lock(io, first), 0);
    assert_int_equal(io_lock(io, second), -EWOULDBLOCK);
    assert_int_equal(io_close(io, &first), 0);
    assert_int_equal(io_lock(io, second), 0);
    assert_int_equal(io_close(io, &second), 0);
    assert_int_equal(io_remove(io, path), 0);
    assert_int_equal(io_remove(io, path), 0);
    assert_int_equal(io_open(io, path, 0, &first), -ENOENT);
}
