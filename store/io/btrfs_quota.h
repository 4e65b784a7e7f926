/* btrfs_quota: the quota of a btrfs subvolume, which statfs() does not reflect. Not pure; any thread.
 *
 * Only root may search the quota tree, so the numbers come from sysfs (Linux 5.9). That does not show the parent groups
 * of a subvolume, so their limits are not detected. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

typedef struct {
    uint64_t limit_bytes, free_bytes;
} btrfs_quota_t;

/* `directory` must be on btrfs. Returns false if its subvolume has no limit, or if the limit cannot be read. */
bool btrfs_quota_read(const char *directory, btrfs_quota_t *quota);
