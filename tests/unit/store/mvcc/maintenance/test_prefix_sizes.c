/* Estimating the largest key prefixes, including history, from samples. */
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/maintenance/prefix_sizes.h"
#include "store/mvcc/write/mvcc_state.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/test.h"

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
} rig_t;

static int setup(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->kv = kv_memory_new();
    char *error = NULL;
    assert_int_equal(mvcc_new(&rig->mvcc, rig->kv, &error), 0);
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    mvcc_raise_level(rig->mvcc, LEVEL_COMPRESSION - 1); /* the values are all zeros */
    mvcc_entry_end(rig->mvcc);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    rig_t *rig = *state;
    mvcc_destroy(&rig->mvcc);
    kv_close(&rig->kv);
    free(rig);
    return 0;
}

static void put(rig_t *rig, slice_t key, size_t value_len)
{
    uint8_t *value = xcalloc(1, value_len + 1);
    mvcc_put_t request = {.key = key, .value = slice(value, value_len)};
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    bool existed = false;
    assert_int_equal(mvcc_put(rig->mvcc, &request, NULL, &existed), 0);
    mvcc_entry_end(rig->mvcc);
    free(value);
}

static void put_many(rig_t *rig, const char *prefix, unsigned count, size_t value_len)
{
    for (unsigned i = 0; i < count; i++) {
        char key[100];
        int len = snprintf(key, sizeof key, "%s%u", prefix, i);
        put(rig, slice(key, (size_t)len), value_len);
    }
}

/* Returns the report, which may be empty. The caller frees it. */
static char *report(rig_t *rig, uint64_t bytes)
{
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    const kv_reader_t *reader = kv_latest(rig->kv);
    prefix_sizes_t *weigher = prefix_sizes_new(reader, mvcc_current(rig->mvcc));
    int rc = 0;
    while ((rc = prefix_sizes_step(weigher)) == MVCC_MORE_WORK) {
    }
    assert_int_equal(rc, 0);
    buf_t out = {0};
    prefix_sizes_report(weigher, bytes, &out);
    prefix_sizes_destroy(&weigher);
    return buf_take_text(&out);
}

static void expect(rig_t *rig, uint64_t bytes, const char *text)
{
    char *got = report(rig, bytes);
    assert_string_equal(got, text);
    free(got);
}

FIXTURE(setup, teardown)

TEST(an_empty_store_has_an_empty_report)
{
    expect(*state, 1000, "");
}

TEST(a_prefix_common_to_all_keys_is_not_reported)
{
    rig_t *rig = *state;
    put_many(rig, "/registry/pods/default/", 30, 1000);
    put_many(rig, "/registry/events/", 10, 1000);
    put_many(rig, "/registry/leases/", 5, 1000);
    put_many(rig, "/registry/x/", 1, 1000);
    char *got = report(rig, 47500 << 10);
    assert_non_null(strstr(got, "\"/registry/pods/\" 30."));
    assert_non_null(strstr(got, " MiB, \"/registry/events/\" 10."));
    assert_non_null(strstr(got, " MiB, \"/registry/leases/\" 5."));
    assert_null(strstr(got, "/x/"));
    free(got);
}

TEST(history_counts)
{
    rig_t *rig = *state;
    put_many(rig, "large:", 10, 1000);
    for (int i = 0; i < 100; i++) {
        put(rig, slice_str("often:one"), 1000);
    }
    char *got = report(rig, 1 << 20);
    assert_int_equal(strncmp(got, "\"often:one\" ", 12), 0);
    free(got);
}

TEST(a_rewritten_key_is_named_among_other_prefixes)
{
    rig_t *rig = *state;
    put(rig, slice_str("a"), 10);
    for (int i = 0; i < 50; i++) {
        put(rig, slice_str("counter"), 1000);
    }
    put(rig, slice_str("greeting"), 10);
    char *got = report(rig, 1 << 20);
    assert_int_equal(strncmp(got, "\"counter\" ", 10), 0);
    free(got);
}

TEST(a_key_under_a_prefix_does_not_represent_its_neighbours)
{
    rig_t *rig = *state;
    for (int i = 0; i < 10; i++) {
        put(rig, slice_str("a"), 300);
        put(rig, slice_str("b/x"), 1000);
        put(rig, slice_str("c"), 300);
    }
    char *got = report(rig, 1 << 20);
    assert_int_equal(strncmp(got, "\"b/x\" ", 6), 0);
    assert_non_null(strstr(got, ", \"\" "));
    free(got);
}

TEST(a_key_that_is_written_over_and_over_is_named)
{
    rig_t *rig = *state;
    for (int i = 0; i < 50; i++) {
        put(rig, slice_str("blob"), 1000);
        put(rig, slice_str("a/x"), 300); /* sorted before it */
    }
    char *got = report(rig, 1 << 20);
    assert_int_equal(strncmp(got, "\"blob\" ", 7), 0);
    assert_non_null(strstr(got, ", \"a/x\" "));
    free(got);
}

