/* data_mount_shell: finds out whether a member's data would be lost with its container.
 *
 * That is never so unless $CHECK_DATA_MOUNT has a value, as it does in the image. `dir` may be NULL, and need not exist
 * yet. */
#pragma once

#include "server/log/log_shell.h"

bool data_mount_is_ephemeral(const char *dir);
/* Logs a warning if it is. */
void data_mount_check(const char *dir, log_t *log);
