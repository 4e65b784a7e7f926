/* environment: flags from the environment. --write-out is ETCDCTL_WRITE_OUT or
 * QUORALCTL_WRITE_OUT; a flag on the command line and a variable for it are a conflict, as with
 * etcdctl. Pure: the environment is an argument. */
#pragma once

#include <stdbool.h>
#include <stdio.h>

#include "cli/flags.h"

/* PREFIX_ + the flag's name in capitals with underscores; a fresh string. */
char *environment_name(const char *prefix, const char *flag);
/* Sets flags that were not changed. `tables`, up to NULL, are all flags that may be set so; a
 * variable for one that this command does not take is ignored. NULL, or a fresh error text. Unknown
 * variables with one of the prefixes are warned about on `err`; watch_variables: those of watch are
 * known. */
char *environment_apply(flags_t *flags, const flag_def_t *const *tables, char *const *env,
                        bool watch_variables, FILE *err);
/* Some flags also have a variable that the libraries share, such as QUORAL_ENDPOINTS. Returns NULL, or a fresh error
 * text if the command takes this flag, and that variable disagrees with the flag's own. */
char *environment_check_shared(const flags_t *flags, char *const *env, const char *flag,
                               bool (*is_same)(const char *, const char *));
/* The value of PREFIX_name with either prefix; "" when unset. */
const char *environment_value(char *const *env, const char *name);
/* The value of the variable with exactly this name; NULL if it is unset or empty. */
const char *environment_get(char *const *env, const char *name);
