/* A writer, a watch cache, a watch and a registered worker. Each has its own client with default options, so that none
 * fails over thanks to another. tests/integration/partial/clients.py describes the output.
 *
 *   failover_clients FIRST NAME TTL     all clients start on the endpoint FIRST
 *
 * The variables PUT_INTERVAL_US and REQUEST_TIMEOUT_S replace the writer's pause and the default timeout. */
#include <inttypes.h>
#include <pthread.h>
#include <quoral.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { INTERVAL_US = 200000, POLL_US = 5000, WAIT_MS = 60000 };

typedef enum { CONNECTING, ON_FIRST, ON_ANOTHER } placement_t;

static const char *first;

static double monotonic(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void report(const char *kind, double began, int64_t revision, const char *detail)
{
    printf("%s %f %f %" PRId64 " %s\n", kind, began, monotonic(), revision, detail);
}

static void on_log(void *arg, const char *line)
{
    atomic_int *placement = arg;
    if (*placement == ON_FIRST) {
        report("log", monotonic(), 0, line);
    } else if (strstr(line, "connected to ") == line) {
        *placement = strstr(line, first) ? ON_FIRST : ON_ANOTHER;
    }
}

/* A client starts on a random endpoint, so this tries until it is the right one. */
static quoral_client_t *connect_to_first(atomic_int *placement)
{
    const char *timeout_s = getenv("REQUEST_TIMEOUT_S");
    uint32_t timeout_ms = timeout_s ? 1000 * (uint32_t)strtoul(timeout_s, NULL, 10) : 0;
    for (;;) {
        *placement = CONNECTING;
        quoral_client_t *client = quoral_client_new(
            &(quoral_client_options_t){
                .timeout_ms = timeout_ms, .on_log = on_log, .log_arg = placement},
            NULL);
        if (!client) {
            abort();
        }
        while (*placement == CONNECTING) {
            usleep(POLL_US);
        }
        if (*placement == ON_FIRST) {
            return client;
        }
        quoral_client_destroy(&client);
    }
}

static void *write_forever(void *client)
{
    const char *interval_us = getenv("PUT_INTERVAL_US");
    for (;;) {
        double began = monotonic();
        quoral_result_t *result = quoral_put(client, quoral_str("/app/c"), quoral_str(""), NULL);
        report("put", began, quoral_result_is_ok(result) ? quoral_result_revision(result) : 0,
               quoral_result_text(result));
        quoral_result_destroy(&result);
        usleep(interval_us ? (useconds_t)strtoul(interval_us, NULL, 10) : INTERVAL_US);
    }
    return NULL;
}

static void *sample_forever(void *cache)
{
    for (;;) {
        report("cache", monotonic(),
               quoral_cache_is_stale(cache) ? 0 : quoral_cache_revision(cache), "");
        usleep(INTERVAL_US);
    }
    return NULL;
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: %s FIRST NAME TTL\n", argv[0]);
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    first = argv[1];
    static atomic_int placements[4];
    quoral_bytes_t prefix = quoral_str("/app/");
    quoral_cache_t *cache = quoral_cache_new(connect_to_first(&placements[0]), prefix, NULL);
    quoral_watch_options_t options = {.size = sizeof options, .prefix = true};
    quoral_watch_t *watch = quoral_watch_new(connect_to_first(&placements[1]), prefix, &options);
    quoral_service_options_t worker = {
        .name = "worker", .instance = argv[2], .address = "x", .ttl_s = strtol(argv[3], NULL, 10)};
    quoral_service_t *service = quoral_service_new(connect_to_first(&placements[2]), &worker);
    pthread_t writer;
    pthread_t sampler;
    if (quoral_service_wait(service, QUORAL_SERVICE_REGISTERED, WAIT_MS) &&
        pthread_create(&writer, NULL, write_forever, connect_to_first(&placements[3])) == 0 &&
        pthread_create(&sampler, NULL, sample_forever, cache) == 0) {
        quoral_change_t change;
        while (quoral_watch_next(watch, UINT32_MAX, &change) == QUORAL_OK) {
            report("watch", monotonic(), change.revision, "");
        }
    }
    fprintf(stderr, "failover_clients: %s\n", quoral_error());
    return 1;
}
