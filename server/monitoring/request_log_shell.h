/* request_log: writes the "request stats" log lines for slow requests or, at the debug level, for all requests. The
 * gRPC gateways share one instance, and the ZeroMQ gateway has another.
 *
 * This folder reports on the whole member. Actors publish their metrics in atomic counters, which metrics_page_shell.h
 * reads directly, so a scrape does not wait for the actors that it reports on. */
#pragma once

#include <pthread.h>

#include "actors/gateway/api/slow_calls.h"
#include "messages/log_limiter.h"
#include "server/log/log_shell.h"

typedef struct {
    log_t *log;
    uint64_t slow_us;
    pthread_mutex_t lock; /* guards the three rate limiting fields that follow */
    log_burst_t warnings; /* a flood makes all of its client's requests slow */
    uint64_t
        second; /* the current second of the monotonic clock, and its number of fast requests */
    unsigned in_second;
    void (*address)(const void *client, char text[CLIENT_ADDRESS_BYTES]);
} request_log_t;

/* An `address` function for clients that are represented by their address as a string. */
void request_log_text_address(const void *client, char text[CLIENT_ADDRESS_BYTES]);
/* Initialises `self`, and returns the hook through which a gateway reports requests. `slow_us` is the value of
 * --warning-unary-request-duration. */
slow_calls_t request_log_init(request_log_t *self, log_t *log, uint64_t slow_us,
                              void (*address)(const void *client, char text[CLIENT_ADDRESS_BYTES]));

/* Writes etcd's warning for a turn of the applier that took longer than `expected_us`. Any thread may call it. */
void request_log_slow_apply(log_t *log, uint64_t took_us, uint64_t expected_us);
