/* bridge_port: reserves the program's port, and checks whether its server is ready. Uses sockets and the clock;
 * embedded in its owner, and used on one thread. */
#pragma once

#include "net/http/http_probe.h"

typedef struct {
    const http_probe_target_t *target; /* borrowed */
    int reservations[2];               /* "localhost" has two addresses */
    size_t reservations_n;
    int probe_fd;
    uint64_t probe_end_us; /* 0 if there is no probe */
    bool is_ready;
} bridge_port_t;

/* Returns NULL, or a static error if another process would receive the requests. Call bridge_port_deinit either way. */
const char *bridge_port_init(bridge_port_t *self, const http_probe_target_t *target);
/* Accepts a zeroed instance. */
void bridge_port_deinit(bridge_port_t *self);
/* Lets another `service run` have the port once it is closed. May be called twice. */
void bridge_port_release(bridge_port_t *self);
/* Returns whether the server accepts connections. Call it often while it returns false. */
bool bridge_port_check(bridge_port_t *self);
