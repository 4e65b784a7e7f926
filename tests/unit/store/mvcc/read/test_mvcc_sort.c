/* mvcc_sort: whatever the number of items and the limit, what comes out is what a sort of everything would give. */
#include <stdlib.h>

#include "base/big_endian.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "store/mvcc/read/mvcc_sort.h"
#include "tests/support/test.h"

/* ---- against a sort of everything ---- */

typedef struct {
    int64_t mod;
    uint64_t value; /* as eight bytes it sorts as the number does */
    size_t place;   /* in key order: breaks ties */
} row_t;

static mvcc_sort_target_t target;
static bool descending;

static int compare_rows(const void *a, const void *b)
{
    const row_t *left = a;
    const row_t *right = b;
    uint64_t x = target == SORT_VALUE ? left->value : (uint64_t)left->mod;
    uint64_t y = target == SORT_VALUE ? right->value : (uint64_t)right->mod;
    if (x != y) {
        return (x < y) != descending ? -1 : 1;
    }
    return left->place < right->place ? -1 : 1;
}

/* As a record from below feature level 2, whose value the sorter must copy. */
static void add_row(mvcc_sorter_t *sorter, const row_t *row)
{
    uint8_t value[sizeof row->value];
    write_be(value, row->value, sizeof value);
    mvcc_record_t record = {.mod_revision = row->mod, .sub = (int64_t)row->place, .value = slice(value, sizeof value)};
    size_t rows_left = 1;
    mvcc_sorter_add(sorter, &record, slice(&row->place, row->place % 2 * sizeof row->place), &rows_left);
}

/* Returns the number of slices. */
static size_t finish(mvcc_sorter_t *sorter, size_t slice_rows)
{
    size_t slices = 0;
    for (int rc = MVCC_MORE_WORK; rc; slices++) {
        size_t rows_left = slice_rows;
        rc = mvcc_sorter_finish(sorter, &rows_left);
    }
    return slices;
}

static void check(prng_t *prng, size_t count, size_t limit)
{
    row_t *rows = xcalloc(count + 1, sizeof *rows);
    mvcc_sorter_t *sorter =
        mvcc_sorter_new(target, descending ? SORT_DESCEND : SORT_ASCEND, (int64_t)limit);
    for (size_t i = 0; i < count; i++) {
        rows[i] = (row_t){.mod = 1 + (int64_t)prng_below(prng, 1 + count / 2),
                          .value = prng_below(prng, 1 + count / 2),
                          .place = i};
        add_row(sorter, &rows[i]);
    }
    qsort(rows, count, sizeof *rows, compare_rows);
    finish(sorter, 3);
    size_t wanted = limit && limit < count ? limit : count;
    assert_int_equal(mvcc_sorter_more(sorter), wanted < count);
    for (size_t i = 0; i < wanted; i++) {
        mvcc_sorted_t first = mvcc_sorter_at(sorter, 0);
        assert_int_equal(first.at.sub, rows[i].place);
        assert_true(slice_equal(first.extra, slice(&rows[i].place, rows[i].place % 2 * sizeof rows[i].place)));
        mvcc_sorter_drop(sorter, &(size_t){1});
    }
    assert_int_equal(mvcc_sorter_count(sorter), 0);
    mvcc_sorter_destroy(&sorter);
    free(rows);
}

TEST(it_gives_what_a_sort_of_everything_would)
{
    static const size_t counts[] = {0, 1, 2, 3, 4, 5, 6, 7, 21, 22, 1023, 3333};
    static const size_t limits[] = {0, 1, 2, 5, 6, 1023, 5000};
    prng_t prng = {.state = 7};
    for (int i = 0; i < 4; i++) {
        target = i & 1 ? SORT_VALUE : SORT_MOD;
        descending = i & 2;
        for (size_t c = 0; c < sizeof counts / sizeof *counts; c++) {
            for (size_t l = 0; l < sizeof limits / sizeof *limits; l++) {
                check(&prng, counts[c], limits[l]);
            }
        }
    }
}

/* ---- memory and time ---- */

TEST(a_sorter_keeps_no_values_and_no_more_records_than_its_limit)
{
    enum { RECORDS = 5000, LIMIT = 10, RECORD_BYTES = 40 };
    static const uint8_t value[1000];
    mvcc_sorter_t *all = mvcc_sorter_new(SORT_VALUE, SORT_DESCEND, 0);
    mvcc_sorter_t *some = mvcc_sorter_new(SORT_MOD, SORT_DESCEND, LIMIT);
    for (int i = 0; i < RECORDS; i++) {
        mvcc_record_t record = {.mod_revision = i, .value = slice(value, sizeof value), .in_log = true};
        mvcc_sorter_add(all, &record, slice(NULL, 0), &(size_t){1});
        mvcc_sorter_add(some, &record, slice(NULL, 0), &(size_t){1});
    }
    assert_in_range(mvcc_sorter_bytes(all), 1, RECORDS * RECORD_BYTES);
    assert_in_range(mvcc_sorter_bytes(some), 1, LIMIT * RECORD_BYTES);
    mvcc_sorter_destroy(&all);
    mvcc_sorter_destroy(&some);
}

TEST(comparisons_of_long_equal_values_end_a_slice_early)
{
    enum { RECORDS = 200, SLICE_ROWS = 1000 };
    static const uint8_t value[1 << 20];
    mvcc_sorter_t *sorter = mvcc_sorter_new(SORT_VALUE, SORT_ASCEND, 0);
    for (int i = 0; i < RECORDS; i++) {
        mvcc_record_t record = {.value = slice(value, sizeof value), .in_log = true};
        mvcc_sorter_add(sorter, &record, slice(NULL, 0), &(size_t){1});
    }
    assert_true(finish(sorter, SLICE_ROWS) >= RECORDS / 8);
    mvcc_sorter_destroy(&sorter);
}
