/* Sends gRPC and HTTP clients away when the member stops. The request core bounds the wait (api/core/api_stop.c). */
#include "actors/gateway/gateway_private_shell.h"
#include "base/time/clock_shell.h"

/* The time that a new connection gets for its TLS handshake, and again for its first request. */
enum { NEW_CONNECTION_US = 250000 };

void gateway_stop_client(gateway_t *self, client_t *client)
{
    if (client->conn) {
        client->conn->ops->stop(client->conn, self->now_us);
        calls_mark_dirty(self->cfg.env.calls, client->conn);
    } else {
        uint64_t adopted_us = client->sniff_due_us - LIMIT_HANDSHAKE_US;
        client->sniff_due_us = adopted_us + NEW_CONNECTION_US;
        gateway_scan_by(self, client->sniff_due_us);
    }
}

void gateway_begin_stop(gateway_t *self)
{
    self->now_us = clock_monotonic_us();
    /* Closing a listener resets the connections in its backlog, whose clients may have sent a request. */
    for (const listener_t *each = self->acceptor.listeners; each; each = each->next) {
        gateway_accept(self, each);
    }
    acceptor_close(&self->acceptor);
    self->stopping = true;
    self->handshakes_due_us = self->now_us + NEW_CONNECTION_US;
    directory_feed_stop(self->services);
    directory_feed_stop(self->local_services);
    if (self->dns) {
        dns_sockets_close(self->dns);
    }
    for (size_t i = 0; i < self->client_count; i++) {
        gateway_stop_client(self, self->clients[i]);
    }
}

void gateway_advance_stop(gateway_t *self)
{
    if (!self->stopping) {
        return;
    }
    if (self->handshaker && tls_handshaker_count(self->handshaker) > 0 &&
        self->now_us < self->handshakes_due_us) {
        gateway_scan_by(self, self->handshakes_due_us);
    } else {
        tls_handshaker_destroy(&self->handshaker);
    }
    api_set_has_clients(self->cfg.env.api, self->client_count > 0 || self->handshaker);
}
