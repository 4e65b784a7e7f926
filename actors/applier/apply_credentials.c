/* Applies the operations on credentials, which are in their users' rows (docs/internals/design.md#credentials). */
#include "actors/applier/applier_state.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

/* Decodes a user's row, which *user borrows from. Returns 0, API_USER_NOT_FOUND or < 0. */
static int load_user(applier_t *self, slice_t name, kv_value_t *row, auth_user_t *user)
{
    int rc = mvcc_auth_get(mvcc_reader(self->mvcc), AUTH_USER, name, row);
    if (rc) {
        return rc == KV_ABSENT ? API_USER_NOT_FOUND : rc;
    }
    return auth_user_decode(kv_value_slice(row), user);
}

static int save_user(applier_t *self, slice_t name, auth_user_t *user)
{
    buf_t row = {0};
    users_encode(self, user, &row);
    int rc = users_set_row(self, AUTH_USER, name, &(slice_t){row.data, row.len});
    buf_deinit(&row);
    return rc;
}

/* ---- securing ---- */

static bool has_built_in(const auth_user_t *root, const credential_t *built_in)
{
    for (size_t i = 0; i < root->credential_count; i++) {
        const credential_t *stored = &root->credentials[i];
        if (stored->is_built_in &&
            memcmp(stored->tls_key, built_in->tls_key, CREDENTIAL_KEY_BYTES) == 0) {
            return true;
        }
    }
    return false;
}

static bool drop_all(void *context, auth_user_t *user)
{
    size_t count = user->credential_count;
    *(size_t *)context += count;
    user->credential_count = 0;
    return count > 0;
}

/* The role needs no row, but `role list` and `role get` would not know it. */
static int create_root_role(applier_t *self)
{
    const auth_role_t role = {.name = slice_str(ROLE_ROOT)};
    kv_value_t stored = {0};
    int rc = mvcc_auth_get(mvcc_reader(self->mvcc), AUTH_ROLE, role.name, &stored);
    kv_value_deinit(&stored);
    if (rc == KV_ABSENT) {
        buf_t row = {0};
        auth_role_encode(&role, &row);
        rc = users_set_row(self, AUTH_ROLE, role.name, &(slice_t){row.data, row.len});
        buf_deinit(&row);
    }
    return rc;
}

/* A new root has an empty password hash, which matches no password but can be changed. */
static int secure_root(applier_t *self, const credential_t *added, size_t count)
{
    kv_value_t row = {0};
    auth_user_t root = {.name = slice_str(USER_ROOT), .has_options = true};
    int rc = load_user(self, slice_str(USER_ROOT), &row, &root);
    if (rc >= 0) {
        auth_user_grant_role(&root, slice_str(ROLE_ROOT));
        for (size_t i = 0; i < count; i++) {
            auth_user_add_credential(&root, &added[i]);
        }
        rc = save_user(self, slice_str(USER_ROOT), &root);
    }
    auth_user_deinit(&root);
    kv_value_deinit(&row);
    return rc ? rc : create_root_role(self);
}

/* A store that knows the secret keeps its credentials, so a revoked first root credential stays revoked. */
int apply_secure(applier_t *self, slice_t request, outbox_t *out)
{
    auth_change_t change;
    credential_t added[2];
    if (auth_change_decode(request, &change) ||
        !credential_decode(change.field[PB_SECURE_REQUEST_BUILT_IN], &added[0]) ||
        !credential_decode(change.field[PB_SECURE_REQUEST_FIRST_ROOT], &added[1])) {
        return APPLY_MALFORMED;
    }
    added[0].is_built_in = true;
    added[1].is_built_in = false;
    kv_value_t row = {0};
    auth_user_t root = {0};
    int rc = load_user(self, slice_str(USER_ROOT), &row, &root);
    bool is_known = has_built_in(&root, &added[0]);
    auth_user_deinit(&root);
    kv_value_deinit(&row);
    if (rc < 0 || (is_known && self->users.state.is_enabled)) {
        return rc;
    }
    size_t dropped = 0;
    rc = is_known ? 0 : users_edit_all(self, drop_all, &dropped);
    rc = rc ? rc : secure_root(self, added, is_known ? 0 : 2);
    if (dropped) {
        outbox_log(out, LEVEL_WARN,
                   "the cluster secret has changed: revoked the credentials of the previous one",
                   LOG_FIELDS(log_u64("credentials", dropped)));
    }
    self->users.state.is_enabled = true;
    self->users.needs_flush = true;
    users_note_tokens(self, TOKENS_OF_ALL, slice(NULL, 0), slice(NULL, 0));
    return rc ? rc : users_bump_revision(self);
}

