/* old_items: finds the items that a file's lists already have in the cluster, to replace or to keep them.
 * Embedded; one owner. */
#pragma once

#include "cli/cli.h"
#include "cli/commands/transfer/key_file.h"

typedef struct {
    cli_t *cli;
    const key_file_t *file;
    int64_t *revision_p; /* as for import_read */

    bytes_t **keys; /* sorted, without duplicates */
    size_t count, capacity;
    size_t bytes; /* of a request that deletes them */
} old_items_t;

/* The caller sets the first three fields, and calls old_items_deinit in any case. Both functions return 0, or print the
 * error and return an exit code. This one finds the keys of items that are in the cluster, but not in the file. */
int old_items_find(old_items_t *self) __attribute__((warn_unused_result));
/* Finds the file's keys whose list exists in the cluster, even as an empty one. */
int old_items_find_kept(old_items_t *self) __attribute__((warn_unused_result));
bool old_items_has(const old_items_t *self, slice_t key);
void old_items_deinit(old_items_t *self);
