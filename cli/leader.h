/* leader: selects an endpoint whose member has a leader. A member without one holds a request until it times out, even
 * though another endpoint could serve it. */
#pragma once

#include "cli/cli.h"
#include "messages/peer/conflict.h"

typedef struct {
    bool has_leader;
    bool is_joining; /* the member holds requests until it has caught up */
    conflict_t conflict;
    uint64_t cluster_id;
} leader_state_t;

/* Queries the status of the client's current endpoint. Returns 0 and sets *state_p, or returns 1 and sets `status`,
 * which the caller deinitialises. `timeout_ms` is as for grpc_client_call. */
int leader_query(grpc_client_t *client, int64_t timeout_ms, leader_state_t *state_p,
                 grpc_status_t *status) __attribute__((warn_unused_result));

/* Directs the next call to an endpoint whose member has a leader. If none has one within `leader_wait_ms`, the call
 * goes to the next endpoint. Returns 0, or 1 with `status` set if no endpoint responded in time. */
int leader_seek(grpc_client_t *client, int64_t timeout_ms, int64_t leader_wait_ms,
                grpc_status_t *status) __attribute__((warn_unused_result));
/* Like leader_seek, with a short timeout and ignoring errors. Call it before opening a stream. */
void leader_seek_for_stream(grpc_client_t *client);
/* Like leader_seek, for a call that needs no leader: skips only members that are joining or in conflict, and asks each
 * endpoint at most once. */
int leader_skip_joining(grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
    __attribute__((warn_unused_result));
