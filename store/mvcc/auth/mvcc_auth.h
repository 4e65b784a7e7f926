/* mvcc_auth: reads and writes the rows that hold users and roles, from feature level 3 on. store/mvcc/auth/auth_rows.h
 * decodes them, and store/mvcc/auth/rights.h evaluates them. Pure. Functions that return int return < 0 if the store
 * fails. */
#pragma once

#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/write/mvcc_write.h"

typedef enum { AUTH_ROLE = 'r', AUTH_USER = 'u' } auth_kind_t;

typedef struct {
    bool is_enabled;
    /* Counts the changes to users and roles. It is 0 if there has never been one. */
    uint64_t revision;
} auth_state_t;

int mvcc_auth_state(const kv_reader_t *reader, auth_state_t *state)
    __attribute__((warn_unused_result));

/* Calls `fn` for each user or each role, in order of name. `value` is an authpb.User or authpb.Role. Stops at the first
 * nonzero result of `fn` and returns it. */
typedef int (*mvcc_auth_fn)(void *context, slice_t name, slice_t value);
int mvcc_auth_each(const kv_reader_t *reader, auth_kind_t kind, mvcc_auth_fn fn, void *context)
    __attribute__((warn_unused_result));

/* Reads one user or role. Returns 0, KV_ABSENT or < 0. */
int mvcc_auth_get(const kv_reader_t *reader, auth_kind_t kind, slice_t name, kv_value_t *value)
    __attribute__((warn_unused_result));

/* ---- changes, which need an open entry ---- */
int mvcc_auth_put(mvcc_t *mvcc, auth_kind_t kind, slice_t name, slice_t value)
    __attribute__((warn_unused_result));
void mvcc_auth_delete(mvcc_t *mvcc, auth_kind_t kind, slice_t name);
int mvcc_auth_set_state(mvcc_t *mvcc, const auth_state_t *state)
    __attribute__((warn_unused_result));
