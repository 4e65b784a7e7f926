#include "cli/utl/salvage_output.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/etcd/export_file.h"
#include "store/mvcc/meta/live_move.h"

static char *failed(int rc, const char *action, const char *path)
{
    char *error = NULL;
    io_error(&error, rc, "cannot %s %s", action, path);
    return error;
}

static char *already_exists(const char *path)
{
    return xasprintf("%s already exists, and salvage does not overwrite files", path);
}

/* Removes a directory and its entries, which are files, links or empty directories. */
static int remove_dir(const char *path)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io_posix(), path, &names, &count);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        char *inside = xasprintf("%s/%s", path, names[i]);
        rc = io_remove(io_posix(), inside);
        free(inside);
    }
    io_names_free(&names, count);
    return rc == 0 || rc == -ENOENT ? io_remove(io_posix(), path) : rc;
}

static int empty_scratch(const salvage_output_t *self)
{
    int rc = remove_dir(self->links);
    rc = rc ? rc : remove_dir(self->store);
    return rc ? rc : io_remove(io_posix(), self->snapshot);
}

char *salvage_output_begin(salvage_output_t *self, const char *path)
{
    *self = (salvage_output_t){.path = path, .scratch = xasprintf("%s.salvaging", path)};
    self->links = xasprintf("%s/links", self->scratch);
    self->store = xasprintf("%s/store", self->scratch);
    self->snapshot = xasprintf("%s/snapshot", self->scratch);
    struct stat status;
    if (lstat(path, &status) == 0) {
        return already_exists(path);
    }
    char *lock = xasprintf("%s/LOCK", self->scratch);
    int rc = io_make_dir(io_posix(), self->scratch);
    rc = rc ? rc : io_open(io_posix(), lock, IO_WRITE | IO_CREATE, &self->lock);
    rc = rc ? rc : io_lock(io_posix(), self->lock);
    free(lock);
    if (rc) {
        (void)io_close(io_posix(), &self->lock); /* the directory is not ours to remove */
        return rc == -EWOULDBLOCK ? xasprintf("another process is writing %s", path)
                                  : failed(rc, "create", self->scratch);
    }
    rc = empty_scratch(self);
    return rc ? failed(rc, "empty", self->scratch) : NULL;
}

/* Some file systems have no exclusive rename, and others have no hard links. */
static char *publish(const salvage_output_t *self)
{
    int rc = renameat2(AT_FDCWD, self->snapshot, AT_FDCWD, self->path, RENAME_NOREPLACE);
    if (rc != 0 && (errno == EINVAL || errno == ENOSYS)) {
        rc = link(self->snapshot, self->path);
    }
    if (rc != 0) {
        return errno == EEXIST ? already_exists(self->path) : failed(-errno, "create", self->path);
    }
    char *path = xstrdup(self->path);
    rc = io_sync_dir(io_posix(), dirname(path));
    free(path);
    return rc ? failed(rc, "sync the directory of", self->path) : NULL;
}

char *salvage_output_write(const salvage_output_t *self, kv_t *kv)
{
    live_move_t move;
    if (live_move_read(kv_latest(kv), &move) == 0 && live_move_is_copying(&move)) {
        return xstrdup("the data is an unfinished copy of etcd, and a cluster restored from it "
                       "would accept writes: use another member, or migrate to a new cluster");
    }
    char *error = export_file_write(kv, io_posix(), self->snapshot, UINT64_MAX);
    return error ? error : publish(self);
}

/* Errors are ignored, because the next salvage to this path removes what is left. */
void salvage_output_end(salvage_output_t *self)
{
    if (self->lock && empty_scratch(self) == 0) {
        char *lock = xasprintf("%s/LOCK", self->scratch);
        (void)io_remove(io_posix(), lock);
        (void)io_remove(io_posix(), self->scratch);
        free(lock);
    }
    (void)io_close(io_posix(), &self->lock);
    free(self->scratch);
    free(self->links);
    free(self->store);
    free(self->snapshot);
    *self = (salvage_output_t){0};
}
