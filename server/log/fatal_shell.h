/* fatal: writes the last log line of a process that cannot continue. The functions neither allocate nor lock, so they
 * may be called from a signal handler or from inside a failed allocation, on any thread. One instance per process. */
#pragma once

#include "server/log/log_shell.h"

/* Selects the log whose format and outputs are used. With NULL, as initially, lines go to stderr as JSON. */
void fatal_use_log(log_t *log);
/* Writes one line of level fatal. The caller must end the process afterwards: only the first call returns, and other
 * threads that fail at the same time wait here. `caller` and `text` must not need escaping in JSON. `fields` is a
 * LOG_FIELDS list of log_text and log_u64 fields only. */
void fatal_write(const char *caller, const char *text, const log_field_t *fields);
/* Calls log_flush on the selected log, before an exit or exec that writes no fatal line. */
void fatal_flush(void);
/* Installs signal handlers that do so, because the last lines before a crash help to explain it. */
void fatal_flush_on_crash(void);
/* Exits with this status in a few seconds. Call it before writing a last line, because a log output can block. */
void fatal_exit_soon(int status);
