/* node_gateways: creates a member's gRPC gateways and what they share. Owned by the main thread. */
#pragma once

#include "actors/gateway/gateway_shell.h"
#include "server/monitoring/request_log_shell.h"
#include "server/wiring/cores.h"

typedef struct {
    unsigned count;
    siblings_t *siblings;   /* NULL with one gateway */
    gateway_group_t *group; /* the same */
    request_log_t requests;
    /* By the gateway's index. */
    calls_t *calls[LIMIT_GATEWAYS];
    api_sink_t sinks[LIMIT_GATEWAYS];
    api_t *apis[LIMIT_GATEWAYS + 1]; /* borrowed from the actors; ends with NULL */
    gateway_t *shells[LIMIT_GATEWAYS];
} node_gateways_t;

/* Creates what the request cores need: `siblings` and `sinks`. */
void node_gateways_init(node_gateways_t *self, unsigned count);
/* Creates the shells for the request cores. `common` has the settings that do not come from the options or differ
 * between gateways; its on_serving is only for the first. `metrics` is indexed by actor id. */
void node_gateways_open(node_gateways_t *self, const gateway_cfg_t *common,
                        const options_t *options, const cores_t *cores, metrics_t *metrics,
                        log_t *log);
/* Destroys the shells, after their threads have ended. */
void node_gateways_close(node_gateways_t *self);
/* Call this after the request cores have been destroyed. Both functions accept a zeroed struct. */
void node_gateways_deinit(node_gateways_t *self);
