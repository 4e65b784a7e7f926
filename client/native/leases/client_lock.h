/* client_lock: acquires and holds a lock (docs/guides/coordination.md#locks). Pure; embedded in its owner.
 *
 * A waiter that loses its lease joins the wait queue again with a new one. Once acquired, the lock has one fencing
 * token, and losing it is final. The reported state is conservative: the lease shows whether the lock may have expired,
 * and the key is checked periodically because an operator may delete it. A change of history counts as a lost lease,
 * because a backup may hold the keys of several clients that have held the lock since.
 *
 * Locks and registered keys (client_entry.h) both build on client_lease.h. These state machines only decide what to
 * request, so they can be tested without a server. client_lease_calls.h and client_lock_calls.h send the requests. */
#pragma once

#include "base/bytes.h"
#include "client/native/leases/client_lease.h"

typedef enum {
    CLIENT_LOCK_WAITING,
    CLIENT_LOCK_HELD,
    CLIENT_LOCK_UNSURE, /* the lease is about to expire, or may have expired */
    CLIENT_LOCK_LOST,
} client_lock_state_t;

typedef enum {
    CLIENT_LOCK_WANTS_NOTHING,
    CLIENT_LOCK_WANTS_CLAIM,  /* acquire the lock with `lease.id`; completes when it is held */
    CLIENT_LOCK_WANTS_CHECK,  /* read `key` linearizably */
    CLIENT_LOCK_WANTS_CANCEL, /* cancel the claim that is in flight */
} client_lock_want_t;

typedef struct {
    client_lease_t lease;
    bytes_t *key;  /* NULL until the lock is acquired */
    int64_t token; /* the key's create revision */
    bool is_lost;
    client_lock_want_t asked;
    int64_t asked_lease;
    unsigned failures;
    uint64_t next_us; /* earliest time of the next request */
} client_lock_t;

void client_lock_init(client_lock_t *self, int64_t ttl_s);
void client_lock_deinit(client_lock_t *self);
/* Starts releasing the lock by revoking its lease. */
void client_lock_release(client_lock_t *self, uint64_t now_us);

/* Call this when time has passed or the lease's state has changed. */
void client_lock_step(client_lock_t *self, uint64_t now_us);
/* Returns the request to send for the lock; the lease has its own. Unless the request is cancelled, report its outcome
 * with client_lock_claimed, client_lock_checked or client_lock_failed. */
client_lock_want_t client_lock_want(client_lock_t *self, uint64_t now_us);
void client_lock_claimed(client_lock_t *self, uint64_t now_us, slice_t key, int64_t token);
/* `created` is the key's create revision, or 0 if the key does not exist. */
void client_lock_checked(client_lock_t *self, uint64_t now_us, int64_t created);
void client_lock_failed(client_lock_t *self, uint64_t now_us);
uint64_t client_lock_deadline(const client_lock_t *self, uint64_t now_us);

client_lock_state_t client_lock_state(const client_lock_t *self, uint64_t now_us);
/* Returns the fencing token, or 0 unless the lock is certain to be held at `now_us`. */
int64_t client_lock_token(const client_lock_t *self, uint64_t now_us);
