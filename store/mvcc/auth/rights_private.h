/* rights_private: the layout of rights_t, shared by rights_read.c, which builds it, and rights.c, which queries it. */
#pragma once

#include "base/containers/hash.h"
#include "base/memory/shared_map.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"

/* The half-open key range [begin, end). */
typedef struct {
    slice_t begin, end;
    bool is_unbounded; /* the range is unbounded, and `end` is ignored */
} granted_range_t;
typedef struct {
    granted_range_t *items; /* once merged: sorted, and neither overlapping nor adjacent */
    size_t count;
} granted_ranges_t;

/* Sorts the ranges, and merges those that overlap or are adjacent. */
void granted_ranges_merge(granted_ranges_t *self);

/* The permissions of one role. Its name and the keys of its ranges follow it in the same allocation. */
typedef struct {
    slice_t name; /* must be first, for rights_find_named */
    rights_size_t size;
    granted_ranges_t ranges[2]; /* by access_t; merged */
} role_rights_t;

/* A user has only the names of its roles, so that a change to a role leaves its users unchanged. A role may be missing,
 * because "root" can be granted without being created. */
typedef struct {
    slice_t name; /* must be first, for rights_find_named; the names of the roles follow it */
    rights_size_t size;
    bool is_root;
    size_t role_count;
    size_t role_ends[]; /* offsets from name.data */
} user_rights_t;

static inline slice_t user_role_name(const user_rights_t *user, size_t index)
{
    size_t begin = index ? user->role_ends[index - 1] : user->name.len;
    return slice(user->name.data + begin, user->role_ends[index] - begin);
}

/* The hashes of a role's grants begin alike, so that they form one range of the map. */
static inline uint64_t grant_hash(slice_t role, uint64_t user_hash)
{
    return hash_slice(role) << 32 | (uint32_t)user_hash;
}

typedef struct {
    const user_credential_t *item; /* owned by credential_names */
    uint64_t expires_s;            /* a copy, which spares rights_next_expiry the pointers */
} listed_credential_t;

/* The order of the maps differs between processes, and must not affect a decision. */
struct rights {
    auth_state_t state;
    rights_size_t size;
    shared_map_t users;               /* user_rights_t by name */
    shared_map_t roles;               /* role_rights_t by name */
    shared_map_t grants;              /* user_rights_t by the grant_hash of each of its roles */
    shared_map_t credential_names;    /* user_credential_t by each of its names */
    listed_credential_t *credentials; /* by user, then oldest first */
    size_t credential_count, credential_capacity;
    const user_credential_t *built_in;
};

/* Returns the user or role with this name, or NULL. */
const void *rights_find_named(const shared_map_t *map, slice_t name);
