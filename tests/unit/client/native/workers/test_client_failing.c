/* tests/python/test_failing.py has the same case. */
#include "client/native/workers/client_failing.h"
#include "tests/support/test.h"

TEST(a_flapping_worker_changes_its_report_once_per_gap)
{
    client_failing_t failing = {0};
    uint64_t deadline_us = UINT64_MAX;
    for (uint64_t now_us = 0; now_us < CLIENT_FAILING_GAP_US; now_us += 1000000) {
        for (int i = 1; i <= 2 * CLIENT_FAILING_STREAK; i++) {
            assert_int_equal(client_failing_note(&failing, QUORAL_INTERNAL, now_us), i == CLIENT_FAILING_STREAK);
        }
        assert_true(client_failing_step(&failing, now_us, &deadline_us));
        assert_true(client_failing_note(&failing, QUORAL_NOT_FOUND, now_us));
        for (int i = 0; i < CLIENT_FAILING_HISTORY; i++) {
            assert_false(client_failing_note(&failing, QUORAL_OK, now_us));
        }
        assert_true(client_failing_step(&failing, now_us, &deadline_us));
    }
    assert_int_equal(deadline_us, CLIENT_FAILING_GAP_US);
    assert_false(client_failing_step(&failing, CLIENT_FAILING_GAP_US, &deadline_us));
}

/* Notes three faults before each success. Deliberate errors between them change nothing. */
static void fail_mostly(client_failing_t *failing, int faults, uint64_t now_us)
{
    for (int i = 1; i <= faults; i++) {
        (void)client_failing_note(failing, QUORAL_INTERNAL, now_us);
        (void)client_failing_note(failing, QUORAL_NOT_FOUND, now_us);
        if (i % 3 == 0) {
            (void)client_failing_note(failing, QUORAL_OK, now_us);
        }
    }
}

TEST(a_worker_is_failing_while_most_recent_jobs_were_faults)
{
    client_failing_t failing = {0};
    uint64_t deadline_us = UINT64_MAX;
    fail_mostly(&failing, 10, 0);
    assert_false(client_failing_step(&failing, 0, &deadline_us));
    assert_true(client_failing_note(&failing, QUORAL_INTERNAL, 0));
    assert_true(client_failing_step(&failing, 0, &deadline_us));
    for (int i = 1; i <= 7; i++) { /* the history has 14 jobs, and the first was a fault */
        assert_int_equal(client_failing_note(&failing, QUORAL_OK, 0), i == 7);
    }
    assert_false(client_failing_step(&failing, CLIENT_FAILING_GAP_US, &deadline_us));
}

TEST(one_success_clears_old_faults)
{
    client_failing_t failing = {0};
    fail_mostly(&failing, 30, 0);
    assert_false(client_failing_note(&failing, QUORAL_OK, CLIENT_FAILING_MEMORY_US));
    assert_true(client_failing_note(&failing, QUORAL_OK, CLIENT_FAILING_MEMORY_US + 1));
}

TEST(a_canceled_stream_with_data_clears_only_old_faults)
{
    client_failing_t failing = {0};
    for (int i = 0; i < CLIENT_FAILING_HISTORY; i++) {
        (void)client_failing_note(&failing, QUORAL_INTERNAL, 0);
    }
    assert_false(client_failing_note_stream(&failing, CLIENT_FAILING_MEMORY_US));
    assert_int_equal(failing.streak, CLIENT_FAILING_STREAK);
    assert_true(client_failing_note_stream(&failing, CLIENT_FAILING_MEMORY_US + 1));
}
