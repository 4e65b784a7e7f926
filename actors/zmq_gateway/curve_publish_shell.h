/* curve_publish: the publish socket with CURVE, which is libzmq's XPUB. Without CURVE, `subscribers` takes its place.
 * Touches sockets; owned by the gateway's thread. */
#pragma once

#include "actors/zmq_gateway/curve_socket_shell.h"
#include "actors/zmq_gateway/publisher.h"

typedef struct {
    curve_socket_t socket;
} curve_publish_t;

void curve_publish_init(curve_publish_t *self, const curve_sockets_cfg_t *cfg);
void curve_publish_deinit(curve_publish_t *self);

/* Passes the subscriptions that have arrived to the publisher. */
void curve_publish_receive(curve_publish_t *self, publisher_t *publisher, uint64_t now_us);
void curve_publish_send(curve_publish_t *self, const slice_t *frames, size_t count);
/* Disconnects all subscribers, so that each has to authenticate and subscribe again. */
void curve_publish_reset(curve_publish_t *self, publisher_t *publisher, uint64_t now_us);
