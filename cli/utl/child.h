/* child: waits for a child process, and postpones termination signals until it has exited, so that the caller can clean
 * up and leaves no orphan. For single-threaded programs. */
#pragma once

#include <signal.h>
#include <sys/types.h>

/* Call this before starting the child. Returns the previous signal mask, which the child must use. */
sigset_t child_block_signals(void);
/* Forwards termination signals to the child until it exits, and returns its wait status. */
int child_wait(pid_t child);
/* Restores the mask. A signal that was forwarded now takes effect in this process too. */
void child_unblock_signals(const sigset_t *previous);
