/* Compiles a rights_t. Its size is linear in that of the stored rows. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/kv/kv_memo.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/rights_private.h"

/* ---- key ranges ---- */

static int by_begin(const void *a, const void *b)
{
    return slice_compare(((const granted_range_t *)a)->begin, ((const granted_range_t *)b)->begin);
}

void granted_ranges_merge(granted_ranges_t *self)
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

/* ---- size ---- */

/* The allocator's header, and a slot in a table that is half full. */
enum { ITEM_OVERHEAD_BYTES = 16 + 2 * sizeof(table_slot_t) };
_Static_assert(ITEM_OVERHEAD_BYTES + sizeof(role_rights_t) <= RIGHTS_CHANGE_BYTES &&
                   2 * sizeof(granted_range_t) <= RIGHTS_CHANGE_BYTES,
               "a new role or permission adds the most");

static size_t key_bytes_of(const auth_role_t *role)
{
    size_t bytes = 0;
    for (size_t i = 0; i < role->permission_count; i++) {
        bytes += role->permissions[i].key.len + role->permissions[i].range_end.len + 1;
    }
    return bytes;
}

static void count_role(rights_size_t *size, slice_t name, slice_t row, const auth_role_t *role)
{
    size->stored_bytes += name.len + row.len;
    size->compiled_bytes += ITEM_OVERHEAD_BYTES + sizeof(role_rights_t) + name.len +
                            2 * role->permission_count * sizeof(granted_range_t) +
                            key_bytes_of(role);
}

/* The names of a user's roles are not compiled, but deleting a role holds the rows of all its users in memory. */
static void count_user(rights_size_t *size, slice_t name, slice_t row, const auth_user_t *user)
{
    size->stored_bytes += name.len + row.len;
    size->compiled_bytes += ITEM_OVERHEAD_BYTES + sizeof(user_rights_t) + name.len;
    for (size_t i = 0; i < user->role_count; i++) {
        size->compiled_bytes += sizeof(role_rights_t *) + user->roles[i].len;
    }
}

rights_size_t rights_size(const rights_t *self)
{
    return self->size;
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
        *(*at)++ = 0;
        out->end = slice(out->begin.data, out->begin.len + 1);
    } else if (end.len == 1 && end.data[0] == 0) {
        out->is_unbounded = true;
    } else {
        out->end = copy_bytes(at, end);
    }
    return permission->key.len > 0 &&
           (out->is_unbounded || slice_compare(out->begin, out->end) < 0);
}

static bool allows(const auth_permission_t *permission, access_t access)
{
    return permission->type == PERMISSION_READWRITE ||
           permission->type == (access == ACCESS_READ ? PERMISSION_READ : PERMISSION_WRITE);
}

static const role_rights_t *compile_role(rights_t *self, slice_t name, const auth_role_t *role)
{
    size_t count = role->permission_count;
    role_rights_t *out =
        xmalloc(sizeof *out + 2 * count * sizeof(granted_range_t) + name.len + key_bytes_of(role));
    granted_range_t *items = (granted_range_t *)(out + 1);
    uint8_t *at = (uint8_t *)(items + 2 * count);
    *out = (role_rights_t){.name = copy_bytes(&at, name),
                           .ranges = {{.items = items}, {.items = items + count}}};
    for (size_t i = 0; i < count; i++) {
        granted_range_t range;
        bool has_keys = range_from(&role->permissions[i], &at, &range);
        for (access_t access = ACCESS_READ; has_keys && access <= ACCESS_WRITE; access++) {
            if (allows(&role->permissions[i], access)) {
                out->ranges[access].items[out->ranges[access].count++] = range;
            }
        }
    }
    granted_ranges_merge(&out->ranges[ACCESS_READ]);
    granted_ranges_merge(&out->ranges[ACCESS_WRITE]);
    table_add(&self->roles, hash_slice(name), out);
    return out;
}

static int add_role(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_role_t role;
    int rc = auth_role_decode(row, &role);
    if (rc == 0) {
        (void)compile_role(self, name, &role);
        count_role(&self->size, name, row, &role);
    }
    auth_role_deinit(&role);
    return rc;
}

/* A role may be missing from the store, because "root" can be granted without being created. It is then empty. */
static const role_rights_t *role_named(rights_t *self, slice_t name)
{
    uint64_t hash = hash_slice(name);
    size_t cursor = 0;
    const role_rights_t *role = NULL;
    while ((role = table_next(&self->roles, hash, &cursor)) && !slice_equal(role->name, name)) {
    }
    return role ? role : compile_role(self, name, &(auth_role_t){0});
}

/* ---- users ---- */

static const user_rights_t *compile_user(rights_t *self, slice_t name, const auth_user_t *user)
{
    user_rights_t *out =
        xmalloc(sizeof *out + user->role_count * sizeof(role_rights_t *) + name.len);
    uint8_t *at = (uint8_t *)(out->roles + user->role_count);
    out->name = copy_bytes(&at, name);
    out->is_root = auth_user_has_role(user, slice_str(ROLE_ROOT));
    out->role_count = user->role_count;
    for (size_t i = 0; i < user->role_count; i++) {
        out->roles[i] = role_named(self, user->roles[i]);
    }
    table_add(&self->users, hash_slice(name), out);
    return out;
}

static int add_user(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    if (rc == 0) {
        const user_rights_t *compiled = compile_user(self, name, &user);
        count_user(&self->size, name, row, &user);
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
    for (void *role = NULL; (role = table_each(&self->roles, &cursor));) {
        free(role);
    }
    table_deinit(&self->users);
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

/* ---- sharing ---- */

/* Enabling authentication does not increment the auth revision. */
static uint64_t memo_version(auth_state_t state)
{
    return 2 * state.revision + state.is_enabled;
}

void rights_share(kv_t *kv, shared_t *rights)
{
    const rights_t *self = shared_object(rights);
    kv_memo_put(kv, memo_version(self->state), rights);
}

shared_t *rights_find_shared(kv_t *kv, uint64_t revision)
{
    return kv_memo_get(kv, memo_version((auth_state_t){.is_enabled = true, .revision = revision}));
}

/* ---- measuring without compiling ---- */

static int measure_role(void *context, slice_t name, slice_t row)
{
    auth_role_t role;
    int rc = auth_role_decode(row, &role);
    count_role(context, name, row, &role);
    auth_role_deinit(&role);
    return rc;
}

static int measure_user(void *context, slice_t name, slice_t row)
{
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    count_user(context, name, row, &user);
    auth_user_deinit(&user);
    return rc;
}

int rights_measure(const kv_reader_t *reader, rights_size_t *out)
{
    *out = (rights_size_t){0};
    int rc = mvcc_auth_each(reader, AUTH_ROLE, measure_role, out);
    return rc ? rc : mvcc_auth_each(reader, AUTH_USER, measure_user, out);
}
