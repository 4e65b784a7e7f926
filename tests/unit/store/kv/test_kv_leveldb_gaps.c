/* Deleted rows that iterators keep stepping over are merged away, although they are too few to matter for disk space.
 * The size of the store shows how many of them a read still has to step over. */
#include <stdio.h>

#include "base/time/clock_shell.h"
#include "store/kv/kv.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { ROWS = 40000, MERGED_BYTES = 32 << 10, PATIENCE_US = 60000000 };

FIXTURE(tmpdir_set_up, tmpdir_tear_down)

/* Puts or deletes the rows that begin with "k", and puts a live row for each letter. */
static void write_rows(kv_t *kv, bool deletes, const char *letters)
{
    kv_batch_t *batch = kv_batch_new(kv);
    for (int i = 0; i < ROWS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "k%07d", i);
        if (deletes) {
            kv_batch_delete(batch, slice_str(key));
        } else {
            kv_batch_put(batch, slice_str(key), slice_str("v"));
        }
    }
    for (; *letters; letters++) {
        kv_batch_put(batch, slice(letters, 1), slice_str("v"));
    }
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
}

/* Each read seeks to `start` and steps past it. It must reach `expected`, or the end if that is empty. */
static void expect_merge(const char *letters, const char *start, const char *expected)
{
    kv_t *kv = NULL;
    char *error = NULL;
    assert_int_equal(kv_leveldb_open(&kv, &(kv_leveldb_cfg_t){.path = tmpdir}, &error), 0);
    write_rows(kv, false, letters);
    assert_int_equal(kv_flush(kv), 0);
    write_rows(kv, true, "");
    assert_true(kv_size_bytes(kv) > 10 * (uint64_t)MERGED_BYTES);
    uint64_t end_us = clock_monotonic_us() + PATIENCE_US;
    for (bool is_merged = false; !is_merged;) {
        assert_true(clock_monotonic_us() < end_us);
        is_merged = kv_size_bytes(kv) < MERGED_BYTES;
        kv_iter_t *iter = kv_iter_new(kv_latest(kv));
        iter->ops->seek(iter, slice_str(start));
        if (iter->ops->valid(iter) && slice_equal(iter->ops->key(iter), slice_str(start))) {
            iter->ops->step(iter);
        }
        slice_t found = iter->ops->valid(iter) ? iter->ops->key(iter) : slice_str("");
        assert_true(slice_equal(found, slice_str(expected)));
        kv_iter_destroy(&iter);
    }
    kv_close(&kv);
}

TEST(seeks_into_a_gap_remove_it)
{
    expect_merge("az", "k0010000", "z");
}

TEST(steps_across_a_gap_remove_it)
{
    expect_merge("az", "a", "z");
}

TEST(a_gap_needs_no_live_rows_around_it)
{
    expect_merge("", "k", "");
}
