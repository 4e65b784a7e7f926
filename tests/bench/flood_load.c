/* flood_load: a careless client. It keeps copies of one request in flight on one connection, and prints JSON.
 *
 *     flood_load grpc|zeromq ENDPOINT METHOD REQUEST_FILE INFLIGHT RESPONSE_BYTES_MIN SECONDS
 *
 * The file holds the request in wire format. If it contains "####", those bytes count from 0000 to 9999. After SECONDS
 * no more requests start, and the program waits for the open ones. Failed requests are counted and not retried. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/grpc/grpc_client.h"
#include "client/quoral.h"

enum { REQUEST_BYTES_MAX = 2 << 20, TIMEOUT_MS = 120000, COUNTER_DIGITS = 4 };

static struct {
    const char *method;
    uint8_t request[REQUEST_BYTES_MAX];
    size_t request_len;
    uint8_t *counter; /* in `request`, or NULL */
    size_t inflight, response_bytes_min;
    double end_s;
    uint64_t started, succeeded, failed;
    char first_error[200];
} flood;

static __attribute__((noreturn)) void die(const char *text)
{
    fprintf(stderr, "flood_load: %s\n", text);
    exit(2);
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static size_t open_requests(void)
{
    return flood.started - flood.succeeded - flood.failed;
}

/* Returns true, after updating the request's counter, if another request should start. */
static bool prepare_next(void)
{
    if (open_requests() == flood.inflight || (flood.started && now_s() >= flood.end_s)) {
        return false;
    }
    uint64_t number = flood.started;
    for (size_t i = COUNTER_DIGITS; flood.counter && i > 0; i--, number /= 10) {
        flood.counter[i - 1] = (uint8_t)('0' + number % 10);
    }
    return true;
}

static void count_result(const char *error, size_t response_bytes)
{
    if (!error && response_bytes < flood.response_bytes_min) {
        error = "the response is too short";
    }
    if (!error) {
        flood.succeeded++;
    } else if (flood.failed++ == 0) {
        snprintf(flood.first_error, sizeof flood.first_error, "%s", error);
    }
}

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    (void)message;
    *(size_t *)arg = size;
}

static void on_done(void *arg, const grpc_status_t *status)
{
    const char *error = status->message ? status->message : "an error without a message";
    count_result(status->code == GRPC_OK ? NULL : error, *(size_t *)arg);
    free(arg);
}

static void run_grpc(const char *endpoint)
{
    const grpc_client_cfg_t cfg = {.endpoints = &endpoint,
                                   .endpoints_n = 1,
                                   .dial_timeout_ms = TIMEOUT_MS,
                                   .recv_bytes_max = INT32_MAX,
                                   .send_bytes_max = REQUEST_BYTES_MAX};
    char *error = NULL;
    grpc_client_t *client = grpc_client_new(&cfg, &error);
    if (!client) {
        die(error);
    }
    char path[200];
    snprintf(path, sizeof path, "/%s", flood.method);
    for (;;) {
        for (; prepare_next(); flood.started++) {
            grpc_stream_t *stream =
                grpc_client_start(client, &(grpc_stream_cfg_t){.path = path,
                                                               .timeout_ms = TIMEOUT_MS,
                                                               .on_message = on_message,
                                                               .on_done = on_done,
                                                               .arg = calloc(1, sizeof(size_t))});
            grpc_stream_send(stream, flood.request, flood.request_len);
            grpc_stream_close_send(stream);
        }
        if (open_requests() == 0) {
            break;
        }
        grpc_client_run(client, TIMEOUT_MS);
    }
    grpc_client_destroy(&client);
}

static void run_zeromq(const char *endpoint)
{
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = endpoint}, NULL);
    quoral_queue_t *queue = quoral_queue_new();
    if (!client || !queue) {
        die(quoral_error());
    }
    const quoral_bytes_t body = {flood.request, flood.request_len};
    const quoral_reply_t reply = {.queue = queue};
    for (;;) {
        /* libquoral accepts 64 MiB of open requests. At that limit, the next one starts after a result. */
        while (prepare_next() &&
               quoral_call_async(client, flood.method, body, false, TIMEOUT_MS, &reply) == 0) {
            flood.started++;
        }
        if (open_requests() == 0) {
            break;
        }
        quoral_result_t *result = quoral_queue_next(queue, 2 * TIMEOUT_MS, NULL);
        if (!result) {
            die("a request has no result");
        }
        count_result(quoral_result_is_ok(result) ? NULL : quoral_result_text(result),
                     quoral_result_body(result).len);
        quoral_result_destroy(&result);
    }
    quoral_client_destroy(&client);
    quoral_queue_destroy(&queue);
}

int main(int argc, char **argv)
{
    if (argc != 8 || (strcmp(argv[1], "grpc") != 0 && strcmp(argv[1], "zeromq") != 0)) {
        die("usage: flood_load grpc|zeromq ENDPOINT METHOD REQUEST_FILE INFLIGHT "
            "RESPONSE_BYTES_MIN SECONDS");
    }
    FILE *file = fopen(argv[4], "rb");
    if (!file) {
        die("cannot open the request file");
    }
    flood.request_len = fread(flood.request, 1, sizeof flood.request, file);
    fclose(file);
    flood.method = argv[3];
    flood.counter = memmem(flood.request, flood.request_len, "####", COUNTER_DIGITS);
    flood.inflight = strtoull(argv[5], NULL, 10);
    flood.response_bytes_min = strtoull(argv[6], NULL, 10);
    double start_s = now_s();
    flood.end_s = start_s + strtod(argv[7], NULL);
    if (strcmp(argv[1], "grpc") == 0) {
        run_grpc(argv[2]);
    } else {
        run_zeromq(argv[2]);
    }
    if (flood.failed) {
        fprintf(stderr, "%s\n", flood.first_error);
    }
    printf("{\"succeeded\": %" PRIu64 ", \"failed\": %" PRIu64 ", \"seconds\": %.4f}\n",
           flood.succeeded, flood.failed, now_s() - start_s);
    return 0;
}
