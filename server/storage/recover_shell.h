/* recover: the command `quorald recover`, which makes a stopped member the only one of its cluster, and ends all locks
 * (docs/guides/recovery.md#recover-from-quorum-loss). Touches files and sockets, and may change the process user.
 *
 * Only the applied log shows which locks exist, and its uncommitted end may be applied only once the member is alone.
 * The command therefore writes to the log twice, and NOTE_RECOVERING keeps the member from starting in between. */
#pragma once

#include "server/options/options.h"

/* Prints the outcome, and returns the exit code. */
int recover_shell_run(options_t *options);
