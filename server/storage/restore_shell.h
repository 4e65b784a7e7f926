/* restore: the commands `quorald restore` and `quorald reset`, which work on a stopped member's data directory
 * (docs/guides/backup.md). Touches files, and may change the user of the process. */
#pragma once

#include "server/options/options.h"
#include "store/data_dir/data_dir_reset.h"

/* Prints the outcome, and returns the exit code. */
int restore_shell_run(const options_t *options);
/* For a member without --join: returns an error, which the caller frees, if it is configured to have peers. They would
 * form an empty cluster beside it. Its first start checks this again, because the command may have had fewer flags. */
char *restore_shell_check_alone(const options_t *options) __attribute__((warn_unused_result));
/* Switches from root to the user that owns the member's files. Returns NULL, or an error that the caller frees. */
char *restore_shell_become_owner(const char *data_dir) __attribute__((warn_unused_result));
/* Locks a stopped member's directory. Returns NULL, or an error that the caller frees. */
char *restore_shell_lock(const options_t *options, data_dir_t **dir_p)
    __attribute__((warn_unused_result));
/* Calls data_dir_reset with the name before-TIME. */
char *restore_shell_reset(const data_dir_t *dir, data_dir_reset_cfg_t cfg, char **aside_p)
    __attribute__((warn_unused_result));
/* Returns the revision at which a restored or recovered cluster starts, which depends only on the time. */
int64_t restore_shell_clock_revision(void);
/* Returns PREFIX-TIME, which the caller frees. */
char *restore_shell_dated_name(const char *prefix);
