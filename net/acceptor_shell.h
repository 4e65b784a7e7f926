/* acceptor: keeps listening sockets in its owner's epoll set, and accepts connections on them. Touches sockets.
 * Embedded in its owner; single-threaded.
 *
 * When the process or the system runs out of descriptors, a listening socket stays readable and would make the owner's
 * loop spin. All listeners are then paused for a moment. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct listener {
    int source; /* A type tag. It is the first member of every object in the owner's epoll set. */
    int fd;
    const void *context; /* opaque to the acceptor */
    struct listener *next;
} listener_t;

typedef struct {
    int epoll; /* borrowed */
    listener_t *listeners;
    uint64_t resume_us; /* when a pause ends; UINT64_MAX if not paused */
} acceptor_t;

acceptor_t acceptor(int epoll);
/* Takes ownership of the socket. Its epoll events have the listener_t as their data pointer. */
void acceptor_add(acceptor_t *self, int source, int fd, const void *context);
/* Closes the listening sockets that were added with this context. Do not call it while handling a batch of epoll
 * events. */
void acceptor_remove(acceptor_t *self, const void *context);
/* Accepts a connection, and returns its non-blocking socket. Returns -1 if none is waiting, on an error, or after a
 * burst of rejected connections. The owner limits how many it accepts per turn. */
int acceptor_next(acceptor_t *self, const listener_t *listener, uint64_t now_us);
/* Pauses all listeners for a moment. New connections wait in the kernel meanwhile. */
void acceptor_pause(acceptor_t *self, uint64_t now_us);
/* Resumes paused listeners when it is time. Call it in every turn of the loop. */
void acceptor_tick(acceptor_t *self, uint64_t now_us);
/* Closes all listening sockets. It may be called more than once. */
void acceptor_close(acceptor_t *self);
