/* restore_removals: runs a directory_restore to its end, in the smallest slices. */
#pragma once

#include <stdlib.h>

#include "actors/gateway/discovery/directory_restore.h"

static inline int removal_by_key(const void *a, const void *b)
{
    return slice_compare(((const removed_instance_t *)a)->name, ((const removed_instance_t *)b)->name);
}

/* Sorts the items. */
static inline void restore_removals(directory_t *part, const layout_mapping_t *mapping, removed_instance_t *items,
                                    size_t n, int64_t revision, uint64_t now_ms)
{
    if (n > 0) {
        qsort(items, n, sizeof *items, removal_by_key);
    }
    directory_restore_t *restore = directory_restore_new(part, mapping, revision);
    for (size_t i = 0; i < n;) {
        i += directory_restore_add(restore, &items[i], 0, &(size_t){1}); /* the time comes last */
    }
    while (!directory_restore_finish(restore, true, now_ms, &(size_t){1})) {
    }
    directory_restore_destroy(&restore);
    directory_update(part, now_ms);
}
