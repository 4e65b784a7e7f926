/* client_pool_frames_shell: moves a pool's messages to and from libzmq sockets, without copying large frames. It never
 * blocks. Embedded in a client_pool_links_t. */
#pragma once

#include <zmq.h>

#include "client/native/pools/client_pool.h"

/* Buffers for the message being received. Starts zeroed. */
typedef struct {
    zmq_msg_t *parts;
    size_t parts_capacity;
    slice_t *frames;
    size_t frames_capacity;
} client_pool_frames_t;

void client_pool_frames_deinit(client_pool_frames_t *self);

/* Returns false if nothing was sent, because the connection has ended. */
bool client_pool_frames_send(void *socket, slice_t header, const client_pool_request_t *request);
/* Passes one reply to the pool. Returns false if there is none. */
bool client_pool_frames_read_reply(client_pool_frames_t *self, void *socket, client_pool_t *pool,
                                   client_pool_worker_t *worker, uint64_t now_us);
/* Returns a monitor's next event and sets its *value, or returns 0. */
uint16_t client_pool_frames_next_event(client_pool_frames_t *self, void *monitor, uint32_t *value);
