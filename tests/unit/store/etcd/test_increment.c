/* The files of continuous backups, and their names. */
#include "store/etcd/increment.h"

#include <errno.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/field_numbers.h"
#include "store/etcd/backup_catalog.h"
#include "tests/support/fault_io.h"
#include "tests/support/test.h"

static char *record(void *seen, const backup_row_t *row)
{
    buf_field_bytes(seen, 1, row->key);
    buf_field_bytes(seen, 2, row->value);
    buf_field_bytes(seen, 3, row->note);
    return NULL;
}

static slice_t random_bytes(prng_t *prng, size_t max)
{
    static uint8_t pool[400000];
    for (size_t i = 0; i < 500; i++) {
        pool[prng_below(prng, max)] = (uint8_t)prng_next(prng);
    }
    return slice(pool, prng_below(prng, max));
}

static int write_random(io_t *io, prng_t *prng, buf_t written[2])
{
    increment_writer_t writer;
    uint8_t hash[BACKUP_HASH_BYTES];
    increment_begin(&writer, io, "/file", &(description_t){.revision = 7}, slice_str("before"));
    for (uint32_t kind = 0; kind < 2; kind++) {
        for (uint64_t left = prng_below(prng, 20); left > 0; left--) {
            backup_row_t row = {random_bytes(prng, 20), random_bytes(prng, left % 7 ? 200 : 400000),
                                random_bytes(prng, 3)};
            increment_add(&writer, PB_INCREMENT_STATE + kind, &row);
            assert_null(record(&written[kind], &row));
        }
    }
    return increment_end(&writer, hash);
}

TEST(random_rows_are_read_back_and_any_damage_is_found)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        prng_t prng = {seed};
        fault_io_t *disk = fault_io_new(seed);
        buf_t written[2] = {0};
        increment_t increment;
        size_t len = 0;
        assert_int_equal(write_random(fault_io(disk), &prng, written), 0);
        uint8_t *data = fault_io_data(disk, "/file", &len);
        assert_null(increment_parse(slice(data, len), &increment));
        assert_int_equal(increment.description.revision, 7);
        assert_true(slice_equal(increment.predecessor, slice_str("before")));
        for (uint32_t kind = 0; kind < 2; kind++) {
            buf_t read = {0};
            assert_null(increment_rows(slice(data, len), PB_INCREMENT_STATE + kind, record, &read));
            assert_true(slice_equal(buf_slice(&read), buf_slice(&written[kind])));
            buf_deinit(&read);
        }
        assert_non_null(increment_parse(slice(data, prng_below(&prng, len)), &increment));
        data[prng_below(&prng, len)] ^= 1;
        assert_non_null(increment_parse(slice(data, len), &increment));

        fault_io_fail(disk, seed % 4, ENOSPC);
        assert_int_equal(write_random(fault_io(disk), &prng, written), -ENOSPC);
        buf_deinit(&written[0]);
        buf_deinit(&written[1]);
        fault_io_destroy(&disk);
    }
}

TEST(random_names_and_times_are_read_back)
{
    prng_t prng = {1};
    for (size_t number = 0; number < 1000; number++) {
        catalog_file_t file = {number,
                               {1 + (int64_t)prng_below(&prng, INT64_MAX),
                                1000 + prng_below(&prng, UINT64_C(1) << 44)}};
        catalog_file_t read;
        char *path = catalog_file_path("", &file);
        assert_true(catalog_file_parse(path + 1, &read));
        assert_memory_equal(&read, &file, sizeof file);
        path[1 + prng_below(&prng, strlen(path) - 1)] = 0;
        assert_false(catalog_file_parse(path + 1, &read));
        assert_null(moment_parse(moment_time(file.end.time_ms).text, &read.end));
        assert_int_equal(read.end.time_ms, file.end.time_ms);
        free(path);
    }
}

TEST(a_time_needs_a_zone_and_a_real_date)
{
    static const char *const wrong[] = {"",
                                        "0",
                                        "-1",
                                        "2027-01-05",
                                        "2027-01-05T14:03:00",
                                        "2027-02-30T14:03:00Z",
                                        "2027-01-05T14:03:00Zx"};
    moment_t at;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        char *error = moment_parse(wrong[i], &at);
        assert_non_null(error);
        free(error);
    }
    assert_null(moment_parse("2027-01-05T15:03:00.5+01:00", &at));
    assert_string_equal(moment_time(at.time_ms).text, "2027-01-05T14:03:00.500Z");
}
