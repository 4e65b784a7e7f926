/* When a diverged member is resynchronized, its old store is kept, so that operators can inspect it. The list of
 * differing keys marks the store. That file is made durable before the new generation can become active, so that a
 * restart in between does not remove the old store as a leftover.
 *
 *     n/differing-keys.jsonl   once this file exists, generation n is kept
 *     n -> n.kept              the rename that replaces removal; startup ignores n.kept */
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/data_dir/data_dir_private.h"

static const char list_name[] = "differing-keys.jsonl";

int data_dir_keep(data_dir_t *self, slice_t differing_keys, char **error)
{
    return dir_replace_file(self->io, self->store, list_name, differing_keys, error);
}

int keep_or_remove(data_dir_t *self, const char *path, char **error)
{
    char *list = xasprintf("%s/%s", path, list_name);
    bool is_kept = dir_has_file(self->io, list);
    free(list);
    if (!is_kept) {
        return dir_remove(self->io, path, error);
    }
    char *kept = xasprintf("%s.kept", path);
    int rc = io_rename(self->io, path, kept);
    if (rc < 0) {
        io_error(error, rc, "cannot rename %s to %s", path, kept);
    }
    free(kept);
    return rc;
}

int data_dir_space(const data_dir_t *self, disk_space_t *space, char **error)
{
    int rc = disk_space_measure(self->root, space);
    return rc < 0 ? io_error(error, rc, "cannot determine the free disk space for %s", self->root)
                  : 0;
}
