/* data_mount: finds out whether a directory in a container outlives that container. Pure. */
#pragma once

#include "base/slice.h"

typedef enum {
    DATA_MOUNT_OTHER,          /* a mount that the user has chosen, or unknown */
    DATA_MOUNT_CONTAINER,      /* the container's own file system */
    DATA_MOUNT_UNNAMED_VOLUME, /* the next container gets a new, empty one */
} data_mount_t;

/* `mountinfo` is the content of /proc/self/mountinfo. `path` is absolute, and has no symbolic links. */
data_mount_t data_mount_find(slice_t mountinfo, const char *path);
