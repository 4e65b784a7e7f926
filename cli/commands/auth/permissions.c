#include "cli/commands/auth/permissions.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/key_prefix.h"
#include "cli/kv_requests.h"

#define READ      ETCDSERVERPB__AUTH_PERMISSION__TYPE__READ
#define WRITE     ETCDSERVERPB__AUTH_PERMISSION__TYPE__WRITE
#define READWRITE ETCDSERVERPB__AUTH_PERMISSION__TYPE__READWRITE

typedef Etcdserverpb__AuthPermission__Type permission_type_t;

/* ---- building ---- */

static permission_message_t *new_permission(const char *prefix, permission_type_t type)
{
    permission_message_t *permission = xmalloc(sizeof *permission);
    etcdserverpb__auth_permission__init(permission);
    permission->permtype = type;
    permission->key = kv_prefix_start(prefix);
    permission->range_end = kv_prefix_end(prefix);
    return permission;
}

/* Skips prefixes that the set already has. */
static void add_prefixes(permissions_t *self, const strings_t *prefixes, permission_type_t type)
{
    for (size_t i = 0; i < prefixes->n; i++) {
        permission_message_t *permission = new_permission(prefixes->items[i], type);
        if (permissions_find(self, permission)) {
            protobuf_c_message_free_unpacked(&permission->base, NULL);
        } else {
            self->perm[self->n_perm++] = permission;
        }
    }
}

permissions_t *permissions_new(const credentials_grants_t *grants)
{
    permissions_t *self = xmalloc(sizeof *self);
    etcdserverpb__auth_role_get_response__init(self);
    self->perm = xcalloc(grants->read.n + grants->readwrite.n + 1, sizeof(permission_message_t *));
    add_prefixes(self, &grants->readwrite, READWRITE);
    add_prefixes(self, &grants->read, READ);
    return self;
}

void permissions_destroy(permissions_t **self_p)
{
    etcdserverpb__auth_role_get_response__free_unpacked(*self_p, NULL);
    *self_p = NULL;
}

void permissions_merge(permissions_t *self, permissions_t **other_p)
{
    permissions_t *other = *other_p;
    size_t capacity = self->n_perm;
    for (size_t i = 0; i < other->n_perm; i++) {
        self->perm = xgrow(self->perm, &capacity, self->n_perm + 1, sizeof(permission_message_t *));
        self->perm[self->n_perm++] = other->perm[i];
    }
    other->n_perm = 0;
    permissions_destroy(other_p);
}

/* ---- comparing ---- */

static bool has_same_keys(const permission_message_t *a, const permission_message_t *b)
{
    return slice_equal(kv_slice(a->key), kv_slice(b->key)) &&
           slice_equal(kv_slice(a->range_end), kv_slice(b->range_end));
}

const permission_message_t *permissions_find(const permissions_t *self,
                                             const permission_message_t *range)
{
    for (size_t i = 0; self && i < self->n_perm; i++) {
        if (has_same_keys(self->perm[i], range)) {
            return self->perm[i];
        }
    }
    return NULL;
}

/* An empty end selects one key, and a zero byte means that there is no upper bound. */
static bool contains_keys(const permission_message_t *outer, const permission_message_t *inner)
{
    const slice_t unbounded = slice("", 1);
    const slice_t outer_end = kv_slice(outer->range_end);
    const slice_t inner_end = kv_slice(inner->range_end);
    if (outer_end.len == 0 || slice_compare(kv_slice(outer->key), kv_slice(inner->key)) > 0) {
        return has_same_keys(outer, inner);
    }
    if (slice_equal(outer_end, unbounded) || slice_equal(inner_end, unbounded)) {
        return slice_equal(outer_end, unbounded);
    }
    return inner_end.len ? slice_compare(inner_end, outer_end) <= 0
                         : slice_compare(kv_slice(inner->key), outer_end) < 0;
}

typedef bool keys_match_fn(const permission_message_t *own, const permission_message_t *other);

/* Reading and writing may come from different permissions. */
static bool allows(const permissions_t *self, const permission_message_t *other,
                   keys_match_fn *match)
{
    bool lacks_read = other->permtype != WRITE;
    bool lacks_write = other->permtype != READ;
    for (size_t i = 0; self && i < self->n_perm; i++) {
        if (match(self->perm[i], other)) {
            lacks_read &= self->perm[i]->permtype == WRITE;
            lacks_write &= self->perm[i]->permtype == READ;
        }
    }
    return !lacks_read && !lacks_write;
}

bool permissions_cover(const permissions_t *self, const permission_message_t *other)
{
    return allows(self, other, contains_keys);
}

bool permissions_cover_all(const permissions_t *self, const permissions_t *other)
{
    for (size_t i = 0; other && i < other->n_perm; i++) {
        if (!permissions_cover(self, other->perm[i])) {
            return false;
        }
    }
    return true;
}

bool permissions_are_equivalent(const permissions_t *a, const permissions_t *b)
{
    return permissions_cover_all(a, b) && permissions_cover_all(b, a);
}

static char *check_bare(const permissions_t *self, const strings_t *prefixes,
                        permission_type_t type, const char *flag)
{
    char *error = NULL;
    for (size_t i = 0; i < prefixes->n && !error; i++) {
        permission_message_t *wanted = new_permission(prefixes->items[i], type);
        error =
            allows(self, wanted, has_same_keys) ? NULL : key_prefix_check(flag, prefixes->items[i]);
        protobuf_c_message_free_unpacked(&wanted->base, NULL);
    }
    return error;
}

char *permissions_check_bare(const permissions_t *self, const credentials_grants_t *grants)
{
    char *error = check_bare(self, &grants->bare_read, READ, "read");
    return error ? error : check_bare(self, &grants->bare_readwrite, READWRITE, "readwrite");
}
