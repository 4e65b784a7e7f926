/* Tests how many workers a pool connects to, and which it chooses first. No worker ever replies. */
#include <stdio.h>

#include "client/native/pools/client_pool.h"
#include "tests/support/test.h"

enum { WORKERS = 1100, MS = 1000 };

static struct {
    client_pool_t pool;
    client_filter_t filter;
    size_t links_max;
    uint64_t now_us;
    client_pool_worker_t *receiver;
} rig;

static void *on_open(void *arg, client_pool_worker_t *worker)
{
    (void)arg;
    return worker;
}

static void on_close(void *arg, void *link)
{
    (void)arg, (void)link;
}

static bool on_send(void *arg, void *link, slice_t header, const client_pool_request_t *request)
{
    (void)arg, (void)header, (void)request;
    rig.receiver = link;
    return true;
}

static size_t spare_links(void *arg)
{
    (void)arg;
    return rig.links_max - rig.pool.workers.linked_n;
}

/* The first worker is failing. */
static void start(size_t workers, size_t requests, uint64_t seed)
{
    static char names[WORKERS][8];
    static service_instance_t instances[WORKERS];
    const service_instance_t *list[WORKERS];
    memset(&rig, 0, sizeof rig);
    client_pool_init(&rig.pool,
                     &(client_pool_cfg_t){.io = {on_open, on_close, on_send, spare_links, NULL},
                                          .service = "s",
                                          .filter = &rig.filter,
                                          .in_flight = 16,
                                          .attempts = 1,
                                          .connect_timeout_us = 3000 * MS,
                                          .seed = seed});
    for (size_t i = 0; i < workers; i++) {
        snprintf(names[i], sizeof names[i], "w%u", (unsigned)i % WORKERS);
        instances[i] =
            (service_instance_t){.name = names[i],
                                 .state = INSTANCE_SET_READY,
                                 .value = {.address = names[i], .weight = 1, .is_failing = i == 0}};
        list[i] = &instances[i];
    }
    client_pool_workers_update(&rig.pool.workers, list, workers, 1, 0);
    client_pool_submission_t job = {
        .frames = &(quoral_bytes_t){0}, .frames_n = 1, .timeout_ms = 5000};
    for (size_t i = 0; i < requests; i++) {
        assert_non_null(
            client_pool_submit(&rig.pool, &job, 0, &(quoral_code_t){0}, &(const char *){NULL}));
    }
}

static void run_until(uint64_t ms, bool all_connect)
{
    for (;;) {
        for (size_t i = 0; i < rig.pool.workers.linked_n; i++) {
            client_pool_worker_t *worker = rig.pool.workers.linked[i];
            if (worker->is_connecting && (all_connect || worker->is_failing)) {
                client_pool_workers_connected(&rig.pool.workers, worker);
            }
        }
        uint64_t due_us = client_pool_deadline(&rig.pool);
        if (due_us > ms * MS) {
            return;
        }
        rig.now_us = due_us > rig.now_us ? due_us : rig.now_us;
        client_pool_step(&rig.pool, rig.now_us);
    }
}

TEST(a_pool_grows_within_its_limits_while_requests_wait)
{
    static const struct {
        size_t workers, requests, links_max, links;
    } cases[] = {{100, 900, 5000, 100},
                 {300, 900, 150, 150},
                 {100, 60, 5000, 64},
                 {WORKERS, 9000, 5000, 1024}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        start(cases[i].workers, cases[i].requests, 0);
        rig.links_max = cases[i].links_max;
        run_until(4000, true);
        assert_int_equal(rig.pool.workers.linked_n, cases[i].links);
        run_until(70000, true);
        assert_int_equal(rig.pool.workers.extra_n, 0);
        assert_true(client_pool_deadline(&rig.pool) == UINT64_MAX);
        client_pool_deinit(&rig.pool);
    }
}

TEST(few_new_pools_choose_a_failing_worker_even_if_it_connects_first)
{
    int hits = 0;
    for (uint64_t seed = 0; seed < 80; seed++) {
        start(3, 1, seed);
        run_until(5, false);
        run_until(10, true);
        hits += rig.receiver->is_failing;
        client_pool_deinit(&rig.pool);
    }
    assert_in_range(hits, 1, 10);
}

TEST(a_failing_worker_is_chosen_if_no_other_connects)
{
    for (size_t workers = 1; workers <= 2; workers++) {
        start(workers, 1, 1);
        run_until(workers == 1 ? 0 : 100, false);
        assert_non_null(rig.receiver);
        client_pool_deinit(&rig.pool);
    }
}

/* Returns the worker that gets the request at once, or NULL. */
static client_pool_worker_t *submit(uint32_t timeout_ms)
{
    client_pool_submission_t job = {.frames = &(quoral_bytes_t){0},
                                    .frames_n = 1,
                                    .timeout_ms = timeout_ms,
                                    .is_idempotent = true};
    assert_non_null(client_pool_submit(&rig.pool, &job, rig.now_us, &(quoral_code_t){0},
                                       &(const char *){NULL}));
    rig.receiver = NULL;
    client_pool_step(&rig.pool, rig.now_us);
    return rig.receiver;
}

TEST(requests_follow_a_last_attempt_that_goes_to_an_avoided_worker)
{
    start(2, 0, 0);
    rig.pool.workers.cfg.attempts = 2;
    run_until(0, true);
    const client_pool_worker_t *busy = submit(5000);
    client_pool_worker_t *crashing = submit(800);
    client_pool_lost(&rig.pool, crashing, "lost", rig.now_us);
    assert_null(submit(5000));
    run_until(750, true);
    assert_int_equal(crashing->awaited, 1);
    assert_int_equal(busy->awaited, 2);
    client_pool_deinit(&rig.pool);
}
