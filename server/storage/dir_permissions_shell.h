/* dir_permissions: warns if other users can access the member's data. */
#pragma once

#include "server/log/log_shell.h"

/* Logs a warning if `dir`, the value of `flag`, grants any permission to its group or to others. A directory that does
 * not exist yet gets no warning, because it will be created with mode 0700. */
void dir_permissions_check(const char *flag, const char *dir, log_t *log);
