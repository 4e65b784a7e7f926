/* bridge_port: reserves the program's address, and checks whether its server is ready. Uses sockets and the clock;
 * embedded in its owner, and used on one thread.
 *
 * Some ZeroMQ libraries log each connection that ends without a handshake, so a ZeroMQ probe stays connected. It sends
 * no request, and only a REP or ROUTER socket keeps it, so no reply can be routed to it. */
#pragma once

#include "cli/service/bridge/bridge_address.h"
#include "cli/service/bridge/bridge_link.h"

typedef struct {
    bridge_address_t address;
    bool is_zeromq;
    int reservations[2]; /* "localhost" has two addresses */
    size_t reservations_n;
    bridge_link_t probe;
    uint64_t probe_end_us; /* 0 if there is no probe, and DEADLINE_NONE for a standing one */
    uint64_t reconnect_us; /* no ZeroMQ probe starts before this time */
    bool is_ready, is_released;
    /* What the last ZeroMQ probe has found. */
    bool is_router, was_closed, was_silent;
    const char *unsupported; /* why the program can never be ready, or NULL */
} bridge_port_t;

/* Returns NULL, or a static error if another process would receive the requests. Call bridge_port_close either way. */
const char *bridge_port_init(bridge_port_t *self, const bridge_address_t *address, bool is_zeromq);
/* Releases the port, and closes the probe. Accepts a zeroed instance, and may be called twice. */
void bridge_port_close(bridge_port_t *self);
/* Starts no more probes, and lets another `service run` have the port once it is closed. May be called twice. */
void bridge_port_release(bridge_port_t *self);
/* Returns whether the server accepts connections. Call it often while it returns false, and after
 * SIGIO, which a standing probe raises when it has input. */
bool bridge_port_check(bridge_port_t *self);
/* Makes the server unready until a new probe has succeeded. */
void bridge_port_doubt(bridge_port_t *self);
