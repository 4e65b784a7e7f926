/* client_lease_calls: sends the requests of a client_lease on a session. Pure; embedded beside the lease.
 *
 * A lease that its owner has given up must still be revoked: a new leader gives every lease a full TTL, and a restored
 * cluster may have it again. The session owns such revocations, so they outlive the owner. */
#pragma once

#include "client/native/calls/client_calls.h"
#include "client/native/connection/client_session.h"
#include "client/native/leases/client_denial.h"
#include "client/native/leases/client_lease.h"

typedef struct {
    client_lease_t *lease;
    client_lease_want_t asked;
    int64_t id; /* of the answer */
    int64_t ttl_s;
    client_denial_t denial;
    const client_session_t *session; /* of the last request */
    uint64_t history_changes;        /* the session's, as last seen */
    int64_t retired[2];              /* leases that are still to be revoked; 0: none */
    client_call_t call;
} client_lease_calls_t;

/* The lease stays where it is. */
void client_lease_calls_init(client_lease_calls_t *self, client_lease_t *lease);
void client_lease_calls_deinit(client_lease_calls_t *self, client_session_t *session,
                               uint64_t now_us);
/* Returns whether the history has changed since the last call. If so, the lease counts as lost, and is revoked. The
 * owner of a lease that stands for a claim, such as a lock, calls this first in each turn. */
bool client_lease_calls_abandon_if_history_changed(client_lease_calls_t *self,
                                                   client_session_t *session, uint64_t now_us);
/* The same in two steps, for an owner that moves its key to a new lease in between. A retired lease counts as lost and
 * is not renewed, so it expires if it is never revoked. */
bool client_lease_calls_retire_if_history_changed(client_lease_calls_t *self,
                                                  client_session_t *session, uint64_t now_us);
void client_lease_calls_revoke_retired(client_lease_calls_t *self, client_session_t *session,
                                       uint64_t now_us);
/* The alternative for a lease with the application's data, which stays: it is UNSURE until the next renewal. */
void client_lease_calls_doubt_if_history_changed(client_lease_calls_t *self,
                                                 const client_session_t *session);
/* Sends the request `want` (client_lease_want), if any. Call it in each turn. */
void client_lease_calls_ask(client_lease_calls_t *self, client_lease_want_t want,
                            client_session_t *session, uint64_t now_us);
