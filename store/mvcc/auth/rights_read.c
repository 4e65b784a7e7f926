/* Compiles a rights_t, row by row. Its size is linear in that of the stored rows. */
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

/* What a role and a user count toward the limit, besides their names, ranges and grants. Other values would change how
 * many fit into a cluster. The maps need about half as much again, but all threads and versions share them. */
enum { ROLE_BYTES = 96, USER_BYTES = 80 };
_Static_assert((size_t)ROLE_BYTES <= RIGHTS_CHANGE_BYTES &&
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
    size->compiled_bytes += ROLE_BYTES + name.len +
                            2 * role->permission_count * sizeof(granted_range_t) +
                            key_bytes_of(role);
}

static void count_user(rights_size_t *size, slice_t name, slice_t row, const auth_user_t *user)
{
    size->stored_bytes += name.len + row.len;
    size->compiled_bytes += USER_BYTES + name.len;
    for (size_t i = 0; i < user->role_count; i++) {
        size->compiled_bytes += sizeof(size_t) + user->roles[i].len;
    }
}

static void discount(rights_size_t *size, rights_size_t part)
{
    size->stored_bytes -= part.stored_bytes;
    size->compiled_bytes -= part.compiled_bytes;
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

static role_rights_t *compile_role(slice_t name, const auth_role_t *role)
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
    return out;
}

static int add_role(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_role_t role;
    int rc = auth_role_decode(row, &role);
    if (rc == 0) {
        role_rights_t *compiled = compile_role(name, &role);
        count_role(&compiled->size, name, row, &role);
        count_role(&self->size, name, row, &role);
        shared_t *item = shared_new(compiled, free);
        shared_map_add(&self->roles, hash_slice(name), item);
        shared_unref(&item);
    }
    auth_role_deinit(&role);
    return rc;
}

static void remove_role(rights_t *self, slice_t name)
{
    const role_rights_t *role = rights_find_named(&self->roles, name);
    if (role) {
        discount(&self->size, role->size);
        shared_map_remove(&self->roles, hash_slice(name), role);
    }
}

/* ---- credentials ---- */

