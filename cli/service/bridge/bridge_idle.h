/* bridge_idle: a worker's unused connections to its program. Uses sockets and the clock; embedded in its owner, and
 * shared by the handlers' threads.
 *
 * Only connections to a REP socket are kept. A ROUTER's second reply would reach another caller, and HTTP servers drop
 * connections without notice. */
#pragma once

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

typedef struct {
    pthread_mutex_t lock;
    struct idle_connection *items; /* the newest is last */
    size_t n;
} bridge_idle_t;

/* Each handler may keep one connection after it has called bridge_idle_take. */
void bridge_idle_init(bridge_idle_t *self, size_t handlers);
void bridge_idle_deinit(bridge_idle_t *self);
/* Returns the newest connection that is still usable, or -1. */
int bridge_idle_take(bridge_idle_t *self);
void bridge_idle_keep(bridge_idle_t *self, int fd);
/* With DEADLINE_NONE, it closes all connections. */
void bridge_idle_close_expired(bridge_idle_t *self, uint64_t now_us);
