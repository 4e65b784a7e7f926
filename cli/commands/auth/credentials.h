/* credentials: the parts of `quoralctl credentials`. Functions that return an int return 0, or an exit code after
 * printing the error.
 *
 * `credentials create` combines the steps of the commands user and role (auth_calls.h) with new keys. It generates the
 * keys locally, so the cluster sees only their public halves. */
#pragma once

#include <sys/types.h>

#include "cli/cli.h"
#include "cli/commands/auth/program_list.h"
#include "etcd/auth.pb-c.h"
#include "native.pb-c.h"

extern const command_t credentials_apply;
extern const command_t credentials_create;
extern const command_t credentials_export;

/* ---- cmd_credentials.c; the caller frees the responses ---- */

int credentials_fetch(cli_t *cli, Quoral__CredentialListResponse **all_p);
/* An empty `id` selects all credentials of the user. */
int credentials_revoke(cli_t *cli, const char *user, const char *id,
                       Quoral__CredentialListResponse **revoked_p);
/* Prints one line in the format of --write-out. Text starts with `verb`. */
void credentials_print(const cli_t *cli, FILE *out, const char *verb,
                       const Quoral__Credential *credential);

/* ---- credentials_create.c ---- */

/* Issues a credential for an existing user, and writes it atomically. `mode` applies only if the file is new.
 * Fails if `path` is a symbolic link. */
int credentials_issue_file(cli_t *cli, const program_entry_t *program,
                           const credentials_file_t *endpoints, const char *path, mode_t mode);

/* ---- credentials_user.c ---- */

/* These call a method of the Auth service, and discard its response. */
int credentials_change(cli_t *cli, const char *method, const ProtobufCMessage *request);
int credentials_change_named(cli_t *cli, const char *method, const char *name, const char *second);
int credentials_add_user(cli_t *cli, const char *name);
/* Ensures that the user exists and, unless there are no grants, has exactly those. Refuses to remove a permission, or
 * to add one to existing credentials. */
int credentials_ensure_user(cli_t *cli, const char *name, const credentials_grants_t *grants,
                            bool has_credentials);
/* Describes everything that the user may do. */
int credentials_describe_user(cli_t *cli, const char *name, buf_t *out);

/* ---- credentials_endpoints.c ---- */

/* Sets the file's two lists of endpoints: from the --advertise flags, or else as the voters advertise them. */
int credentials_find_endpoints(cli_t *cli, credentials_file_t *file);
/* Like credentials_find_endpoints, but keeps the lists of `old` unless they are out of date. */
int credentials_renew_endpoints(cli_t *cli, const credentials_file_t *old,
                                credentials_file_t *file);
