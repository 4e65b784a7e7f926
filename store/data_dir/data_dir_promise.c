#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/data_dir/data_dir_join.h"
#include "store/data_dir/data_dir_private.h"

#define PROMISE_FILE "PROMISE"

/* No valid promise is this long. A longer file is read in part, and the joiner rejects it. */
enum { PROMISE_BYTES_MAX = 1 << 20 };

int data_dir_read_promise(const data_dir_t *self, bytes_t **promise_p, char **error)
{
    char *path = xasprintf("%s/" PROMISE_FILE, self->member);
    io_file_t *file = NULL;
    int rc = io_open(self->io, path, 0, &file);
    uint8_t *data = file ? xmalloc(PROMISE_BYTES_MAX) : NULL;
    size_t len = 0;
    rc = rc ? rc : io_read(self->io, file, data, PROMISE_BYTES_MAX, 0, &len);
    (void)io_close(self->io, &file); /* nothing was written */
    *promise_p = rc == 0 ? bytes_new(data, len) : NULL;
    rc = rc == 0 || rc == -ENOENT ? 0 : io_error(error, rc, "cannot read %s", path);
    free(data);
    free(path);
    return rc;
}

int data_dir_save_promise(const data_dir_t *self, slice_t promise, char **error)
{
    return dir_replace_file(self->io, self->member, PROMISE_FILE, promise, error);
}

int data_dir_delete_promise(const data_dir_t *self, char **error)
{
    return dir_delete_file(self->io, self->member, PROMISE_FILE, error);
}
