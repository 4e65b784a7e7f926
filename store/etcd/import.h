/* import: loads the history, leases, users, roles and alarms of an etcd database into an empty store. It writes in
 * batches, so memory use does not depend on the file's size. Pure apart from writing the store. */
#pragma once

#include "store/etcd/backup_chain.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/mvcc.h"

typedef struct {
    int64_t revision; /* import the history only up to this revision; 0 for all */
    int64_t newest;   /* clients may have seen this revision, so a raised one must exceed it too */
    uint64_t bump;    /* if positive, add this to the revision and mark it as compacted */
    int64_t
        clock_revision; /* if positive, raise the revision to this, compact, and end all locks */
    bool disables_auth;
    bool keeps_checkpoints;               /* of leases, even if the file does not ask for that */
    slice_t members;                      /* the new cluster's quoral.Configuration */
    const row_map_t *omitted_credentials; /* by their `tls_key`; or NULL */
} import_cfg_t;

typedef struct {
    int64_t revision, compacted; /* `compacted` is -1 if there was no compaction */
    uint64_t keys, leases;
    uint64_t lock_keys;     /* of holders and waiters, which were deleted */
    bool has_auth;          /* authentication is enabled */
    uint32_t restore_id;    /* store/mvcc/meta/restore_id.h */
    size_t alarms_left_out; /* NOSPACE alarms, which are not imported */
} imported_t;

/* Reads only whether authentication is enabled, and its revision. */
char *import_auth_state(const backup_chain_t *chain, auth_state_t *out)
    __attribute__((warn_unused_result));
/* Imports a snapshot and the increments that follow it. Returns NULL, or an error message that the caller frees. After
 * an error, the store must be discarded. */
char *import_chain(const backup_chain_t *chain, const import_cfg_t *cfg, kv_t *kv, imported_t *out)
    __attribute__((warn_unused_result));
