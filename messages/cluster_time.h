/* cluster_time: what time it is for the cluster, as somebody knows it who has heard the times of revisions: the latest
 * of them, and what has passed since by the own monotonic clock. Whatever time of day this machine believes in does not
 * matter. Pure. */
#pragma once

#include <stdint.h>

typedef struct {
    uint64_t ms; /* since 1970; 0: not known */
    uint64_t heard_us;
} cluster_time_t;

static inline uint64_t cluster_time_at(const cluster_time_t *self, uint64_t now_us)
{
    return self->ms ? self->ms + (now_us - self->heard_us) / 1000 : 0;
}

/* It is at least so late. What comes late itself does not turn it back. */
static inline void cluster_time_hear(cluster_time_t *self, uint64_t time_ms, uint64_t now_us)
{
    if (time_ms > cluster_time_at(self, now_us)) {
        *self = (cluster_time_t){.ms = time_ms, .heard_us = now_us};
    }
}

/* When it will be so late. */
static inline uint64_t cluster_time_until(const cluster_time_t *self, uint64_t time_ms,
                                          uint64_t now_us)
{
    uint64_t now_ms = cluster_time_at(self, now_us);
    return now_us + (time_ms > now_ms ? (time_ms - now_ms) * 1000 : 0);
}
