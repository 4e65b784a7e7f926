/* log_file: a log file, and the thread that rotates it when it is full.
 *
 * Writers use the same descriptor for the whole life of the log. The thread points it to the new file with dup3, so
 * writers never wait, and each line ends up in exactly one file. If rotation fails, lines are still appended to the old
 * file. The same thread compresses and removes rotated files. */
#pragma once

#include "server/log/log_rotation.h"

typedef struct log_file log_file_t;

/* Opens a regular file, creating it and its directory if necessary. Returns NULL, or an error that the caller frees. */
char *log_file_open(const char *path, const log_rotation_t *rotation, log_file_t **self_p)
    __attribute__((warn_unused_result));
int log_file_descriptor(const log_file_t *self);
/* Starts the rotation thread, which calls `warn` when something fails. */
void log_file_start(log_file_t *self, void (*warn)(void *context, const char *text), void *context);
/* Reports that `len` bytes were written to the descriptor. Thread-safe and async-signal-safe. */
void log_file_written(log_file_t *self, size_t len);
/* Stops the thread. An unfinished compression is abandoned, and repeated after the next start. Accepts NULL. */
void log_file_stop(log_file_t *self);
/* Stops the thread and closes the file. Accepts NULL; nulls the pointer. */
void log_file_close(log_file_t **self_p);
