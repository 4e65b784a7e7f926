/* log_output: one destination of the log, with a bounded queue and a thread that writes it. The log owns the instances.
 *
 * O_NONBLOCK could not replace the thread: it has no effect on a file, and on an inherited pipe or terminal it would
 * affect other processes. Any thread may queue lines. The queue has no lock, so a signal handler can use it too. */
#pragma once

#include "base/buf.h"
#include "server/log/log_file_shell.h"

typedef struct log_output log_output_t;

enum {
    /* Every line begins with a priority of this length, such as "<6>". Only systemd's journal receives it. */
    LOG_PRIORITY_BYTES = 3,
    /* A queue holds about 20,000 ordinary lines, or 50 of the longest. */
    LOG_QUEUE_BYTES = 4 << 20,
    /* How long an exit waits for a blocked output. Docker kills a container 10 s after asking it to stop. */
    LOG_FLUSH_S = 3,
};

typedef struct {
    int fd;               /* borrowed */
    log_file_t *rotating; /* the file that `fd` belongs to, or NULL if it is not rotated */
    /* Formats the line that reports dropped lines. The output's thread calls it when it has caught up. */
    void (*describe_loss)(void *context, uint64_t lines, buf_t *line);
    void *context;
} log_output_cfg_t;

log_output_t *log_output_new(const log_output_cfg_t *cfg);
void log_output_start(log_output_t *self);
/* Waits for the thread, so call it only after log_outputs_flush has succeeded. */
void log_output_destroy(log_output_t **self_p);

/* Queues a copy of the line. If the queue is full, the line is dropped unless it is the reason for an exit. */
void log_output_put(log_output_t *self, slice_t line, bool is_exit_reason);
/* Queues the reason for an exit without copying it. Call it at most once. Async-signal-safe. */
void log_output_put_last(log_output_t *self, slice_t line);
/* Returns the number of lines that were dropped or could not be written. */
uint64_t log_output_lost(const log_output_t *self);

/* Waits up to LOG_FLUSH_S for the queued lines, and returns false if an output is still blocked. In the last
 * second, outputs drop everything but the reasons for an exit. Async-signal-safe. */
bool log_outputs_flush(log_output_t *const *outputs, size_t count);
