/* job: the processes of a command that runs under a lock. Reads /proc and sends signals; embedded in its owner.
 *
 * They are found by ancestry and signaled singly. A process group of their own would take the terminal from them, and
 * would miss the children of programs that start another group, as timeout(1) does. An orphan in a session of its own
 * is a daemon, and is not part of the job. */
#pragma once

#include "cli/process_list.h"

typedef struct {
    pid_t command;            /* set by the owner */
    pid_t session;            /* in which the command was started */
    process_list_t inherited; /* not the command's, as after `sidecar & exec quoralctl` */
    process_list_t
        members; /* at the last signal; these do not become daemons if their parent exits */
} job_t;

/* Makes this process the parent of the command's orphans. Call it before starting the command. */
void job_init(job_t *self);
void job_deinit(job_t *self);
/* Sends a signal, followed by SIGCONT for stopped processes. 0 sends none. Returns whether any process is left. */
bool job_signal(job_t *self, int number);
