/* import_plan: compares a key file with the cluster at one revision, and collects the changes. Embedded; one owner. */
#pragma once

#include "cli/commands/history/restore_call.h"
#include "cli/commands/transfer/key_file.h"
#include "cli/commands/transfer/old_items.h"

typedef struct {
    cli_t *cli;
    const key_file_t *file;
    const char *delete_prefix; /* contains all keys of the file; NULL deletes nothing */
    bool only_missing;

    Quoral__RestoreRequest request;
    old_items_t kept_lists; /* only while the plan is made */
    size_t capacity;
    size_t bytes; /* an upper bound for the request, and for the one that undoes it */
    size_t created, updated, deleted, kept, leased;
    const bytes_t *skipped; /* the first key of the file that is leased only in the cluster */
} import_plan_t;

/* The caller sets the first four fields, and deinitializes `request` afterward. Returns 0, or prints the error and
 * returns an exit code. */
int import_plan_make(import_plan_t *self) __attribute__((warn_unused_result));
void import_plan_print(const import_plan_t *self);
