/* service_run_flags: the flags of `service run` and `service register`, and the checks of their values. Stateless. */
#pragma once

#include "cli/cli.h"

/* Returns "proxy" or "forward" if that flag makes the program a worker, or else NULL. */
const char *service_run_flags_worker(const cli_t *cli);
/* These return 0, or print an error and return an exit code. */
int service_run_flags_check_texts(cli_t *cli) __attribute__((warn_unused_result));
int service_run_flags_check_numbers(cli_t *cli, int64_t drain_ms)
    __attribute__((warn_unused_result));
int service_run_flags_check_suspicion(cli_t *cli, int64_t suspect_ms)
    __attribute__((warn_unused_result));
/* Refuses flags that are repeated as if one command could register several services. */
int service_run_flags_check_repeats(cli_t *cli) __attribute__((warn_unused_result));
