/* Replaces the users and roles that the live move has copied from etcd with etcd's current ones. Credentials exist only
 * in this cluster, so they stay, and so do the users and roles that never came from etcd. */
#include "actors/applier/applier_state.h"
#include "messages/field_numbers.h"

/* The names that were copied last, in the fields `roles` and `users` of a quoral.MigrateRequest. */
#define META_COPIED_NAMES "live_move_names"

enum { ROLES = PB_NATIVE_MIGRATE_REQUEST_ROLES, USERS = PB_NATIVE_MIGRATE_REQUEST_USERS };

/* Returns false if a user or a role is malformed. */
static bool list_names(slice_t fields, buf_t *names)
{
    bool is_valid = true;
    slice_t row;
    for (slice_t rest = fields; migrate_request_next(&rest, ROLES, &row);) {
        auth_role_t role;
        is_valid &= auth_role_decode(row, &role) == 0 && role.name.len > 0;
        buf_field_bytes(names, ROLES, role.name);
        auth_role_deinit(&role);
    }
    for (slice_t rest = fields; migrate_request_next(&rest, USERS, &row);) {
        auth_user_t user;
        is_valid &= auth_user_decode(row, &user) == 0 && user.name.len > 0;
        buf_field_bytes(names, USERS, user.name);
        auth_user_deinit(&user);
    }
    return is_valid;
}

/* Replaces the user with etcd's `row`, which is empty if etcd no longer has the user. Such a user stays, without a
 * password, if it has credentials. While authentication is enabled, root keeps its role and some way to log in. */
static int replace_user(applier_t *self, slice_t name, slice_t row)
{
    kv_value_t stored = {0};
    auth_user_t old = {0};
    auth_user_t user = {0};
    int rc = mvcc_auth_get(mvcc_reader(self->mvcc), AUTH_USER, name, &stored);
    rc = rc < 0 ? rc : auth_user_decode(kv_value_slice(&stored), &old);
    rc = rc ? rc : auth_user_decode(row.len ? row : kv_value_slice(&stored), &user);
    user.password = row.len ? user.password : slice(NULL, 0);
    user.credential_count = 0;
    for (size_t i = 0; i < old.credential_count; i++) {
        auth_user_add_credential(&user, &old.credentials[i]);
    }
    bool is_needed = self->users.state.is_enabled && slice_equal(name, slice_str(USER_ROOT));
    if (is_needed) {
        auth_user_grant_role(&user, slice_str(ROLE_ROOT));
    }
    if (is_needed && user.password.len == 0 && user.credential_count == 0) {
        user.password = old.password;
        user.no_password = old.no_password;
    }
    if (!slice_equal(user.password, old.password)) {
        users_note_tokens(self, TOKENS_OF_USER, name, slice(NULL, 0));
    }
    if (rc == 0 && (row.len || is_needed || user.credential_count)) {
        buf_t encoded = {0};
        auth_user_encode(&user, &encoded);
        rc = users_set_row(self, AUTH_USER, name, &(slice_t){encoded.data, encoded.len});
        buf_deinit(&encoded);
    } else if (rc == 0) {
        rc = users_set_row(self, AUTH_USER, name, NULL);
    }
    auth_user_deinit(&user);
    auth_user_deinit(&old);
    kv_value_deinit(&stored);
    return rc;
}

static int add_new(applier_t *self, slice_t fields)
{
    int rc = 0;
    slice_t row;
    for (slice_t rest = fields; rc == 0 && migrate_request_next(&rest, ROLES, &row);) {
        auth_role_t role;
        rc = auth_role_decode(row, &role);
        rc = rc ? rc : users_set_row(self, AUTH_ROLE, role.name, &row);
        auth_role_deinit(&role);
    }
    for (slice_t rest = fields; rc == 0 && migrate_request_next(&rest, USERS, &row);) {
        auth_user_t user;
        rc = auth_user_decode(row, &user);
        rc = rc ? rc : replace_user(self, user.name, row);
        auth_user_deinit(&user);
    }
    return rc;
}

/* Both lists are normally sorted, so the search starts after the previous match, which *hint remembers. */
static bool has_name(slice_t names, slice_t *hint, uint32_t kind, slice_t wanted)
{
    const slice_t starts[] = {*hint, names};
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
        slice_t name;
        for (slice_t rest = starts[i]; migrate_request_next(&rest, kind, &name);) {
            if (slice_equal(name, wanted)) {
                *hint = rest;
                return true;
            }
        }
    }
    return false;
}

/* Roles are deleted as if root had asked for it, so that they are also revoked from the users that stay. That fails
 * harmlessly for a role that is already gone, and for the root role while authentication is enabled. */
static int remove_old(applier_t *self, slice_t old_names, slice_t names)
{
    int rc = 0;
    slice_t name;
    slice_t hint = names;
    for (slice_t rest = old_names; rc == 0 && migrate_request_next(&rest, ROLES, &name);) {
        rc = has_name(names, &hint, ROLES, name) ? 0 : users_delete_role(self, name);
        rc = rc < 0 ? rc : 0;
    }
    for (slice_t rest = old_names; rc == 0 && migrate_request_next(&rest, USERS, &name);) {
        rc = has_name(names, &hint, USERS, name) ? 0 : replace_user(self, name, slice(NULL, 0));
    }
    return rc;
}

int migration_copy_users(applier_t *self, slice_t fields)
{
    buf_t names = {0};
    kv_value_t old_names = {0};
    int rc = list_names(fields, &names)
                 ? mvcc_meta_get(mvcc_reader(self->mvcc), META_COPIED_NAMES, &old_names)
                 : API_MIGRATION_INVALID;
    rc = rc == KV_ABSENT ? 0 : rc;
    if (rc == 0 && (names.len || old_names.len)) {
        rc = remove_old(self, kv_value_slice(&old_names), buf_slice(&names));
        rc = rc ? rc : add_new(self, fields);
        rc = rc ? rc : mvcc_meta_put(self->mvcc, META_COPIED_NAMES, buf_slice(&names));
        rc = rc ? rc : users_bump_revision(self);
        self->users.needs_flush = true;
    }
    kv_value_deinit(&old_names);
    buf_deinit(&names);
    return rc;
}
