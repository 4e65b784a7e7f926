/* client_outflow_shell: notices that a worker's last replies are still on their way over a slow link. Reads the
 * kernel's counters. _outflow.py does the same.
 *
 * ZMQ_LINGER is not enough. It is a fixed time, and libzmq closes a connection as soon as the kernel has taken the last
 * byte. The kernel answers the pool's next PING with a reset, and discards what it has not sent. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Starts zeroed. */
typedef struct {
    uint64_t progress;
    uint64_t give_up_us;
} client_outflow_t;

/* Reports the size of a reply. The kernel sees nothing of a large one while libzmq encrypts it. */
void client_outflow_note(client_outflow_t *self, size_t bytes, uint64_t now_us);

/* `socket` is a bound socket of libzmq. The result is true for the linger time after the last progress, unless all
 * callers have left, as pools do when they have their replies. */
bool client_outflow_is_moving(client_outflow_t *self, void *socket, uint64_t now_us);

/* Returns whether a caller is connected to the bound socket. It is also true if the system does not reveal that. */
bool client_outflow_has_callers(void *socket);
