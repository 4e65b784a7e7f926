/* gateway_group: chooses the gRPC gateway for each client connection. The member owns one group if it has more than one
 * such gateway. The group only counts connections; HANDOVER messages move them (gateway_handover_shell.c).
 *
 * The first gateway owns the listening sockets and the TLS handshake worker. It reads a connection's first bytes, and
 * then hands it to the gateway that has the fewest. SO_REUSEPORT would not do: it lets a second process bind the port,
 * does not work for Unix sockets, and spreads a few connections unevenly. */
#pragma once

#include "messages/log_limiter.h"

typedef struct gateway_group gateway_group_t;

gateway_group_t *gateway_group_new(unsigned count);
/* Accepts NULL; nulls the pointer. */
void gateway_group_destroy(gateway_group_t **self_p);

/* Chooses the gateway for a connection, and counts it there until gateway_group_release. Gateways with equally few
 * connections take turns. Only the first gateway may call this; any gateway may call the functions below. */
unsigned gateway_group_assign(gateway_group_t *self);
void gateway_group_release(gateway_group_t *self, unsigned index);
/* Returns the number of gateways, which is 1 for NULL. */
unsigned gateway_group_size(const gateway_group_t *self);
/* Returns the number of connections that are assigned to gateways other than the first. */
size_t gateway_group_handed_over(const gateway_group_t *self);

/* log_limiter_admit_any for the log of closed connections, whose rate is limited for the whole member. Takes a lock. */
bool gateway_group_may_log(gateway_group_t *self, uint64_t now_us, uint64_t *suppressed);
