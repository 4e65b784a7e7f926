#include "store/io/btrfs_quota.h"

#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    PENDING_PART = 4
}; /* reservations above this fraction (1/n) of the free space start a commit */

/* Opens the sysfs directory of the quota group of the subvolume that contains `dir`. Returns -1 if there is none. */
static int open_group(int dir)
{
    struct btrfs_ioctl_fs_info_args info = {0};
    struct btrfs_ioctl_ino_lookup_args subvolume = {.objectid = BTRFS_FIRST_FREE_OBJECTID};
    if (ioctl(dir, BTRFS_IOC_FS_INFO, &info) != 0 ||
        ioctl(dir, BTRFS_IOC_INO_LOOKUP, &subvolume) != 0) {
        return -1;
    }
    char uuid[2 * sizeof info.fsid + sizeof "----"];
    for (size_t i = 0, len = 0; i < BTRFS_FSID_SIZE; i++) {
        const char *dash = i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "";
        len += (size_t)snprintf(uuid + len, sizeof uuid - len, "%s%02x", dash, info.fsid[i]);
    }
    char path[128];
    (void)snprintf(path, sizeof path, "/sys/fs/btrfs/%s/qgroups/0_%llu", uuid,
                   (unsigned long long)subvolume.treeid);
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* Returns 0 if the file cannot be read. */
static uint64_t read_number(int group, const char *name)
{
    int fd = openat(group, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    char text[32] = "";
    ssize_t len = read(fd, text, sizeof text - 1);
    close(fd);
    return len > 0 ? strtoull(text, NULL, 10) : 0;
}

static uint64_t remaining(uint64_t bytes, uint64_t used)
{
    return bytes > used ? bytes - used : 0;
}

static void apply_limit(btrfs_quota_t *quota, int group, const char *limit_name,
                        const char *used_name)
{
    uint64_t limit = read_number(group, limit_name);
    uint64_t free_bytes = limit ? remaining(limit, read_number(group, used_name)) : UINT64_MAX;
    if (free_bytes < quota->free_bytes) {
        *quota = (btrfs_quota_t){.limit_bytes = limit, .free_bytes = free_bytes};
    }
}

/* Btrfs updates the usage when it commits a transaction, by default every 30 s. Until then, every write counts as a
 * reservation, even an overwrite. An early commit keeps a busy member from appearing full. */
static void subtract_reservations(btrfs_quota_t *quota, int group, int dir)
{
    uint64_t pending = read_number(group, "rsv_data") + read_number(group, "rsv_meta_pertrans") +
                       read_number(group, "rsv_meta_prealloc");
    if (pending > quota->free_bytes / PENDING_PART) {
        (void)ioctl(dir, BTRFS_IOC_START_SYNC, NULL);
    }
    quota->free_bytes = remaining(quota->free_bytes, pending);
}

bool btrfs_quota_read(const char *directory, btrfs_quota_t *quota)
{
    *quota = (btrfs_quota_t){.free_bytes = UINT64_MAX};
    int dir = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return false;
    }
    int group = open_group(dir);
    if (group >= 0) {
        apply_limit(quota, group, "max_referenced", "referenced");
        apply_limit(quota, group, "max_exclusive", "exclusive");
        if (quota->limit_bytes) {
            subtract_reservations(quota, group, dir);
        }
        close(group);
    }
    close(dir);
    return quota->limit_bytes != 0;
}
