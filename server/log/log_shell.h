/* log: where log lines go. Any thread may write, and none waits for an output (log_output_shell.h). A line that an
 * output does not take is dropped and counted. systemd's journal gets the level of each line as its priority. */
#pragma once

#include "server/log/log_line.h"

typedef struct log log_t;

/* NULL = *log_p is open; else why not (an output cannot be opened), yours. */
char *log_open(const log_options_t *options, log_t **log_p) __attribute__((warn_unused_result));
/* Returns why log_open would fail, which the caller frees, or NULL. Creates no file. */
char *log_check(const log_options_t *options) __attribute__((warn_unused_result));
/* To stderr, for what goes wrong before there are options. */
log_t *log_open_default(void);
/* Flushes the log first. Accepts NULL; nulls the pointer. No thread may write any more. */
void log_close(log_t **self_p);
/* Before an exit, waits a few seconds at most for the queued lines. Returns false if an output is still blocked.
 * Async-signal-safe. */
bool log_flush(log_t *self);
/* The server serves. Until then the service manager is told what the last warning says, and later only what ends the
 * process: nobody has to look for it in the log. */
void log_begun(log_t *self);
bool log_has_begun(const log_t *self);
/* A warning that lists the unreachable members stays in the service manager's status until this is called. */
void log_leader_found(log_t *self);

bool log_is_on(const log_t *self, log_level_t level);
/* `fields` is LOG_FIELDS(…) or NULL. A fatal line also flushes the log, so the caller can exit at once. */
void log_write(log_t *self, log_level_t level, const char *caller, const char *text,
               const log_field_t *fields);
/* Writes why the member shuts down, at level info. Like a fatal line, it is kept even if a queue is full. */
void log_exit_reason(log_t *self, const char *caller, const char *text, const log_field_t *fields);
/* For a signal's handler, which makes its line itself and ends the process: neither allocates nor locks. */
bool log_is_console(const log_t *self);
/* The line begins with LOG_FATAL_PRIORITY, and must stay valid. Call this at most once. */
#define LOG_FATAL_PRIORITY "<2>"
void log_write_bytes(log_t *self, const char *line, size_t len);
uint64_t log_lost(const log_t *self);

#define LOG_TEXT_OF(x)   #x
#define LOG_LINE_TEXT(x) LOG_TEXT_OF(x)
/* The caller of a log line: LOG_HERE. */
#define LOG_HERE __FILE__ ":" LOG_LINE_TEXT(__LINE__)
