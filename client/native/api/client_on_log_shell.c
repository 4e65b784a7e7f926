#include "client/native/api/client_on_log_shell.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"

typedef struct {
    void (*on_log)(void *arg, const char *line);
    void *arg;
} log_target_t;

/* One write for the whole line keeps it apart from the lines of other threads and processes. */
static void print_line(void *arg, const char *line)
{
    (void)arg;
    char *text = xasprintf("quoral: %s\n", line);
    (void)client_log_write_fd(STDERR_FILENO, slice_str(text));
    free(text);
}

static int deliver(void *arg, slice_t line)
{
    const log_target_t *target = arg;
    target->on_log(target->arg, (const char *)line.data);
    return 0;
}

static void report_loss(void *arg, size_t messages)
{
    char *line = xasprintf(CLIENT_LOG_LOSS_FORMAT, messages);
    deliver(arg, slice_str(line));
    free(line);
}

static void queue_line(void *arg, const char *line)
{
    (void)client_log_put(arg, slice_str(line));
}

void client_on_log_init(client_on_log_t *self, quoral_client_options_t *options)
{
    self->is_stderr = !options->on_log;
    log_target_t target = {self->is_stderr ? print_line : options->on_log, options->log_arg};
    /* The application may free its log_arg right after the client. */
    client_log_output_t output = {deliver, report_loss, .must_finish = !self->is_stderr};
    self->queue = client_log_new(output, &target, sizeof target);
    options->on_log = queue_line;
    options->log_arg = self->queue;
}
