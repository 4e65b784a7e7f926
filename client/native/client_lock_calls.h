/* client_lock_calls: a lock's questions as calls of a session. Pure; embedded beside the lock.
 *
 * The election service is asked, whose answer has the token. Its lines are those of the lock service. */
#pragma once

#include "client/native/client_lease_calls.h"
#include "client/native/client_lock.h"

typedef struct {
    client_lock_t *lock;
    client_lease_calls_t lease;
    bytes_t *name;
    bytes_t *value;                     /* of the key: what others see of who holds the lock */
    char refusal[CLIENT_REFUSAL_BYTES]; /* why the server does not answer; "": it does */
    client_call_t call;
} client_lock_calls_t;

/* The lock stays where it is. */
void client_lock_calls_init(client_lock_calls_t *self, client_lock_t *lock, slice_t name,
                            slice_t value);
void client_lock_calls_deinit(client_lock_calls_t *self, client_session_t *session,
                              uint64_t now_us);
/* Asks for what lock and lease want. */
void client_lock_calls_ask(client_lock_calls_t *self, client_session_t *session, uint64_t now_us);
