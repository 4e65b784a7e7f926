/* plain: checks subscriptions, and explains refusals in plain text, for subscribers that have only a ZeroMQ binding
 * (docs/reference/protocol.md, "9. Events"). Pure; embedded in the publisher.
 *
 *     subscription:  (W / J) prefix *
 *     notice:        [subscription] [text]
 *
 * Such a subscription ends with its only star, so it is never a prefix of another one. */
#pragma once

#include "actors/gateway/zmq/publisher.h"

typedef struct {
    struct {
        bytes_t *subscription;
        const char *reason;
    } notices[LIMIT_NATIVE_COMPLAINTS];
    size_t notice_count;
} plain_t; /* zero-initialise before use */

#define PLAIN_HINT                                                                                 \
    "subscribe to J, a key prefix and *, as in J/config/*, for the keys and their changes as "     \
    "JSON. With W in place of J, each field is a frame"
#define PLAIN_TOO_MANY "too many subscriptions are registered"
#define PLAIN_NEEDS_CURVE                                                                          \
    "authentication is enabled, so subscribers need a CURVE key: start this member with "          \
    "--native-curve-secret-key and --native-curve-allowed-keys"

/* The spaces of subscriptions that get a state and then changes (feeds.h), as frames or as JSON. */
enum { PLAIN_FEED = 'W', PLAIN_JSON_FEED = 'J' };

/* Without the star, a text such as "Jobs/" is an unrecognized subscription. */
static inline bool plain_is_json_feed(slice_t subscription)
{
    return subscription.len && subscription.data[0] == PLAIN_JSON_FEED &&
           subscription.data[subscription.len - 1] == '*';
}

static inline bool plain_is_feed(slice_t subscription)
{
    return (subscription.len && subscription.data[0] == PLAIN_FEED) ||
           plain_is_json_feed(subscription);
}

/* Returns NULL for a valid subscription in the spaces W, J, E and P, and otherwise an explanation for the
 * subscriber. */
const char *plain_validate(slice_t subscription);
/* Appends the unescaped key prefix of a valid subscription in the space W or J. */
void plain_read_prefix(slice_t subscription, buf_t *out);

/* Queues one notice that explains why a subscription was refused. `reason` must be a static string. */
void plain_queue_notice(plain_t *self, slice_t subscription, const char *reason);
void plain_publish_notices(plain_t *self, const publisher_sink_t *sink);
void plain_drop_notices(plain_t *self);
