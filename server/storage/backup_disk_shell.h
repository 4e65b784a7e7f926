/* backup_disk: warns at startup if scheduled backups are stored on the same file system as the data. */
#pragma once

#include "server/log/log_shell.h"
#include "server/storage/data_disks_shell.h"

/* Logs a warning if the directory `backups` shares a file system with the store or the WAL, since one disk failure
 * would then destroy both. `backups` is NULL if scheduled backups are off. */
void backup_disk_warn(const data_disks_t *data, const char *backups, log_t *log);
