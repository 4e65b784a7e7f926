/* With --allow-password-login, anyone can complete a TLS handshake. A connection without a certificate is anonymous
 * until it shows a valid password or token. Anonymous connections share a part of the memory and of the descriptors.
 * Beyond that, old ones give way to new ones, so that they cannot lock out a client that is about to log in. */
#include "actors/gateway/gateway_private_shell.h"
#include "base/memory/memory_shares.h"
#include "net/tls/tls_key_hash.h"

enum { IDLE_BYTES = MEMORY_LIGHT_BYTES, CONNECTIONS_MIN = 8 };

static void set_bytes(gateway_t *self, client_t *client, size_t bytes)
{
    self->anonymous.bytes = self->anonymous.bytes - client->anonymous_bytes + bytes;
    client->anonymous_bytes = bytes;
}

void gateway_anonymous_add(gateway_t *self, client_t *client)
{
    uint8_t hash[TLS_KEY_HASH_BYTES];
    if (self->cfg.anonymous_max > 0 && client->stream.tls &&
        !tls_key_hash_of_session(client->stream.tls, hash)) {
        TAILQ_INSERT_TAIL(&self->anonymous.clients, client, anonymous_link);
        self->anonymous.count++;
        set_bytes(self, client, IDLE_BYTES);
    }
}

void gateway_anonymous_forget(gateway_t *self, client_t *client)
{
    if (client->anonymous_bytes > 0) {
        TAILQ_REMOVE(&self->anonymous.clients, client, anonymous_link);
        self->anonymous.count--;
        set_bytes(self, client, 0);
    }
}

void gateway_anonymous_measure(gateway_t *self, client_t *client)
{
    conn_t *conn = client->conn;
    if (conn->is_logged_in) {
        gateway_anonymous_forget(self, client);
    } else if (client->anonymous_bytes > 0) {
        set_bytes(self, client,
                  IDLE_BYTES + conn->ops->trim(conn) + conn->intake.charged_bytes +
                      tls_session_output(client->stream.tls).len +
                      api_connection_bytes(self->cfg.env.api, conn->id));
    }
}

static size_t bytes_max(const gateway_t *self)
{
    const memory_budget_t *memory = self->cfg.env.memory;
    size_t divisor = memory_is_exhausted(memory) ? SHARE_ANONYMOUS_EXHAUSTED : SHARE_ANONYMOUS;
    size_t bytes = memory_fraction(memory, divisor * gateway_group_size(self->cfg.group), SIZE_MAX);
    return bytes > (size_t)CONNECTIONS_MIN * IDLE_BYTES ? bytes
                                                        : (size_t)CONNECTIONS_MIN * IDLE_BYTES;
}

/* Closes the oldest connections that hold at least `least` bytes, until the rest are within the limits. */
static void close_oldest(gateway_t *self, size_t least, size_t count_max)
{
    size_t max = bytes_max(self);
    client_t *next = NULL;
    for (client_t *client = TAILQ_FIRST(&self->anonymous.clients);
         client && (self->anonymous.bytes > max || self->anonymous.count > count_max);
         client = next) {
        next = TAILQ_NEXT(client, anonymous_link);
        if (client->conn && client->conn->is_logged_in) {
            gateway_anonymous_forget(self, client);
        } else if (client->anonymous_bytes >= least) {
            metrics_add(self->cfg.env.metrics, METRIC_CONNECTIONS_REFUSED, 1);
            gateway_log_close(self, &client->stream, LEVEL_WARN,
                              "too many clients have connected without logging in");
            gateway_close_client(self, client);
        }
    }
}

bool gateway_anonymous_limit(gateway_t *self)
{
    size_t count = self->anonymous.count;
    if (count > 0) {
        close_oldest(self, (size_t)2 * IDLE_BYTES, SIZE_MAX);
        close_oldest(self, 0, self->cfg.anonymous_max);
    }
    return self->anonymous.count < count;
}
