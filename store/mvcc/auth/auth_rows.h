/* auth_rows: encodes and decodes the stored users and roles. They are authpb.User and authpb.Role messages, byte for
 * byte as etcd writes them, followed by a user's credentials. Names may contain any byte. Pure; decoded values borrow
 * from the row. */
#pragma once

#include "base/buf.h"
#include "messages/raft_log/credential.h"

/* The user that must exist before authentication is enabled, and the role that may do everything. */
#define USER_ROOT "root"
#define ROLE_ROOT "root"

typedef struct {
    slice_t name;
    slice_t password; /* the bcrypt hash, as text */
    slice_t *roles;   /* names, sorted */
    size_t role_count, role_capacity;
    bool has_options, no_password;
    credential_t *credentials; /* oldest first */
    size_t credential_count, credential_capacity;
} auth_user_t;
/* Returns 0 or KV_ECORRUPT. Call auth_user_deinit in either case. */
int auth_user_decode(slice_t row, auth_user_t *out) __attribute__((warn_unused_result));
/* Decodes authpb.UserAddOptions into has_options and no_password. Returns 0 or KV_ECORRUPT. */
int auth_options_decode(slice_t wire, auth_user_t *out) __attribute__((warn_unused_result));
void auth_user_encode(const auth_user_t *self, buf_t *out);
void auth_user_add_role(auth_user_t *self, slice_t role); /* appends; does not sort */
/* Adds the role in sorted order, unless the user has it. */
void auth_user_grant_role(auth_user_t *self, slice_t role);
void auth_user_add_credential(auth_user_t *self, const credential_t *credential);
bool auth_user_has_role(const auth_user_t *self, slice_t role);
void auth_user_deinit(auth_user_t *self);

typedef enum { PERMISSION_READ = 0, PERMISSION_WRITE = 1, PERMISSION_READWRITE = 2 } permission_t;
typedef struct {
    uint64_t type; /* a permission_t; other values grant nothing */
    slice_t key, range_end;
} auth_permission_t;
int auth_permission_decode(slice_t wire, auth_permission_t *out)
    __attribute__((warn_unused_result));
void auth_permission_encode(const auth_permission_t *self, buf_t *out);

typedef struct {
    slice_t name;
    auth_permission_t *permissions; /* sorted by key */
    size_t permission_count, permission_capacity;
} auth_role_t;
/* Returns 0 or KV_ECORRUPT. Call auth_role_deinit in either case. */
int auth_role_decode(slice_t row, auth_role_t *out) __attribute__((warn_unused_result));
void auth_role_encode(const auth_role_t *self, buf_t *out);
void auth_role_add(auth_role_t *self, const auth_permission_t *permission); /* appends */
void auth_role_deinit(auth_role_t *self);
