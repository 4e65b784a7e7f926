/* subscribers: the publish socket without libzmq, as bytes in and bytes out: an XPUB of ZMTP 3 with the NULL mechanism
 * for any number of connections. Pure; one owner, the gateway's thread.
 *
 * Why not libzmq's: it keeps 24 to 55 KiB for a connection and has two threads work for every message of each
 * (docs/internals/design.md#zeromq-clients). Here a subscriber that keeps up is some hundred bytes, a publication is
 * there once, and what goes to one socket in a turn goes in one system call. With CURVE the publish socket is libzmq's.
 *
 * What a subscriber does not take waits for it, up to LIMIT_NATIVE_PUBLISH_QUEUE publications and as far as memory
 * allows; what comes then is lost for it, which it notices (docs/reference/protocol.md).
 *
 * Connections and bytes are zmtp_server's: subscribers_server is what the shell feeds and asks. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "base/slice.h"
#include "messages/limits.h"
#include "net/zmtp/zmtp_server.h"

typedef struct subscribers subscribers_t;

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
    /* A message, of `bytes` in all, was queued for a subscriber. May be NULL. */
    void (*queued)(void *context, const zmtp_client_t *client, const slice_t *frames, size_t count,
                   size_t bytes);
} subscribers_sink_t;

subscribers_t *subscribers_new(const subscribers_cfg_t *cfg, const subscribers_sink_t *sink,
                               metrics_t *metrics);
void subscribers_destroy(subscribers_t **self_p);

/* One message, for all who have subscribed to a prefix of its first frame. */
void subscribers_publish(subscribers_t *self, const slice_t *frames, size_t count);
/* The same, but only for subscriptions of at least `shortest` bytes. */
void subscribers_publish_narrowly(subscribers_t *self, size_t shortest, const slice_t *frames,
                                  size_t count);

/* The connections. Borrowed. */
zmtp_server_t *subscribers_server(subscribers_t *self);
