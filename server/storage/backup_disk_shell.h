/* backup_disk: the backup actor's access to --backup-dir, which may be a network share that hangs. A child process
 * makes the system calls (backup_io_shell.h), so that each can time out. Not pure; one thread at a time. */
#pragma once

#include "server/log/log_shell.h"
#include "server/options/options.h"
#include "server/storage/data_disks_shell.h"
#include "store/io/io.h"

typedef struct backup_disk backup_disk_t;

/* Starts the child, without touching the directory. If that fails, it logs why, and all calls fail. Returns NULL
 * without --backup-dir. Borrows its arguments. The first listing warns if the directory is on one of the `data` disks.
 *
 * Call it on the main thread before any event loop runs. A starting child briefly shares all descriptors, and epoll
 * would keep reporting one that a loop has closed meanwhile. For the same reason, the child is never restarted. */
backup_disk_t *backup_disk_new(const options_t *options, const data_disks_t *data, log_t *log);
/* Nulls the pointer; accepts NULL. */
void backup_disk_destroy(backup_disk_t **self_p);

/* Returns the operations that backups need, for one open file at a time. After a call has failed with -ETIMEDOUT,
 * all others do so immediately until it has finished. They fail with -ECHILD if the child is not running. */
io_t *backup_disk_io(backup_disk_t *self);
/* Returns the directory's free space, or an unlimited one if that is unknown. `context` is that io_t. */
disk_capacity_t backup_disk_measure(void *context);
/* Shortens the timeout of the current and all later calls, so that the member can stop. Any thread; accepts NULL. */
void backup_disk_begin_stop(backup_disk_t *self);
