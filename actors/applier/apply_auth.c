/* Applies changes to users and roles, with the same checks as etcd and in the same order. Passwords are verified before
 * the entry is proposed, and the log contains only their hashes. */
#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/encoding/base64.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "store/mvcc/auth/auth_rows.h"

/* A stored row and the user or role decoded from it, which points into the row. */
typedef struct {
    kv_value_t row;
    auth_user_t user;
    auth_role_t role;
} auth_row_t;

/* ---- rows ---- */

static void unload(auth_row_t *self)
{
    auth_user_deinit(&self->user);
    auth_role_deinit(&self->role);
    kv_value_deinit(&self->row);
}

/* Returns 0, API_USER_NOT_FOUND, API_ROLE_NOT_FOUND or < 0. The caller must call unload() in every case. */
static int load(applier_t *self, auth_kind_t kind, slice_t name, auth_row_t *out)
{
    *out = (auth_row_t){0};
    int rc = mvcc_auth_get(mvcc_reader(self->mvcc), kind, name, &out->row);
    if (rc) {
        int missing = kind == AUTH_USER ? API_USER_NOT_FOUND : API_ROLE_NOT_FOUND;
        return rc == KV_ABSENT ? missing : rc;
    }
    slice_t row = kv_value_slice(&out->row);
    return kind == AUTH_USER ? auth_user_decode(row, &out->user)
                             : auth_role_decode(row, &out->role);
}

static int save(applier_t *self, auth_kind_t kind, slice_t name, auth_row_t *loaded)
{
    buf_t row = {0};
    if (kind == AUTH_USER) {
        users_encode(self, &loaded->user, &row);
    } else {
        auth_role_encode(&loaded->role, &row);
    }
    int rc = users_set_row(self, kind, name, &(slice_t){row.data, row.len});
    buf_deinit(&row);
    return rc;
}

/* Saves the user or role and increments the auth revision if `rc` is 0. Always unloads it. */
static int save_and_unload(applier_t *self, int rc, auth_kind_t kind, slice_t name,
                           auth_row_t *loaded)
{
    rc = rc ? rc : save(self, kind, name, loaded);
    unload(loaded);
    return rc ? rc : users_bump_revision(self);
}

static bool equals_text(slice_t name, const char *text)
{
    return slice_equal(name, slice_str(text));
}

/* ---- enabling, disabling and logging in ---- */

static int enable(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)request;
    (void)answer;
    auth_state_t *state = &self->users.state;
    if (state->is_enabled) {
        return 0;
    }
    auth_row_t root;
    int rc = load(self, AUTH_USER, slice_str(USER_ROOT), &root);
    if (rc == API_USER_NOT_FOUND) {
        rc = API_ROOT_USER_NOT_EXIST;
    } else if (rc == 0 && !auth_user_has_role(&root.user, slice_str(ROLE_ROOT))) {
        rc = API_ROOT_ROLE_NOT_EXIST;
    }
    unload(&root);
    if (rc) {
        return rc;
    }
    state->is_enabled = true;
    return users_changed(self);
}

static int disable(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)request;
    (void)answer;
    if (!self->users.state.is_enabled) {
        return 0;
    }
    self->users.state.is_enabled = false;
    users_note_tokens(self, TOKENS_OF_ALL, slice(NULL, 0), slice(NULL, 0));
    return users_bump_revision(self);
}

/* Issues a simple token. The gateway withholds it from the client if the password has changed in the meantime. */
static int authenticate(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    slice_t letters = request->field[PB_INTERNAL_AUTHENTICATE_REQUEST_SIMPLE_TOKEN];
    if (!self->users.state.is_enabled) {
        return API_AUTH_NOT_ENABLED;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_USER, request->field[PB_INTERNAL_AUTHENTICATE_REQUEST_NAME], &loaded);
    if (rc == API_USER_NOT_FOUND || (rc == 0 && loaded.user.no_password)) {
        rc = API_AUTH_FAILED;
    }
    unload(&loaded);
    if (rc || letters.len == 0) {
        return rc;
    }
    users_note_tokens(self, TOKENS_ISSUED, request->field[PB_INTERNAL_AUTHENTICATE_REQUEST_NAME],
                      letters);
    if (answer->wanted) {
        buf_t token = {0};
        buf_append(&token, letters.data, letters.len);
        buf_printf(&token, ".%llu",
                   (unsigned long long)mvcc_current(self->mvcc)->applied_index + 1);
        buf_field_bytes(&answer->body, PB_AUTHENTICATE_RESPONSE_TOKEN, buf_slice(&token));
        buf_deinit(&token);
    }
    return 0;
}

/* ---- users ---- */

static int set_password(auth_user_t *user, slice_t hashed, buf_t *password)
{
    if (user->no_password) {
        return 0;
    }
    if (base64_decode(hashed, password)) {
        return API_NO_PASSWORD_USER;
    }
    user->password = buf_slice(password);
    return 0;
}

