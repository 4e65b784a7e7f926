/* hints: warnings that explain how to fix an error. They go to stderr, before the etcdctl-compatible error. */
#pragma once

#include <stdio.h>

#include "cli/flags.h"

/* Reports that the flag `name` has an invalid value, and quotes its usage text. */
void hint_values(FILE *err, const flags_t *flags, const char *name);
/* Shows the form of a peer URL, if `url` lacks "://". */
void hint_scheme(FILE *err, const char *url);
/* Shows the syntax of a comparison in `txn`. */
void hint_comparison(FILE *err);
/* Explains why a snapshot may have a wrong hash. */
void hint_changed_file(FILE *err, const char *path);
/* Reports that a backup has a complete database but a truncated checksum. */
void hint_partial_hash(FILE *err, const char *path);
/* Explains what a membership change requires of the members. */
void hint_unhealthy(FILE *err);
/* Explains that authentication is enabled and --user is required. */
void hint_login(FILE *err);
/* Calls hint_login if `error` contains the server's error for a client that is not logged in. */
void hint_login_if_needed(FILE *err, const char *error);
/* Lists the changes to users and roles that the server rejects. */
void hint_auth_management(FILE *err);
/* Explains that a feature needs all members to be upgraded. */
void hint_versions(FILE *err);
/* An argument is neither an ID nor a member's name. */
void hint_unknown_member(FILE *err, const char *text);
