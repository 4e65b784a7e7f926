/* mirror: writes the changes of one cluster to another, in order. A revision is written only once it is complete.
 * Revisions that arrive together share a transaction if they change different keys. */
#pragma once

#include "cli/cli.h"

typedef struct mirror_op mirror_op_t;

typedef struct mirror {
    cli_t *cli;
    grpc_client_t *destination;
    const char *prefix;             /* key prefix at the source */
    const char *destination_prefix; /* its replacement at the destination */
    size_t ops_max;                 /* per transaction */

    mirror_op_t *ops; /* pending operations; their values are borrowed */
    size_t n, capacity, bytes;
    int64_t written; /* total keys written */
} mirror_t;

/* These write a page of keys or a batch of events. They return 0, or print the error and return an exit code. */
int mirror_keys(mirror_t *self, Mvccpb__KeyValue *const *kvs, size_t n)
    __attribute__((warn_unused_result));
int mirror_events(mirror_t *self, Mvccpb__Event *const *events, size_t n)
    __attribute__((warn_unused_result));
void mirror_deinit(mirror_t *self);
