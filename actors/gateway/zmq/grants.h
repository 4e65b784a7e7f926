/* grants: decides what each subscriber may receive while authentication is enabled (docs/reference/protocol.md,
 * "Subscribing with authentication"). It is the guard of `subscribers`. Pure; one per native gateway, owned by its
 * thread.
 *
 * It remembers what each subscriber has requested, and derives the subscriber's topics from that and from the current
 * permissions. A subscriber is never granted the text that it sent, but a topic that belongs to that subscription
 * alone. */
#pragma once

#include "actors/gateway/zmq/feeds.h"
#include "actors/gateway/zmq/publisher.h"
#include "actors/gateway/zmq/subscribers.h"
#include "base/memory/shared.h"
#include "messages/raft_log/credential.h"

typedef struct grants grants_t;

/* `publisher` is borrowed. Granted subscriptions are registered with it. */
grants_t *grants_new(publisher_t *publisher, const cluster_secret_t *secret,
                     const memory_budget_t *memory, metrics_t *metrics);
/* `feeds` is borrowed. Granted subscriptions in its space join it. */
void grants_set_feeds(grants_t *self, feeds_t *feeds);
/* `api` is borrowed. It logs the subscriptions that are denied. */
void grants_set_api(grants_t *self, api_t *api);
/* It must not be guarding any subscriber. Nulls the pointer; accepts NULL. */
void grants_destroy(grants_t **self_p);

/* Starts or stops guarding, as in subscribers_set_guard. */
void grants_guard(grants_t *self, subscribers_t *subscribers, bool is_on);
void grants_set_time(grants_t *self, uint64_t now_us);
/* Decides by these permissions from now on, and grants or withdraws the subscriptions that they affect. `rights` comes
 * from api_rights, and is borrowed until the next call. */
void grants_review(grants_t *self, const shared_t *rights);
/* Returns the user of a subscriber's key, or an empty slice if the key is refused. Call it only while guarding. The
 * result is valid until the next review. */
slice_t grants_user(const grants_t *self, slice_t key_name);
/* Returns true if no current subscription depends on permissions. */
bool grants_are_empty(const grants_t *self);
