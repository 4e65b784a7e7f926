/* client_log_shell, with an output that the test blocks and releases. A put that waits for it would hang the test. */
#include <errno.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/native/api/client_log_shell.h"
#include "tests/support/test.h"

enum { MESSAGE_BYTES = 1000, MESSAGES = 2 * CLIENT_LOG_QUEUE_BYTES / MESSAGE_BYTES };

typedef struct {
    sem_t gate;
    size_t next; /* the number that the next message must have */
    size_t lost;
    bool is_disordered;
    int error;
} output_t;

static int write_text(void *arg, slice_t text)
{
    output_t *output = *(output_t **)arg;
    sem_wait(&output->gate);
    output->is_disordered |= strtoul((const char *)text.data, NULL, 10) != output->next++;
    int error = output->error;
    sem_post(&output->gate);
    return error;
}

static void report_loss(void *arg, size_t messages)
{
    output_t *output = *(output_t **)arg;
    output->lost += messages;
    output->next += messages;
}

static client_log_t *blocked_log(output_t *output, bool must_finish)
{
    sem_init(&output->gate, 0, 0);
    return client_log_new((client_log_output_t){write_text, report_loss, must_finish}, &output,
                          sizeof(void *));
}

static int put(client_log_t *log, size_t number)
{
    char text[MESSAGE_BYTES + 1];
    snprintf(text, sizeof text, "%*zu", MESSAGE_BYTES, number);
    return client_log_put(log, slice_str(text));
}

TEST(a_blocked_output_gets_the_oldest_messages_later_and_then_the_number_of_the_others)
{
    output_t output = {0};
    client_log_t *log = blocked_log(&output, true);
    for (size_t i = 0; i < MESSAGES; i++) {
        assert_int_equal(put(log, i), 0);
    }
    sem_post(&output.gate);
    client_log_flush(log);
    assert_in_range(output.lost, MESSAGES / 2, MESSAGES * 6 / 10);
    assert_int_equal(put(log, MESSAGES), 0);
    assert_int_equal(client_log_destroy(&log), 0);
    assert_int_equal(output.next, MESSAGES + 1);
    assert_false(output.is_disordered);
}

TEST(an_error_of_the_output_is_returned)
{
    output_t output = {.error = ENOSPC};
    client_log_t *log = blocked_log(&output, true);
    assert_int_equal(put(log, 0), 0);
    sem_post(&output.gate);
    client_log_flush(log);
    assert_int_equal(put(log, 1), ENOSPC);
    assert_int_equal(client_log_destroy(&log), ENOSPC);
}

TEST(an_output_that_stays_blocked_is_abandoned)
{
    static output_t output; /* the thread outlives the test */
    client_log_t *log = blocked_log(&output, false);
    assert_int_equal(put(log, 0), 0);
    assert_int_equal(client_log_destroy(&log), EAGAIN);
    sem_post(&output.gate);
}
