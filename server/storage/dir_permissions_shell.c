#include "server/storage/dir_permissions_shell.h"

#include <stdlib.h>
#include <stdio.h>
#include <sys/stat.h>

void dir_permissions_check(const char *flag, const char *dir, log_t *log)
{
    struct stat found;
    if (stat(dir, &found) != 0 || !S_ISDIR(found.st_mode) || (found.st_mode & 077) == 0) {
        return;
    }
    char mode[8];
    (void)snprintf(mode, sizeof mode, "%04o", (unsigned)found.st_mode & 07777);
    log_write(log, LEVEL_WARN, LOG_HERE,
              "the directory is accessible to other users: restrict it with `chmod 0700`",
              LOG_FIELDS(log_text(flag, dir), log_text("mode", mode)));
}
