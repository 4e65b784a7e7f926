/* gateway_group: spreads client connections over a member's gRPC gateways. Uses a mutex and eventfds, and every
 * function may be called from any gateway's thread. The member owns one group if it has more than one such gateway.
 *
 * The first gateway owns the listening sockets and the TLS handshake worker. It reads a connection's first bytes, and
 * then hands it to the gateway that has the fewest. SO_REUSEPORT would not do: it lets a second process bind the port,
 * does not work for Unix sockets, and spreads a few connections unevenly. */
#pragma once

#include "base/buf.h"
#include "messages/log_limiter.h"
#include "net/tls/tls_stream_shell.h"

typedef struct gateway_group gateway_group_t;

/* A connection on its way to another gateway. */
typedef struct {
    stream_t stream;
    buf_t text;       /* the plaintext that has already been received */
    bool is_assigned; /* by gateway_group_assign */
    size_t listener;  /* identifies the configuration of the listener that accepted it */
} gateway_handover_t;

gateway_group_t *gateway_group_new(unsigned count);
/* Closes the connections that were never taken. Accepts NULL; nulls the pointer. */
void gateway_group_destroy(gateway_group_t **self_p);

/* Chooses the gateway for a connection, and counts it there until gateway_group_release. Gateways with equally few
 * connections take turns. */
unsigned gateway_group_assign(gateway_group_t *self);
void gateway_group_release(gateway_group_t *self, unsigned index);
/* Returns the number of connections that are assigned to gateways other than the first. */
size_t gateway_group_handed_over(gateway_group_t *self);

/* Takes ownership of what is in `handover`. */
void gateway_group_send(gateway_group_t *self, unsigned index, const gateway_handover_t *handover);
/* Returns a descriptor that is readable while connections wait for this gateway. */
int gateway_group_fd(const gateway_group_t *self, unsigned index);
/* Takes the next connection. Returns false if there is none. */
bool gateway_group_take(gateway_group_t *self, unsigned index, gateway_handover_t *handover);

/* log_limiter_admit_any for the log of closed connections, whose rate is limited for the whole member. */
bool gateway_group_may_log(gateway_group_t *self, uint64_t now_us, uint64_t *suppressed);
