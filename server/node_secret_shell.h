/* node_secret: loads the keys in the cluster secret, and lists the names for this member's certificate. Reads the
 * clock and the machine's addresses. */
#pragma once

#include "messages/credential.h"
#include "net/tls/tls_issue.h"
#include "server/options/options.h"

/* Owned by the node. Immutable, so threads may share it. */
typedef struct {
    tls_ca_t *ca;
    cluster_secret_t *shared; /* for the gateways and for CURVE */
} node_secret_t;              /* both are NULL without --secret */

/* Returns NULL, or an error that the caller frees. Call node_secret_deinit in either case. */
char *node_secret_init(node_secret_t *self, const options_t *options)
    __attribute__((warn_unused_result));
void node_secret_deinit(node_secret_t *self);
/* Returns the comma-separated hosts at which clients may reach this member. The advertised URLs must be final. The
 * caller frees the text. */
char *node_secret_hosts(const options_t *options);
