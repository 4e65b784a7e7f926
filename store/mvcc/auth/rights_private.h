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
    size_t count;
} granted_ranges_t;

/* Sorts the ranges, and merges those that overlap or are adjacent. */
void granted_ranges_merge(granted_ranges_t *self);

/* The permissions of one role. Its name and the keys of its ranges follow it in the same allocation. */
typedef struct {
    slice_t name;
    granted_ranges_t ranges[2]; /* by access_t; merged */
} role_rights_t;

/* A user only refers to its roles. A copy of their ranges would multiply a shared role by its number of users. */
typedef struct {
    slice_t name; /* follows `roles` in the same allocation */
    bool is_root;
    size_t role_count;
    const role_rights_t *roles[];
} user_rights_t;

/* The tables are only iterated to free them, so their per-process order cannot affect a decision. */
struct rights {
    auth_state_t state;
    rights_size_t size;
    table_t users; /* user_rights_t by name */
    table_t roles; /* role_rights_t by name */
    user_credential_t *credentials;
    size_t credential_count, credential_capacity;
    table_t credential_names; /* user_credential_t by each of its names */
    const user_credential_t *built_in;
};
