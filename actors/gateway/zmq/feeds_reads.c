/* Reads of the store, for recipients that need their state or are behind. A read is a local call that is cancelled
 * after about a page, so no subscriber holds a call, a view or a place among the reads while it is slow. */
#include "actors/gateway/zmq/feeds_private.h"

#include <assert.h>

#include "actors/gateway/api/local_requests.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/wire.h"
#include "messages/field_numbers.h"

enum {
    PAGE_PARTS = 4,       /* while memory is not tight */
    PAGE_REVISIONS = 4096 /* bounds a read of history in which few keys match */
};

/* ---- the revision of a state ---- */

/* One linearizable read serves all recipients that subscribed before it began. */
static void start_barrier(feeds_t *self)
{
    if (TAILQ_EMPTY(&self->fresh) || self->barrier.call.id) {
        return;
    }
    while (TAILQ_FIRST(&self->fresh)) {
        recipient_move(self, TAILQ_FIRST(&self->fresh), RECIPIENT_NEW, &self->dated);
    }
    bytes_t *request =
        local_range_request(&(local_range_t){.key = slice("\0", 1), .keys_only = true});
    local_call_unary(&self->barrier.call, self->api, METHOD_RANGE, &request, self->now_us);
}

static void finish_barrier(feeds_t *self)
{
    feeds_call_t *barrier = &self->barrier;
    bytes_t **response = fifo_front(&barrier->responses);
    if (!response && !barrier->error && TAILQ_FIRST(&self->dated)) {
        return;
    }
    int64_t revision = response ? local_revision_read(bytes_slice(*response)) : 0;
    for (recipient_t *next = NULL; (next = TAILQ_FIRST(&self->dated));) {
        next->cursor.place = feed_end_of(revision);
        recipient_move(self, next, response ? RECIPIENT_WAITING : RECIPIENT_NEW, NULL);
    }
    if (barrier->error) {
        self->retry_us = self->now_us + FEEDS_RETRY_US;
    }
    feeds_call_end(self, barrier);
}

/* ---- requests ---- */

static bytes_t *state_request(slice_t subscription, const feed_cursor_t *cursor)
{
    buf_t key = {0}, range_end = {0};
    int rc = native_subscription_interval(subscription, &key, &range_end);
    assert(rc == 0);
    if (cursor->key) {
        buf_clear(&key);
        buf_append(&key, bytes_slice(cursor->key).data, bytes_len(cursor->key));
        buf_byte(&key, 0);
    }
    bytes_t *request = local_range_request(&(local_range_t){.key = buf_slice(&key),
                                                            .range_end = buf_slice(&range_end),
                                                            .revision = cursor->place.revision,
                                                            .is_serializable = true});
    buf_deinit(&key);
    buf_deinit(&range_end);
    return request;
}

/* It ends where the watch is, so that the recipients can take the watch's next messages. */
static bytes_t *events_request(const feeds_t *self, slice_t subscription, native_position_t after)
{
    int64_t through = self->revision > after.revision ? self->revision : after.revision;
    through = through - after.revision > PAGE_REVISIONS ? after.revision + PAGE_REVISIONS : through;
    buf_t request = {0};
    buf_field_bytes(&request, PB_NATIVE_EVENTS_REQUEST_SUBSCRIPTION, subscription);
    native_position_write(&request, PB_NATIVE_EVENTS_REQUEST_AFTER, after);
    native_position_write(&request, PB_NATIVE_EVENTS_REQUEST_THROUGH, feed_end_of(through));
    return buf_take_bytes(&request);
}

/* ---- starting ---- */

static size_t page_bytes(const feeds_t *self)
{
    return (size_t)FEED_PART_BYTES * (memory_is_tight(self->cfg.memory) ? 1 : PAGE_PARTS);
}

static bool is_current(const recipient_t *recipient)
{
    return recipient->cursor.at >= recipient->feed->changed;
}

static bool has_room(const feeds_t *self, const recipient_t *recipient, size_t bytes)
{
    return subscribers_can_feed(self->subscribers, recipient->subscriber, bytes);
}

