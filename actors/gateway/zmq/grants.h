/* grants: decides what each subscriber may receive while authentication is enabled (docs/reference/protocol.md,
 * "Subscribing with authentication"), and remembers the decisions so that they can be checked when permissions change.
 * Pure; one per native gateway, owned by its thread.
 *
 * The socket delivers a message to every connection that was granted a prefix of its topic. So a connection is never
 * granted the text that it sent, but only a complete topic that is no prefix of any other topic. */
#pragma once

#include "actors/gateway/zmq/publisher.h"
#include "base/memory/memory_budget.h"
#include "base/memory/shared.h"
#include "messages/raft_log/credential.h"

typedef struct grants grants_t;

typedef struct {
    /* A small number that is unique among open connections, such as the descriptor. */
    size_t connection;
    slice_t user; /* the user of the connection's CURVE key; with --secret, the key's name */
} grants_sender_t;

/* What the socket must do for the sender's connection. Empty = nothing. Borrowed until the next call. */
typedef struct {
    slice_t grant, withdraw;      /* topics */
    slice_t notice_topic, notice; /* a two-frame message for this connection only */
} grants_decision_t;

/* `publisher` is borrowed. Granted subscriptions are registered with it. */
grants_t *grants_new(publisher_t *publisher, const cluster_secret_t *secret,
                     const memory_budget_t *memory, metrics_t *metrics);
void grants_destroy(grants_t **self_p);

/* Decides on a message from the XPUB: %x01 (subscribe) or %x00 (unsubscribe), then the subscription.
 * `rights` comes from api_rights. */
grants_decision_t grants_decide(grants_t *self, const shared_t *rights, grants_sender_t sender,
                                slice_t message, uint64_t now_us);
void grants_disconnected(grants_t *self, size_t connection, uint64_t now_us);
/* Forgets all connections, after the socket has closed them. */
void grants_clear(grants_t *self, uint64_t now_us);

/* Returns false if `rights` would change the decision on any current subscription, in either direction. */
bool grants_match(const grants_t *self, const shared_t *rights);
/* Returns true if no current subscription depends on permissions. */
bool grants_are_empty(const grants_t *self);
