/* managed_users: the users and roles of `credentials apply`. Functions that return an int return 0, or an exit code
 * after printing the error.
 *
 * A managed user has one role, apply/LIST/USER, which holds its permissions and records which list owns it. The role is
 * created before the user and deleted after it, so the next run can finish an interrupted one. */
#pragma once

#include "cli/commands/auth/credentials.h"
#include "cli/commands/auth/permissions.h"

typedef enum {
    OWNERSHIP_MANAGED, /* the list created the user, or may create it */
    OWNERSHIP_CUT_OFF, /* the list's role exists, but the user lacks it */
    OWNERSHIP_FOREIGN, /* the user exists, and the list has no role for it */
} ownership_t;

typedef struct {
    cli_t *cli;
    bool is_dry_run;
    size_t changes;
    char *role_prefix;
    /* The cluster's state before this run. */
    Etcdserverpb__AuthResponse *users, *roles;
    Quoral__CredentialListResponse *credentials;
} managed_users_t;

/* Reads the cluster's state. Call managed_users_deinit even after an error. */
int managed_users_init(managed_users_t *self, cli_t *cli, const char *list_name, bool is_dry_run);
void managed_users_deinit(managed_users_t *self);
/* Prints a change. Returns whether to make it, which is false in a dry run. */
bool managed_users_announce(managed_users_t *self, const char *user, const char *verb,
                            const char *object);
/* Returns whether an earlier run of this list had the program. */
bool managed_users_was_listed(const managed_users_t *self, const char *user);
/* Finds out whether the list may change the user of this name. */
int managed_users_find_ownership(managed_users_t *self, const char *user, ownership_t *ownership_p);
/* Fetches what earlier runs of this list have granted to the program. *permissions_p stays NULL if it is new. */
int managed_users_fetch(managed_users_t *self, const char *user, permissions_t **permissions_p);
/* Ensures that the program's user, which must be managed, exists and has exactly its permissions. `present` is the
 * result of managed_users_fetch. */
int managed_users_update(managed_users_t *self, const program_entry_t *program,
                         const permissions_t *present);
/* Deletes the managed users that are no longer listed, with their credentials. */
int managed_users_prune(managed_users_t *self, const program_list_t *list);
/* Returns whether a list has created the role for this user. */
bool managed_users_is_role_of(const char *role, const char *user);
/* Warns if a list will let the user back in, after its deletion or the revocation of its credentials. */
void managed_users_warn_of_return(cli_t *cli, const char *user, bool is_deleted);