static int add_user(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_USER_ADD_REQUEST_NAME];
    if (name.len == 0) {
        return API_USER_EMPTY;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_USER, name, &loaded);
    if (rc != API_USER_NOT_FOUND) {
        unload(&loaded);
        return rc ? rc : API_USER_EXISTS;
    }
    buf_t password = {0};
    rc = auth_options_decode(request->field[PB_AUTH_USER_ADD_REQUEST_OPTIONS], &loaded.user)
             ? API_NO_PASSWORD_USER
             : 0;
    loaded.user.name = name;
    rc = rc ? rc
            : set_password(&loaded.user, request->field[PB_AUTH_USER_ADD_REQUEST_HASHED_PASSWORD],
                           &password);
    rc = save_and_unload(self, rc, AUTH_USER, name, &loaded);
    buf_deinit(&password);
    return rc;
}

static int delete_user(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_USER_DELETE_REQUEST_NAME];
    if (self->users.state.is_enabled && equals_text(name, USER_ROOT)) {
        return API_INVALID_AUTH_MGMT;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_USER, name, &loaded);
    unload(&loaded);
    if (rc) {
        return rc;
    }
    rc = users_set_row(self, AUTH_USER, name, NULL);
    users_note_tokens(self, TOKENS_OF_USER, name, slice(NULL, 0));
    return rc ? rc : users_bump_revision(self);
}

static int change_password(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_USER_CHANGE_PASSWORD_REQUEST_NAME];
    auth_row_t loaded;
    buf_t password = {0};
    int rc = load(self, AUTH_USER, name, &loaded);
    rc = rc ? rc
            : set_password(&loaded.user,
                           request->field[PB_AUTH_USER_CHANGE_PASSWORD_REQUEST_HASHED_PASSWORD],
                           &password);
    rc = save_and_unload(self, rc, AUTH_USER, name, &loaded);
    buf_deinit(&password);
    if (rc == 0) {
        users_note_tokens(self, TOKENS_OF_USER, name, slice(NULL, 0));
    }
    return rc;
}

/* The root role is built in, so it can be granted even if it has no row. */
static int grant_role(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_USER_GRANT_ROLE_REQUEST_USER];
    slice_t role = request->field[PB_AUTH_USER_GRANT_ROLE_REQUEST_ROLE];
    auth_row_t loaded;
    int rc = load(self, AUTH_USER, name, &loaded);
    if (rc == 0 && !equals_text(role, ROLE_ROOT)) {
        auth_row_t found;
        rc = load(self, AUTH_ROLE, role, &found);
        unload(&found);
    }
    if (rc || auth_user_has_role(&loaded.user, role)) {
        unload(&loaded);
        return rc;
    }
    auth_user_grant_role(&loaded.user, role);
    return save_and_unload(self, 0, AUTH_USER, name, &loaded);
}

/* Removes the role from the user. Returns whether the user had it. */
static bool drop_role(auth_user_t *user, slice_t role)
{
    size_t kept = 0;
    for (size_t i = 0; i < user->role_count; i++) {
        if (!slice_equal(user->roles[i], role)) {
            user->roles[kept++] = user->roles[i];
        }
    }
    bool had = kept < user->role_count;
    user->role_count = kept;
    return had;
}

static int revoke_role(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_USER_REVOKE_ROLE_REQUEST_NAME];
    slice_t role = request->field[PB_AUTH_USER_REVOKE_ROLE_REQUEST_ROLE];
    if (self->users.state.is_enabled && equals_text(name, USER_ROOT) &&
        equals_text(role, ROLE_ROOT)) {
        return API_INVALID_AUTH_MGMT;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_USER, name, &loaded);
    if (rc == 0 && !drop_role(&loaded.user, role)) {
        rc = API_ROLE_NOT_GRANTED;
    }
    return save_and_unload(self, rc, AUTH_USER, name, &loaded);
}

/* ---- roles ---- */

static int add_role(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    slice_t name = request->field[PB_AUTH_ROLE_ADD_REQUEST_NAME];
    if (name.len == 0) {
        return API_ROLE_EMPTY;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_ROLE, name, &loaded);
    if (rc != API_ROLE_NOT_FOUND) {
        unload(&loaded);
        return rc ? rc : API_ROLE_EXISTS;
    }
    loaded.role.name = name;
    return save_and_unload(self, 0, AUTH_ROLE, name, &loaded);
}

static bool drop_deleted_role(void *role, auth_user_t *user)
{
    return drop_role(user, *(const slice_t *)role);
}

/* The rights know the role's users, but only while authentication is enabled. */
static int revoke_from_all(applier_t *self, slice_t role)
{
    if (!self->users.state.is_enabled) {
        return users_edit_all(self, drop_deleted_role, &role);
    }
    const rights_t *rights = NULL;
    slice_t user;
    int rc = users_rights(self, &rights);
    while (rc == 0 && rights_find_holder(rights, role, &user)) {
        rc = users_edit_one(self, user, drop_deleted_role, &role);
        rc = rc ? rc : users_rights(self, &rights);
    }
    return rc;
}

int users_delete_role(applier_t *self, slice_t role)
{
    if (self->users.state.is_enabled && equals_text(role, ROLE_ROOT)) {
        return API_INVALID_AUTH_MGMT;
    }
    auth_row_t loaded;
    int rc = load(self, AUTH_ROLE, role, &loaded);
    unload(&loaded);
    rc = rc ? rc : revoke_from_all(self, role);
    rc = rc ? rc : users_set_row(self, AUTH_ROLE, role, NULL);
    return rc ? rc : users_bump_revision(self);
}