/* Returns the index at which the user's credentials are or belong. */
static size_t first_credential(const rights_t *self, slice_t user)
{
    size_t low = 0;
    size_t high = self->credential_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (slice_compare(self->credentials[middle].item->user, user) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* The credentials borrow `name`, and are removed together with the user that owns it. */
static void add_credentials(rights_t *self, slice_t name, const auth_user_t *user)
{
    size_t count = user->credential_count;
    if (count == 0) {
        return;
    }
    size_t at = first_credential(self, name);
    self->credentials = xgrow(self->credentials, &self->credential_capacity,
                              self->credential_count + count, sizeof *self->credentials);
    memmove(&self->credentials[at + count], &self->credentials[at],
            (self->credential_count - at) * sizeof *self->credentials);
    self->credential_count += count;
    for (size_t i = 0; i < count; i++) {
        user_credential_t *item = xmalloc(sizeof *item);
        *item = (user_credential_t){.credential = user->credentials[i], .user = name};
        shared_t *shared = shared_new(item, free);
        for (credential_name_t kind = 0; kind < CREDENTIAL_NAMES; kind++) {
            credential_name(kind, credential_key(&item->credential, kind), item->names[kind]);
            shared_map_add(&self->credential_names, hash_slice(slice_str(item->names[kind])),
                           shared);
        }
        self->credentials[at + i] = (listed_credential_t){item, item->credential.expires_s};
        self->built_in = item->credential.is_built_in ? item : self->built_in;
        shared_unref(&shared);
    }
}

static void remove_credentials(rights_t *self, slice_t name)
{
    size_t first = first_credential(self, name);
    size_t end = first;
    while (end < self->credential_count && slice_equal(self->credentials[end].item->user, name)) {
        const user_credential_t *item = self->credentials[end++].item;
        self->built_in = item == self->built_in ? NULL : self->built_in;
        for (credential_name_t kind = 0; kind < CREDENTIAL_NAMES; kind++) { /* the last frees it */
            shared_map_remove(&self->credential_names, hash_slice(slice_str(item->names[kind])),
                              item);
        }
    }
    if (end > first) {
        memmove(&self->credentials[first], &self->credentials[end],
                (self->credential_count - end) * sizeof *self->credentials);
        self->credential_count -= end - first;
    }
}

/* ---- users ---- */

static user_rights_t *compile_user(slice_t name, const auth_user_t *user)
{
    size_t bytes = sizeof(user_rights_t) + name.len;
    for (size_t i = 0; i < user->role_count; i++) {
        bytes += sizeof(size_t) + user->roles[i].len;
    }
    user_rights_t *out = xmalloc(bytes);
    uint8_t *at = (uint8_t *)(out->role_ends + user->role_count);
    *out = (user_rights_t){.is_root = auth_user_has_role(user, slice_str(ROLE_ROOT)),
                           .role_count = user->role_count};
    out->name = copy_bytes(&at, name);
    for (size_t i = 0; i < user->role_count; i++) {
        (void)copy_bytes(&at, user->roles[i]);
        out->role_ends[i] = (size_t)(at - out->name.data);
    }
    return out;
}

static int add_user(void *context, slice_t name, slice_t row)
{
    rights_t *self = context;
    auth_user_t user;
    int rc = auth_user_decode(row, &user);
    if (rc == 0) {
        user_rights_t *compiled = compile_user(name, &user);
        count_user(&compiled->size, name, row, &user);
        count_user(&self->size, name, row, &user);
        shared_t *item = shared_new(compiled, free);
        uint64_t hash = hash_slice(name);
        shared_map_add(&self->users, hash, item);
        for (size_t i = 0; i < user.role_count; i++) {
            shared_map_add(&self->grants, grant_hash(user.roles[i], hash), item);
        }
        add_credentials(self, compiled->name, &user);
        shared_unref(&item);
    }
    auth_user_deinit(&user);
    return rc;
}

static void remove_user(rights_t *self, slice_t name)
{
    const user_rights_t *user = rights_find_named(&self->users, name);
    if (!user) {
        return;
    }
    uint64_t hash = hash_slice(name);
    discount(&self->size, user->size);
    remove_credentials(self, name);
    for (size_t i = 0; i < user->role_count; i++) {
        shared_map_remove(&self->grants, grant_hash(user_role_name(user, i), hash), user);
    }
    shared_map_remove(&self->users, hash, user);
}

/* ---- lifetime ---- */

static void rights_destroy(void *object)
{
    rights_t *self = object;
    shared_map_deinit(&self->users);
    shared_map_deinit(&self->roles);
    shared_map_deinit(&self->grants);
    shared_map_deinit(&self->credential_names);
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
    *out = shared_new(self, rights_destroy);
    return 0;
}

/* ---- changes ---- */

/* Returns the rights for a change, after replacing them with a copy if they are shared. Only the list of credentials is
 * copied whole, which has 16 bytes for each of at most LIMIT_CREDENTIALS. */
static rights_t *own_rights(shared_t **rights_p)
{
    rights_t *old = shared_object(*rights_p);
    if (shared_is_last(*rights_p)) {
        return old;
    }
    rights_t *self = xmemdup(old, sizeof *old);
    self->users = shared_map_copy(&old->users);
    self->roles = shared_map_copy(&old->roles);
    self->grants = shared_map_copy(&old->grants);
    self->credential_names = shared_map_copy(&old->credential_names);
    self->credentials = xmemdup(old->credentials, old->credential_count * sizeof *old->credentials);
    self->credential_capacity = old->credential_count;
    shared_unref(rights_p);
    *rights_p = shared_new(self, rights_destroy);
    return self;
}

int rights_set_row(shared_t **rights_p, auth_kind_t kind, slice_t name, const slice_t *row)
{
    if (!rights_auth_is_enabled(shared_object(*rights_p))) {
        return 0;
    }
    rights_t *self = own_rights(rights_p);
    if (kind == AUTH_USER) {
        remove_user(self, name);
        return row ? add_user(self, name, *row) : 0;
    }
    remove_role(self, name);
    return row ? add_role(self, name, *row) : 0;
}

void rights_set_state(shared_t **rights_p, auth_state_t state)
{
    if (rights_auth_is_enabled(shared_object(*rights_p)) == state.is_enabled) {
        own_rights(rights_p)->state = state;
    } else {
        shared_unref(rights_p);
    }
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
