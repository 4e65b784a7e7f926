/* draining: the old sockets to a member whose URLs have changed. They stay in use until the new sockets are connected,
 * so that no message is lost in between; a forwarded proposal, for example, is sent only once. Uses ZeroMQ and the
 * clock. Embedded in its owner and used on its thread. */
#pragma once

#include <czmq.h>

enum { DRAINING_LANES = 2 };

typedef struct {
    zsock_t *sockets[DRAINING_LANES];
    uint64_t used_us, due_us; /* due_us is 0 if there are no sockets */
} draining_sockets_t;         /* zero-initialised is empty */

/* Takes ownership of the sockets and nulls them. Closes any that were draining before. */
void draining_take(draining_sockets_t *self, zsock_t *sockets[DRAINING_LANES]);
/* Returns the socket to send on now: the old one of this lane, or `replacement`, which may be NULL. */
zsock_t *draining_choose(draining_sockets_t *self, int lane, zsock_t *replacement);
void draining_close(draining_sockets_t *self); /* idempotent */
