/* thread: starts helper threads that are not actors.
 *
 * An actor that blocks stops reading its mailbox, so calls that can hang, such as DNS lookups, run on helper threads.
 * Use periodic_task_shell.h for work that repeats, and background_jobs_shell.h for one-off jobs. */
#pragma once

#include <pthread.h>

/* Starts a thread with all signals blocked, because only the main thread handles them. `name` appears in top -H and has
 * at most 15 characters. Aborts on failure, as a failed allocation does. */
pthread_t thread_start(const char *name, void *(*run)(void *context), void *context);
