/* poll: replaces poll() for the whole process, to cache the state of ZeroMQ sockets' mailbox descriptors (ZMQ_FD).
 * Optional speed-up. libzmq checks such a descriptor with poll({fd, POLLIN}, 1, 0). Every other call goes to the
 * kernel. All state is per thread, except for the switch that enables the cache.
 *
 * libzmq makes three such checks for each message that arrives alone. The cache answers them from the result of the
 * poll that began the actor's turn. "Readable" is returned only once, because libzmq then consumes the signal. A stale
 * "not readable" loses nothing: the descriptor stays readable, and the next turn sees it.
 *
 * Do not call zmq_disconnect() or zmq_unbind() on a cached socket; close it instead. They depend on commands sent in
 * the same turn, and would leave an endpoint in place that was connected or bound in that turn. */
#pragma once

#include <poll.h>
#include <stdbool.h>

/* The cache is enabled by default. Call this before any actor runs. */
void poll_cache_enable(bool is_enabled);
bool poll_cache_is_enabled(void);
/* Works like poll(), and caches the result until poll_cache_clear(). */
int poll_cache_poll(struct pollfd *fds, nfds_t count, int timeout_ms);
bool poll_cache_contains(int fd);
/* Call this at the end of each turn. Otherwise a thread that always has input on one socket would starve the others. */
void poll_cache_clear(void);
