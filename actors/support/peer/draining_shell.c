#include "actors/support/peer/draining_shell.h"

#include "base/time/clock_shell.h"

enum {
    DRAIN_MAX_US = 1000000, /* how long to wait for the new connections */
    IDLE_US = 20000         /* idle time before the switch, so that no message overtakes another */
};

void draining_close(draining_sockets_t *self)
{
    for (int lane = 0; lane < DRAINING_LANES; lane++) {
        zsock_destroy(&self->sockets[lane]);
    }
    self->due_us = 0;
}

void draining_take(draining_sockets_t *self, zsock_t *sockets[DRAINING_LANES])
{
    uint64_t now_us = clock_monotonic_us();
    draining_close(self);
    *self = (draining_sockets_t){.used_us = now_us, .due_us = now_us + DRAIN_MAX_US};
    for (int lane = 0; lane < DRAINING_LANES; lane++) {
        self->sockets[lane] = sockets[lane];
        sockets[lane] = NULL;
    }
}

static bool can_send(zsock_t *socket)
{
    return socket && (zsock_events(socket) & ZMQ_POLLOUT);
}

zsock_t *draining_choose(draining_sockets_t *self, int lane, zsock_t *replacement)
{
    if (self->due_us == 0) {
        return replacement;
    }
    uint64_t now_us = clock_monotonic_us();
    bool is_drained = now_us - self->used_us >= IDLE_US && can_send(replacement);
    if (now_us >= self->due_us || is_drained) {
        draining_close(self);
        return replacement;
    }
    if (!can_send(self->sockets[lane])) {
        return replacement;
    }
    self->used_us = now_us;
    return self->sockets[lane];
}
