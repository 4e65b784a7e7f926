/* data_disks: measures how much a member may still write before one of its disks counts as full. It queries the file
 * systems, and any thread may call it. */
#pragma once

#include "store/mvcc/meta/capacity.h"

typedef struct {
    const char *store, *wal; /* a path on each disk; borrowed */
} data_disks_t;

/* Returns the free space of the fuller disk. `context` is a data_disks_t. A disk that cannot be queried counts as
 * having space, and the next write reports the actual error. */
disk_capacity_t data_disks_measure(void *context);
