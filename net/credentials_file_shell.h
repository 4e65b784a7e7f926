/* credentials_file_shell: reads and creates the files of credentials_file.h. Both functions return NULL, or an error
 * that starts with the path and that the caller frees. */
#pragma once

#include "net/credentials_file.h"

/* Reads a regular file. On failure, *out is empty. */
char *credentials_file_read(const char *path, credentials_file_t *out)
    __attribute__((warn_unused_result));
/* Creates the file with mode 0600 and syncs it. Never overwrites a file, and leaves none behind on failure. */
char *credentials_file_create(const char *path, const credentials_file_t *self)
    __attribute__((warn_unused_result));
