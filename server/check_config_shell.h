/* check_config: `quorald --check-config`. It repeats the steps of a start that read the files which the settings name,
 * and leaves out those that use the data directory or the network. */
#pragma once

#include "server/log/log_shell.h"
#include "server/options/options.h"

/* Logs the result, and returns the exit status. Afterwards, `options` cannot start a member. */
int check_config_run(options_t *options, log_t *log);
