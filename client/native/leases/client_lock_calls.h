/* client_lock_calls: sends the requests of a client_lock on a session. Pure; embedded beside the lock.
 *
 * It uses the Election service, because Campaign returns the fencing token. Elections and locks share their wait
 * queues. */
#pragma once

#include "client/native/leases/client_lease_calls.h"
#include "client/native/leases/client_lock.h"

typedef struct {
    client_lock_t *lock;
    client_lease_calls_t lease;
    bytes_t *name;
    bytes_t *value;  /* value of the lock's key, which identifies the holder */
    bool is_try;     /* never joins the queue, and gives up if that has a key */
    bool is_busy;    /* it has given up */
    bool is_blocked; /* that key has no lease, so the lock would be busy forever */
    client_denial_t denial;
    const client_session_t *session; /* of the last request */
    client_call_t call;
} client_lock_calls_t;

/* `lock` must not move while `self` exists. */
void client_lock_calls_init(client_lock_calls_t *self, client_lock_t *lock, slice_t name,
                            slice_t value);
void client_lock_calls_deinit(client_lock_calls_t *self, client_session_t *session,
                              uint64_t now_us);
/* Updates the lock, and sends the requests that it and its lease need now. */
void client_lock_calls_step(client_lock_calls_t *self, client_session_t *session, uint64_t now_us);
/* Returns the code with which the server has finally refused the claim or its lease after `since_us`, and sets *text
 * to the reason. Returns GRPC_OK if it has not. */
grpc_code_t client_lock_calls_final_refusal(const client_lock_calls_t *self, uint64_t since_us,
                                            const char **text);
