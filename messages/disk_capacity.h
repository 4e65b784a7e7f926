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
