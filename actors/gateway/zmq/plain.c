#include "actors/gateway/zmq/plain.h"

enum { STAR = '*', ESCAPE = '%' };

/* ---- subscriptions ---- */

static bool is_escape(slice_t text)
{
    return slice_starts_with(text, slice_str("%25")) || slice_starts_with(text, slice_str("%2A"));
}

const char *plain_validate(slice_t subscription)
{
    native_subscription_t read;
    if (subscription.len > LIMIT_NATIVE_TOPIC_BYTES) {
        return "this subscription is too long";
    }
    if (!plain_is_feed(subscription)) {
        return native_subscription_read(subscription, &read, NULL) ? PLAIN_HINT : NULL;
    }
    if (subscription.len < 2 || subscription.data[subscription.len - 1] != STAR) {
        return "a subscription must consist of W, a key prefix and a final *";
    }
    slice_t prefix = slice(subscription.data + 1, subscription.len - 2);
    size_t len =
        subscription.len; /* a feed reads history in the space E, which escapes zero bytes */
    for (; prefix.len > 0; prefix = slice_skip(prefix, 1)) {
        if (prefix.data[0] == 0 && ++len > LIMIT_NATIVE_TOPIC_BYTES) {
            return "this subscription is too long";
        }
        if (prefix.data[0] == STAR || (prefix.data[0] == ESCAPE && !is_escape(prefix))) {
            return "in a key prefix, write * as %2A and % as %25; no other escapes are allowed";
        }
    }
    return NULL;
}

void plain_read_prefix(slice_t subscription, buf_t *out)
{
    for (size_t i = 1; i + 1 < subscription.len; i++) {
        uint8_t byte = subscription.data[i];
        if (byte == ESCAPE) {
            i += 2;
            byte = subscription.data[i] == 'A' ? STAR : ESCAPE;
        }
        buf_byte(out, byte);
    }
}

/* ---- notices ---- */

void plain_queue_notice(plain_t *self, slice_t subscription, const char *reason)
{
    bool is_topic = subscription.len <= LIMIT_NATIVE_TOPIC_BYTES;
    if (is_topic && self->notice_count < LIMIT_NATIVE_COMPLAINTS) {
        size_t at = self->notice_count++;
        self->notices[at].subscription = bytes_new(subscription.data, subscription.len);
        self->notices[at].reason = reason;
    }
}

void plain_publish_notices(plain_t *self, const publisher_sink_t *sink)
{
    for (size_t i = 0; i < self->notice_count; i++) {
        const slice_t frames[] = {bytes_slice(self->notices[i].subscription),
                                  slice_str(self->notices[i].reason)};
        sink->publish(sink->context, frames, 2);
    }
    plain_drop_notices(self);
}

void plain_drop_notices(plain_t *self)
{
    for (size_t i = 0; i < self->notice_count; i++) {
        bytes_unref(&self->notices[i].subscription);
    }
    self->notice_count = 0;
}
