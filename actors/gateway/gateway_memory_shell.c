/* Each connection fills a few buffers without asking the memory budget, and thousands of connections add up. A periodic
 * sweep frees the buffers that are empty. If memory is exhausted, it also closes the connections that hold the most. */
#include <sys/socket.h>

#include "actors/gateway/gateway_private_shell.h"
#include "base/memory/memory_shares.h"

enum {
    SWEEP_US = 1000000,
    EXHAUSTED_SWEEP_US = 10000,
    /* A connection with leases must hold this many times as much to be closed. */
    LEASE_DISCOUNT = 16,
    IDLE_TLS_BYTES = 32 << 10,
    SILENT_US = 1000000,
    PROVISIONAL_US = 2000000, /* enough to log in and send a keepalive */
};

static const char low_on_memory[] = "the member is low on memory";

/* Returns how many items this gateway may have, if the member may have one for every `bytes` of its budget. */
static size_t one_per(const gateway_t *self, size_t bytes)
{
    return memory_fraction(self->cfg.env.memory, bytes * gateway_group_size(self->cfg.group),
                           SIZE_MAX);
}

/* ---- new connections ---- */

/* An idle connection needs up to 64 KiB. Connections keep a share of the budget even while memory is exhausted,
 * so that other floods do not lock new clients out. */
bool gateway_is_full(const gateway_t *self)
{
    const memory_budget_t *memory = self->cfg.env.memory;
    size_t divisor = memory_is_exhausted(memory) ? SHARE_CONNECTIONS_EXHAUSTED : SHARE_CONNECTIONS;
    return memory_is_tight(memory) &&
           self->client_count > one_per(self, divisor * MEMORY_LIGHT_BYTES);
}

/* Only its calls show whether a client has a lease, which it would lose if idle connections locked it out. */
bool gateway_admit_provisionally(gateway_t *self, client_t *client)
{
    if (self->provisional_count >= one_per(self, BUDGET_PER_PROVISIONAL_BYTES)) {
        metrics_add(self->cfg.env.metrics, METRIC_CONNECTIONS_REFUSED, 1);
        metrics_add(self->cfg.env.metrics, METRIC_MEMORY_REFUSALS, 1);
        gateway_log_close(self, &client->stream, LEVEL_WARN, low_on_memory);
        return false;
    }
    self->provisional_count++;
    client->provisional_until_us = self->now_us + PROVISIONAL_US;
    return true;
}

static void close_for_memory(gateway_t *self, client_t *client)
{
    if (client->conn) {
        client->conn->close_reason = low_on_memory;
    } else {
        gateway_log_close(self, &client->stream, LEVEL_WARN, low_on_memory);
    }
    metrics_add(self->cfg.env.metrics, METRIC_MEMORY_REFUSALS, 1);
    gateway_close_client(self, client);
}

static void review_provisional(gateway_t *self)
{
    for (size_t i = self->client_count; i > 0 && self->provisional_count > 0; i--) {
        client_t *client = self->clients[i - 1];
        if (!client->provisional_until_us) {
            continue;
        }
        if (!gateway_is_full(self) ||
            (client->conn->intake.has_leases && memory_room(self->cfg.env.memory) > 0)) {
            client->provisional_until_us = 0;
            self->provisional_count--;
        } else if (client->provisional_until_us <= self->now_us) {
            close_for_memory(self, client);
        }
    }
}

/* A cgroup v2 is charged for socket buffers, which the kernel lets grow to megabytes during large uploads. A fixed
 * size prevents that, at the cost of throughput on long links. Shrinking a buffer later would drop packets. */
void gateway_size_socket(gateway_t *self, client_t *client)
{
    const int bytes = 64 << 10; /* the kernel doubles SO_RCVBUF, which gives its initial size */
    if (client->is_socket_sized || !client->bulk[BULK_READ].is_bulk) {
        return;
    }
    client->is_socket_sized = true;
    if (self->large_socket_count < one_per(self, BUDGET_PER_LARGE_SOCKET_BYTES)) {
        client->has_large_socket = true;
        self->large_socket_count++;
        return;
    }
    (void)setsockopt(client->stream.fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
}

/* ---- the sweep ---- */

uint64_t gateway_sweep_deadline(const gateway_t *self)
{
    if (!self->needs_sweep) {
        return DEADLINE_NONE;
    }
    return self->swept_us +
           (memory_is_exhausted(self->cfg.env.memory) ? EXHAUSTED_SWEEP_US : SWEEP_US);
}

/* gateway_is_full refuses a connection only at its first request, so one that sends nothing after its TLS handshake
 * counts with its whole session. Its weight grows for SILENT_US, which spares a client whose request is on its way. */
static size_t silent_bytes(const gateway_t *self, const client_t *client)
{
    uint64_t since_us = client->sniff_due_us - LIMIT_HANDSHAKE_US;
    uint64_t silent_us = self->now_us > since_us ? earlier(self->now_us - since_us, SILENT_US) : 0;
    return 1 + (size_t)(IDLE_TLS_BYTES * silent_us / SILENT_US); /* 0 would end the sweeps */
}

/* Frees about `bytes`. Each pass halves the size from which a connection is closed, which avoids sorting them. */
static void close_heaviest(gateway_t *self, size_t bytes)
{
    size_t freed = 0;
    for (size_t least = bytes; least >= INTAKE_SMALL_BYTES / 4 && freed < bytes; least /= 2) {
        for (size_t i = self->client_count; i > 0 && freed < bytes; i--) {
            client_t *client = self->clients[i - 1];
            bool has_leases = client->conn && client->conn->intake.has_leases;
            if (client->held_bytes / (has_leases ? LEASE_DISCOUNT : 1) >= least) {
                freed += client->held_bytes;
                close_for_memory(self, client);
            }
        }
    }
}

void gateway_sweep(gateway_t *self)
{
    const conn_env_t *env = &self->cfg.env;
    if (self->now_us < gateway_sweep_deadline(self)) {
        return;
    }
    review_provisional(self);
    size_t unread = 0;
    size_t tls_input = 0;
    for (size_t i = 0; i < self->client_count; i++) {
        client_t *client = self->clients[i];
        conn_t *conn = client->conn;
        size_t bytes = conn ? conn->ops->trim(conn) : 0;
        const tls_session_t *tls = client->stream.tls;
        bytes += tls ? tls_session_output(tls).len : 0;
        size_t input = !tls ? 0 : conn ? tls_session_input_bytes(tls) : silent_bytes(self, client);
        client->held_bytes = bytes + input + (conn ? conn->intake.charged_bytes : 0);
        tls_input += input;
        unread += bytes;
    }
    if (memory_is_low(env->memory)) {
        pool_trim(calls_pool(env->calls));
    }
    size_t request_bytes = tls_input + intake_held_bytes(calls_intake(env->calls));
    api_set_protocol_memory(env->api, request_bytes, unread);
    size_t held = unread + tls_input + intake_charged_bytes(calls_intake(env->calls));
    self->swept_us = self->now_us;
    self->needs_sweep = unread > 0 || request_bytes > 0 || self->provisional_count > 0;
    if (memory_is_exhausted(env->memory) && held > one_per(self, SHARE_CONNECTION_BUFFERS)) {
        close_heaviest(self, held / 4);
    }
}