/* A read ends when its page is queued, so the request core sees no client that holds too much. Without this limit, slow
 * subscribers would take all the memory that large requests need. */
static bool has_memory(const feeds_t *self)
{
    const memory_budget_t *memory = self->cfg.memory;
    return subscribers_fed_bytes(self->subscribers) <
               memory_fraction(memory, SHARE_FEEDS, SIZE_MAX) ||
           !memory_is_tight(memory);
}

/* Returns the work done. */
static size_t start_read(feeds_t *self, feeds_read_t *read, const recipient_t *first)
{
    feed_t *feed = first->feed;
    feed_cursor_t *cursor = &read->writer.cursor;
    read->is_used = true;
    read->source.call.page_bytes = page_bytes(self);
    read->writer = (feed_writer_t){.topic = feed->writer.topic, .history = self->history};
    feed_cursor_set(cursor, &first->cursor);
    size_t work = 0;
    recipient_t *next = NULL;
    for (recipient_t *other = TAILQ_FIRST(&feed->waiting); other; other = next, work++) {
        next = TAILQ_NEXT(other, link);
        if (feed_cursors_match(cursor, &other->cursor) &&
            (other == first || has_room(self, other, read->source.call.page_bytes))) {
            cursor->at = other->cursor.at < cursor->at ? other->cursor.at : cursor->at;
            recipient_move(self, other, RECIPIENT_READING, &read->recipients);
        }
    }
    buf_t subscription = {0};
    native_subscription(&subscription, NATIVE_EVENTS, bytes_slice(feed->node.text), false);
    bytes_t *request = cursor->at ? events_request(self, buf_slice(&subscription), cursor->place)
                                  : state_request(buf_slice(&subscription), cursor);
    buf_deinit(&subscription);
    local_call_unary(&read->source.call, self->api,
                     cursor->at ? METHOD_NATIVE_EVENTS : METHOD_RANGE_STREAM, &request,
                     self->now_us);
    return work;
}

/* Returns FEEDS_READS if all are in use. */
static size_t find_unused_read(const feeds_t *self)
{
    size_t i = 0;
    while (i < FEEDS_READS && self->reads[i].is_used) {
        i++;
    }
    return i;
}

void feeds_start_reads(feeds_t *self)
{
    if (!self->position || self->now_us < self->retry_us) {
        return;
    }
    start_barrier(self);
    recipient_t *next = NULL;
    for (size_t work = 0; work < FEEDS_TURN_WORK && (next = TAILQ_FIRST(&self->turns)); work++) {
        size_t unused = find_unused_read(self);
        if (unused == FEEDS_READS) {
            return;
        }
        if (is_current(next)) {
            recipient_move(self, next, RECIPIENT_LIVE, NULL);
        } else if (!has_room(self, next, page_bytes(self))) {
            recipient_move(self, next, RECIPIENT_BLOCKED, NULL);
        } else if (!has_memory(self)) {
            self->retry_us = self->now_us + MEMORY_RETRY_US;
            return;
        } else {
            work += start_read(self, &self->reads[unused], next);
        }
    }
}

/* ---- responses ---- */

/* These two return true if the page is the call's last. */
static bool add_keys(feed_writer_t *writer, slice_t response)
{
    slice_t page = wire_get_bytes(response, PB_RANGE_STREAM_RESPONSE_RANGE_RESPONSE);
    bool is_last = false;
    wire_field_t field;
    while (wire_next(&page, &field) == 0) {
        is_last |= field.number == PB_RANGE_RESPONSE_HEADER;
        if (field.number == PB_RANGE_RESPONSE_KVS) {
            native_kv_t kv;
            int rc = native_kv_read(field.data, &kv);
            assert(rc == 0);
            feed_writer_add(writer, &(feed_change_t){.key = kv.key, .value = kv.value});
        }
    }
    if (is_last) {
        feed_writer_end(writer);
    }
    return is_last;
}

static native_position_t read_position(slice_t position)
{
    return (native_position_t){.revision =
                                   (int64_t)wire_get_u64(position, PB_NATIVE_POSITION_REVISION),
                               .sub = (uint32_t)wire_get_u64(position, PB_NATIVE_POSITION_SUB)};
}

