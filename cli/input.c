#include "cli/input.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>

#include "base/file_shell.h"
#include "cli/environment.h"

enum { REQUEST_BYTES_DEFAULT = 2 << 20 }; /* as in etcdctl */

/* A parent process may have left a shared pipe or terminal in non-blocking mode. */
static bool wait_for_more(FILE *in)
{
    if (errno != EAGAIN || poll(&(struct pollfd){.fd = fileno(in), .events = POLLIN}, 1, -1) < 0) {
        return false;
    }
    clearerr(in);
    return true;
}

/* Reads up to and including the byte `last`, or everything if that is EOF. */
static int read_until(FILE *in, int last, size_t bytes_max, buf_t *out)
{
    size_t len = 0;
    while (in) {
        int byte = getc(in);
        if (byte == EOF && !ferror(in)) {
            break;
        }
        if (byte == EOF) {
            if (!wait_for_more(in)) {
                return errno;
            }
            continue;
        }
        buf_byte(out, (uint8_t)byte);
        if (++len > bytes_max) {
            return EFBIG;
        }
        if (byte == last) {
            break;
        }
    }
    return 0;
}

int input_read_all(FILE *in, size_t bytes_max, buf_t *out)
{
    return read_until(in, EOF, bytes_max, out);
}

int input_read_line(FILE *in, size_t bytes_max, buf_t *out)
{
    return read_until(in, '\n', bytes_max, out);
}

const char *input_read_file(const cli_t *cli, const char *path, size_t bytes_max, buf_t *out)
{
    if (strcmp(path, "-") != 0) {
        return file_problem(file_read(path, bytes_max, FILE_MAY_BE_CUT, out));
    }
    int error = cli->in ? input_read_all(cli->in, bytes_max, out) : EBADF;
    return error && error != EFBIG ? strerror(error) : NULL;
}

size_t input_request_bytes_max(const cli_t *cli)
{
    return input_max_request_bytes_or(cli, REQUEST_BYTES_DEFAULT);
}

size_t input_max_request_bytes_or(const cli_t *cli, size_t default_bytes)
{
    static const char name[] = "max-request-bytes";
    cli_flag_t flag = *flags_find(&cli->flags, name, strlen(name));
    const char *variable = environment_value(cli->env, "MAX_REQUEST_BYTES");
    if (!flag.changed && variable[0]) {
        free(flags_set(&flag, variable)); /* cli_configure reports an invalid value */
    }
    return flag.number > 0 ? (size_t)flag.number : default_bytes;
}

int input_fail(cli_t *cli, const char *what, int error)
{
    if (error != EFBIG) {
        return cli_fail(cli, EXIT_INVALID_INPUT, "cannot read %s: %s", what, strerror(error));
    }
    return cli_fail(cli, EXIT_ERROR,
                    "%s does not fit in a request of %zu bytes; to allow more, raise "
                    "--max-request-bytes of quoralctl and of all members",
                    what, input_request_bytes_max(cli));
}
