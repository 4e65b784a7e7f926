/* The sketch of a gateway's work: exact totals, bounded reports, and estimates for each measure. */
#include <math.h>
#include <stdio.h>

#include "actors/gateway/api/load_sketch.h"
#include "tests/support/test.h"

enum { SEEDS = 20 };

static void add(load_sketch_t *sketch, load_measure_t measure, uint64_t amount, const char *client)
{
    if (load_sketch_offer(sketch, measure, amount)) {
        load_sketch_keep(sketch, measure, amount, &(load_source_t){.client = slice_str(client)});
    }
}

/* `client` NULL = all. */
static uint64_t estimate(const buf_t *report, load_measure_t measure, const char *client)
{
    slice_t rest = buf_slice(report);
    uint64_t sum = 0;
    for (load_sample_t sample; load_report_next(&rest, &sample);) {
        bool matches = !client || slice_equal(sample.source.client, slice_str(client));
        sum += sample.measure == measure && matches ? sample.amount : 0;
    }
    assert_int_equal(rest.len, 0);
    return sum;
}

static size_t count_samples(const buf_t *report)
{
    slice_t rest = buf_slice(report);
    size_t count = 0;
    for (load_sample_t sample; load_report_next(&rest, &sample);) {
        count++;
    }
    return count;
}

TEST(an_interval_with_few_requests_is_exact)
{
    load_sketch_t sketch;
    load_sketch_init(&sketch, 1);
    assert_true(load_sketch_is_empty(&sketch));
    for (uint64_t i = 0; i < LOAD_SKETCH_SAMPLES; i++) {
        add(&sketch, LOAD_READ_BYTES, i ? 1000 : 7, i ? "a" : "b");
    }
    assert_false(load_sketch_is_empty(&sketch));
    buf_t report = {0};
    load_sketch_take(&sketch, &report);
    assert_int_equal(estimate(&report, LOAD_READ_BYTES, "a"), 1000 * (LOAD_SKETCH_SAMPLES - 1));
    assert_int_equal(estimate(&report, LOAD_READ_BYTES, "b"), 7);
    assert_true(load_sketch_is_empty(&sketch));
    buf_deinit(&report);
    load_sketch_deinit(&sketch);
}

TEST(totals_are_exact_and_reports_are_bounded)
{
    for (uint64_t seed = 1; seed <= 10 * SEEDS; seed++) {
        prng_t prng = {seed};
        load_sketch_t sketch;
        load_sketch_init(&sketch, ~seed);
        for (int interval = 0; interval < 2; interval++) {
            uint64_t totals[LOAD_MEASURES] = {0};
            uint64_t bits = 1 + prng_below(&prng, 26);
            for (uint64_t n = prng_below(&prng, 2000); n > 0; n--) {
                load_measure_t measure = (load_measure_t)prng_below(&prng, LOAD_MEASURES);
                uint64_t amount = prng_below(&prng, 2ull << prng_below(&prng, bits));
                totals[measure] += amount;
                add(&sketch, measure, amount, "a");
            }
            buf_t report = {0};
            load_sketch_take(&sketch, &report);
            for (load_measure_t measure = 0; measure < LOAD_MEASURES; measure++) {
                assert_int_equal(estimate(&report, measure, NULL), totals[measure]);
            }
            assert_in_range(count_samples(&report), 0, LOAD_MEASURES * (LOAD_SKETCH_SAMPLES + 1));
            buf_deinit(&report);
        }
        load_sketch_deinit(&sketch);
    }
}

