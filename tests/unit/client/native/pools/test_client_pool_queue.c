/* client_pool_queue: the order of the requests that wait in a pool. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "client/native/pools/client_pool_queue.h"
#include "tests/support/test.h"

enum { REQUESTS = 200, TIMEOUT_MS = 1000, DEADLINE_US = 1000000 };

/* Queues requests with random turns, and sends them just before their deadline. Returns how often the turn fell. */
static size_t count_inversions(bool restarts_timeouts)
{
    client_pool_t pool = {.reply_us = DEADLINE_US, .workers.cfg.restarts_timeouts = restarts_timeouts};
    TAILQ_INIT(&pool.queue);
    prng_t random = {1};
    for (uint64_t i = 0; i < REQUESTS; i++) {
        client_pool_request_t *request = xmalloc(sizeof *request);
        *request = (client_pool_request_t){.number = i,
                                           .turn = 1 + prng_below(&random, REQUESTS),
                                           .timeout_ms = TIMEOUT_MS,
                                           .deadline_us = DEADLINE_US};
        client_pool_enqueue(&pool, request, 0);
    }
    size_t inversions = 0;
    for (uint64_t turn = 0; !TAILQ_EMPTY(&pool.queue);) {
        client_pool_request_t *request = client_pool_next_to_send(&pool, DEADLINE_US - 1);
        client_pool_dequeue(&pool, &pool.queue, request, DEADLINE_US - 1);
        inversions += request->turn < turn;
        turn = request->turn;
        free(request);
    }
    return inversions;
}

TEST(late_requests_keep_their_turns_only_if_their_timeouts_restart)
{
    assert_int_equal(count_inversions(true), 0);
    assert_true(count_inversions(false) > REQUESTS / 2);
}
