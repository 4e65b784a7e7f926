/* service_descendants: stops the processes that the program of `service run` leaves behind, such as the server of
 * `npm start`. Reads /proc and sends signals; embedded in its owner, which must block SIGCHLD.
 *
 * Each process is signaled singly, because the program shares its process group with quoralctl and with whatever
 * started that. A process that has started a session of its own is a daemon, and keeps running. */
#pragma once

#include <signal.h>
#include <stdio.h>
#include <sys/types.h>

#include "cli/process_list.h"

typedef struct {
    process_list_t inherited; /* not the program's, as after `sidecar & exec quoralctl` */
} service_descendants_t;

/* Makes this process the parent of the program's orphans. Call it before starting the program. */
void service_descendants_init(service_descendants_t *self);
/* Accepts a zeroed instance. */
void service_descendants_deinit(service_descendants_t *self);
/* Reaps the children that have exited, except for these two, whose statuses others need. Either may be 0. */
void service_descendants_reap(pid_t program, pid_t health_check);
/* Call it after `program` has exited. Sends SIGTERM to its descendants, and SIGKILL 30 s later, and returns once they
 * have exited. Meanwhile it consumes the blocked `signals`, and passes on SIGTERM and SIGINT. */
void service_descendants_stop(const service_descendants_t *self, pid_t program,
                              const sigset_t *signals, FILE *warnings);
