/* rights_private: the layout of rights_t, shared by rights_read.c, which builds it, and rights.c, which queries it. */
#pragma once

#include "base/containers/table.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"

/* The half-open key range [begin, end). */
typedef struct {
    slice_t begin, end;
    bool is_unbounded; /* the range is unbounded, and `end` is ignored */
} granted_range_t;
typedef struct {
    granted_range_t *items; /* once merged: sorted, and neither overlapping nor adjacent */
    size_t count, capacity;
} granted_ranges_t;

/* The combined permissions of a set of roles. Users with the same roles share one instance. */
typedef struct {
    buf_t roles; /* the sorted role names, each preceded by its length as a varint */
    bool is_root;
    granted_ranges_t ranges[2]; /* by access_t */
} role_set_grants_t;
bool grants_have_role(const role_set_grants_t *self, slice_t role);

typedef struct {
    slice_t name;
    const role_set_grants_t *grants;
} user_rights_t;

/* The permissions of one role. Its ranges are neither sorted nor merged. */
typedef struct {
    slice_t name;
    uint8_t *bytes; /* the storage for `name` and for the keys of the ranges */
    granted_ranges_t ranges[2];
} role_rights_t;

/* The tables are only iterated to free them, so their per-process order cannot affect a decision. */
struct rights {
    auth_state_t state;
    table_t users;  /* user_rights_t by name */
    table_t grants; /* role_set_grants_t by roles */
    table_t roles;  /* role_rights_t by name; they own the keys of all ranges */
    user_credential_t *credentials;
    size_t credential_count, credential_capacity;
    table_t credential_names; /* user_credential_t by each of its names */
    const user_credential_t *built_in;
};
