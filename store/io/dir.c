#include "store/io/dir.h"

#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"

bool dir_is_missing(io_t *io, const char *path)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io, path, &names, &count);
    io_names_free(&names, count);
    return rc == -ENOENT;
}

int dir_make(io_t *io, const char *path, const char *parent, char **error)
{
    if (!dir_is_missing(io, path)) {
        return 0;
    }
    int rc = io_make_dir(io, path);
    if (rc < 0) {
        return io_error(error, rc, "cannot create the directory %s", path);
    }
    rc = io_sync_dir(io, parent);
    return rc < 0 ? io_error(error, rc, "cannot sync %s after creating %s", parent, path) : 0;
}

int dir_make_path(io_t *io, const char *path, char **error)
{
    char *at = xstrdup(path);
    char *parent = xstrdup(*path == '/' ? "/" : ".");
    int rc = 0;
    for (char *end = strchr(at + 1, '/'); rc == 0; end = strchr(end + 1, '/')) {
        if (end) {
            *end = '\0';
        }
        rc = dir_make(io, at, parent, error);
        free(parent);
        parent = xstrdup(at);
        if (!end) {
            break;
        }
        *end = '/';
    }
    free(parent);
    free(at);
    return rc;
}

int dir_remove(io_t *io, const char *path, char **error)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io, path, &names, &count);
    for (size_t i = 0; rc >= 0 && i < count; i++) {
        char *name = xasprintf("%s/%s", path, names[i]);
        rc = io_remove(io, name);
        free(name);
    }
    io_names_free(&names, count);
    if (rc >= 0 || rc == -ENOENT || rc == -ENOTDIR) {
        rc = io_remove(io, path);
    }
    return rc < 0 ? io_error(error, rc, "cannot remove the old store %s", path) : 0;
}

bool dir_has_file(io_t *io, const char *path)
{
    io_file_t *file = NULL;
    int rc = io_open(io, path, 0, &file);
    if (rc == 0) {
        rc = io_close(io, &file); /* opened for reading: nothing can be lost */
    }
    return rc == 0;
}

int dir_is_empty(io_t *io, const char *path, bool *yes, char **error)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io, path, &names, &count);
    io_names_free(&names, count);
    *yes = rc == 0 && count == 0;
    return rc < 0 ? io_error(error, rc, "cannot list %s", path) : 0;
}

int dir_create_file(io_t *io, const char *dir, const char *name, char **error)
{
    char *path = xasprintf("%s/%s", dir, name);
    io_file_t *file = NULL;
    int rc = io_open(io, path, IO_WRITE | IO_CREATE, &file);
    rc = rc ? rc : io_close(io, &file);
    rc = rc ? rc : io_sync_dir(io, dir);
    rc = rc ? io_error(error, rc, "cannot create %s", path) : 0;
    free(path);
    return rc;
}

int dir_replace_file(io_t *io, const char *dir, const char *name, slice_t content, char **error)
{
    char *path = xasprintf("%s/%s", dir, name);
    char *temporary = xasprintf("%s.tmp", path);
    int rc = io_write_file(io, temporary, content);
    rc = rc ? rc : io_rename(io, temporary, path);
    rc = rc ? rc : io_sync_dir(io, dir);
    rc = rc ? io_error(error, rc, "cannot write %s", path) : 0;
    free(temporary);
    free(path);
    return rc;
}

int dir_delete_file(io_t *io, const char *dir, const char *name, char **error)
{
    char *path = xasprintf("%s/%s", dir, name);
    int rc = io_remove(io, path);
    rc = rc ? rc : io_sync_dir(io, dir);
    rc = rc ? io_error(error, rc, "cannot remove %s", path) : 0;
    free(path);
    return rc;
}
