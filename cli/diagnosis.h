/* diagnosis: explains why servers do not respond. The warnings go to stderr, before the etcdctl-compatible error. */
#pragma once

#include "cli/cli.h"

/* Prints each unreachable endpoint with the reason. This is grpc_client's on_trouble callback, and `cli` is the
 * cli_t. */
void diagnosis_print(void *cli, const grpc_client_t *client);

#define DIAGNOSIS_LOOPBACK_REMEDY                                                                  \
    "A member with only etcd's flags serves ZeroMQ only on 127.0.0.1, unless it runs with "        \
    "QUORAL_ALLOW_OPEN_MEMBER=true"

/* The state of a ZeroMQ endpoint, from best to worst. */
typedef enum {
    NATIVE_MAY_ANSWER,
    NATIVE_REFUSED,    /* nothing is listening yet */
    NATIVE_WRONG_PORT, /* a different kind of port, so retrying cannot help */
} native_diagnosis_t;
/* Probes comma-separated ZeroMQ endpoints and prints their problems. Returns the state of the best one. */
native_diagnosis_t diagnosis_print_native(cli_t *cli, const char *endpoints);
/* Queries the reachable endpoints, and warns about those that have no leader or are still joining. Also prints
 * why members on this machine wait. */
void diagnosis_check_leaders(cli_t *cli, const grpc_client_t *client);
void diagnosis_check_leader_at(cli_t *cli, const char *endpoint);
/* Prints hints for a failed call. After a timeout or Unavailable, it also runs diagnosis_check_leaders. */
void diagnosis_explain(cli_t *cli, const grpc_client_t *client, const grpc_status_t *status);
