/* The Auth RPCs, except those with passwords. Requests that change users or roles are re-encoded, because an entry that
 * cannot be parsed would stop every member. Requests that only read them are ordinary reads, whereas etcd sends them
 * through the log. */
#include "actors/gateway/api/auth/api_auth.h"

#include <assert.h>

#include "messages/field_numbers.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"

/* ---- changes ---- */

static uint32_t operation_of(method_t method)
{
    switch (method) {
    case METHOD_AUTH_ENABLE: return OP_AUTH_ENABLE;
    case METHOD_AUTH_DISABLE: return OP_AUTH_DISABLE;
    case METHOD_AUTH_USER_DELETE: return OP_USER_DELETE;
    case METHOD_AUTH_USER_GRANT_ROLE: return OP_USER_GRANT_ROLE;
    case METHOD_AUTH_USER_REVOKE_ROLE: return OP_USER_REVOKE_ROLE;
    case METHOD_AUTH_ROLE_ADD: return OP_ROLE_ADD;
    case METHOD_AUTH_ROLE_DELETE: return OP_ROLE_DELETE;
    case METHOD_AUTH_ROLE_GRANT_PERMISSION: return OP_ROLE_GRANT_PERMISSION;
    case METHOD_AUTH_ROLE_REVOKE_PERMISSION: return OP_ROLE_REVOKE_PERMISSION;
    case METHOD_NATIVE_CREDENTIAL_REVOKE: return OP_CREDENTIAL_REVOKE;
    default: assert(!"no change that is made as it comes"); return 0;
    }
}

void api_propose_users(api_t *self, call_t *call, uint32_t op, slice_t request)
{
    bool adds = op == OP_USER_ADD || op == OP_ROLE_ADD || op == OP_USER_GRANT_ROLE ||
                op == OP_ROLE_GRANT_PERMISSION;
    if (!adds || api_auth_admit_addition(self, call, request.len)) {
        api_propose(self, call, op, request);
    }
}

static void encode(const call_t *call, const auth_request_t *asked, buf_t *out)
{
    bool has_fields = call->method != METHOD_AUTH_ENABLE && call->method != METHOD_AUTH_DISABLE;
    for (uint32_t i = 1; has_fields && i <= PB_AUTH_ROLE_REVOKE_PERMISSION_REQUEST_RANGE_END; i++) {
        if (asked->fields[i].data) {
            buf_field_bytes(out, i, asked->fields[i]);
        }
    }
}

static void encode_grant(const auth_request_t *asked, buf_t *out)
{
    buf_field_bytes(out, PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_NAME,
                    asked->fields[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_NAME]);
    if (asked->fields[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM].data) {
        auth_permission_t permission;
        buf_t wire = {0};
        int rc = auth_permission_decode(asked->fields[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM],
                                        &permission);
        assert(rc == 0); /* checked by decode_auth_grant */
        auth_permission_encode(&permission, &wire);
        buf_field_bytes(out, PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM, buf_slice(&wire));
        buf_deinit(&wire);
    }
}

void api_on_auth_change(api_t *self, call_t *call, request_t *request)
{
    if (call->method == METHOD_AUTH_DISABLE && self->cfg.secret) {
        api_fail(self, call, API_AUTH_REQUIRED);
        return;
    }
    if (!api_require_level(self, call, request, LEVEL_FLOOR)) {
        return;
    }
    buf_t plain = {0};
    if (call->method == METHOD_AUTH_ROLE_GRANT_PERMISSION) {
        encode_grant(&request->auth, &plain);
    } else {
        encode(call, &request->auth, &plain);
    }
    api_propose_users(self, call, operation_of(call->method), buf_slice(&plain));
    buf_deinit(&plain);
}

/* ---- reads ---- */

/* Keeps the requested user or role name in call->range.key. */
void api_on_auth_read(api_t *self, call_t *call, request_t *request)
{
    _Static_assert(PB_AUTH_ROLE_GET_REQUEST_ROLE == PB_AUTH_USER_GET_REQUEST_NAME,
                   "one code path serves these messages");
    bool has_name = call->method == METHOD_AUTH_USER_GET || call->method == METHOD_AUTH_ROLE_GET;
    if (has_name) {
        call->range.key = request->auth.fields[PB_AUTH_USER_GET_REQUEST_NAME];
        call->request = bytes_take(&request->message);
    }
    api_read_soon(self, call, false);
}

