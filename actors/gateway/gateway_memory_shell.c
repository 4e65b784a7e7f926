/* Each connection fills a few buffers without asking the memory budget, and thousands of connections add up. A periodic
 * sweep frees the buffers that are empty. If memory is exhausted, it also closes the connections that hold the most. */
#include "actors/gateway/gateway_private_shell.h"

enum {
    SWEEP_US = 1000000,
    EXHAUSTED_SWEEP_US = 10000,
    /* A gateway's connections may always hold this part of the budget, because closing them would gain little. */
    KEPT_DIVISOR = 64
};

uint64_t gateway_sweep_deadline(const gateway_t *self)
{
    if (!self->needs_sweep) {
        return DEADLINE_NONE;
    }
    return self->swept_us +
           (memory_is_exhausted(self->cfg.env.memory) ? EXHAUSTED_SWEEP_US : SWEEP_US);
}

/* Frees about `bytes`. Each pass halves the size from which a connection is closed, which avoids sorting them. */
static void close_heaviest(gateway_t *self, size_t bytes)
{
    size_t freed = 0;
    for (size_t least = bytes; least >= INTAKE_SMALL_BYTES / 4 && freed < bytes; least /= 2) {
        for (size_t i = self->client_count; i > 0 && freed < bytes; i--) {
            client_t *client = self->clients[i - 1];
            if (client->held_bytes < least ||
                (client->conn->intake.has_leases && client->held_bytes <= MEMORY_LIGHT_BYTES)) {
                continue;
            }
            freed += client->held_bytes;
            client->conn->close_reason = GATEWAY_REASON_MEMORY;
            metrics_add(self->cfg.env.metrics, METRIC_MEMORY_REFUSALS, 1);
            gateway_close_client(self, client);
        }
    }
}

void gateway_sweep(gateway_t *self)
{
    const conn_env_t *env = &self->cfg.env;
    if (self->now_us < gateway_sweep_deadline(self)) {
        return;
    }
    size_t unread = 0;
    for (size_t i = 0; i < self->client_count; i++) {
        client_t *client = self->clients[i];
        conn_t *conn = client->conn;
        size_t bytes = conn ? conn->ops->trim(conn) : 0;
        bytes += client->stream.tls ? tls_session_output(client->stream.tls).len : 0;
        client->held_bytes = conn ? bytes + conn->intake.charged_bytes : 0;
        unread += bytes;
    }
    if (memory_is_low(env->memory)) {
        pool_trim(calls_pool(env->calls));
    }
    size_t request_bytes = intake_held_bytes(calls_intake(env->calls));
    api_set_protocol_memory(env->api, request_bytes, unread);
    size_t held = unread + intake_charged_bytes(calls_intake(env->calls));
    self->swept_us = self->now_us;
    self->needs_sweep = unread > 0 || request_bytes > 0;
    if (memory_is_exhausted(env->memory) &&
        held > memory_fraction(env->memory, KEPT_DIVISOR, SIZE_MAX)) {
        close_heaviest(self, held / 4);
    }
}
