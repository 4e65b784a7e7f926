/* epoll: the calls that event loops cannot recover from. They fail only without kernel memory, without descriptors at
 * startup, or because of a bug, so they abort as a failed allocation does. */
#pragma once

#include <stdlib.h>
#include <sys/epoll.h>

static inline int epoll_open(void)
{
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    if (epoll < 0) {
        abort();
    }
    return epoll;
}

/* `source` becomes the data pointer of the descriptor's events. */
static inline void epoll_watch(int epoll, int operation, int fd, uint32_t events, void *source)
{
    struct epoll_event event = {.events = events, .data.ptr = source};
    if (epoll_ctl(epoll, operation, fd, &event) < 0) {
        abort();
    }
}
