/* disk_space: the free space of a file system, and how much of it a member keeps in reserve. Not pure; any thread.
 *
 * The reserve is for the writes that stop the member when they fail: WAL segments, flushes and LevelDB's own
 * compactions. Client writes are refused before they reach it, and background work stays out of it. The exception is
 * work that frees space, since it is the only way out of a full disk: it may borrow part of the reserve for one small
 * step at a time (docs/guides/capacity.md#disk-space). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

typedef struct {
    uint64_t free_bytes, reserve_bytes;
} disk_space_t;

/* Returns 0 or a negative errno. On failure the space is reported as unlimited: the next write will show the cause.
 * A file system that reports no size is unlimited too. The quota of a btrfs subvolume counts as its disk. */
int disk_space_measure(const char *path, disk_space_t *space);
/* Like disk_space_measure, for callers that ignore the error. */
disk_space_t disk_space_of(const char *path);

/* The free space above the reserve. */
static inline uint64_t disk_space_spare(disk_space_t space)
{
    return space.free_bytes > space.reserve_bytes ? space.free_bytes - space.reserve_bytes : 0;
}

/* Returns true if a quarter of the reserve would be left after writing `bytes`. Use it for a step that can be abandoned
 * at any time. */
static inline bool disk_space_leaves_quarter(disk_space_t space, uint64_t bytes)
{
    return space.free_bytes >= bytes + space.reserve_bytes / 4;
}

/* Returns true if half of the reserve would be left after writing `bytes`. Use it for writes through LevelDB, which
 * stops the member if it runs out of space. */
static inline bool disk_space_leaves_half(disk_space_t space, uint64_t bytes)
{
    return space.free_bytes >= bytes + space.reserve_bytes / 2;
}
