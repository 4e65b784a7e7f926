/* recover: the command `quorald recover`, which makes a stopped member the only one of its cluster, ends all locks, and
 * raises the revision (docs/guides/recovery.md#recover-from-quorum-loss). Touches files and sockets, and may change the
 * process user.
 *
 * Only the applied log shows which locks exist, and its uncommitted end may be applied only once the member is alone.
 * The revision is raised in the store, because a new operation would need a feature level. The log is then discarded,
 * so that no member can replay it. NOTE_RECOVERING keeps the member from starting between these steps. */
#pragma once

#include "server/options/options.h"

/* Prints the outcome, and returns the exit code. */
int recover_shell_run(options_t *options);
