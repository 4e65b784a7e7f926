/* disk_capacity: a measurement of the fuller one of a member's disks. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* In bytes. `reserve` is kept free for the WAL and for flushes, and `left` is what is free beyond it. */
typedef struct {
    uint64_t left, reserve;
    uint64_t reserve_used;
} disk_capacity_t;

/* A disk counts as full this far above its reserve, because writes are still in flight when that is noticed. */
static inline uint64_t disk_capacity_margin(disk_capacity_t disk)
{
    return disk.reserve / 10;
}

static inline bool disk_capacity_is_ample(disk_capacity_t disk)
{
    return disk.left > 0 && disk.left >= disk_capacity_margin(disk);
}

static inline uint64_t disk_capacity_free(disk_capacity_t disk)
{
    return disk.left + disk.reserve - disk.reserve_used;
}

/* Returns how much space must stay free while a snapshot is received: half of what is left of the reserve, because
 * LevelDB writes its rows a second time. A snapshot may go deeper into the reserve than entries, because it frees the
 * old store, and a failed one frees its own files. With almost no space left, even creating them could fail. */
static inline uint64_t disk_capacity_snapshot_floor(uint64_t free_bytes, uint64_t reserve)
{
    uint64_t half = (free_bytes < reserve ? free_bytes : reserve) / 2;
    return half > reserve / 16 ? half : reserve / 16;
}
