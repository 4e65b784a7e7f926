/* zmq_gateway: the core of the native gateway: a request core of its own (actors/gateway/api), the sessions of its
 * clients, and the publisher, whose events come from a watch call at that request core. Pure; one per node, owned by
 * its thread.
 *
 * It subscribes to APPLIED only while it has clients or subscriptions: without them no span wakes it. */
#pragma once

#include "actors/gateway/api/api.h"
#include "actors/gateway/zmq/grants.h"
#include "actors/gateway/zmq/publisher.h"
#include "actors/gateway/zmq/sessions.h"

typedef struct zmq_gateway zmq_gateway_t;

typedef struct {
    api_cfg_t api;
    sessions_cfg_t sessions;
    publisher_cfg_t publisher;
} zmq_gateway_cfg_t;

/* `sink`: where publications go. */
zmq_gateway_t *zmq_gateway_new(const zmq_gateway_cfg_t *cfg, const publisher_sink_t *sink,
                               metrics_t *metrics);
extern const core_ops_t zmq_gateway_ops;

/* What the shell feeds and asks; theirs is the gateway. */
sessions_t *zmq_gateway_sessions(zmq_gateway_t *self);
publisher_t *zmq_gateway_publisher(zmq_gateway_t *self);
grants_t *zmq_gateway_grants(zmq_gateway_t *self);
feeds_t *zmq_gateway_feeds(zmq_gateway_t *self);
/* Reads the current users and roles, which an idle gateway does not follow. Call it before deciding on keys or
 * subscriptions. It may call the sink's `review`. */
void zmq_gateway_refresh_users(zmq_gateway_t *self, uint64_t now_us);
void zmq_gateway_release_store(zmq_gateway_t *self); /* as api_release_store */
/* With --secret: returns true if the key with this credential_name is unknown, revoked or expired. Returns false while
 * the member cannot tell yet. */
bool zmq_gateway_is_stranger(const zmq_gateway_t *self, const char *name);
/* Reports that a connection with this CURVE key has opened (1) or closed (-1), on either port. */
void zmq_gateway_count_connection(zmq_gateway_t *self, const uint8_t key[CREDENTIAL_KEY_BYTES],
                                  int change, uint64_t now_us);
/* Where requests are taken, for those who ask; see api_set_native_port. */
void zmq_gateway_set_port(zmq_gateway_t *self, uint32_t port);
/* RPC counters, as api_rpc_metrics. */
load_sketch_t *zmq_gateway_load_sketch(const zmq_gateway_t *self); /* as api_load_sketch */
const rpc_metrics_t *zmq_gateway_rpc_metrics(const zmq_gateway_t *self);
