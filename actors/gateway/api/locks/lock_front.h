/* lock_front: the oldest keys of a lock, as one read has found them. Pure; embedded in its queue (claim_queue.h).
 *
 * Finding a key's predecessor in the store reads all keys of the lock. But no key is ever created before an existing
 * one, so a listed key can only lose predecessors. Reading those by name tells its position, and one list serves many
 * handoffs. */
#pragma once

#include <etcd/rpc.pb-c.h>

#include "base/bytes.h"

enum {
    LOCK_FRONT_KEYS = 256,
    LOCK_FRONT_READS = 8,        /* predecessors that one transaction reads */
    LOCK_FRONT_WAITERS = 64,     /* in a shorter queue, the extra read does not pay */
    LOCK_FRONT_KEY_BYTES = 1024, /* the list ends before a longer key */
};

typedef struct {
    bytes_t *key;
    int64_t created;
} front_key_t;

typedef struct {
    front_key_t *keys; /* oldest first; some may have been deleted */
    size_t count;
} lock_front_t; /* zero-initialized is empty */

void lock_front_deinit(lock_front_t *self);
/* `oldest` has keys in the order of their creation. */
void lock_front_replace(lock_front_t *self, const Etcdserverpb__RangeResponse *oldest);
/* Returns the index of the key, or `count` if it is not listed. */
size_t lock_front_find(const lock_front_t *self, slice_t key, int64_t created);
/* Removes the keys that were created in [from, to), because they have been deleted. */
void lock_front_remove(lock_front_t *self, int64_t from, int64_t to);