TEST(one_large_request_among_many_small_ones_is_exact)
{
    enum { SMALL = 100000 };
    for (uint64_t seed = 1; seed <= SEEDS / 4; seed++) {
        prng_t prng = {seed};
        load_sketch_t sketch;
        load_sketch_init(&sketch, ~seed);
        uint64_t when = prng_below(&prng, SMALL);
        for (uint64_t i = 0; i < SMALL; i++) {
            add(&sketch, LOAD_READ_BYTES, 2000, "small");
            add(&sketch, LOAD_TIME_US, 3, "small");
            if (i == when) {
                add(&sketch, LOAD_READ_BYTES, 80000000, "list");
                add(&sketch, LOAD_TIME_US, 100000, "delete");
                add(&sketch, LOAD_WRITTEN_BYTES, 20, "delete");
            }
        }
        buf_t report = {0};
        load_sketch_take(&sketch, &report);
        assert_int_equal(estimate(&report, LOAD_READ_BYTES, "list"), 80000000);
        assert_int_equal(estimate(&report, LOAD_TIME_US, "delete"), 100000);
        assert_int_equal(estimate(&report, LOAD_WRITTEN_BYTES, "delete"), 20);
        buf_deinit(&report);
        load_sketch_deinit(&sketch);
    }
}

/* Each client has a third of the bytes, in requests of different sizes and at different times in the interval. */
TEST(estimates_do_not_depend_on_the_size_or_order_of_requests)
{
    enum { INTERVALS = 10, BYTES = 1000000 };
    static const char *const clients[] = {"tiny", "small", "large"};
    static const uint64_t sizes[] = {500, 5000, 20000};
    double sums[3] = {0};
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        load_sketch_t sketch;
        load_sketch_init(&sketch, seed);
        buf_t report = {0};
        for (int interval = 0; interval < INTERVALS; interval++) {
            for (size_t c = 0; c < 3; c++) {
                for (uint64_t sent = 0; sent < BYTES; sent += sizes[c]) {
                    add(&sketch, LOAD_WRITTEN_BYTES, sizes[c], clients[c]);
                }
            }
            load_sketch_take(&sketch, &report);
        }
        for (size_t c = 0; c < 3; c++) {
            double ratio = (double)estimate(&report, LOAD_WRITTEN_BYTES, clients[c]) / INTERVALS / BYTES;
            assert_true(fabs(ratio - 1) < 0.15);
            sums[c] += ratio;
        }
        buf_deinit(&report);
        load_sketch_deinit(&sketch);
    }
    for (size_t c = 0; c < 3; c++) {
        assert_true(fabs(sums[c] / SEEDS - 1) < 0.03);
    }
}

static void expect_key(const char *key, slice_t range_end, load_scope_t scope, const char *name)
{
    load_key_t got;
    load_key_set(&got, slice_str(key), range_end);
    assert_int_equal(got.scope, scope);
    assert_true(slice_equal(slice(got.data, got.len), slice_str(name)));
}

TEST(a_range_is_attributed_to_the_prefix_that_covers_it)
{
    expect_key("/a/x", slice_str(""), LOAD_ONE_KEY, "/a/x");
    expect_key("/a/", slice_str("/a0"), LOAD_KEY_PREFIX, "/a/");
    expect_key("/a/page2", slice_str("/a0"), LOAD_KEY_PREFIX, "/a/");
    expect_key("/a/b", slice_str("/a/x"), LOAD_KEY_PREFIX, "/a/");
    expect_key("/a/", slice("", 1), LOAD_KEY_PREFIX, "");
    expect_key("", slice_str("a"), LOAD_KEY_PREFIX, "");
    expect_key("", slice_str(""), LOAD_NO_KEY, "");
}

TEST(long_names_keep_one_byte_more_than_is_shown)
{
    char name[1000];
    memset(name, 'x', sizeof name);
    slice_t text = slice(name, sizeof name);
    load_names_t names;
    load_names_set(&names, &(load_source_t){text, text, LOAD_ONE_KEY, text});
    load_source_t source = load_names_get(&names);
    assert_int_equal(source.user.len, LOAD_NAME_BYTES + 1);
    assert_int_equal(source.client.len, LOAD_NAME_BYTES + 1);
    assert_int_equal(source.key.len, LOAD_KEY_BYTES + 1);
    load_key_set(&names.key, text, text);
    assert_int_equal(names.key.len, LOAD_KEY_BYTES + 1);
}
