/* tests/python/test_failing.py has the same case. */
#include "client/native/workers/client_failing.h"
#include "tests/support/test.h"

TEST(a_flapping_worker_changes_its_report_once_per_gap)
{
    client_failing_t failing = {0};
    uint64_t deadline_us = UINT64_MAX;
    for (uint64_t now_us = 0; now_us < CLIENT_FAILING_GAP_US; now_us += 1000000) {
        for (int i = 1; i <= 2 * CLIENT_FAILING_STREAK; i++) {
            assert_int_equal(client_failing_note(&failing, QUORAL_INTERNAL), i == CLIENT_FAILING_STREAK);
        }
        assert_true(client_failing_step(&failing, now_us, &deadline_us));
        assert_true(client_failing_note(&failing, QUORAL_NOT_FOUND));
        assert_true(client_failing_step(&failing, now_us, &deadline_us));
    }
    assert_int_equal(deadline_us, CLIENT_FAILING_GAP_US);
    assert_false(client_failing_step(&failing, CLIENT_FAILING_GAP_US, &deadline_us));
}
