#include "cli/atomic_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/file_shell.h"
#include "base/xalloc.h"

enum { LINKS_MAX = 40, MODE_BITS = 07777 }; /* LINKS_MAX is Linux's limit */

static char *errno_text(const char *path)
{
    return xasprintf("%s: %s", path, strerror(errno));
}

/* Returns the directory part of `path` with its trailing slash, or "" for the current directory. */
static slice_t directory_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slice(path, slash ? (size_t)(slash - path) + 1 : 0);
}

/* Resolves one symbolic link in *path_p. Returns false if the path is not a link. */
static bool follow(char **path_p)
{
    char to[PATH_MAX];
    ssize_t len = readlink(*path_p, to, sizeof to - 1);
    if (len < 0) {
        return false;
    }
    to[len] = '\0';
    slice_t directory = directory_of(*path_p);
    char *next = to[0] == '/'
                     ? xstrdup(to)
                     : xasprintf("%.*s%s", (int)directory.len, (const char *)directory.data, to);
    free(*path_p);
    *path_p = next;
    return true;
}

char *atomic_file_init(atomic_file_t *self, const char *path)
{
    mode_t mask = umask(0);
    umask(mask);
    *self = (atomic_file_t){.path = xstrdup(path), .mode = 0666 & ~mask};
    int links = 0;
    while (links < LINKS_MAX && follow(&self->path)) {
        links++;
    }
    struct stat stat_of;
    slice_t directory = directory_of(self->path);
    char *parent = xasprintf("%.*s.", (int)directory.len, (const char *)directory.data);
    char *error = NULL;
    if (!*path) {
        error = xstrdup("the file name is empty");
    } else if (links == LINKS_MAX) {
        errno = ELOOP;
        error = errno_text(path);
    } else if (stat(self->path, &stat_of) == 0 && !S_ISREG(stat_of.st_mode)) {
        error = xasprintf("%s is not a regular file", path);
    } else if (access(parent, R_OK | W_OK | X_OK) != 0) {
        error = errno_text(parent);
    }
    free(parent);
    return error;
}

void atomic_file_discard(atomic_file_t *self)
{
    if (self->temporary) {
        (void)unlink(self->temporary);
        free(self->temporary);
        self->temporary = NULL;
    }
}

void atomic_file_deinit(atomic_file_t *self)
{
    atomic_file_discard(self);
    free(self->path);
    self->path = NULL;
}

bool atomic_file_equals(const atomic_file_t *self, slice_t content)
{
    buf_t stored = {0};
    bool is_same =
        file_read(self->path, content.len, FILE_ONLY_REGULAR, &stored).failure == FILE_OK &&
        slice_equal(buf_slice(&stored), content);
    buf_deinit(&stored);
    return is_same;
}

static bool write_all(int fd, slice_t content)
{
    while (content.len > 0) {
        ssize_t done = write(fd, content.data, content.len);
        if (done < 0 && errno != EINTR) {
            return false;
        }
        content = slice_skip(content, done > 0 ? (size_t)done : 0);
    }
    return true;
}

/* Gives `fd` the target's owner and mode. The owner comes first, because chown clears the setuid and setgid bits. */
static bool copy_permissions(const atomic_file_t *self, int fd)
{
    struct stat now;
    if (stat(self->path, &now) != 0) {
        return errno == ENOENT && fchmod(fd, self->mode) == 0;
    }
    struct stat temporary;
    bool is_owned = fstat(fd, &temporary) == 0 && temporary.st_uid == now.st_uid &&
                    temporary.st_gid == now.st_gid;
    return (is_owned || fchown(fd, now.st_uid, now.st_gid) == 0) &&
           fchmod(fd, now.st_mode & MODE_BITS) == 0;
}

char *atomic_file_write(atomic_file_t *self, slice_t content)
{
    atomic_file_discard(self);
    slice_t directory = directory_of(self->path);
    /* Use a leading dot, because proxies that load a whole directory skip such files. */
    self->temporary = xasprintf("%.*s.%s.XXXXXX", (int)directory.len, (const char *)directory.data,
                                self->path + directory.len);
    int fd = mkostemp(self->temporary, O_CLOEXEC);
    if (fd < 0) {
        char *error = errno_text(self->temporary);
        free(self->temporary);
        self->temporary = NULL;
        return error;
    }
    bool is_written = copy_permissions(self, fd) && write_all(fd, content) && fsync(fd) == 0;
    char *error = is_written ? NULL : errno_text(self->temporary);
    close(fd);
    if (error) {
        atomic_file_discard(self);
    }
    return error;
}

char *atomic_file_commit(atomic_file_t *self)
{
    if (rename(self->temporary, self->path) != 0) {
        char *error = errno == EBUSY ? xasprintf("%s is a mount point, so it cannot be replaced: "
                                                 "mount its directory instead of the file",
                                                 self->path)
                                     : errno_text(self->path);
        atomic_file_discard(self);
        return error;
    }
    free(self->temporary);
    self->temporary = NULL;
    slice_t directory = directory_of(self->path);
    char *parent = xasprintf("%.*s.", (int)directory.len, (const char *)directory.data);
    int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char *error = fd < 0 || fsync(fd) != 0 ? errno_text(parent) : NULL;
    if (fd >= 0) {
        close(fd);
    }
    free(parent);
    return error;
}
