#include "server/monitoring/request_log_shell.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/gateway_shell.h"
#include "actors/gateway/grpc/request_stats.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "base/text/go_value.h"

/* Logging must not slow down a member at the debug level. Like etcd's logger, this samples the fast requests: in each
 * second it writes the first 100 lines, and then every 100th. */
enum { SAMPLE_INITIAL = 100, SAMPLE_THEREAFTER = 100 };

static bool is_sampled(request_log_t *self)
{
    uint64_t second = clock_monotonic_us() / 1000000;
    if (second != self->second) {
        self->second = second;
        self->in_second = 0;
    }
    unsigned number = self->in_second++;
    return number < SAMPLE_INITIAL ||
           (number - SAMPLE_INITIAL) % SAMPLE_THEREAFTER == SAMPLE_THEREAFTER - 1;
}

static void log_request(void *context, const void *client, const completed_call_t *call)
{
    request_log_t *self = context;
    bool is_slow = call->took_us >= self->slow_us;
    uint64_t suppressed = 0;
    pthread_mutex_lock(&self->lock);
    bool is_logged = is_slow ? log_burst_admit(&self->warnings, clock_monotonic_us(), &suppressed)
                             : is_sampled(self);
    pthread_mutex_unlock(&self->lock);
    if (!is_logged) {
        return;
    }
    char took[GO_DURATION_BYTES];
    char remote[CLIENT_ADDRESS_BYTES];
    buf_t content = {0};
    buf_t start = {0};
    request_stats_t stats =
        call->parts && call->parts->len > 0
            ? request_stats_of_parts(call->method, call->request, call->parts, &content)
            : request_stats(call->method, call->request, call->response, &content);
    go_format_duration((int64_t)call->took_us * 1000, took);
    self->address(client, remote);
    log_time(&start, clock_unix_us() - call->took_us);
    log_write(self->log, is_slow ? LEVEL_WARN : LEVEL_DEBUG, LOG_HERE, "request stats",
              LOG_FIELDS(log_slice("start time", buf_slice(&start)), log_text("time spent", took),
                         log_text("remote", remote),
                         log_text("response type", method_info(call->method)->path),
                         log_i64("request count", stats.request_count),
                         log_i64("request size", stats.request_size),
                         log_i64("response count", stats.response_count),
                         log_i64("response size", stats.response_size),
                         log_slice("request content", buf_slice(&content)),
                         log_if(suppressed > 0, log_u64("others-not-logged", suppressed))));
    buf_deinit(&start);
    buf_deinit(&content);
}

void request_log_text_address(const void *client, char text[CLIENT_ADDRESS_BYTES])
{
    (void)snprintf(text, CLIENT_ADDRESS_BYTES, "%s", (const char *)client);
}

slow_calls_t request_log_init(request_log_t *self, log_t *log, uint64_t slow_us,
                              void (*address)(const void *client, char text[CLIENT_ADDRESS_BYTES]))
{
    *self = (request_log_t){
        .log = log, .slow_us = slow_us, .lock = PTHREAD_MUTEX_INITIALIZER, .address = address};
    uint64_t from_us = log_is_on(log, LEVEL_DEBUG) ? 0 : slow_us;
    /* Below its lag, the coarse clock could rule out a call only by mistake. */
    return (slow_calls_t){.from_us = from_us,
                          .coarse_us = from_us > SLOW_CALLS_LAG_US ? clock_coarse_us : NULL,
                          .report = log_is_on(log, LEVEL_WARN) ? log_request : NULL,
                          .context = self};
}

void request_log_slow_apply(log_t *log, uint64_t took_us, uint64_t expected_us)
{
    char *took = xasprintf("%" PRIu64 ".%03" PRIu64 "ms", took_us / 1000, took_us % 1000);
    char *expected = xasprintf("%" PRIu64 "ms", expected_us / 1000);
    log_write(log, LEVEL_WARN, LOG_HERE, "apply request took too long",
              LOG_FIELDS(log_text("took", took), log_text("expected-duration", expected)));
    free(expected);
    free(took);
}