TEST(keys_without_separators_form_one_group)
{
    rig_t *rig = *state;
    put_many(rig, "k", 50, 10);
    expect(rig, 2048, "\"\" 2.0 KiB");
}

TEST(keys_are_escaped)
{
    rig_t *rig = *state;
    put(rig, slice("\"\xff\n/x", 5), 5000);
    put(rig, slice_str("a/b"), 4000);
    char *got = report(rig, 512);
    assert_int_equal(strncmp(got, "\"\\\"\\ufffd\\n/x\" 2", 16), 0);
    free(got);
}

/* Expects the list as "prefix percent, ...". */
static void expect_list(rig_t *rig, size_t capacity, const char *text)
{
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    prefix_sizes_t *sizes = prefix_sizes_new(kv_latest(rig->kv), mvcc_current(rig->mvcc));
    while (prefix_sizes_step(sizes) == MVCC_MORE_WORK) {
    }
    prefix_size_t list[10];
    size_t count = prefix_sizes_list(sizes, 1000, list, capacity);
    buf_t got = {0};
    for (size_t i = 0; i < count; i++) {
        buf_printf(&got, "%s%.*s %d", i ? ", " : "", (int)list[i].len, list[i].prefix,
                   (int)(list[i].bytes + 25) / 50 * 5);
    }
    buf_byte(&got, 0);
    assert_string_equal((char *)got.data, text);
    buf_deinit(&got);
    prefix_sizes_destroy(&sizes);
}

TEST(the_list_splits_only_prefixes_with_large_children)
{
    rig_t *rig = *state;
    expect_list(rig, 10, "");
    put_many(rig, "/registry/pods/", 40, 1000);
    put_many(rig, "/registry/events/", 15, 1000);
    put_many(rig, "/registry/", 10, 1000);
    put_many(rig, "flat", 5, 1000);
    for (unsigned i = 0; i < 30; i++) {
        char prefix[32];
        snprintf(prefix, sizeof prefix, "/jobs/%u/", i);
        put_many(rig, prefix, 1, 1000);
    }
    expect_list(rig, 10, "/registry/pods/ 40, /jobs/ 30, /registry/events/ 15, /registry/ 10,  5");
    expect_list(rig, 2, "/registry/pods/ 40, /jobs/ 30");
}

TEST(all_rows_of_a_large_transaction_count)
{
    rig_t *rig = *state;
    static const uint8_t value[1000];
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    for (unsigned i = 0; i < 400; i++) {
        char key[32];
        snprintf(key, sizeof key, "batch/%u", i);
        bool existed = false;
        mvcc_put_t request = {.key = slice_str(key), .value = slice(value, sizeof value)};
        assert_int_equal(mvcc_put(rig->mvcc, &request, NULL, &existed), 0);
    }
    mvcc_entry_end(rig->mvcc);
    put_many(rig, "single/", 100, 1000);
    expect_list(rig, 10, "batch/ 80, single/ 20");
}

/* Stands for revisions whose rows have all been compacted. */
static void skip_revisions(rig_t *rig, int64_t count)
{
    rig->mvcc->head.revision += count;
}

TEST(compacted_revisions_do_not_distort_the_shares)
{
    rig_t *rig = *state;
    put_many(rig, "first/", 200, 1000);
    skip_revisions(rig, 5000000);
    put_many(rig, "middle/", 300, 1000);
    skip_revisions(rig, 5000000);
    put(rig, slice_str("middle/x"), 1000);
    skip_revisions(rig, 1000);
    mvcc_entry_begin(rig->mvcc, ++rig->index, 1, 0);
    assert_int_equal(mvcc_compact(rig->mvcc, mvcc_current(rig->mvcc)->revision), 0);
    mvcc_entry_end(rig->mvcc);
    put_many(rig, "history/", 500, 1000);
    expect_list(rig, 10, "history/ 50, middle/ 30, first/ 20");
}

TEST(a_step_reads_few_large_values)
{
    rig_t *rig = *state;
    put_many(rig, "blobs/", 8, 1 << 20);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    prefix_sizes_t *sizes = prefix_sizes_new(kv_latest(rig->kv), mvcc_current(rig->mvcc));
    assert_int_equal(prefix_sizes_step(sizes), MVCC_MORE_WORK);
    assert_in_range(prefix_sizes_read_bytes(sizes), 1 << 20, 2 << 20);
    prefix_sizes_destroy(&sizes);
}

/* The number of sampled rows is the same for any store, and their sizes are extrapolated to the rest. */
TEST(a_large_store_is_sampled)
{
    rig_t *rig = *state;
    for (unsigned i = 0; i < 60000; i++) {
        char key[32];
        int len = snprintf(key, sizeof key, "%s/%u", i % 4 ? "a" : "b", i);
        put(rig, slice(key, (size_t)len), 20);
    }
    char *got = report(rig, 1000 << 20);
    double a = 0;
    double b = 0;
    assert_int_equal(sscanf(got, "\"a/\" %lf MiB, \"b/\" %lf MiB", &a, &b), 2);
    assert_true(a > 700 && a < 800 && b > 200 && b < 300);
    free(got);
}
