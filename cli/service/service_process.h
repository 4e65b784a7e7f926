/* service_process: starts the children of `service run`: the program and its health checks. They are terminated when
 * this process exits for any reason. Call these only on the main thread, because the kernel sends the parent-death
 * signal when the forking thread exits. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum { SERVICE_PROCESS_SIGNALLED = 128 }; /* plus a signal's number, the exit code that it causes */

/* Starts the program and returns its pid, or -1 with errno set. When this process exits, the program gets SIGTERM, and
 * SIGKILL `grace_ms` later. */
pid_t service_process_program(char *const *argv, const sigset_t *mask, int64_t grace_ms);
/* Starts a shell command in its own process group, so that it can be killed with its children. Returns its pid or -1.
 * The command gets SIGKILL when this process exits. */
pid_t service_process_check(const char *command, const sigset_t *mask);
/* Converts a wait status to an exit code as a shell does: 128 plus the number of a fatal signal. */
int service_process_code(int status);
/* Returns a text such as "exit status 1" or "killed by SIGSEGV" for a status of waitpid. The caller frees it. */
char *service_process_describe(int status);
