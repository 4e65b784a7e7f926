/* node_libc: connects the replaced libc functions (actors/runtime/libc/libc_shell.h) to the server's options and log.
 * It also defines exhaustion_exit(). */
#pragma once

#include "actors/runtime/libc/affinity_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"

/* Calls libc_start(), whose rules and results apply. */
char *node_libc_start(const options_t *options, log_t *log, affinity_shell_t **affinity_p);
