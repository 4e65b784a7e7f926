/* data_mount_shell: warns if a member's data would be lost with its container. */
#pragma once

#include "server/log/log_shell.h"

/* Does nothing unless $CHECK_DATA_MOUNT is set, as it is in the image. `dir` may be NULL, and need not exist yet. */
void data_mount_check(const char *dir, log_t *log);
