/* lock_keys: the steps that read and write the keys of a lock or an election. The keys are under NAME/ and form a wait
 * queue in the order of their creation. Pure; part of the locks service. */
#pragma once

#include <etcd/rpc.pb-c.h>

#include "actors/gateway/api/locks/composite.h"

static inline ProtobufCBinaryData lock_keys_binary(slice_t bytes)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)bytes.data, .len = bytes.len};
}

static inline slice_t lock_keys_slice(ProtobufCBinaryData binary)
{
    return slice(binary.data, binary.len);
}

/* Reads the oldest key under the prefix, at `revision` (0 = the newest). */
void lock_keys_read_first(composite_t *self, slice_t prefix, int64_t revision);
/* Reads the names of the oldest keys, for a lock_front_t. */
void lock_keys_read_front(composite_t *self, slice_t prefix);
/* Reads up to LOCK_FRONT_READS + 1 keys by name. The response is a TxnResponse with one range for each. */
void lock_keys_read_listed(composite_t *self, const front_key_t *keys, size_t count);
/* Reads the key that was created at `created`, and the one before it. */
void lock_keys_read_before(composite_t *self, slice_t prefix, int64_t created, int64_t revision);
/* Creates the key or, if it exists, reads it. This transaction runs in the applier of every member, so it must not scan
 * the whole prefix. `likely` is a key under the prefix that probably exists, or empty. */
void lock_keys_create(composite_t *self, slice_t prefix, const Etcdserverpb__PutRequest *put,
                      slice_t likely);
/* Returns whether the transaction that has created a key found any other under the prefix. */
bool lock_keys_has_others(const Etcdserverpb__TxnResponse *created);

/* These write or delete a key if its create revision is still `created` and, unless `written` is 0, its mod revision is
 * still `written`. The response is a TxnResponse. */
void lock_keys_put(composite_t *self, const Etcdserverpb__PutRequest *put, int64_t created,
                   int64_t written);
void lock_keys_delete(composite_t *self, slice_t key, int64_t created, int64_t written);

/* Grants a lease for a client that has none. The response is a LeaseGrantResponse. */
void lock_keys_grant(composite_t *self);

/* Adds a watcher for [key, range_end) to the open Watch step. */
void lock_keys_watch(composite_t *self, slice_t key, slice_t range_end, int64_t start_revision,
                     bool only_deletions);

/* These return NAME/ and the end of its range. The caller owns the result. */
bytes_t *lock_keys_prefix(slice_t name);
bytes_t *lock_keys_end(slice_t prefix);
/* Appends a KeyValue as a field of a response. */
void lock_keys_append(buf_t *out, uint32_t field, const Mvccpb__KeyValue *kv);
