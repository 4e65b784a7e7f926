/* router: our own ROUTER socket for requests. It turns the bytes of any number of connections into messages, and back.
 * Pure; owned by the gateway's thread.
 *
 * libzmq wakes its I/O thread for each request and each response, which was a third of the cost of a request
 * (docs/internals/design.md#zeromq-clients).
 *
 * A client's route is the routing id that it has chosen, or else a generated one that begins with %x00. Its messages
 * are dropped while another connection has the same routing id. */
#pragma once

#include "base/bytes.h"
#include "net/zmtp/zmtp_server.h"

typedef struct router router_t;

typedef struct {
    size_t frame_max;   /* bytes; a larger frame closes the connection */
    size_t waiting_max; /* limit of one client's unsent bytes, without large bodies */
    const memory_budget_t *memory;
    const size_t *queued_bytes; /* see zmtp_server_cfg_t */
    uint64_t handshake_us;      /* see zmtp_server_cfg_t */
} router_cfg_t;

typedef struct {
    void *context;
    /* Delivers a message of `count` frames, of which `frames` holds at most NATIVE_FRAMES_MAX. All arguments are
     * borrowed. */
    void (*message)(void *context, const zmtp_client_t *client, slice_t route,
                    const slice_t *frames, size_t count);
    /* Called when the connection of this route has closed, after its last message. */
    void (*left)(void *context, const zmtp_client_t *client, slice_t route);
} router_sink_t;

router_t *router_new(const router_cfg_t *cfg, const router_sink_t *sink);
/* All connections must have been removed. Nulls the pointer; accepts NULL. */
void router_destroy(router_t **self_p);
/* Returns the server to which the shell adds connections. The router owns it. */
zmtp_server_t *router_server(router_t *self);

/* Queues a message of a header and an optional body. A large body is referenced until it is sent. Returns false if no
 * connection has this route, or if it has too much unsent output. */
bool router_send(router_t *self, slice_t route, slice_t header, const bytes_t *body);
/* Returns the connection that has this route, or NULL. */
zmtp_client_t *router_client(const router_t *self, slice_t route);
/* Returns how many queued bytes have not been written to the route's connection, or 0 if it has none. */
size_t router_unsent(const router_t *self, slice_t route);
