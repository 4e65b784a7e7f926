/* managed_users: the users and roles of `credentials apply`. Functions that return an int return 0, or an exit code
 * after printing the error.
 *
 * A managed user has one role, apply/LIST/USER, which holds its permissions and records which list owns it. The role is
 * created before the user and deleted after it, so the next run can finish an interrupted one. */
#pragma once

#include "cli/commands/auth/credentials.h"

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
/* Ensures that the program's user, which must be managed, exists and has exactly its permissions. *loses_access_p
 * becomes true if the user loses access to some keys. */
int managed_users_update(managed_users_t *self, const program_entry_t *program,
                         bool *loses_access_p);
/* Deletes the managed users that are no longer listed, with their credentials. */
int managed_users_prune(managed_users_t *self, const program_list_t *list);
/* Warns if a list will let the user back in, after its deletion or the revocation of its credentials. */
void managed_users_warn_of_return(cli_t *cli, const char *user, bool is_deleted);
