/* options_shell: options_parse for a real process: reads the configuration file, prints what is to be
 * printed, opens the log. */
#pragma once

#include "server/log/log_shell.h"
#include "server/options/memory_limit.h"
#include "server/options/options.h"

/* For options_parse. */
char *options_read_file(const char *path, buf_t *content) __attribute__((warn_unused_result));

/* -1 = go on: *log_p is open (yours, log_close), options are valid, options->action is OPTIONS_RUN or
 * OPTIONS_CHECK_CONFIG, or another command (then *log_p is NULL). Else exit with that code: everything has been said.
 * options needs options_deinit in any case. */
int options_load(int argc, char *const *argv, char *const *environment, options_t *options,
                 log_t **log_p) __attribute__((warn_unused_result));

/* Returns the memory limit that applies to the process at this moment. */
memory_limit_t options_memory_limit(const options_t *options, options_read_t read_file);
void options_log_memory_limit(const options_t *options, memory_limit_t limit, log_t *log);
/* Returns the default of --max-response-bytes for a limit of `memory` bytes. */
size_t options_default_response_bytes(const options_t *options, uint64_t memory);
