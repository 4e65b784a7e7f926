/* import_read: reads many keys or ranges at one revision, in as few requests as the member allows. */
#pragma once

#include "cli/cli.h"

typedef struct {
    size_t count;
    /* Fills in a request, whose key and range_end the reader frees. It may be called again for an index. */
    void (*describe)(void *arg, size_t index, Etcdserverpb__RangeRequest *range);
    /* Borrows each response, in order. Returns 0, or prints an error and returns an exit code. */
    int (*take)(void *arg, size_t index, Etcdserverpb__RangeResponse *response);
    /* Returns whether to skip a range that the user may not read, instead of failing. May be NULL. */
    bool (*is_optional)(void *arg, size_t index);
    void *arg;
} import_read_t;

/* If *revision_p is 0, the first response sets it. Returns 0, or prints the error and returns an exit code. */
int import_read(cli_t *cli, const import_read_t *read, int64_t *revision_p)
    __attribute__((warn_unused_result));
