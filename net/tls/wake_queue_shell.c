#include "net/tls/wake_queue_shell.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>

wake_queue_t wake_queue(void)
{
    wake_queue_t self = {.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
    if (self.fd < 0) {
        abort(); /* out of descriptors at startup, which is as fatal as out of memory */
    }
    return self;
}

void wake_queue_push(wake_queue_t *self, queue_link_t *link)
{
    queue_link_t *newest = atomic_load_explicit(&self->newest, memory_order_relaxed);
    do {
        link->next = newest;
    } while (!atomic_compare_exchange_weak_explicit(&self->newest, &newest, link,
                                                    memory_order_release, memory_order_relaxed));
    if (!newest) { /* otherwise the reader already has a wake-up pending */
        eventfd_write(self->fd, 1);
    }
}

queue_link_t *wake_queue_pop_all(wake_queue_t *self)
{
    eventfd_t count = 0;
    queue_link_t *oldest = NULL;
    /* Clear the eventfd first, or the wake-up for a later item would be lost. */
    (void)eventfd_read(self->fd, &count);
    queue_link_t *link = atomic_exchange_explicit(&self->newest, NULL, memory_order_acquire);
    while (link) {
        queue_link_t *next = link->next;
        link->next = oldest;
        oldest = link;
        link = next;
    }
    return oldest;
}
