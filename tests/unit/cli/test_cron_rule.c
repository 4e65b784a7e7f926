/* A start is skipped only within the window of the last one, or in its clock minute. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "cli/commands/leases/cron_rule.h"
#include "tests/support/test.h"

static const int64_t MINUTE = 1799118000000; /* 2027-01-05T03:00:00Z */

static bool is_repeat(int64_t last_ms, cron_run_t run, const char *value)
{
    char *stored = cron_rule_value((cron_run_t){.start_ms = last_ms}, value);
    bool is_it = cron_rule_is_repeat(run, slice_str(stored));
    free(stored);
    return is_it;
}

TEST(start_is_skipped_in_the_same_minute_or_window)
{
    static const struct {
        int64_t last_ms, start_ms, window_ms;
        bool is_skipped;
    } cases[] = {
        {0, 35000, 30000, true},     {0, 59999, 30000, true},      {0, 60000, 30000, false},
        {50000, 79999, 30000, true}, {50000, 80000, 30000, false}, {60000, 1000, 30000, true},
        {0, 4999, 5000, true},       {0, 10000, 5000, false},      {0, 599999, 600000, true},
        {0, 600000, 600000, false},  {0, 3600000, 30000, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        cron_run_t run = {MINUTE + cases[i].start_ms, cases[i].window_ms};
        assert_int_equal(is_repeat(MINUTE + cases[i].last_ms, run, ""), cases[i].is_skipped);
    }
}

TEST(value_without_a_start_time_counts_as_recent)
{
    static const char *const values[] = {"",
                                         "host",
                                         "1799118000",
                                         "2027-01-05T03:00:00Z",
                                         "cron-start=",
                                         "cron-start=7",
                                         "cron-start=2027-01-05T03:00:00Zx"};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        assert_true(cron_rule_is_repeat((cron_run_t){MINUTE * 2, 30000}, slice_str(values[i])));
    }
    assert_true(cron_rule_is_repeat((cron_run_t){MINUTE, 30000}, slice(NULL, 0)));
}

TEST(start_time_survives_any_value_and_is_kept_for_late_hosts)
{
    static const char *const values[] = {"", " ", "a b", "cron-start=2001-01-01T00:00:00Z",
                                         "\xff\n"};
    prng_t random = {1};
    for (size_t i = 0; i < 5000; i++) {
        cron_run_t last = {MINUTE + (int64_t)prng_below(&random, 1000000000),
                           2000 + (int64_t)prng_below(&random, 100000)};
        cron_run_t next = {last.start_ms + (int64_t)prng_below(&random, 120000), last.window_ms};
        int64_t delay_ms = next.start_ms - last.start_ms;
        bool is_same_minute =
            last.window_ms >= 30000 && next.start_ms / 60000 == last.start_ms / 60000;
        assert_int_equal(
            is_repeat(last.start_ms, next, values[i % (sizeof values / sizeof *values)]),
            is_same_minute || delay_ms < last.window_ms);
        if (is_same_minute || delay_ms <= last.window_ms / 2) {
            assert_true(cron_rule_keep_s(last) * 1000 >= delay_ms + last.window_ms / 2);
        }
    }
}
