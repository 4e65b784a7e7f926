/* disk_watch: caches the free disk space for actors that must not block, because a hung file system would otherwise
 * stall even read-only clients. A background thread does the measuring. */
#pragma once

#include "server/storage/data_disks_shell.h"

typedef struct disk_watch disk_watch_t;

/* Measures once before it returns. `measure` is normally data_disks_measure. `context` is borrowed. */
disk_watch_t *disk_watch_new(disk_capacity_t (*measure)(void *context), void *context);
/* Waits for a measurement that is in progress. */
void disk_watch_destroy(disk_watch_t **self_p);
/* Returns the latest measurement and requests a new one, so the result dates from about the time of the previous call.
 * Any thread may call it. */
disk_capacity_t disk_watch_latest(void *self);