int api_auth_check_get(const api_t *self, const call_t *call, const rights_t *rights,
                       const principal_t *who)
{
    (void)self;
    slice_t name = call->range.key;
    /* Users may read themselves and their own roles. As in etcd, an anonymous client may ask for the user with the
     * empty name, which never exists. */
    bool is_own = call->method == METHOD_AUTH_USER_GET ? slice_equal(name, who->user)
                                                       : rights_has_role(rights, who->user, name);
    return is_own ? 0 : (int)rights_check_root(rights, who);
}

static void begin_answer(const api_t *self, buf_t *out)
{
    header_append(&self->header, out, self->view->head.revision, self->role.term);
}

static void end_answer(api_t *self, call_t *call, buf_t *out, int rc)
{
    if (rc < 0) {
        api_broken(self, rc);
        buf_deinit(out);
    } else {
        api_answer_list(self, call, out);
    }
}

void api_auth_status_read(api_t *self, call_t *call)
{
    auth_state_t state;
    int rc = mvcc_auth_state(self->view->reader, &state);
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    buf_t out = {0};
    begin_answer(self, &out);
    buf_field_u64(&out, PB_AUTH_STATUS_RESPONSE_ENABLED, state.is_enabled);
    buf_field_u64(&out, PB_AUTH_STATUS_RESPONSE_AUTH_REVISION,
                  state.revision ? state.revision : 1); /* etcd starts at 1 */
    api_answer_buf(self, call, &out);
}

static int add_name(void *context, slice_t name, slice_t row)
{
    (void)row;
    _Static_assert(PB_AUTH_ROLE_LIST_RESPONSE_ROLES == PB_AUTH_USER_LIST_RESPONSE_USERS,
                   "one code path serves these messages");
    buf_field_bytes(context, PB_AUTH_USER_LIST_RESPONSE_USERS, name);
    return 0;
}

void api_auth_list_read(api_t *self, call_t *call)
{
    buf_t out = {0};
    begin_answer(self, &out);
    auth_kind_t kind = call->method == METHOD_AUTH_USER_LIST ? AUTH_USER : AUTH_ROLE;
    int rc = mvcc_auth_each(self->view->reader, kind, add_name, &out);
    end_answer(self, call, &out, rc);
}

/* Returns false if the row is missing, which fails the call, or if reading the store failed. */
static bool get_row(api_t *self, call_t *call, auth_kind_t kind, kv_value_t *row)
{
    int rc = mvcc_auth_get(self->view->reader, kind, call->range.key, row);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc) {
        api_fail(self, call, kind == AUTH_USER ? API_USER_NOT_FOUND : API_ROLE_NOT_FOUND);
    }
    return rc == 0;
}

void api_auth_user_read(api_t *self, call_t *call)
{
    kv_value_t row;
    auth_user_t user;
    if (!get_row(self, call, AUTH_USER, &row)) {
        return;
    }
    int rc = auth_user_decode(kv_value_slice(&row), &user);
    buf_t out = {0};
    begin_answer(self, &out);
    for (size_t i = 0; i < user.role_count; i++) {
        buf_field_bytes(&out, PB_AUTH_USER_GET_RESPONSE_ROLES, user.roles[i]);
    }
    end_answer(self, call, &out, rc);
    auth_user_deinit(&user);
    kv_value_deinit(&row);
}

static void append_permission(buf_t *out, const auth_permission_t *permission)
{
    buf_t wire = {0};
    auth_permission_encode(permission, &wire);
    buf_field_bytes(out, PB_AUTH_ROLE_GET_RESPONSE_PERM, buf_slice(&wire));
    buf_deinit(&wire);
}

/* The root role has no stored permissions. It implicitly has all of them. */
static void append_permissions(buf_t *out, const auth_role_t *role, slice_t name)
{
    static const auth_permission_t all = {.type = PERMISSION_READWRITE,
                                          .range_end = {(const uint8_t *)"", 1}};
    if (slice_equal(name, slice_str(ROLE_ROOT))) {
        append_permission(out, &all);
        return;
    }
    for (size_t i = 0; i < role->permission_count; i++) {
        append_permission(out, &role->permissions[i]);
    }
}

void api_auth_role_read(api_t *self, call_t *call)
{
    kv_value_t row;
    auth_role_t role;
    if (!get_row(self, call, AUTH_ROLE, &row)) {
        return;
    }
    int rc = auth_role_decode(kv_value_slice(&row), &role);
    buf_t out = {0};
    begin_answer(self, &out);
    append_permissions(&out, &role, call->range.key);
    end_answer(self, call, &out, rc);
    auth_role_deinit(&role);
    kv_value_deinit(&row);
}
