/* client_report_shell: logs the state of a client's connection. Not pure. The client's thread calls these in each turn,
 * under the lock, which they release while they log. */
#pragma once

#include "client/quoral.h"

/* Logs a new connection, or why there is none, and wakes the threads that wait for that. */
void client_report_connection(quoral_client_t *self, uint64_t now_us);
/* Queues a line if the cluster has been restored or replaced. */
void client_report_history(quoral_client_t *self);
/* Logs why caches and discoveries stay stale although the member answers. */
void client_report_events(quoral_client_t *self, uint64_t now_us);
/* Logs the lines that were queued under the lock. */
void client_report_queued(quoral_client_t *self);
