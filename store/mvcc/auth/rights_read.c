/* Compiles a rights_t. Each role is decoded once, and each distinct set of roles is merged once. */
#include <assert.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/rights_private.h"

/* ---- key ranges ---- */

static void add_range(granted_ranges_t *self, const granted_range_t *range)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    self->items[self->count++] = *range;
}

static int by_begin(const void *a, const void *b)
{
    return slice_compare(((const granted_range_t *)a)->begin, ((const granted_range_t *)b)->begin);
}

/* Sorts the ranges, and merges those that overlap or are adjacent. */
static void merge(granted_ranges_t *self)
{
    if (self->count == 0) {
        return;
    }
    qsort(self->items, self->count, sizeof *self->items, by_begin);
    size_t last = 0;
    for (size_t i = 1; i < self->count; i++) {
        granted_range_t *into = &self->items[last];
        const granted_range_t *next = &self->items[i];
        if (into->is_unbounded || slice_compare(next->begin, into->end) <= 0) {
            bool is_longer = next->is_unbounded || slice_compare(next->end, into->end) > 0;
            into->end = is_longer ? next->end : into->end;
            into->is_unbounded = into->is_unbounded || next->is_unbounded;
        } else {
            self->items[++last] = *next;
        }
    }
    self->count = last + 1;
}

/* ---- roles ---- */

static slice_t copy_bytes(uint8_t **at, slice_t bytes)
{
    uint8_t *copy = *at;
    if (bytes.len) {
        memcpy(copy, bytes.data, bytes.len);
    }
    *at += bytes.len;
    return slice(copy, bytes.len);
}

/* Converts a permission to a range, copying its keys to *at. Returns false if it grants nothing. A single key k becomes
 * the range [k, k + "\0"). */
static bool range_from(const auth_permission_t *permission, uint8_t **at, granted_range_t *out)
{
    slice_t end = permission->range_end;
    *out = (granted_range_t){.begin = copy_bytes(at, permission->key)};
    if (end.len == 0) {
        out->end = copy_bytes(at, permission->key);
        *(*at)++ = 0;
        out->end.len++;
    } else if (end.len == 1 && end.data[0] == 0) {
        out->is_unbounded = true;
    } else {
        out->end = copy_bytes(at, end);
    }
    return permission->key.len > 0 &&
           (out->is_unbounded || slice_compare(out->begin, out->end) < 0);
}

static void compile_role(slice_t name, const auth_role_t *role, role_rights_t *out)
{
    size_t len = name.len;
    for (size_t i = 0; i < role->permission_count; i++) {
        len += 2 * role->permissions[i].key.len + role->permissions[i].range_end.len + 1;
    }
    uint8_t *at = out->bytes = xmalloc(len + 1);
    out->name = copy_bytes(&at, name);
    for (size_t i = 0; i < role->permission_count; i++) {
        const auth_permission_t *permission = &role->permissions[i];
        granted_range_t range;
        if (!range_from(permission, &at, &range)) {
            continue;
        }
        bool both = permission->type == PERMISSION_READWRITE;
        if (both || permission->type == PERMISSION_READ) {
            add_range(&out->ranges[ACCESS_READ], &range);
        }
        if (both || permission->type == PERMISSION_WRITE) {
            add_range(&out->ranges[ACCESS_WRITE], &range);
        }
    }
}

static int add_role(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_role_t role;
    int rc = auth_role_decode(row, &role);
    if (rc == 0) {
        role_rights_t *compiled = xcalloc(1, sizeof *compiled);
        compile_role(name, &role, compiled);
        table_add(&self->roles, hash_slice(name), compiled);
    }
    auth_role_deinit(&role);
    return rc;
}

static const role_rights_t *find_role(const rights_t *self, slice_t name)
{
    uint64_t hash = hash_slice(name);
    size_t cursor = 0;
    const role_rights_t *role = NULL;
    while ((role = table_next(&self->roles, hash, &cursor)) && !slice_equal(role->name, name)) {
    }
    return role;
}

/* ---- users ---- */

static bool next_role(slice_t *rest, slice_t *name)
{
    uint64_t len = 0;
    if (rest->len == 0 || wire_varint(rest, &len)) {
        return false;
    }
    *name = slice(rest->data, (size_t)len);
    *rest = slice_skip(*rest, (size_t)len);
    return true;
}

bool grants_have_role(const role_set_grants_t *self, slice_t role)
{
    slice_t rest = buf_slice(&self->roles);
    slice_t name;
    while (next_role(&rest, &name)) {
        if (slice_equal(name, role)) {
            return true;
        }
    }
    return false;
}

