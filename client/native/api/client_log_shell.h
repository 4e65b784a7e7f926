/* client_log_shell: passes log messages to an output that may block, such as a full pipe, without holding up the thread
 * that renews a lease. Not pure. A client owns one, and so does each stream of cli/queued_output.h.
 *
 * A thread of its own does the writing. O_NONBLOCK could not replace it: it has no effect on a file or a callback, and
 * on an inherited pipe it would affect other processes. The caller waits briefly for each message, so that an output
 * that keeps up behaves like a direct call: messages keep their order with other output, and precede a crash. */
#pragma once

#include "base/slice.h"

enum {
    CLIENT_LOG_WAIT_US = 100000,      /* the most that callers wait for the output in one second */
    CLIENT_LOG_QUEUE_BYTES = 1 << 20, /* about 10,000 lines; further messages are dropped */
    CLIENT_LOG_FLUSH_US = 1000000,    /* how long an exit waits for a blocked stderr */
};

#define CLIENT_LOG_LOSS_FORMAT "%zu log messages were dropped, because the output was blocked"

typedef struct client_log client_log_t;

/* The functions run on the log's thread, one at a time. */
typedef struct {
    /* A zero byte follows the text, except in a forked child. Returns 0, or an errno value. */
    int (*write)(void *arg, slice_t text);
    void (*report_loss)(void *arg, size_t messages);
    bool must_finish; /* a flush waits without a limit, so nothing runs after client_log_destroy */
} client_log_output_t;

/* Copies `arg_bytes` of `arg`, because a blocked thread may outlive the log's owner. */
client_log_t *client_log_new(client_log_output_t output, const void *arg, size_t arg_bytes);
/* Flushes the log, and drops what remains. Returns 0 if all that was queued is written, or else an errno value. Accepts
 * a NULL log. */
int client_log_destroy(client_log_t **self_p);

/* Queues a copy of the text. Any thread may call it. Returns 0, or the first error of the output. */
int client_log_put(client_log_t *self, slice_t text);
/* Waits until the queue is empty, for at most CLIENT_LOG_FLUSH_US unless the output must finish. Accepts NULL. */
void client_log_flush(client_log_t *self);
/* Returns whether the caller is one of the output's functions. Accepts NULL. */
bool client_log_is_own_thread(const client_log_t *self);

/* For outputs: writes all of the text, and returns 0 or an errno value. It avoids stdio, because a blocked write would
 * keep the stream locked for all other threads. */
int client_log_write_fd(int fd, slice_t text);
