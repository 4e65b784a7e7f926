#include "actors/gateway/zmq/plain.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

enum { STAR = '*', ESCAPE = '%' };
enum { HEAD_FRAMES = 3, CHANGE_FRAMES = 3, NUMBER_TEXT = 24 };

struct plain_node {
    registration_t *item;
    plain_change_t change;
    size_t next; /* the next node of the same registration */
};

void plain_deinit(plain_t *self)
{
    plain_drop_notices(self);
    free(self->nodes);
    free(self->frames);
    buf_deinit(&self->topic);
    *self = (plain_t){0};
}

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
    bool is_feed = plain_is_feed(subscription);
    if (!is_feed && (subscription.len == 0 || subscription.data[0] != NATIVE_PLAIN)) {
        return native_subscription_read(subscription, &read, NULL) ? PLAIN_HINT : NULL;
    }
    if (subscription.len < 2 || subscription.data[subscription.len - 1] != STAR) {
        return is_feed ? "a subscription must consist of W, a key prefix and a final *"
                       : "a subscription must consist of K, a key prefix and a final *";
    }
    slice_t prefix = slice(subscription.data + 1, subscription.len - 2);
    size_t len =
        subscription.len; /* a feed reads history in the space E, which escapes zero bytes */
    for (; prefix.len > 0; prefix = slice_skip(prefix, 1)) {
        if (is_feed && prefix.data[0] == 0 && ++len > LIMIT_NATIVE_TOPIC_BYTES) {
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

void plain_write_key(buf_t *out, slice_t key)
{
    size_t end = out->len + LIMIT_NATIVE_TOPIC_BYTES; /* no subscription is longer */
    buf_byte(out, NATIVE_PLAIN);
    for (size_t i = 0; i < key.len && out->len < end; i++) {
        if (key.data[i] == STAR || key.data[i] == ESCAPE) {
            buf_text(out, key.data[i] == STAR ? "%2A" : "%25");
        } else {
            buf_byte(out, key.data[i]);
        }
    }
}

/* ---- messages ---- */

static slice_t topic_of(plain_t *self, const registration_t *item)
{
    slice_t text = bytes_slice(item->node.text);
    buf_clear(&self->topic);
    buf_append(&self->topic, text.data, text.len);
    buf_byte(&self->topic, STAR);
    return buf_slice(&self->topic);
}

/* Publishes the `count` changes in the revisions (after, revision], starting at node `first`. */
static void send(plain_t *self, const registration_t *item, int64_t after, int64_t revision,
                 size_t first, size_t count, const publisher_sink_t *sink)
{
    char numbers[2][NUMBER_TEXT];
    (void)snprintf(numbers[0], NUMBER_TEXT, "%" PRId64, after);
    (void)snprintf(numbers[1], NUMBER_TEXT, "%" PRId64, revision);
    size_t total = HEAD_FRAMES + count * CHANGE_FRAMES;
    self->frames = xgrow(self->frames, &self->frames_capacity, total, sizeof *self->frames);
    slice_t *frame = self->frames;
    *frame++ = topic_of(self, item);
    *frame++ = slice_str(numbers[0]);
    *frame++ = slice_str(numbers[1]);
    for (size_t at = first; count > 0; count--) {
        const plain_node_t *node = &self->nodes[at];
        *frame++ = slice_str(node->change.is_delete ? "delete" : "put");
        *frame++ = node->change.key;
        *frame++ = node->change.value;
        at = node->next;
    }
    sink->publish(sink->context, self->frames, total);
}

void plain_publish_progress(plain_t *self, const registration_t *item, int64_t revision,
                            const publisher_sink_t *sink)
{
    /* If the store was replaced, INT64_MAX makes every subscriber detect a gap, whatever its position is. */
    int64_t after = item->is_void ? INT64_MAX : item->last.revision;
    send(self, item, after, revision, 0, 0, sink);
}

static void send_text(slice_t topic, const char *text, const publisher_sink_t *sink)
{
    slice_t frames[] = {topic, slice_str(text)};
    sink->publish(sink->context, frames, 2);
}

void plain_closed(plain_t *self, const registration_t *item, const publisher_sink_t *sink)
{
    send_text(topic_of(self, item), PLAIN_NEEDS_CURVE, sink);
}

/* ---- the changes of a revision ---- */

void plain_add(plain_t *self, registration_t *longest, plain_change_t change)
{
    for (registration_t *item = longest; item; item = item->node.parent) {
        size_t at = self->count++;
        self->nodes = xgrow(self->nodes, &self->capacity, self->count, sizeof *self->nodes);
        self->nodes[at] = (plain_node_t){.item = item, .change = change};
        if (item->change_count == 0) {
            item->change_first = at;
        } else {
            self->nodes[item->change_last].next = at;
        }
        item->change_last = at;
        item->change_count++;
        item->change_bytes += change.key.len + change.value.len;
    }
}

static bool is_large(const registration_t *item)
{
    return item->change_count > LIMIT_NATIVE_PLAIN_CHANGES ||
           item->change_bytes > LIMIT_NATIVE_INLINE_BYTES;
}

size_t plain_publish(plain_t *self, int64_t revision, registrations_t *all, uint64_t now_us,
                     const publisher_sink_t *sink)
{
    size_t sent = 0;
    for (size_t i = 0; i < self->count; i++) {
        registration_t *item = self->nodes[i].item;
        if (item->change_first != i) {
            continue; /* already sent with the registration's first change */
        }
        if (is_large(item)) {
            registrations_mark_next(all, item, now_us);
        } else {
            send(self, item, item->last.revision, revision, i, item->change_count, sink);
            sent++;
        }
        item->last = (native_position_t){.revision = revision, .sub = NATIVE_SUB_MAX};
        item->change_count = 0;
        item->change_bytes = 0;
    }
    self->count = 0;
    return sent;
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

/* Returns true if the text up to the first star is a registered subscription, whose subscribers would receive the
 * notice too. */
static bool reaches_others(const registrations_t *all, slice_t subscription)
{
    const uint8_t *star =
        subscription.len ? memchr(subscription.data, STAR, subscription.len) : NULL;
    return star &&
           prefix_set_find(&all->set, slice(subscription.data, (size_t)(star - subscription.data)));
}

void plain_publish_notices(plain_t *self, const registrations_t *others,
                           const publisher_sink_t *sink)
{
    for (size_t i = 0; i < self->notice_count; i++) {
        slice_t subscription = bytes_slice(self->notices[i].subscription);
        if (!others || !reaches_others(others, subscription)) {
            send_text(subscription, self->notices[i].reason, sink);
        }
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
