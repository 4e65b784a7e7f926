#include "store/mvcc/auth/rights.h"

#include <stdlib.h>

#include "base/big_endian.h"
#include "base/xalloc.h"
#include "store/mvcc/auth/rights_private.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/mvcc_read.h"

enum { KEY_FOUND = 1 };

bool rights_auth_is_enabled(const rights_t *self)
{
    return self->state.is_enabled;
}

uint64_t rights_revision(const rights_t *self)
{
    return self->state.revision;
}

/* ---- credentials ---- */

static bool has_credential_name(void *name, const void *object)
{
    const user_credential_t *item = object;
    for (credential_name_t kind = 0; kind < CREDENTIAL_NAMES; kind++) {
        if (slice_equal(slice_str(item->names[kind]), *(const slice_t *)name)) {
            return true;
        }
    }
    return false;
}

const user_credential_t *rights_find_credential(const rights_t *self, slice_t name)
{
    uint64_t hash = hash_slice(name);
    return shared_map_find(&self->credential_names, hash, hash, has_credential_name, &name);
}

const user_credential_t *rights_built_in_credential(const rights_t *self)
{
    return self->built_in;
}

const user_credential_t *rights_credential_at(const rights_t *self, size_t index)
{
    return index < self->credential_count ? self->credentials[index].item : NULL;
}

size_t rights_credential_count(const rights_t *self)
{
    return self->credential_count;
}

uint64_t rights_next_expiry(const rights_t *self, uint64_t now_s)
{
    uint64_t next_s = UINT64_MAX;
    for (size_t i = 0; i < self->credential_count; i++) {
        uint64_t expires_s = self->credentials[i].expires_s;
        next_s = expires_s > now_s && expires_s < next_s ? expires_s : next_s;
    }
    return next_s;
}

/* ---- names ---- */

static bool has_name(void *name, const void *object)
{
    return slice_equal(*(const slice_t *)object, *(const slice_t *)name);
}

const void *rights_find_named(const shared_map_t *map, slice_t name)
{
    uint64_t hash = hash_slice(name);
    return shared_map_find(map, hash, hash, has_name, &name);
}

/* Returns what one of the user's roles grants. */
static const granted_ranges_t *ranges_of(const rights_t *self, const user_rights_t *user,
                                         size_t index, access_t access)
{
    static const granted_ranges_t none;
    const role_rights_t *role = rights_find_named(&self->roles, user_role_name(user, index));
    return role ? &role->ranges[access] : &none;
}

/* ---- intervals ---- */

static bool is_unbounded(slice_t range_end)
{
    return range_end.len == 1 && range_end.data[0] == 0;
}

static bool reaches_beyond(const granted_range_t *range, slice_t key)
{
    return range->is_unbounded || slice_compare(key, range->end) < 0;
}

