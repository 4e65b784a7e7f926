/* restore: the commands `quorald restore` and `quorald reset`, which work on a stopped member's data directory
 * (docs/guides/backup.md). Touches files, and may change the user of the process. */
#pragma once

#include "server/options/options.h"

/* Prints the outcome, and returns the exit code. */
int restore_shell_run(const options_t *options);
