/* quoral/lock.h: locks and elections, one of many at a time; see docs/locks.md. */
#pragma once

#include "calls.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_lock quoral_lock_t;

typedef enum {
    QUORAL_LOCK_WAITING, /* behind others, or for the cluster */
    QUORAL_LOCK_HELD,
    QUORAL_LOCK_UNSURE, /* could not be renewed: a fifth of its TTL is left to stop in. HELD again if it is renewed */
    QUORAL_LOCK_LOST, /* somebody else may hold it. It does not come back */
} quoral_lock_state_t;

typedef struct {
    size_t size;   /* sizeof(quoral_lock_options_t) */
    int64_t ttl_s; /* a holder that dies without a word has lost it after that; 0: 10 */
    quoral_bytes_t
        value; /* of its key, for who looks who holds it: in an election what the leader proclaims */
    void (*on_state)(void *arg, quoral_lock_t *lock, quoral_lock_state_t state);
    void *arg;
} quoral_lock_options_t;

/* Stands in line for the lock until it is held, whatever happens to lease, member or connection. The line is that of
 * all clients: also of `quoralctl lock` and `elect`, and of etcd's. NULL: the options cannot be used. Options may be
 * NULL. */
QUORAL_API QUORAL_MUST_USE quoral_lock_t *quoral_lock_new(quoral_client_t *client, const char *name,
                                                          const quoral_lock_options_t *options);
/* Gives it up, or its place in the line. Does not wait for that. */
QUORAL_API void quoral_lock_destroy(quoral_lock_t **self_p);
/* Until the state is reached, or one behind it; true: it is. So QUORAL_LOCK_UNSURE waits for the moment to stop. */
QUORAL_API bool quoral_lock_wait(quoral_lock_t *self, quoral_lock_state_t state,
                                 uint32_t timeout_ms);
/* Of NULL: QUORAL_LOCK_LOST. */
QUORAL_API quoral_lock_state_t quoral_lock_state(quoral_lock_t *self);
/* The fencing token, higher than those of all holders before, while the lock is certainly held, at this moment;
 * otherwise 0. */
QUORAL_API int64_t quoral_lock_token(quoral_lock_t *self);
/* The transaction changes something only if the lock is still held when it is carried out: see quoral_txn_if. */
QUORAL_API void quoral_lock_guard(quoral_lock_t *self, quoral_txn_t *txn);

#ifdef __cplusplus
}
#endif
