#include "base/file_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/min_max.h"
#include "base/xalloc.h"

enum { FIRST_BYTES = 4096 }; /* for a file that does not report its size */

/* Unlike buf_reserve, this leaves no copy in freed memory. */
static void reserve(buf_t *self, size_t len)
{
    if (self->capacity - self->len < len) {
        buf_t grown = {.data = xmalloc(self->len + len), .capacity = self->len + len};
        buf_append(&grown, self->data, self->len);
        buf_wipe(self);
        *self = grown;
    }
}

/* Appends at most `len` bytes, and a NUL. Returns 0 or an errno value. */
static int read_up_to(int fd, size_t len, size_t expected, buf_t *out)
{
    const size_t end = out->len + len;
    size_t step = larger(expected + 1, FIRST_BYTES); /* the read that finds the end needs a byte */
    size_t space = 0;
    ssize_t got = 0;
    do {
        if (space == 0) {
            space = smaller(step, end - out->len);
            reserve(out, space + 1);
            step = out->len + space;
        }
        got = read(fd, out->data + out->len, space);
        if (got > 0) {
            buf_advance(out, (size_t)got);
            space -= (size_t)got;
        }
    } while (got > 0 ? out->len < end : got < 0 && errno == EINTR);
    out->data[out->len] = '\0';
    return got < 0 ? errno : 0;
}

static file_result_t read_open(int fd, size_t bytes_max, unsigned flags, buf_t *out)
{
    struct stat info;
    if (fstat(fd, &info) != 0) {
        return (file_result_t){.failure = FILE_CANNOT_READ, .error = errno};
    }
    file_result_t result = {.mode = info.st_mode};
    if ((flags & FILE_ONLY_REGULAR) && !S_ISREG(info.st_mode)) {
        result.failure = FILE_NOT_REGULAR;
        return result;
    }
    const size_t start = out->len;
    result.error = read_up_to(fd, bytes_max + 1, smaller((uint64_t)info.st_size, bytes_max), out);
    if (result.error) {
        result.failure = FILE_CANNOT_READ;
    } else if (out->len - start > bytes_max && !(flags & FILE_MAY_BE_CUT)) {
        result.failure = FILE_TOO_LARGE;
    }
    return result;
}

file_result_t file_read_at(int dir_fd, const char *path, size_t bytes_max, unsigned flags,
                           buf_t *out)
{
    int fd = openat(dir_fd, path,
                    O_RDONLY | O_CLOEXEC | O_NOCTTY | (flags & FILE_ONLY_REGULAR ? O_NONBLOCK : 0));
    if (fd < 0) {
        return (file_result_t){.failure = FILE_CANNOT_OPEN, .error = errno};
    }
    file_result_t result = read_open(fd, bytes_max, flags, out);
    close(fd);
    return result;
}

file_result_t file_read(const char *path, size_t bytes_max, unsigned flags, buf_t *out)
{
    return file_read_at(AT_FDCWD, path, bytes_max, flags, out);
}

const char *file_problem(file_result_t result)
{
    switch (result.failure) {
    case FILE_OK: return NULL;
    case FILE_NOT_REGULAR: return "not a regular file";
    case FILE_TOO_LARGE: return "the file is too large";
    case FILE_CANNOT_OPEN:
    case FILE_CANNOT_READ: break;
    }
    return strerror(result.error);
}
