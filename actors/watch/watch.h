/* watch: who watches what, and what they still have to get. Pure (reads the store's history through
 * snapshots). One instance per node, owned by one thread.
 * It always consumes: a watcher whose stream or gateway is slow falls back to reading history from
 * the store in bounded slices and never slows a writer or another watcher. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "base/memory/memory_budget.h"

typedef struct watch watch_t;

typedef struct {
    uint64_t progress_notify_us; /* --watch-progress-notify-interval */
    size_t stream_bytes_max;     /* unsent per stream before its watchers fall back */
    size_t response_bytes_max;   /* --max-response-bytes; 0 = LIMIT_RESPONSE_BYTES_MAX */
    memory_budget_t *memory;
} watch_cfg_t;

watch_t *watch_new(const watch_cfg_t *cfg, metrics_t *metrics);
extern const core_ops_t watch_ops;
