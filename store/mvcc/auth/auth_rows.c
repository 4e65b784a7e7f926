#include "store/mvcc/auth/auth_rows.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/kv/kv.h"

static int decode_result(int rc)
{
    return rc == WIRE_END ? 0 : KV_ECORRUPT;
}

/* proto3 omits empty fields. */
static void append_bytes(buf_t *out, uint32_t field, slice_t value)
{
    if (value.len) {
        buf_field_bytes(out, field, value);
    }
}

/* ---- users ---- */

int auth_options_decode(slice_t wire, auth_user_t *out)
{
    wire_field_t field;
    int rc = 0;
    out->has_options = true;
    while ((rc = wire_next(&wire, &field)) == 0) {
        if (field.number == PB_AUTH_USER_ADD_OPTIONS_NO_PASSWORD && field.type == WIRE_VARINT) {
            out->no_password = field.value != 0;
        }
    }
    return decode_result(rc);
}

int auth_user_decode(slice_t row, auth_user_t *out)
{
    *out = (auth_user_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&row, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case PB_STORED_USER_NAME << 3 | WIRE_LEN: out->name = field.data; break;
        case PB_STORED_USER_PASSWORD << 3 | WIRE_LEN: out->password = field.data; break;
        case PB_STORED_USER_ROLES << 3 | WIRE_LEN: auth_user_add_role(out, field.data); break;
        case PB_STORED_USER_OPTIONS << 3 | WIRE_LEN:
            if (auth_options_decode(field.data, out)) {
                return KV_ECORRUPT;
            }
            break;
        case PB_STORED_USER_CREDENTIALS << 3 | WIRE_LEN: {
            credential_t credential;
            if (!credential_decode(field.data, &credential)) {
                return KV_ECORRUPT;
            }
            auth_user_add_credential(out, &credential);
            break;
        }
        default: break; /* a field from a later version of etcd */
        }
    }
    return decode_result(rc);
}

void auth_user_encode(const auth_user_t *self, buf_t *out)
{
    append_bytes(out, PB_STORED_USER_NAME, self->name);
    append_bytes(out, PB_STORED_USER_PASSWORD, self->password);
    for (size_t i = 0; i < self->role_count; i++) {
        buf_field_bytes(out, PB_STORED_USER_ROLES, self->roles[i]);
    }
    if (self->has_options) {
        buf_field_header(out, PB_STORED_USER_OPTIONS, self->no_password ? 2 : 0);
        buf_field_u64(out, PB_AUTH_USER_ADD_OPTIONS_NO_PASSWORD, self->no_password);
    }
    for (size_t i = 0; i < self->credential_count; i++) {
        credential_encode(&self->credentials[i], PB_STORED_USER_CREDENTIALS, out);
    }
}

void auth_user_add_role(auth_user_t *self, slice_t role)
{
    self->roles =
        xgrow(self->roles, &self->role_capacity, self->role_count + 1, sizeof *self->roles);
    self->roles[self->role_count++] = role;
}

static int by_name(const void *a, const void *b)
{
    return slice_compare(*(const slice_t *)a, *(const slice_t *)b);
}

void auth_user_grant_role(auth_user_t *self, slice_t role)
{
    if (!auth_user_has_role(self, role)) {
        auth_user_add_role(self, role);
        qsort(self->roles, self->role_count, sizeof *self->roles, by_name);
    }
}

void auth_user_add_credential(auth_user_t *self, const credential_t *credential)
{
    self->credentials = xgrow(self->credentials, &self->credential_capacity,
                              self->credential_count + 1, sizeof *self->credentials);
    self->credentials[self->credential_count++] = *credential;
}

bool auth_user_has_role(const auth_user_t *self, slice_t role)
{
    for (size_t i = 0; i < self->role_count; i++) {
        if (slice_equal(self->roles[i], role)) {
            return true;
        }
    }
    return false;
}

void auth_user_deinit(auth_user_t *self)
{
    free(self->roles);
    free(self->credentials);
    *self = (auth_user_t){0};
}

/* ---- roles ---- */

int auth_permission_decode(slice_t wire, auth_permission_t *out)
{
    *out = (auth_permission_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&wire, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case PB_AUTH_PERMISSION_PERM_TYPE << 3 | WIRE_VARINT: out->type = field.value; break;
        case PB_AUTH_PERMISSION_KEY << 3 | WIRE_LEN: out->key = field.data; break;
        case PB_AUTH_PERMISSION_RANGE_END << 3 | WIRE_LEN: out->range_end = field.data; break;
        default: break;
        }
    }
    return decode_result(rc);
}

void auth_permission_encode(const auth_permission_t *self, buf_t *out)
{
    buf_field_u64(out, PB_AUTH_PERMISSION_PERM_TYPE, self->type);
    append_bytes(out, PB_AUTH_PERMISSION_KEY, self->key);
    append_bytes(out, PB_AUTH_PERMISSION_RANGE_END, self->range_end);
}

int auth_role_decode(slice_t row, auth_role_t *out)
{
    *out = (auth_role_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&row, &field)) == 0) {
        if (field.number == PB_STORED_ROLE_NAME && field.type == WIRE_LEN) {
            out->name = field.data;
        } else if (field.number == PB_STORED_ROLE_PERMISSIONS && field.type == WIRE_LEN) {
            auth_permission_t permission;
            if (auth_permission_decode(field.data, &permission)) {
                return KV_ECORRUPT;
            }
            auth_role_add(out, &permission);
        }
    }
    return decode_result(rc);
}

void auth_role_encode(const auth_role_t *self, buf_t *out)
{
    append_bytes(out, PB_STORED_ROLE_NAME, self->name);
    buf_t permission = {0};
    for (size_t i = 0; i < self->permission_count; i++) {
        buf_clear(&permission);
        auth_permission_encode(&self->permissions[i], &permission);
        buf_field_bytes(out, PB_STORED_ROLE_PERMISSIONS, buf_slice(&permission));
    }
    buf_deinit(&permission);
}

void auth_role_add(auth_role_t *self, const auth_permission_t *permission)
{
    self->permissions = xgrow(self->permissions, &self->permission_capacity,
                              self->permission_count + 1, sizeof *self->permissions);
    self->permissions[self->permission_count++] = *permission;
}

void auth_role_deinit(auth_role_t *self)
{
    free(self->permissions);
    *self = (auth_role_t){0};
}
