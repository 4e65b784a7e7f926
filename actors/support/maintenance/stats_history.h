/* stats_history: this member's request statistics for the last ten minutes, in intervals of ten seconds. Pure; one
 * owner. It samples the actors' existing metrics once per interval, so it adds no work to the request path. */
#pragma once

#include "actors/runtime/metrics.h"
#include "base/buf.h"

enum { STATS_STEP_US = 10000000, STATS_STEPS = 60, STATS_BUCKETS = 15 };

/* A latency histogram. */
typedef struct {
    uint64_t buckets[STATS_BUCKETS];
    uint64_t sum_us;
} latencies_t;

typedef struct {
    uint64_t began_us, ended_us;
    latencies_t reads, writes, syncs;
    uint64_t failed, leader_changes;
} stats_interval_t;

typedef struct {
    const metrics_t *blocks; /* one block per actor; NULL = disabled */
    unsigned extra_gateways; /* their blocks follow the first ACTOR_COUNT */
    bool has_begun;
    stats_interval_t before; /* totals since startup, when the current interval began */
    stats_interval_t steps[STATS_STEPS];
    size_t first, count; /* `steps` is a ring buffer */
} stats_history_t;

/* Closes the current interval if it is over. */
void stats_history_step(stats_history_t *self, uint64_t now_us);
uint64_t stats_history_deadline(const stats_history_t *self);
/* Appends fields of quoral.MemberOverview: all intervals, including the current one, and a summary of the last
 * minute. */
void stats_history_write(const stats_history_t *self, uint64_t now_us, uint64_t unix_offset_us,
                         buf_t *out);

/* Estimates a quantile by linear interpolation within its bucket, as Prometheus does. Returns 0 for an empty
 * histogram. */
uint64_t latencies_quantile_us(const latencies_t *self, double quantile);
