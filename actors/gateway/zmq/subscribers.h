/* subscribers: the publish socket, as bytes in and bytes out: an XPUB for any number of connections. Pure; one owner,
 * the gateway's thread.
 *
 * Why not libzmq's: it keeps 24 to 55 KiB for a connection and has two threads work for every message of each
 * (docs/internals/design.md#zeromq-clients). Here a subscriber that keeps up is some hundred bytes, a publication is
 * there once, and what goes to one socket in a turn goes in one system call.
 *
 * What a subscriber does not take waits for it, up to LIMIT_NATIVE_PUBLISH_QUEUE publications and as far as memory
 * allows; what comes then is lost for it, which it notices (docs/reference/protocol.md).
 *
 * Connections and bytes are zmtp_server's: subscribers_server is what the shell feeds and asks. */
#pragma once

#include "actors/gateway/zmq/topics.h"
#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "base/slice.h"
#include "messages/limits.h"
#include "net/zmtp/zmtp_server.h"

typedef struct subscribers subscribers_t;
typedef struct subscriber subscriber_t;

typedef struct {
    size_t topics_max;     /* of all subscribers */
    size_t queue_max;      /* publications that wait for one of them */
    size_t backlog_max;    /* that wait for any of them */
    uint64_t handshake_us; /* as zmtp_server's */
    const memory_budget_t *memory;
} subscribers_cfg_t;

typedef struct {
    void *context;
    /* As an XPUB with ZMQ_XPUB_VERBOSE has it: %x01 and the subscription, each time; %x00 and the subscription when the
     * last one of its subscribers has gone. */
    void (*subscription)(void *context, slice_t message);
    /* Called before each subscription is handled. It may set or remove the guard. May be NULL. */
    void (*prepare)(void *context);
    /* A message, of `bytes` in all, was queued for a subscriber. May be NULL. */
    void (*queued)(void *context, const zmtp_client_t *client, const slice_t *frames, size_t count,
                   size_t bytes);
    /* The same for subscribers_feed. May be NULL. */
    void (*fed)(void *context, const zmtp_client_t *client, slice_t topic, size_t changes,
                size_t bytes);
} subscribers_sink_t;

subscribers_t *subscribers_new(const subscribers_cfg_t *cfg, const subscribers_sink_t *sink,
                               metrics_t *metrics);
void subscribers_destroy(subscribers_t **self_p);

/* One message, for all who have subscribed to a prefix of its first frame. With a guard, only for those that have
 * joined exactly that topic. */
void subscribers_publish(subscribers_t *self, const slice_t *frames, size_t count);
/* The same, but only for subscriptions of at least `shortest` bytes. */
void subscribers_publish_narrowly(subscribers_t *self, size_t shortest, const slice_t *frames,
                                  size_t count);

/* ---- guarded subscriptions ---- */

/* A guard takes the place of the sink's `subscription`. A subscription then has no effect of its own: the subscriber
 * receives only the topics that the guard joins for it. */
typedef struct {
    void *context;
    void (*request)(void *context, subscriber_t *subscriber, bool is_subscribing, slice_t text);
    /* The topic has lost its last subscriber. */
    void (*released)(void *context, slice_t topic);
    /* The guard must empty subscriber_requests. */
    void (*left)(void *context, subscriber_t *subscriber);
} subscribers_guard_t;

/* Sets or, with NULL, removes the guard. Closes the connections that have subscribed, so that they do it again. */
void subscribers_set_guard(subscribers_t *self, const subscribers_guard_t *guard);
/* Closes a subscriber for whose subscription there is no memory. It subscribes again when it reconnects, whereas a
 * notice would leave it without events after the shortage has passed. */
void subscribers_reject(subscribers_t *self, subscriber_t *subscriber);
/* Rejects the subscriber and returns false if a limit is reached. Joining twice, or leaving a topic that was not
 * joined, has no effect. */
bool subscribers_join(subscribers_t *self, subscriber_t *subscriber, slice_t topic)
    __attribute__((warn_unused_result));
void subscribers_leave(subscribers_t *self, subscriber_t *subscriber, slice_t topic);
/* Queues a message for this subscriber only, in order with its publications. */
void subscribers_send(subscribers_t *self, subscriber_t *subscriber, const slice_t *frames,
                      size_t count);
/* Returns the name of the subscriber's CURVE key. */
slice_t subscriber_user(const subscriber_t *subscriber);
/* Converts between a subscriber and its membership in the guard's own topics_t. */
topic_member_t *subscriber_requests(subscriber_t *subscriber);
subscriber_t *subscriber_of_requests(topic_member_t *requests);

/* ---- messages that are never dropped ---- */

/* A feeder serves some subscriptions itself, through a second queue of each subscriber. */
typedef struct {
    void *context;
    /* Without a guard, it is offered each subscription first. Returns true if it has handled it. */
    bool (*request)(void *context, subscriber_t *subscriber, bool is_subscribing, slice_t text);
    /* The second queue has become empty. */
    void (*drained)(void *context, subscriber_t *subscriber);
    /* The feeder must reset subscriber_feeds to NULL. */
    void (*left)(void *context, subscriber_t *subscriber);
} subscribers_feeder_t;

void subscribers_set_feeder(subscribers_t *self, const subscribers_feeder_t *feeder);
/* Returns true if the second queue has room for `bytes` more. An empty one always has. */
bool subscribers_can_feed(const subscribers_t *self, const subscriber_t *subscriber, size_t bytes);
/* Queues a reference to whole ZMTP messages, which have this topic and this many changes. */
void subscribers_feed(subscribers_t *self, subscriber_t *subscriber, const bytes_t *messages,
                      slice_t topic, size_t changes);
/* Returns the size of all second queues. Messages that were fed to several subscribers in a row count once. */
size_t subscribers_fed_bytes(const subscribers_t *self);
/* Returns one subscriber's share of that. */
size_t subscriber_held_bytes(const zmtp_client_t *client);
/* Returns the place for the feeder's own state. */
void **subscriber_feeds(subscriber_t *subscriber);

/* The connections. Borrowed. */
zmtp_server_t *subscribers_server(subscribers_t *self);
