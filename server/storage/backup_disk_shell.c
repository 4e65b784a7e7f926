#include "server/storage/backup_disk_shell.h"

#include <sys/stat.h>

static bool is_same_disk(const char *a, const char *b)
{
    struct stat first;
    struct stat second;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev;
}

void backup_disk_warn(const data_disks_t *data, const char *backups, log_t *log)
{
    if (backups && (is_same_disk(backups, data->store) || is_same_disk(backups, data->wal))) {
        log_write(log, LEVEL_WARN, LOG_HERE,
                  "--backup-dir is on the same disk as the data: if that disk fails, the backups "
                  "are lost too",
                  NULL);
    }
}
