/* curve_flow: replaces recv(), epoll_ctl() and epoll_wait() for the whole process, to bound the memory that libzmq
 * holds for CURVE clients. Calls for other descriptors pass through. One instance per process; thread-safe, provided
 * that one I/O thread serves all these clients.
 *
 * libzmq allocates a frame as soon as it has read its size, and cannot pause or close a single connection. So the last
 * byte of the size stays in the socket until the frame has memory (frame_memory.h), and libzmq gets no input events for
 * the connection meanwhile. A connection is known for as long as it is in libzmq's epoll set, which it leaves before it
 * is closed. */
#pragma once

#include "base/memory_budget.h"

/* Call before the sockets listen. `memory` must outlive libzmq's threads. libzmq refuses frames above `frame_max`. */
void curve_flow_begin(const memory_budget_t *memory, size_t frame_max);
/* Reports the total size of the requests that wait in the gateway, and whether it has just emptied libzmq's queue. */
void curve_flow_set_queued(size_t bytes, bool has_drained);
/* Returns true if the connection is not being read, because its next frame waits for memory. */
bool curve_flow_awaits_memory(int fd);
/* Disconnects the subscribers whose kernel buffer is full, so that libzmq frees their queues. Returns their number. */
size_t curve_flow_close_stalled_subscribers(void);
