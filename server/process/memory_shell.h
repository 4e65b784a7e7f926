/* memory: keeps the process's resident memory close to what its budget counts. glibc keeps memory that is freed in the
 * middle of a heap, so a thread returns it to the operating system. */
#pragma once

#include <stddef.h>

#include "base/threads/periodic_task_shell.h"

/* Sets the limit of exhaustion_budget(), and tunes the allocator for it. Call it before the actors start. */
void memory_shell_configure(size_t limit);
/* Starts the thread. */
periodic_task_t *memory_shell_start(void);
