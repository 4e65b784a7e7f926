/* client_inbox: each call arrives once, in its producer's order, and wakes a sleeping consumer. */
#include <pthread.h>

#include "client/native/calls/client_inbox.h"
#include "tests/support/test.h"

enum { THREADS = 4, CALLS = 2000 };

static int number_of(const client_call_t *call)
{
    return (int)call->deadline_us;
}

TEST(only_the_first_call_wakes_a_taker_that_sleeps)
{
    client_inbox_t inbox = {NULL};
    client_call_t calls[4] = {{.deadline_us = 0}, {.deadline_us = 1}, {.deadline_us = 2}};
    assert_null(client_inbox_take(&inbox));
    assert_int_equal(client_inbox_put(&inbox, &calls[0]), CLIENT_INBOX_PUT);
    assert_false(client_inbox_sleep(&inbox));
    assert_ptr_equal(client_inbox_take(&inbox), &calls[0]);
    assert_true(client_inbox_sleep(&inbox));
    assert_int_equal(client_inbox_put(&inbox, &calls[0]), CLIENT_INBOX_PUT_WAKE);
    assert_int_equal(client_inbox_put(&inbox, &calls[1]), CLIENT_INBOX_PUT);
    assert_int_equal(client_inbox_put(&inbox, &calls[2]), CLIENT_INBOX_PUT);
    int n = 0;
    for (client_call_t *call = client_inbox_take(&inbox); call; call = call->next) {
        assert_int_equal(number_of(call), n++);
    }
    assert_int_equal(n, 3);
    assert_true(client_inbox_sleep(&inbox));
    assert_null(client_inbox_take(&inbox)); /* woken by something else */
    assert_int_equal(client_inbox_put(&inbox, &calls[3]), CLIENT_INBOX_PUT);
    assert_ptr_equal(client_inbox_close(&inbox), &calls[3]);
    assert_int_equal(client_inbox_put(&inbox, &calls[3]), CLIENT_INBOX_CLOSED);
    assert_null(client_inbox_close(&inbox));
    assert_null(client_inbox_take(&inbox)); /* like a callback that cancels the last calls */
    assert_int_equal(client_inbox_put(&inbox, &calls[3]), CLIENT_INBOX_CLOSED);
}

/* ---- threads ---- */

typedef struct {
    client_inbox_t *inbox;
    client_call_t calls[CALLS];
    int taken;
    int wakes;
} putter_t;

static void *put_all(void *arg)
{
    putter_t *putter = arg;
    for (int i = 0; i < CALLS; i++) {
        putter->calls[i].owner = putter;
        putter->calls[i].deadline_us = (uint64_t)i;
        putter->wakes +=
            client_inbox_put(putter->inbox, &putter->calls[i]) == CLIENT_INBOX_PUT_WAKE;
    }
    return NULL;
}

TEST(nothing_is_lost_between_threads)
{
    static putter_t putters[THREADS];
    client_inbox_t inbox = {NULL};
    pthread_t threads[THREADS];
    for (int i = 0; i < THREADS; i++) {
        putters[i].inbox = &inbox;
        assert_int_equal(pthread_create(&threads[i], NULL, put_all, &putters[i]), 0);
    }
    int sleeps = 0;
    for (int taken = 0; taken < THREADS * CALLS;) {
        sleeps += client_inbox_sleep(&inbox);
        client_call_t *next = NULL;
        for (client_call_t *call = client_inbox_take(&inbox); call; call = next) {
            next = call->next;
            putter_t *putter = call->owner;
            assert_int_equal(number_of(call), putter->taken++);
            taken++;
        }
    }
    int wakes = 0;
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
        wakes += putters[i].wakes;
    }
    assert_true(wakes <= sleeps);
}
