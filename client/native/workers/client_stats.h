/* client_stats: the counters behind a quoral_stats_t. Pure; owned by the application, and shared between threads. */
#pragma once

#include "base/buf.h"
#include "client/quoral.h"

enum { CLIENT_STATS = QUORAL_STAT_OLDEST_US + 1 };
/* The names in a worker's report (docs/reference/pool_protocol.md, "Statistics"). Other counters have NULL. */
extern const char *const client_stats_names[CLIENT_STATS];

typedef uint64_t client_stats_gauge_fn(const quoral_stats_t *self, quoral_stat_t stat);

/* Does nothing if `self` is NULL. */
void client_stats_add(quoral_stats_t *self, quoral_stat_t stat, uint64_t amount);
/* Sets the function that computes the values that describe the present. */
void client_stats_set_gauges(quoral_stats_t *self, client_stats_gauge_fn *read_gauge);

void client_stats_write_report(buf_t *out, const uint64_t values[CLIENT_STATS]);
/* Returns false if the report, which is untrusted, is malformed. */
bool client_stats_read_report(slice_t report, uint64_t values[CLIENT_STATS])
    __attribute__((warn_unused_result));