/* Returns the index of the range that contains the key, or else of the first range after it. */
static size_t first_from(const granted_ranges_t *ranges, slice_t key)
{
    size_t low = 0;
    size_t high = ranges->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (reaches_beyond(&ranges->items[middle], key)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* Returns the range that contains the key, or NULL. */
static const granted_range_t *range_of(const granted_ranges_t *ranges, slice_t key)
{
    size_t at = first_from(ranges, key);
    bool is_found = at < ranges->count && slice_compare(ranges->items[at].begin, key) <= 0;
    return is_found ? &ranges->items[at] : NULL;
}

/* The range contains the first key. For an empty interval, which ends before it begins, that is enough. */
static bool extends_over(const granted_range_t *range, const mvcc_interval_t *keys)
{
    return keys->range_end.len == 0 || range->is_unbounded ||
           (!is_unbounded(keys->range_end) && slice_compare(keys->range_end, range->end) <= 0);
}

/* Merges the ranges of all roles that overlap the interval. One of them must contain its first key. Following them
 * from role to role instead could take quadratic time. */
static bool roles_cover_together(const rights_t *self, const user_rights_t *user, access_t access,
                                 const mvcc_interval_t *keys)
{
    granted_ranges_t all = {0};
    size_t capacity = 0;
    for (size_t i = 0; i < user->role_count; i++) {
        const granted_ranges_t *ranges = ranges_of(self, user, i, access);
        for (size_t at = first_from(ranges, keys->key);
             at < ranges->count && (is_unbounded(keys->range_end) ||
                                    slice_compare(ranges->items[at].begin, keys->range_end) < 0);
             at++) {
            all.items = xgrow(all.items, &capacity, all.count + 1, sizeof *all.items);
            all.items[all.count++] = ranges->items[at];
        }
    }
    granted_ranges_merge(&all);
    bool is_covered = all.count > 0 && extends_over(&all.items[0], keys);
    free(all.items);
    return is_covered;
}

static bool covers(const rights_t *self, const user_rights_t *user, access_t access,
                   const mvcc_interval_t *keys)
{
    bool has_first_key = false;
    for (size_t i = 0; i < user->role_count; i++) {
        const granted_range_t *range = range_of(ranges_of(self, user, i, access), keys->key);
        if (range && extends_over(range, keys)) {
            return true;
        }
        has_first_key = has_first_key || range;
    }
    return has_first_key && roles_cover_together(self, user, access, keys);
}

/* Returns a range of the user's that contains the key, or NULL. */
static const granted_range_t *granted_range_of(const rights_t *self, const user_rights_t *user,
                                               access_t access, slice_t key)
{
    const granted_range_t *range = NULL;
    for (size_t i = 0; !range && i < user->role_count; i++) {
        range = range_of(ranges_of(self, user, i, access), key);
    }
    return range;
}

/* ---- users ---- */

static const user_rights_t *find_user(const rights_t *self, slice_t name)
{
    return rights_find_named(&self->users, name);
}

static bool is_root(const rights_t *self, const principal_t *principal)
{
    const user_rights_t *user = find_user(self, principal->user);
    return principal->revision && user && user->is_root;
}

static bool has_role(void *role, const void *object)
{
    const user_rights_t *user = object;
    for (size_t i = 0; i < user->role_count; i++) {
        if (slice_equal(user_role_name(user, i), *(const slice_t *)role)) {
            return true;
        }
    }
    return false;
}

bool rights_has_role(const rights_t *self, slice_t user, slice_t role)
{
    const user_rights_t *found = find_user(self, user);
    return found && has_role(&role, found);
}

bool rights_find_holder(const rights_t *self, slice_t role, slice_t *user)
{
    const user_rights_t *found = shared_map_find(&self->grants, grant_hash(role, 0),
                                                 grant_hash(role, UINT64_MAX), has_role, &role);
    *user = found ? found->name : slice(NULL, 0);
    return found;
}

api_error_t rights_check_authenticated(const rights_t *self, const principal_t *principal)
{
    return self->state.is_enabled && principal->revision == 0 ? API_USER_EMPTY : API_NONE;
}

api_error_t rights_check_root(const rights_t *self, const principal_t *principal)
{
    if (!self->state.is_enabled) {
        return API_NONE;
    }
    if (principal->user.len == 0) {
        return API_USER_EMPTY;
    }
    const user_rights_t *user = find_user(self, principal->user);
    if (!user) {
        return API_USER_NOT_FOUND;
    }
    return user->is_root ? API_NONE : API_PERMISSION_DENIED;
}

/* ---- keys ---- */

api_error_t rights_check(const rights_t *self, const principal_t *principal, access_t access,
                         const mvcc_interval_t *keys)
{
    if (!self->state.is_enabled) {
        return API_NONE;
    }
    if (principal->revision == 0) {
        return API_USER_EMPTY;
    }
    if (principal->revision < self->state.revision) {
        return API_AUTH_OLD_REVISION;
    }
    const user_rights_t *user = find_user(self, principal->user);
    if (user && (user->is_root || covers(self, user, access, keys))) {
        return API_NONE;
    }
    denial_need_t need = access == ACCESS_READ ? DENIAL_READ : DENIAL_WRITE;
    if (principal->is_explaining) {
        denial_add(principal->denial, need, keys);
        return API_NONE;
    }
    denial_set(principal->denial, need, keys);
    return API_PERMISSION_DENIED;
}

static int keep_first(void *context, slice_t key)
{
    buf_t *first = context;
    buf_clear(first);
    buf_append(first, key.data, key.len);
    return KEY_FOUND;
}

/* Checks the first attached key, skips to the end of the granted range that contains it, and repeats. */
static int check_attached(const rights_t *self, const principal_t *principal, access_t access,
                          const kv_reader_t *reader, int64_t lease, buf_t *key)
{
    const user_rights_t *user = find_user(self, principal->user);
    int rc = 0;
    while ((rc = mvcc_lease_keys(reader, lease, buf_slice(key), keep_first, key)) == KEY_FOUND) {
        api_error_t error =
            rights_check(self, principal, access, &(mvcc_interval_t){.key = buf_slice(key)});
        if (error) {
            return (int)error;
        }
        const granted_range_t *range = granted_range_of(self, user, access, buf_slice(key));
        if (range->is_unbounded) {
            return 0;
        }
        buf_clear(key);
        buf_append(key, range->end.data, range->end.len);
    }
    return rc;
}

int rights_check_lease(const rights_t *self, const principal_t *principal, access_t access,
                       const kv_reader_t *reader, int64_t lease)
{
    if (!self->state.is_enabled || is_root(self, principal)) {
        return 0;
    }
    buf_t key = {0};
    int rc = check_attached(self, principal, access, reader, lease, &key);
    buf_deinit(&key);
    if (rc == API_PERMISSION_DENIED && principal->denial) {
        principal->denial->lease = lease;
    }
    return rc;
}

/* Most leases have a few keys, and stepping over them is cheapest. A lease with more is checked by granted ranges. */
static int check_all_attached(const rights_t *self, const principal_t *principal, access_t access,
                              const kv_reader_t *reader, kv_iter_t *iter)
{
    enum { ID_BYTES = 8, STEPS_MAX = 32 };
    buf_t next = {0};
    uint64_t lease = 0;
    size_t steps = 0;
    int rc = 0;
    while (rc == 0 && mvcc_iter_in_column(iter, COLUMN_ATTACHED)) {
        slice_t row = mvcc_after_prefix(iter->ops->key(iter));
        if (row.len < ID_BYTES) {
            rc = KV_ECORRUPT;
            break;
        }
        steps = read_be(row.data, ID_BYTES) == lease ? steps + 1 : 1;
        lease = read_be(row.data, ID_BYTES);
        if (steps <= STEPS_MAX) {
            rc = (int)rights_check(self, principal, access,
                                   &(mvcc_interval_t){.key = slice_skip(row, ID_BYTES)});
            iter->ops->next(iter);
            continue;
        }
        rc = rights_check_lease(self, principal, access, reader, (int64_t)lease);
        if (lease == UINT64_MAX) {
            break;
        }
        mvcc_key_attached(&next, (int64_t)(lease + 1), slice(NULL, 0));
        iter->ops->seek(iter, buf_slice(&next));
    }
    buf_deinit(&next);
    return rc ? rc : mvcc_iter_error(iter);
}

int rights_check_all_leases(const rights_t *self, const principal_t *principal, access_t access,
                            const kv_reader_t *reader)
{
    if (!self->state.is_enabled || is_root(self, principal)) {
        return 0;
    }
    const uint8_t column = COLUMN_ATTACHED;
    kv_iter_t *iter = kv_iter_new(reader);
    iter->ops->seek(iter, slice(&column, 1));
    int rc = check_all_attached(self, principal, access, reader, iter);
    kv_iter_destroy(&iter);
    return rc;
}

/* ---- whole requests ---- */

/* A request stops at the first right that it lacks. A second pass with the returned principal finds out whether it
 * lacks the other one on the same keys, so that the operator does not have to grant twice. */
static principal_t explaining(const principal_t *principal)
{
    principal_t copy = *principal;
    copy.is_explaining = true;
    return copy;
}

static api_error_t check_change(const rights_t *self, const principal_t *principal,
                                const mvcc_interval_t *keys, bool prev_kv)
{
    api_error_t error = rights_check(self, principal, ACCESS_WRITE, keys);
    if (error == API_PERMISSION_DENIED && prev_kv && principal->denial) {
        const principal_t second = explaining(principal);
        (void)rights_check(self, &second, ACCESS_READ, keys);
    }
    return error || !prev_kv ? error : rights_check(self, principal, ACCESS_READ, keys);
}

int rights_check_put(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     slice_t key, int64_t lease, bool prev_kv)
{
    int rc = (int)check_change(self, principal, &(mvcc_interval_t){.key = key}, prev_kv);
    /* Attaching a key lets the client affect the lease, so it needs write access to the lease's other keys. */
    if (rc == 0 && lease && reader) {
        rc = rights_check_lease(self, principal, ACCESS_WRITE, reader, lease);
    }
    return rc;
}

api_error_t rights_check_delete(const rights_t *self, const principal_t *principal,
                                const mvcc_interval_t *keys, bool prev_kv)
{
    return check_change(self, principal, keys, prev_kv);
}

/* Appends the range_end that selects all keys with this prefix. */
static void end_of_prefix(slice_t prefix, buf_t *out)
{
    while (prefix.len > 0 && prefix.data[prefix.len - 1] == UINT8_MAX) {
        prefix.len--;
    }
    buf_append(out, prefix.data, prefix.len);
    if (prefix.len) {
        out->data[out->len - 1]++;
    } else {
        buf_byte(out, 0);
    }
}

static api_error_t check_prefix(const rights_t *self, const principal_t *principal, slice_t prefix)
{
    buf_t range_end = {0};
    end_of_prefix(prefix, &range_end);
    mvcc_interval_t keys = {.key = prefix.len ? prefix : slice("", 1),
                            .range_end = buf_slice(&range_end)};
    api_error_t error = rights_check(self, principal, ACCESS_READ, &keys);
    buf_deinit(&range_end);
    return error;
}

int rights_check_restoration(const rights_t *self, const principal_t *principal,
                             const kv_reader_t *reader, const restore_request_t *restore)
{
    int rc = restore->only_changes ? 0 : (int)check_prefix(self, principal, restore->prefix);
    slice_t rest = restore->rest;
    restored_key_t change;
    while (rc == 0 && restore_request_next(&rest, &change)) {
        rc = rights_check_put(self, principal, reader, change.key, change.lease,
                              restore->only_changes);
    }
    return rc;
}

static slice_t pb_slice(ProtobufCBinaryData data)
{
    return slice(data.data, data.len);
}

static int check_txn(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     const Etcdserverpb__TxnRequest *txn);

static int check_operation(const rights_t *self, const principal_t *principal,
                           const kv_reader_t *reader, const Etcdserverpb__RequestOp *op)
{
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE: {
        const Etcdserverpb__RangeRequest *range = op->request_range;
        return (int)rights_check(
            self, principal, ACCESS_READ,
            &(mvcc_interval_t){pb_slice(range->key), pb_slice(range->range_end)});
    }
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT: {
        const Etcdserverpb__PutRequest *put = op->request_put;
        return rights_check_put(self, principal, reader, pb_slice(put->key), put->lease,
                                put->prev_kv);
    }
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE: {
        const Etcdserverpb__DeleteRangeRequest *range = op->request_delete_range;
        return (int)rights_check_delete(
            self, principal, &(mvcc_interval_t){pb_slice(range->key), pb_slice(range->range_end)},
            range->prev_kv);
    }
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        return check_txn(self, principal, reader, op->request_txn);
    default: return 0; /* an empty operation */
    }
}

static int check_branch(const rights_t *self, const principal_t *principal,
                        const kv_reader_t *reader, Etcdserverpb__RequestOp *const *ops,
                        size_t count)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count; i++) {
        rc = check_operation(self, principal, reader, ops[i]);
    }
    return rc;
}

static int check_txn(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     const Etcdserverpb__TxnRequest *txn)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < txn->n_compare; i++) {
        const Etcdserverpb__Compare *compare = txn->compare[i];
        rc = (int)rights_check(
            self, principal, ACCESS_READ,
            &(mvcc_interval_t){pb_slice(compare->key), pb_slice(compare->range_end)});
    }
    rc = rc ? rc : check_branch(self, principal, reader, txn->success, txn->n_success);
    return rc ? rc : check_branch(self, principal, reader, txn->failure, txn->n_failure);
}

int rights_check_txn(const rights_t *self, const principal_t *principal, const kv_reader_t *reader,
                     const Etcdserverpb__TxnRequest *txn)
{
    int rc = check_txn(self, principal, reader, txn);
    if (rc == API_PERMISSION_DENIED && principal->denial) {
        const principal_t second = explaining(principal);
        (void)check_txn(self, &second, NULL, txn);
    }
    return rc;
}
