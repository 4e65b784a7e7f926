/* Spreads tasks over the workers of a service (task_worker.c), at 100 per second or the given rate:
 *
 *     example_task_dispatcher tcp://10.0.0.1:2381,tcp://10.0.0.2:2381 tasks 100
 *
 * The pool chooses the workers, follows their drains, and retries the tasks of a worker that dies. Every 50th task is
 * invalid, to show a handler that fails. After SIGTERM or SIGINT, the program waits for the last replies. It exits with
 * 0 if no task was shed or lost. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <quoral.h>

enum { INVALID_EVERY = 50, WAIT_MS = 5 };

static volatile sig_atomic_t should_stop;
static uint32_t timeout_ms = 15000;
static size_t made;
static size_t done;
static size_t invalid; /* rejected by the handler */
static size_t shed;    /* never started, because no worker had time for them */
static size_t lost;    /* with a wrong answer or an unknown outcome */

static void on_signal(int number)
{
    (void)number;
    should_stop = 1;
}

static size_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (size_t)now.tv_sec * 1000 + (size_t)now.tv_nsec / 1000000;
}

/* A task is a number, which also serves as the request's tag. */
static void send_task(quoral_pool_t *pool, size_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%zu", number);
    quoral_bytes_t task = quoral_str(number % INVALID_EVERY ? text : "not a number");
    if (quoral_pool_send(pool, &task, 1, timeout_ms, QUORAL_IDEMPOTENT, (void *)number)) {
        shed++; /* the pool is full */
    }
}

/* The right answer is the square of the number. */
static void check(size_t number, const quoral_result_t *result)
{
    char square[24];
    size_t len = (size_t)snprintf(square, sizeof square, "%zu", number * number);
    quoral_bytes_t reply = quoral_result_body(result);
    if (reply.len == len && memcmp(reply.data, square, len) == 0) {
        done++;
    } else if (quoral_result_code(result) == QUORAL_INVALID_ARGUMENT) {
        invalid++;
    } else if (!quoral_result_is_ok(result) && !quoral_result_may_have_happened(result)) {
        shed++;
    } else {
        printf("task %zu: %s\n", number,
               quoral_result_is_ok(result) ? "wrong answer" : quoral_result_text(result));
        lost++;
    }
}

static void report(void)
{
    printf("made %zu, done %zu, invalid %zu, shed %zu, lost %zu\n", made, done, invalid, shed,
           lost);
}

int main(int argc, char **argv)
{
    size_t rate = argc >= 4 ? strtoul(argv[3], NULL, 10) : 100;
    if (argc < 3 || argc > 5 || rate < 1 || rate > 1000000) {
        fprintf(stderr, "usage: %s ENDPOINTS SERVICE [TASKS-PER-SECOND [TIMEOUT-MS]]\n", argv[0]);
        return 2;
    }
    if (argc == 5) {
        timeout_ms = (uint32_t)strtoul(argv[4], NULL, 10);
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, on_signal);
    signal(SIGINT, on_signal);
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1]}, NULL);
    /* With credentials, send tasks only to secured workers. */
    const char *credentials = getenv("QUORAL_CREDENTIALS");
    quoral_pool_options_t options = {.size = sizeof options, .secure = credentials && *credentials};
    quoral_pool_t *pool = quoral_pool_new(client, argv[2], &options);
    if (!pool) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    size_t start_ms = now_ms();
    size_t report_ms = start_ms;
    while (!should_stop || done + invalid + shed + lost < made) {
        while (!should_stop && made < (now_ms() - start_ms) * rate / 1000) {
            send_task(pool, ++made);
        }
        void *tag = NULL;
        quoral_result_t *result = quoral_pool_receive(pool, WAIT_MS, &tag);
        if (result) {
            check((size_t)tag, result);
            quoral_result_destroy(&result);
        }
        if (now_ms() >= report_ms + 1000) {
            report_ms = now_ms();
            report();
        }
    }
    report();
    quoral_pool_destroy(&pool);
    quoral_client_destroy(&client);
    return shed + lost > 0;
}
