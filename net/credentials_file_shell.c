#include "net/credentials_file_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file_shell.h"
#include "base/xalloc.h"

char *credentials_file_read(const char *path, credentials_file_t *out)
{
    *out = (credentials_file_t){0};
    buf_t content = {0};
    file_result_t result =
        file_read(path, CREDENTIALS_FILE_BYTES_MAX, FILE_ONLY_REGULAR | FILE_MAY_BE_CUT, &content);
    char *why = S_ISDIR(result.mode) ? xstrdup(strerror(EISDIR))
                : result.failure     ? xstrdup(file_problem(result))
                                     : credentials_file_parse(buf_slice(&content), out);
    char *error = why ? xasprintf("%s: %s", path, why) : NULL;
    buf_wipe(&content);
    free(why);
    return error;
}

char *credentials_file_create(const char *path, const credentials_file_t *self)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    buf_t text = {0};
    credentials_file_print(self, &text);
    slice_t rest = buf_slice(&text);
    for (ssize_t done = 0; rest.len > 0 && (done = write(fd, rest.data, rest.len)) > 0;) {
        rest = slice_skip(rest, (size_t)done);
    }
    char *error = rest.len || fsync(fd) != 0 ? xasprintf("%s: %s", path, strerror(errno)) : NULL;
    close(fd);
    if (error) {
        unlink(path);
    }
    buf_wipe(&text);
    return error;
}
