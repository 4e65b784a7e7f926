#include <stdio.h>

#include "messages/log_limiter.h"
#include "tests/support/test.h"

enum { SECOND = 1000000, START = 5 * SECOND };

TEST(each_kind_and_source_is_admitted_once_a_minute)
{
    log_limiter_t limiter = {0};
    uint64_t suppressed = 9;
    assert_true(log_limiter_admit(&limiter, 1, slice_str("a"), START, &suppressed));
    assert_int_equal(suppressed, 0);
    assert_false(log_limiter_admit(&limiter, 1, slice_str("a"), START + 59 * SECOND, &suppressed));
    assert_true(log_limiter_admit(&limiter, 0, slice_str("a"), START + 59 * SECOND, &suppressed));
    assert_int_equal(suppressed, 1);
    assert_true(log_limiter_admit(&limiter, 1, slice_str("b"), START + 59 * SECOND, &suppressed));
    assert_true(log_limiter_admit(&limiter, 1, slice_str("a"), START + 60 * SECOND, &suppressed));
    assert_int_equal(suppressed, 0);
}

TEST(many_sources_cannot_exceed_the_total_rate_and_every_line_is_counted)
{
    enum { LINES = 100000 }; /* in ten seconds */
    log_limiter_t limiter = {0};
    uint64_t admitted = 0, reported = 0, suppressed = 0;
    for (unsigned i = 0; i < LINES; i++) {
        char address[16];
        (void)snprintf(address, sizeof address, "%u", i);
        if (log_limiter_admit(&limiter, 1, slice_str(address), START + i * 100, &suppressed)) {
            admitted++;
            reported += suppressed;
        }
    }
    assert_int_equal(admitted, 10 * LIMIT_LOG_LINES_PER_S);
    assert_true(log_limiter_admit_any(&limiter, START + 20 * SECOND, &suppressed));
    assert_int_equal(admitted + reported + suppressed, LINES);
}

TEST(a_source_rejected_by_the_total_rate_is_admitted_in_the_next_second)
{
    log_limiter_t limiter = {0};
    uint64_t suppressed = 0;
    for (unsigned i = 0; i < LIMIT_LOG_LINES_PER_S; i++) {
        assert_true(log_limiter_admit_any(&limiter, START, &suppressed));
    }
    assert_false(log_limiter_admit_any(&limiter, START + SECOND - 1, &suppressed));
    assert_false(log_limiter_admit(&limiter, 1, slice_str("a"), START + SECOND - 1, &suppressed));
    assert_true(log_limiter_admit(&limiter, 1, slice_str("a"), START + SECOND, &suppressed));
    assert_int_equal(suppressed, 2);
}

TEST(a_full_limiter_forgets_its_oldest_source)
{
    log_limiter_t limiter = {0};
    uint64_t suppressed = 0, now_us = START;
    for (unsigned kind = 0; kind <= LIMIT_LOG_SOURCES; kind++) {
        now_us += SECOND / LIMIT_LOG_LINES_PER_S + 1;
        assert_true(log_limiter_admit(&limiter, kind, slice_str("a"), now_us, &suppressed));
    }
    now_us += SECOND;
    assert_true(now_us < START + 60 * SECOND);
    assert_false(log_limiter_admit(&limiter, 1, slice_str("a"), now_us, &suppressed));
    assert_true(log_limiter_admit(&limiter, 0, slice_str("a"), now_us, &suppressed));
}

TEST(a_pause_lasts_one_second_from_the_last_line)
{
    log_pause_t pause = {0};
    assert_false(log_pause_is_active(&pause, 0));
    log_pause_start(&pause, START);
    assert_true(log_pause_is_active(&pause, START + SECOND - 1));
    assert_false(log_pause_is_active(&pause, START + SECOND));
}

TEST(a_flood_gets_one_burst_and_then_a_line_per_second)
{
    log_burst_t burst = {0};
    uint64_t suppressed = 0;
    for (uint64_t start = START; start < 3000u * SECOND; start += 1000u * SECOND) {
        unsigned lines = 0;
        for (int i = 0; i < 500; i++) {
            lines += log_burst_admit(&burst, start, &suppressed);
        }
        assert_int_equal(lines, LOG_BURST_LINES);
        assert_false(log_burst_admit(&burst, start + SECOND - 1, &suppressed));
        assert_true(log_burst_admit(&burst, start + SECOND, &suppressed));
        assert_int_equal(suppressed, 501 - LOG_BURST_LINES);
        assert_false(log_burst_admit(&burst, start + SECOND, &suppressed));
    }
}
