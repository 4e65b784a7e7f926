/* ready: a thread asks the kernel once a turn which of its descriptors have something.
 *
 * libzmq looks at a socket's descriptor with a poll() of its own before it reads from it, after it, and again when
 * there are no more messages: three system calls for each message that comes alone. Here the thread's own poll() is
 * remembered, and this module defines poll() for the program and its libraries, as admission does with accept(): what
 * libzmq asks in that turn is answered from memory. "Yes" counts once, since libzmq then takes what is there. "No"
 * though something has just come loses nothing: the descriptor stays readable, and the next turn finds it.
 *
 * Only zmq_disconnect and zmq_unbind need what their own turn has sent to the socket: without it libzmq keeps what was
 * connected or bound in that turn. Sockets that are asked for here are closed instead.
 */
#pragma once

#include <poll.h>
#include <stdbool.h>

/* poll(), remembered by this thread until ready_forget. */
int ready_poll(struct pollfd *fds, nfds_t count, int timeout_ms);
bool ready_knows(int fd);
/* The turn is over. Without this, a thread that always has messages from one actor would never hear of another. */
void ready_forget(void);
/* Until ready_release, libzmq finds this descriptor of a socket unreadable on this thread. The socket then processes no
 * commands from libzmq's I/O threads, so none of its connections begins or ends. */
void ready_hold(int fd);
void ready_release(void);
