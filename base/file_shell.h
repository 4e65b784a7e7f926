/* file: reads a whole file of bounded size. It blocks. A pipe, a terminal or a file in /proc is read to its end,
 * whatever size it reports. The file may hold secrets: the caller's buffer gets the only copy (see buf_wipe). */
#pragma once

#include <sys/types.h>

#include "base/buf.h"

enum {
    /* Refuses any other kind of file, and never waits for the writer of a pipe. */
    FILE_ONLY_REGULAR = 1,
    /* A file that is too large is no failure. The caller gets one byte more than the bound, and can tell by that. */
    FILE_MAY_BE_CUT = 2,
};

typedef enum {
    FILE_OK,
    FILE_CANNOT_OPEN,
    FILE_NOT_REGULAR,
    FILE_CANNOT_READ,
    FILE_TOO_LARGE
} file_failure_t;

typedef struct {
    file_failure_t failure;
    int error;   /* errno of FILE_CANNOT_OPEN and FILE_CANNOT_READ */
    mode_t mode; /* type and permissions, if the file could be opened */
} file_result_t;

/* Appends the content to `out`, followed by a NUL that out->len does not count. After a failure, `out` may have a part
 * of the content. `bytes_max` is less than SIZE_MAX / 2. */
file_result_t file_read(const char *path, size_t bytes_max, unsigned flags, buf_t *out)
    __attribute__((warn_unused_result));
/* The same, for a path that is relative to an open directory. */
file_result_t file_read_at(int dir_fd, const char *path, size_t bytes_max, unsigned flags,
                           buf_t *out) __attribute__((warn_unused_result));
/* Returns the reason for the failure, without the path, or NULL if there was none. The text is borrowed. */
const char *file_problem(file_result_t result);
