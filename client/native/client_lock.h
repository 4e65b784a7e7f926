/* client_lock: a place in the line for a lock (docs/locks.md), and what is known of the lock once it is held. Pure;
 * embedded.
 *
 * While it waits it may lose its place, with its lease, and takes another one. Once held, a lock has one token, and
 * does not come back. What is said of it is never better than the truth: its lease says whether it can have ended, and
 * its key is looked at regularly, since an operator may delete it. */
#pragma once

#include "base/bytes.h"
#include "client/native/client_lease.h"

typedef enum {
    CLIENT_LOCK_WAITING,
    CLIENT_LOCK_HELD,
    CLIENT_LOCK_UNSURE, /* soon its lease may end, or has ended */
    CLIENT_LOCK_LOST,
} client_lock_state_t;

typedef enum {
    CLIENT_LOCK_WANTS_NOTHING,
    CLIENT_LOCK_WANTS_CLAIM, /* the lock, under `lease.id`; answered when it is held */
    CLIENT_LOCK_WANTS_LOOK,  /* at `key`, by a linearizable read */
    CLIENT_LOCK_WANTS_LESS,  /* the claim that is under way has to be given up */
} client_lock_want_t;

typedef struct {
    client_lease_t lease;
    bytes_t *key;  /* NULL: it has never been held */
    int64_t token; /* the key's create revision */
    bool is_lost;
    client_lock_want_t asked;
    int64_t asked_lease;
    unsigned failures;
    uint64_t next_us; /* when to ask again */
} client_lock_t;

void client_lock_init(client_lock_t *self, int64_t ttl_s);
void client_lock_deinit(client_lock_t *self);
/* It is given up: `lease` is released when it is free for others. */
void client_lock_release(client_lock_t *self, uint64_t now_us);

/* Time has passed, or something happened to the lease. */
void client_lock_step(client_lock_t *self, uint64_t now_us);
/* For the lock; the lease has its own questions. The owner says how it ended, unless it is given up. */
client_lock_want_t client_lock_want(client_lock_t *self, uint64_t now_us);
void client_lock_claimed(client_lock_t *self, uint64_t now_us, slice_t key, int64_t token);
/* The create revision of the key; 0: it is not there. */
void client_lock_looked(client_lock_t *self, uint64_t now_us, int64_t created);
void client_lock_failed(client_lock_t *self, uint64_t now_us);
uint64_t client_lock_deadline(const client_lock_t *self, uint64_t now_us);

client_lock_state_t client_lock_state(const client_lock_t *self, uint64_t now_us);
/* While the lock is certainly held, at this moment; otherwise 0. */
int64_t client_lock_token(const client_lock_t *self, uint64_t now_us);
