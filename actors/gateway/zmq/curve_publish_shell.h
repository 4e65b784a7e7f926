/* curve_publish: the publish socket with CURVE, which is libzmq's XPUB. Without CURVE, `subscribers` takes its place.
 * Touches sockets; owned by the gateway's thread.
 *
 * While authentication is enabled the XPUB is in manual mode: a subscription takes effect only when it is granted, and
 * a grant goes to the connection of the subscription that was received last. libzmq 4.3.4 (xpub.cpp) keeps received
 * messages and their connections in two queues, and loses track of that connection in two cases:
 * 1. A message that is no subscription has no entry in the second queue. The subscriptions that are queued behind it
 *    are paired with the wrong connections.
 * 2. A connection that is freed stays in the second queue. A grant then stores a dangling pointer.
 * This module detects both, and replaces the socket before anything is published on a grant that may be wrong. */
#pragma once

#include "actors/gateway/zmq/curve_socket_shell.h"
#include "actors/gateway/zmq/zmq_gateway.h"

typedef struct {
    curve_socket_t socket;
    bool is_manual;
    uint64_t next_sweep_us; /* the earliest time to look for stalled subscribers again */
    /* Manual mode. A batch lasts until libzmq's queue of received messages is empty. */
    uint64_t batch;
    /* By descriptor: the batch in which a new connection took it over, 0, or CLOSED. */
    uint64_t *reused_in;
    size_t descriptor_count, descriptor_capacity;
    bool is_misaligned;        /* case 1 has occurred in this batch */
    bool has_unverified_grant; /* case 2 may have occurred in this batch */
} curve_publish_t;

void curve_publish_init(curve_publish_t *self, const curve_sockets_cfg_t *cfg);
void curve_publish_deinit(curve_publish_t *self);

/* Passes the subscriptions that have arrived to the core. */
void curve_publish_receive(curve_publish_t *self, zmq_gateway_t *core);
void curve_publish_send(curve_publish_t *self, const slice_t *frames, size_t count);
/* Replaces the socket, which disconnects all subscribers. For publisher_sink_t.restart. */
void curve_publish_restart(curve_publish_t *self, publish_mode_t mode);
