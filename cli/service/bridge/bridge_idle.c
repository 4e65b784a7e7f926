#include "cli/service/bridge/bridge_idle.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "cli/service/bridge/bridge_link.h"

/* An idle connection answers no PINGs, so its program may close it. */
enum { REUSE_US = 500000 };

typedef struct idle_connection {
    int fd;
    uint64_t expiry_us;
} idle_connection_t;

void bridge_idle_init(bridge_idle_t *self, size_t handlers)
{
    *self = (bridge_idle_t){.items = xcalloc(handlers, sizeof *self->items)};
    pthread_mutex_init(&self->lock, NULL);
}

void bridge_idle_deinit(bridge_idle_t *self)
{
    bridge_idle_close_expired(self, DEADLINE_NONE);
    pthread_mutex_destroy(&self->lock);
    free(self->items);
}

int bridge_idle_take(bridge_idle_t *self)
{
    for (;;) {
        pthread_mutex_lock(&self->lock);
        idle_connection_t idle =
            self->n > 0 ? self->items[--self->n] : (idle_connection_t){.fd = -1};
        pthread_mutex_unlock(&self->lock);
        uint64_t now_us = clock_monotonic_us();
        if (idle.fd < 0 || (now_us < idle.expiry_us && recv(idle.fd, &(char){0}, 1, MSG_PEEK) < 0 &&
                            errno == EAGAIN)) {
            return idle.fd;
        }
        bridge_link_close_idle(idle.fd);
    }
}

void bridge_idle_keep(bridge_idle_t *self, int fd)
{
    pthread_mutex_lock(&self->lock);
    self->items[self->n++] = (idle_connection_t){fd, clock_monotonic_us() + REUSE_US};
    pthread_mutex_unlock(&self->lock);
}

void bridge_idle_close_expired(bridge_idle_t *self, uint64_t now_us)
{
    pthread_mutex_lock(&self->lock);
    size_t closed = 0;
    while (closed < self->n && self->items[closed].expiry_us <= now_us) {
        bridge_link_close_idle(self->items[closed++].fd);
    }
    self->n -= closed;
    memmove(self->items, self->items + closed, self->n * sizeof *self->items);
    pthread_mutex_unlock(&self->lock);
}
