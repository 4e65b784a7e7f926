/* curve_flow: replaces recv(), epoll_ctl() and epoll_wait() for the whole process, to bound the memory that libzmq
 * holds for CURVE clients. Calls for other descriptors pass through. One instance per process; thread-safe, provided
 * that one I/O thread serves all these clients.
 *
 * libzmq allocates a frame as soon as it has read its size, and cannot pause or close a single connection. So the last
 * byte of the size stays in the socket until the frame has memory (frame_memory.h), and libzmq gets no input events for
 * the connection meanwhile. A connection is known for as long as it is in libzmq's epoll set, which it leaves before it
 * is closed. */
#pragma once

#include "base/memory/memory_budget.h"

/* Call before the sockets listen. `memory` must outlive libzmq's threads. libzmq refuses frames above `frame_max`. */
void curve_flow_begin(const memory_budget_t *memory, size_t frame_max);
/* The gateway calls these when it has emptied libzmq's receive queue, and at the end of each turn. `queued_bytes` is
 * the size of the requests that it still holds. Heavy senders are read only a little further until it `wants_more`. */
void curve_flow_drained(size_t queued_bytes);
void curve_flow_end_turn(size_t queued_bytes, bool wants_more);
/* Identifies a connection by its descriptor, in the low half, and its inode, because descriptors are reused. */
uint64_t curve_flow_id(int fd);
#define CURVE_FLOW_CLOSED UINT64_MAX
/* Stops or resumes reading the connection. It may have closed. */
void curve_flow_pause(uint64_t id, bool is_paused);
/* Returns true if the connection is not being read, because its next frame waits for memory. */
bool curve_flow_awaits_memory(uint64_t id);
/* Disconnects the subscribers whose kernel buffer is full, so that libzmq frees their queues. Returns their number. */
size_t curve_flow_close_stalled_subscribers(void);
