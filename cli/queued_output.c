#include "cli/queued_output.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "client/native/api/client_log_shell.h"

typedef struct {
    int fd;
    int warnings_fd;
} output_fds_t;

typedef struct {
    client_log_t *log;
    bool is_result; /* it is stdout, whose loss is an error */
} queued_stream_t;

static int write_text(void *arg, slice_t text)
{
    return client_log_write_fd(((const output_fds_t *)arg)->fd, text);
}

static void report_loss(void *arg, size_t messages)
{
    char *line = xasprintf("Warning: " CLIENT_LOG_LOSS_FORMAT "\n", messages);
    (void)client_log_write_fd(((const output_fds_t *)arg)->warnings_fd, slice_str(line));
    free(line);
}

/* Returns whether stdio must report the error. The log's thread blocks signals, but `| head` relies on SIGPIPE. */
static bool has_failed(const queued_stream_t *self, int error)
{
    if (self->is_result && error == EPIPE) {
        (void)raise(SIGPIPE);
    }
    errno = error ? error : errno;
    return self->is_result && error;
}

static ssize_t on_write(void *cookie, const char *data, size_t size)
{
    const queued_stream_t *self = cookie;
    return has_failed(self, client_log_put(self->log, slice(data, size))) ? 0 : (ssize_t)size;
}

static int on_close(void *cookie)
{
    queued_stream_t self = *(queued_stream_t *)cookie;
    free(cookie);
    int error = client_log_destroy(&self.log);
    return has_failed(&self, error) ? EOF : 0;
}

/* Returns `file` itself if it has no descriptor, because it is then in memory or already queued. */
static FILE *open_queued(FILE *file, bool is_result, int warnings_fd)
{
    output_fds_t descriptors = {fileno(file), warnings_fd};
    if (descriptors.fd < 0) {
        return file;
    }
    (void)fflush(file);
    queued_stream_t *self = xmalloc(sizeof *self);
    client_log_output_t output = {write_text, report_loss, .must_finish = is_result};
    *self = (queued_stream_t){client_log_new(output, &descriptors, sizeof descriptors), is_result};
    FILE *queued =
        fopencookie(self, "w", (cookie_io_functions_t){.write = on_write, .close = on_close});
    if (!queued) {
        abort(); /* out of memory */
    }
    (void)setvbuf(queued, NULL, is_result ? _IOFBF : _IONBF, BUFSIZ);
    return queued;
}

void queued_output_errors(cli_t *cli)
{
    cli->printer.err = cli->err = open_queued(cli->err, false, fileno(cli->err));
}

void queued_output_all(cli_t *cli)
{
    cli->printer.out = cli->out = open_queued(cli->out, true, fileno(cli->err));
    queued_output_errors(cli);
}
