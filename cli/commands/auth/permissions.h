/* permissions: builds and compares sets of permissions, in the form in which a member returns a role's. Pure. A set
 * that is NULL is empty. */
#pragma once

#include "cli/commands/auth/credentials_grants.h"
#include "etcd/auth.pb-c.h"

typedef Etcdserverpb__AuthPermission permission_message_t;
typedef Etcdserverpb__AuthRoleGetResponse permissions_t;

/* Returns one permission for each prefix. */
permissions_t *permissions_new(const credentials_grants_t *grants);
void permissions_destroy(permissions_t **self_p);
/* Moves the permissions of *other_p to `self`, and destroys the rest. */
void permissions_merge(permissions_t *self, permissions_t **other_p);

/* Returns the permission for exactly the same keys, or NULL. */
const permission_message_t *permissions_find(const permissions_t *self,
                                             const permission_message_t *range);
/* Returns whether the set allows everything that `other` does. */
bool permissions_cover(const permissions_t *self, const permission_message_t *other);
bool permissions_cover_all(const permissions_t *self, const permissions_t *other);
bool permissions_are_equivalent(const permissions_t *a, const permissions_t *b);
/* Refuses a bare prefix (cli/key_prefix.h), unless the set already has that grant. Returns NULL, or an error that the
 * caller frees. */
char *permissions_check_bare(const permissions_t *self, const credentials_grants_t *grants)
    __attribute__((warn_unused_result));
