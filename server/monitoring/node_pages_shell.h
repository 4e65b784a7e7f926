/* node_pages: the HTTP pages that need the whole process: metrics and live diagnostics. Reads what
 * actors publish with relaxed atomics; called on any gRPC gateway's thread. */
#pragma once

#include "actors/gateway/web/pages.h"
#include "actors/runtime/actor_shell.h"
#include "server/monitoring/metrics_page_shell.h"

typedef struct {
    runtime_t *const *actors; /* by id; borrowed */
    int actor_count;
    metrics_page_t metrics;
    const metrics_t *blocks[ACTORS_MAX]; /* by id */
    const rpc_metrics_t *rpc_blocks[GATEWAYS_MAX];
    http_pages_t pages;
} node_pages_t;

/* `debug`: --enable-pprof. */
void node_pages_init(node_pages_t *self, runtime_t *const *actors, const metrics_t *blocks,
                     const rpc_metrics_t *const rpc_blocks[GATEWAYS_MAX], unsigned extra_gateways,
                     uint64_t member_id, bool debug);
