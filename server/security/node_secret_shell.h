/* node_secret: loads the keys in the cluster secret, and lists the names for this member's certificate. Uses the
 * clock, the machine's addresses and the data directory. */
#pragma once

#include "messages/raft_log/credential.h"
#include "net/tls/tls_issue.h"
#include "server/options/options.h"
#include "store/data_dir/data_dir.h"

/* Owned by the node. Immutable, so threads may share it. */
typedef struct {
    tls_ca_t *ca;
    cluster_secret_t *shared; /* for the gateways and for CURVE */
} node_secret_t;              /* both are NULL without --secret */

/* Returns NULL, or an error that the caller frees. Call node_secret_deinit in either case. */
char *node_secret_init(node_secret_t *self, const options_t *options)
    __attribute__((warn_unused_result));
void node_secret_deinit(node_secret_t *self);
/* With --secret, marks the locked directory as secured. Without it, refuses a marked directory unless peers are
 * authenticated in another way. Returns NULL, or an error that the caller frees. */
char *node_secret_guard_data(const options_t *options, const data_dir_t *dir)
    __attribute__((warn_unused_result));
/* Returns the comma-separated hosts at which clients may reach this member. The advertised URLs must be final. The
 * caller frees the text. */
char *node_secret_hosts(const options_t *options);