/* ---- adding ---- */

static bool is_taken(const rights_t *rights, const credential_t *credential, credential_name_t kind)
{
    char name[CREDENTIAL_NAME_SIZE];
    credential_name(kind, credential_key(credential, kind), name);
    return rights_find_credential(rights, slice_str(name));
}

/* A client does not prove that it holds the CURVE key, so a duplicate could take over another user's connections. Equal
 * TLS keys have equal IDs. */
static int check_new(applier_t *self, const credential_t *credential)
{
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    if (rc) {
        return rc;
    }
    if (is_taken(rights, credential, CREDENTIAL_BY_ID) ||
        is_taken(rights, credential, CREDENTIAL_BY_CURVE)) {
        return API_CREDENTIAL_EXISTS;
    }
    return rights_credential_count(rights) >= LIMIT_CREDENTIALS ? API_TOO_MANY_CREDENTIALS : 0;
}

int apply_credential_add(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    slice_t name = request->field[PB_CREDENTIAL_ADD_REQUEST_USER];
    credential_t credential;
    if (!self->users.state.is_enabled) {
        return API_AUTH_NOT_ENABLED;
    }
    if (!credential_decode(request->field[PB_CREDENTIAL_ADD_REQUEST_CREDENTIAL], &credential) ||
        credential.is_built_in) {
        return API_INVALID_AUTH_MGMT;
    }
    kv_value_t row = {0};
    auth_user_t user = {0};
    int rc = load_user(self, name, &row, &user);
    rc = rc ? rc : check_new(self, &credential);
    if (rc == 0) {
        auth_user_add_credential(&user, &credential);
        rc = save_user(self, name, &user);
        credential_describe(&credential, name, PB_NATIVE_CREDENTIAL_CREATE_RESPONSE_CREDENTIAL,
                            &answer->body);
        buf_field_bytes(&answer->body, PB_NATIVE_CREDENTIAL_CREATE_RESPONSE_CERTIFICATE,
                        request->field[PB_CREDENTIAL_ADD_REQUEST_CERTIFICATE]);
    }
    auth_user_deinit(&user);
    kv_value_deinit(&row);
    return rc ? rc : users_bump_revision(self);
}

/* ---- revoking ---- */

typedef struct {
    slice_t id, user; /* an empty one matches all */
    buf_t *revoked;
    bool has_matched_built_in;
} revocation_t;

static bool drop_matching(void *context, auth_user_t *user)
{
    revocation_t *revocation = context;
    size_t count = user->credential_count;
    user->credential_count = 0;
    for (size_t i = 0; i < count; i++) {
        const credential_t credential = user->credentials[i];
        char id[CREDENTIAL_ID_TEXT + 1];
        credential_id(&credential, id);
        bool matches = revocation->id.len == 0 || slice_equal(revocation->id, slice_str(id));
        revocation->has_matched_built_in |= matches && credential.is_built_in;
        if (matches && !credential.is_built_in) {
            credential_describe(&credential, user->name,
                                PB_NATIVE_CREDENTIAL_LIST_RESPONSE_CREDENTIALS,
                                revocation->revoked);
        } else {
            user->credentials[user->credential_count++] = credential;
        }
    }
    return user->credential_count < count;
}

/* The rights know whose an ID is, but only while authentication is enabled. */
static int revoke_matching(applier_t *self, revocation_t *revocation)
{
    if (revocation->user.len) {
        return users_edit_one(self, revocation->user, drop_matching, revocation);
    }
    if (!self->users.state.is_enabled) {
        return users_edit_all(self, drop_matching, revocation);
    }
    const rights_t *rights = NULL;
    int rc = users_rights(self, &rights);
    const user_credential_t *found = rc ? NULL : rights_find_credential(rights, revocation->id);
    return found ? users_edit_one(self, found->user, drop_matching, revocation) : rc;
}

int apply_credential_revoke(applier_t *self, const auth_change_t *request, answer_t *answer)
{
    revocation_t revocation = {.id = request->field[PB_NATIVE_CREDENTIAL_REVOKE_REQUEST_ID],
                               .user = request->field[PB_NATIVE_CREDENTIAL_REVOKE_REQUEST_USER],
                               .revoked = &answer->body};
    if (revocation.id.len == 0 && revocation.user.len == 0) {
        return API_CREDENTIAL_NOT_FOUND;
    }
    int rc = revoke_matching(self, &revocation);
    if (rc == 0 && answer->body.len == 0) {
        return revocation.has_matched_built_in ? API_CREDENTIAL_BUILT_IN : API_CREDENTIAL_NOT_FOUND;
    }
    return rc ? rc : users_bump_revision(self);
}
