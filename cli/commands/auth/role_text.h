/* role_text: prints roles and lists of names, for the commands user and role. */
#pragma once

#include "cli/commands/auth/auth_calls.h"

/* Returns the exit code. The caller frees *role_p. */
int role_fetch(cli_t *cli, const char *name, Etcdserverpb__AuthRoleGetResponse **role_p);
/* Appends one indented line for each permission, with unprintable bytes escaped. */
void role_summarize(const Etcdserverpb__AuthRoleGetResponse *role, buf_t *out);
/* Fetches and prints a role with its permissions. Returns the exit code. */
int role_print(cli_t *cli, const char *name);
/* Connects, then fetches and prints all user or role names. Returns the exit code. */
int role_print_names(cli_t *cli, const char *method, const char *list_name, bool has_no_fields);
