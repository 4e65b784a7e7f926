/* old_items: finds the keys that belong to the items of a file's lists in the cluster, but are not in the file.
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

/* The caller sets the first three fields, and calls old_items_deinit in any case. Returns 0, or prints the error and
 * returns an exit code. */
int old_items_find(old_items_t *self) __attribute__((warn_unused_result));
void old_items_deinit(old_items_t *self);
