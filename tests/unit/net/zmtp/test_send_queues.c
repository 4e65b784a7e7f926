/* send_queues: stalled readers together stay within a bound, and a reader that makes progress is never stalled. */
#include "net/zmtp/send_queues.h"
#include "tests/support/test.h"

enum { MIB = 1 << 20, SECOND = 1000000, READERS = 10000 };

static const memory_budget_t memory = {.limit = (size_t)256 * MIB};

static void fill(send_queues_t *queues, send_queue_t *queue)
{
    send_queues_written(queues, queue, send_queues_credit(queues, queue), 0);
}

TEST(stalled_readers_hold_at_most_an_eighth_of_the_budget)
{
    static send_queue_t readers[READERS];
    send_queues_t queues = send_queues(&memory);
    for (size_t i = 0; i < READERS; i++) {
        fill(&queues, &readers[i]);
        if (i == 7) {
            assert_false(send_queues_are_scarce(&queues));
        } else if (i == 1000) {
            assert_true(send_queues_credit(&queues, &(send_queue_t){0}) > 0);
        }
    }
    assert_in_range(queues.bytes, 32 * MIB, 33 * MIB);
    assert_true(send_queues_are_scarce(&queues));
    assert_true(send_queues_deadline(&queues) == 0);
    for (size_t i = 0; i < READERS; i++) {
        send_queues_measured(&queues, &readers[i], 0, 0);
    }
    assert_int_equal(send_queues_credit(&queues, &readers[0]), 4 * MIB);
}

/* The worst order: each has filled its queue before the next one pauses. */
TEST(hundreds_of_readers_may_pause_while_the_others_keep_a_useful_share)
{
    static send_queue_t readers[300];
    send_queues_t queues = send_queues(&memory);
    for (size_t i = 0; i < sizeof readers / sizeof *readers; i++) {
        fill(&queues, &readers[i]);
    }
    assert_false(send_queues_are_scarce(&queues));
    assert_true(send_queues_credit(&queues, &(send_queue_t){0}) >= 16 << 10);
}

/* A subscriber in a brief partition would miss the reset, and without TCP keepalive it would never reconnect. */
TEST(a_queue_of_a_few_progress_notifications_is_not_worth_a_reset)
{
    send_queues_t queues = send_queues(&memory);
    send_queue_t quiet = {0};
    send_queues_written(&queues, &quiet, 500, 0);
    assert_false(send_queue_is_stalled(&quiet, (uint64_t)10 * SECOND));
}

TEST(only_a_queue_that_does_not_shrink_is_stalled)
{
    send_queues_t queues = send_queues(&memory);
    send_queue_t slow = {0}, stalled = {0}, idle = {0};
    fill(&queues, &slow);
    fill(&queues, &stalled);
    for (uint64_t now_us = 0; now_us <= (uint64_t)3 * SECOND; now_us += SECOND) {
        assert_false(send_queue_is_stalled(&slow, now_us));
        assert_int_equal(send_queue_is_stalled(&stalled, now_us), now_us == (uint64_t)3 * SECOND);
        send_queues_measured(&queues, &slow, slow.bytes - 1, now_us);
        send_queues_measured(&queues, &stalled, stalled.bytes, now_us);
    }
    send_queues_written(&queues, &idle, 1, (uint64_t)60 * SECOND);
    assert_false(send_queue_is_stalled(&idle, (uint64_t)61 * SECOND));
}

TEST(sweeps_take_a_small_part_of_the_time_and_happen_only_when_needed)
{
    send_queues_t queues = send_queues(&memory);
    send_queues_swept(&queues, 0, 1000);
    assert_true(send_queues_deadline(&queues) == UINT64_MAX);
    queues.has_waiters = true;
    assert_in_range(send_queues_deadline(&queues), 10000, 20000);
}