/* Takes ownership of *roles. A role may be missing from the store: "root" can be granted without being created. */
static role_set_grants_t *compile_grants(const rights_t *self, buf_t *roles)
{
    role_set_grants_t *grants = xcalloc(1, sizeof *grants);
    grants->roles = *roles;
    *roles = (buf_t){0};
    slice_t rest = buf_slice(&grants->roles);
    slice_t name;
    while (next_role(&rest, &name)) {
        const role_rights_t *role = find_role(self, name);
        grants->is_root = grants->is_root || slice_equal(name, slice_str(ROLE_ROOT));
        for (int access = 0; role && access < 2; access++) {
            for (size_t i = 0; i < role->ranges[access].count; i++) {
                add_range(&grants->ranges[access], &role->ranges[access].items[i]);
            }
        }
    }
    merge(&grants->ranges[ACCESS_READ]);
    merge(&grants->ranges[ACCESS_WRITE]);
    return grants;
}

static const role_set_grants_t *grants_of(rights_t *self, const auth_user_t *user)
{
    buf_t roles = {0};
    for (size_t i = 0; i < user->role_count; i++) {
        buf_varint(&roles, user->roles[i].len);
        buf_append(&roles, user->roles[i].data, user->roles[i].len);
    }
    uint64_t hash = hash_slice(buf_slice(&roles));
    size_t cursor = 0;
    role_set_grants_t *grants = NULL;
    while ((grants = table_next(&self->grants, hash, &cursor)) &&
           !slice_equal(buf_slice(&grants->roles), buf_slice(&roles))) {
    }
    if (!grants) {
        grants = compile_grants(self, &roles);
        table_add(&self->grants, hash, grants);
    }
    buf_deinit(&roles);
    return grants;
}

static int add_user(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    if (rc == 0) {
        user_rights_t *compiled = xmalloc(sizeof *compiled + name.len);
        uint8_t *at = (uint8_t *)(compiled + 1);
        compiled->name = copy_bytes(&at, name);
        compiled->grants = grants_of(self, &user);
        table_add(&self->users, hash_slice(name), compiled);
        for (size_t i = 0; i < user.credential_count; i++) {
            self->credentials = xgrow(self->credentials, &self->credential_capacity,
                                      self->credential_count + 1, sizeof *self->credentials);
            self->credentials[self->credential_count++] =
                (user_credential_t){.credential = user.credentials[i], .user = compiled->name};
        }
    }
    auth_user_deinit(&user);
    return rc;
}

static void index_credentials(rights_t *self)
{
    for (size_t i = 0; i < self->credential_count; i++) {
        user_credential_t *item = &self->credentials[i];
        for (credential_name_t kind = 0; kind < CREDENTIAL_NAMES; kind++) {
            credential_name(kind, credential_key(&item->credential, kind), item->names[kind]);
            table_add(&self->credential_names, hash_slice(slice_str(item->names[kind])), item);
        }
        self->built_in = item->credential.is_built_in ? item : self->built_in;
    }
}

/* ---- lifetime ---- */

static void rights_destroy(void *object)
{
    rights_t *self = object;
    size_t cursor = 0;
    for (void *user = NULL; (user = table_each(&self->users, &cursor));) {
        free(user);
    }
    cursor = 0;
    for (role_set_grants_t *grants = NULL; (grants = table_each(&self->grants, &cursor));) {
        buf_deinit(&grants->roles);
        free(grants->ranges[ACCESS_READ].items);
        free(grants->ranges[ACCESS_WRITE].items);
        free(grants);
    }
    cursor = 0;
    for (role_rights_t *role = NULL; (role = table_each(&self->roles, &cursor));) {
        free(role->ranges[ACCESS_READ].items);
        free(role->ranges[ACCESS_WRITE].items);
        free(role->bytes);
        free(role);
    }
    table_deinit(&self->users);
    table_deinit(&self->grants);
    table_deinit(&self->roles);
    table_deinit(&self->credential_names);
    free(self->credentials);
    free(self);
}

int rights_read(const kv_reader_t *reader, shared_t **out)
{
    rights_t *self = xcalloc(1, sizeof *self);
    int rc = mvcc_auth_state(reader, &self->state);
    if (rc == 0 && self->state.is_enabled) {
        rc = mvcc_auth_each(reader, AUTH_ROLE, add_role, self);
        rc = rc ? rc : mvcc_auth_each(reader, AUTH_USER, add_user, self);
    }
    if (rc) {
        rights_destroy(self);
        *out = NULL;
        return rc;
    }
    index_credentials(self);
    *out = shared_new(self, rights_destroy);
    return 0;
}
