#include "server/wiring/node_gateways_shell.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/runtime/libc/admission_shell.h"
#include "actors/runtime/libc/exhaustion_shell.h"
#include "base/xalloc.h"

void node_gateways_init(node_gateways_t *self, unsigned count)
{
    assert(count > 0 && count <= LIMIT_GATEWAYS);
    *self = (node_gateways_t){.count = count};
    if (count > 1) {
        self->siblings = xcalloc(1, sizeof *self->siblings);
        self->group = gateway_group_new(count);
    }
    for (unsigned i = 0; i < count; i++) {
        self->calls[i] = calls_new();
        calls_set_address(self->calls[i], gateway_client_address);
        calls_set_hangup_check(self->calls[i], gateway_client_has_hung_up);
        if (self->siblings) {
            calls_set_gateway(self->calls[i], i);
        }
        self->sinks[i] = calls_sink(self->calls[i]);
    }
}

/* Clients that have not logged in may have a quarter of the connections, because other ports share the descriptors. */
static size_t anonymous_max(unsigned gateways)
{
    size_t capacity = admission_capacity(CONNECTION_CLIENT);
    return (capacity < LIMIT_CONNECTIONS ? capacity : LIMIT_CONNECTIONS) / 4 / gateways + 1;
}

void node_gateways_open(node_gateways_t *self, const gateway_cfg_t *common,
                        const options_t *options, const cores_t *cores, metrics_t *metrics,
                        log_t *log)
{
    gateway_cfg_t cfg = *common;
    cfg.env = (conn_env_t){
        .memory = exhaustion_budget(),
        .health_results = &metrics[ACTOR_GRPC_GATEWAY],
        .max_message_bytes = options->max_request_bytes + LIMIT_REQUEST_OVERHEAD_BYTES,
        .max_concurrent_streams = options->max_concurrent_streams,
        .keepalive_min_us = options->keepalive_min_us,
        .keepalive_interval_us = options->keepalive_interval_us,
        .keepalive_timeout_us = options->keepalive_timeout_us,
        .slow = request_log_init(&self->requests, log, options->warning_unary_request_us,
                                 gateway_client_address)};
    cfg.connections_max = LIMIT_CONNECTIONS;
    cfg.anonymous_max = options->allows_passwords ? anonymous_max(self->count) : 0;
    cfg.names_users = options->client_cert_auth;
    cfg.dns_without_login = options->dns_without_login;
    cfg.group = self->group;
    for (unsigned i = 0; i < self->count; i++) {
        self->apis[i] = cores->actors[grpc_gateway_at(i)].core;
        cfg.index = i;
        cfg.env.api = self->apis[i];
        cfg.env.calls = self->calls[i];
        cfg.env.metrics = &metrics[grpc_gateway_at(i)];
        cfg.services = (directory_feed_cfg_t){.api = self->apis[i]};
        if (i == 0) {
            cfg.services.metrics = cfg.env.metrics;
            cfg.services.is_permanent = options->listen_dns.count > 0;
        } else {
            cfg.services.siblings = self->siblings;
            cfg.on_serving = NULL;
        }
        self->shells[i] = gateway_new(&cfg);
    }
}

void node_gateways_close(node_gateways_t *self)
{
    for (unsigned i = 0; i < self->count; i++) {
        gateway_destroy(&self->shells[i]);
    }
    gateway_group_destroy(&self->group);
}

void node_gateways_deinit(node_gateways_t *self)
{
    for (unsigned i = 0; i < self->count; i++) {
        calls_destroy(&self->calls[i]);
    }
    free(self->siblings);
    *self = (node_gateways_t){0};
}