static int delete_role(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    return users_delete_role(self, request->field[PB_AUTH_ROLE_DELETE_REQUEST_ROLE]);
}

static bool is_valid(const auth_permission_t *permission)
{
    slice_t end = permission->range_end;
    bool is_open = end.len == 1 && end.data[0] == 0;
    return permission->key.len > 0 &&
           (end.len == 0 || is_open || slice_compare(permission->key, end) < 0);
}

/* Returns the index of the permission with the same key range and sets *exists. If there is none, returns the index
 * at which to insert it: after all permissions with the same or a lower key. */
static size_t find_permission(const auth_role_t *role, const auth_permission_t *permission,
                              bool *exists)
{
    size_t at = 0;
    *exists = false;
    for (; at < role->permission_count; at++) {
        const auth_permission_t *other = &role->permissions[at];
        int order = slice_compare(other->key, permission->key);
        *exists = order == 0 && slice_equal(other->range_end, permission->range_end);
        if (order > 0 || *exists) {
            break;
        }
    }
    return at;
}

static int grant_permission(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    auth_permission_t permission;
    if (!request->has[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM]) {
        return API_PERMISSION_NOT_GIVEN;
    }
    if (auth_permission_decode(request->field[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM],
                               &permission) ||
        !is_valid(&permission)) {
        return API_INVALID_AUTH_MGMT;
    }
    auth_row_t loaded;
    auth_role_t *role = &loaded.role;
    int rc =
        load(self, AUTH_ROLE, request->field[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_NAME], &loaded);
    if (rc == 0) {
        bool exists = false;
        size_t at = find_permission(role, &permission, &exists);
        if (!exists) {
            auth_role_add(role, &permission);
            memmove(&role->permissions[at + 1], &role->permissions[at],
                    (role->permission_count - 1 - at) * sizeof permission);
        }
        role->permissions[at] = permission;
    }
    return save_and_unload(self, rc, AUTH_ROLE,
                           request->field[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_NAME], &loaded);
}

static int revoke_permission(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    (void)answer;
    auth_row_t loaded;
    auth_role_t *role = &loaded.role;
    int rc =
        load(self, AUTH_ROLE, request->field[PB_AUTH_ROLE_REVOKE_PERMISSION_REQUEST_ROLE], &loaded);
    size_t kept = 0;
    for (size_t i = 0; i < role->permission_count; i++) {
        const auth_permission_t *permission = &role->permissions[i];
        if (!slice_equal(permission->key,
                         request->field[PB_AUTH_ROLE_REVOKE_PERMISSION_REQUEST_KEY]) ||
            !slice_equal(permission->range_end,
                         request->field[PB_AUTH_ROLE_REVOKE_PERMISSION_REQUEST_RANGE_END])) {
            role->permissions[kept++] = *permission;
        }
    }
    if (rc == 0 && kept == role->permission_count) {
        rc = API_PERMISSION_NOT_GRANTED;
    }
    role->permission_count = kept;
    return save_and_unload(self, rc, AUTH_ROLE,
                           request->field[PB_AUTH_ROLE_REVOKE_PERMISSION_REQUEST_ROLE], &loaded);
}

/* ---- dispatch ---- */

int apply_auth(applier_t *self, const envelope_t *envelope, answer_t *answer)
{
    static const struct {
        uint32_t op;
        int (*apply)(applier_t *self, const auth_change_t *request, answer_t *answer);
    } operations[] = {
        {OP_AUTH_ENABLE, enable},
        {OP_AUTH_DISABLE, disable},
        {OP_AUTHENTICATE, authenticate},
        {OP_USER_ADD, add_user},
        {OP_USER_DELETE, delete_user},
        {OP_USER_CHANGE_PASSWORD, change_password},
        {OP_USER_GRANT_ROLE, grant_role},
        {OP_USER_REVOKE_ROLE, revoke_role},
        {OP_ROLE_ADD, add_role},
        {OP_ROLE_DELETE, delete_role},
        {OP_ROLE_GRANT_PERMISSION, grant_permission},
        {OP_ROLE_REVOKE_PERMISSION, revoke_permission},
        {OP_CREDENTIAL_ADD, apply_credential_add},
        {OP_CREDENTIAL_REVOKE, apply_credential_revoke},
    };
    auth_change_t request;
    if (auth_change_decode(envelope->request, &request)) {
        return APPLY_MALFORMED;
    }
    int rc = envelope->op == OP_AUTHENTICATE ? 0 : users_check_root(self);
    for (size_t i = 0; rc == 0 && i < sizeof operations / sizeof *operations; i++) {
        if (operations[i].op == envelope->op) {
            rc = operations[i].apply(self, &request, answer);
            break;
        }
    }
    self->users.needs_flush |=
        rc == 0 && envelope->credential.len && envelope->op != OP_AUTHENTICATE;
    answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
    return rc < 0 ? rc : 0;
}
