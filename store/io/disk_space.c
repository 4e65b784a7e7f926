#include "store/io/disk_space.h"

#include <errno.h>
#include <linux/magic.h>
#include <sys/statfs.h>

#include "messages/limits.h"
#include "store/io/btrfs_quota.h"

enum { RESERVE_PART = 4 }; /* the reserve is at most this fraction (1/n) of the file system */

static disk_space_t with_reserve(uint64_t total_bytes, uint64_t free_bytes)
{
    uint64_t part = total_bytes / RESERVE_PART;
    return (disk_space_t){.free_bytes = free_bytes,
                          .reserve_bytes = part < LIMIT_DISK_RESERVE ? part : LIMIT_DISK_RESERVE};
}

int disk_space_measure(const char *path, disk_space_t *space)
{
    *space = (disk_space_t){.free_bytes = UINT64_MAX};
    struct statfs disk;
    if (statfs(path, &disk) != 0) {
        return -errno;
    }
    uint64_t block_bytes = (uint64_t)disk.f_frsize;
    if (disk.f_blocks > 0 && block_bytes > 0) { /* ramfs and some FUSE mounts report no size */
        *space = with_reserve(disk.f_blocks * block_bytes, disk.f_bavail * block_bytes);
    }
    btrfs_quota_t quota;
    if ((uint32_t)disk.f_type == BTRFS_SUPER_MAGIC && btrfs_quota_read(path, &quota) &&
        quota.free_bytes < space->free_bytes) {
        *space = with_reserve(quota.limit_bytes, quota.free_bytes);
    }
    return 0;
}

disk_space_t disk_space_of(const char *path)
{
    disk_space_t space;
    (void)disk_space_measure(path, &space);
    return space;
}
