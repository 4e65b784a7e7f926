#include "net/credentials_file_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/memory/secret.h"
#include "base/xalloc.h"

static char *read_open(int fd, credentials_file_t *out)
{
    struct stat info;
    if (fstat(fd, &info) != 0) {
        return xstrdup(strerror(errno));
    }
    if (!S_ISREG(info.st_mode)) {
        return xstrdup(S_ISDIR(info.st_mode) ? strerror(EISDIR) : "not a regular file");
    }
    const size_t size = CREDENTIALS_FILE_BYTES_MAX + 1;
    uint8_t *data = NULL;
    secret_t *content = secret_new_zeroed(size, &data);
    size_t len = 0;
    ssize_t got = 0;
    while (len < size && (got = read(fd, data + len, size - len)) > 0) {
        len += (size_t)got;
    }
    char *error =
        got < 0 ? xstrdup(strerror(errno)) : credentials_file_parse(slice(data, len), out);
    secret_free(&content);
    return error;
}

char *credentials_file_read(const char *path, credentials_file_t *out)
{
    *out = (credentials_file_t){0};
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    char *why = read_open(fd, out);
    char *error = why ? xasprintf("%s: %s", path, why) : NULL;
    close(fd);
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
    secret_wipe(buf_slice(&text));
    buf_deinit(&text);
    return error;
}
