/* figures: what a member has done for its clients in the last ten minutes, in steps of ten seconds. Pure; one owner.
 * It reads the counters that all actors keep anyway, once a step, so nobody else does anything for it. */
#pragma once

#include "actors/runtime/metrics.h"
#include "base/buf.h"

enum { FIGURES_STEP_US = 10000000, FIGURES_STEPS = 60, FIGURES_BUCKETS = 15 };

/* How long things took: how many of them in each bucket of a histogram. */
typedef struct {
    uint64_t buckets[FIGURES_BUCKETS];
    uint64_t sum_us;
} timing_t;

typedef struct {
    uint64_t began_us, ended_us;
    timing_t reads, writes, syncs;
    uint64_t failed, leader_changes;
} figures_t;

typedef struct {
    const metrics_t *blocks; /* of all actors; NULL = there are no figures */
    bool has_begun;
    figures_t before; /* since the start, when the present step began */
    figures_t steps[FIGURES_STEPS];
    size_t first, count; /* of steps */
} figures_log_t;

/* Time passes. */
void figures_log_step(figures_log_t *self, uint64_t now_us);
uint64_t figures_log_deadline(const figures_log_t *self);
/* Appends the steps, the present one included, and the last minute: fields of quoral.MemberOverview. */
void figures_log_write(const figures_log_t *self, uint64_t now_us, uint64_t unix_offset_us,
                       buf_t *out);

/* Estimated as Prometheus does, evenly within a bucket. 0 = there was nothing. */
uint64_t timing_quantile_us(const timing_t *self, double quantile);