static void add_event(feed_writer_t *writer, slice_t positioned)
{
    native_change_t event;
    int rc =
        native_change_read(wire_get_bytes(positioned, PB_NATIVE_POSITIONED_EVENT_EVENT), &event);
    assert(rc == 0);
    slice_t position = wire_get_bytes(positioned, PB_NATIVE_POSITIONED_EVENT_POSITION);
    feed_writer_add(writer, &(feed_change_t){.key = event.kv.key,
                                             .value = event.kv.value,
                                             .is_delete = event.is_delete,
                                             .position = read_position(position)});
}

static bool add_events(feed_writer_t *writer, slice_t page)
{
    int64_t complete = 0;
    wire_field_t field;
    while (wire_next(&page, &field) == 0) {
        if (field.number == PB_NATIVE_EVENTS_RESPONSE_EVENTS) {
            add_event(writer, field.data);
        } else if (field.number == PB_NATIVE_EVENTS_RESPONSE_COMPLETE) {
            complete = read_position(field.data).revision;
        }
    }
    if (complete) {
        feed_writer_end(writer);
    }
    if (complete > writer->cursor.at) {
        feed_writer_progress(writer, complete);
    }
    return complete != 0;
}

/* Returns true if the read has enough. The first chunks of a RangeStream are small, so it may take several. */
static bool take_pages(feeds_t *self, feeds_read_t *read)
{
    feed_writer_t *writer = &read->writer;
    bytes_t **next = NULL;
    while ((next = fifo_front(&read->source.responses))) {
        slice_t page = bytes_slice(*next);
        if ((writer->cursor.at ? add_events(writer, page) : add_keys(writer, page)) ||
            (writer->out.len &&
             writer->out.len + writer->pending.len >= read->source.call.page_bytes)) {
            return true;
        }
        feeds_call_pop(self, &read->source);
    }
    return false;
}

/* Changes that are still pending in the writer are read again with the next page. */
static void deliver(feeds_t *self, feeds_read_t *read)
{
    size_t changes = read->writer.out_changes;
    bytes_t *messages = feed_writer_take(&read->writer);
    for (recipient_t *next = NULL; (next = TAILQ_FIRST(&read->recipients));) {
        if (messages) {
            recipient_send(self, next, messages, changes, &read->writer.cursor);
        }
        if (next->wants_state && next->cursor.at) {
            recipient_renew(self, next);
        } else {
            bool is_live = self->position && is_current(next);
            recipient_move(self, next, is_live ? RECIPIENT_LIVE : RECIPIENT_WAITING, NULL);
        }
    }
    bytes_unref(&messages);
}

static void finish_read(feeds_t *self, feeds_read_t *read)
{
    recipients_t *recipients = &read->recipients;
    if (TAILQ_FIRST(recipients) && take_pages(self, read)) {
        deliver(self, read);
    } else if (read->source.error == API_COMPACTED) {
        while (TAILQ_FIRST(recipients)) {
            recipient_renew(self, TAILQ_FIRST(recipients));
        }
    } else if (read->source.error) {
        self->retry_us = self->now_us + FEEDS_RETRY_US;
        while (TAILQ_FIRST(recipients)) {
            recipient_move(self, TAILQ_FIRST(recipients), RECIPIENT_WAITING, NULL);
        }
    }
    if (TAILQ_EMPTY(recipients)) {
        feeds_call_end(self, &read->source);
        feed_writer_clear(&read->writer);
        read->is_used = false;
    }
}

void feeds_finish_reads(feeds_t *self)
{
    finish_barrier(self);
    for (size_t i = 0; i < FEEDS_READS; i++) {
        if (self->reads[i].is_used) {
            finish_read(self, &self->reads[i]);
        }
    }
}

/* Responses arrive within a turn, and that turn's end handles them. */
uint64_t feeds_reads_deadline(const feeds_t *self)
{
    bool can_start = (TAILQ_FIRST(&self->fresh) && !self->barrier.call.id) ||
                     (TAILQ_FIRST(&self->turns) && find_unused_read(self) < FEEDS_READS);
    return can_start && self->position ? self->retry_us : DEADLINE_NONE;
}
