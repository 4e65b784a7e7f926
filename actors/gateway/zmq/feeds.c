/* Subscriptions, the phases of recipients, and progress notifications. */
#include "actors/gateway/zmq/feeds_private.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/zmq/plain.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/watch_memory.h"

/* ---- local calls ---- */

static void on_response(void *context, bytes_t **response_p)
{
    feeds_call_t *call = context;
    *(bytes_t **)fifo_push(&call->responses) = bytes_take(response_p);
}

static void on_finish(void *context, grpc_code_t code, const char *text)
{
    feeds_call_t *call = context;
    call->error = code == GRPC_OK                                    ? API_NONE
                  : strcmp(text, api_error_text(API_COMPACTED)) == 0 ? API_COMPACTED
                  : strcmp(text, api_error_text(API_UNHEALTHY)) == 0 ? API_UNHEALTHY
                                                                     : API_TIMEOUT;
}

void feeds_call_init(feeds_call_t *call)
{
    call->call =
        (local_call_t){.context = call, .take = on_response, .finish = on_finish, .is_own = true};
    fifo_init(&call->responses, sizeof(bytes_t *));
}

static void drop_responses(feeds_call_t *call)
{
    for (bytes_t **next = NULL; (next = fifo_front(&call->responses)); fifo_pop(&call->responses)) {
        bytes_unref(next);
    }
    fifo_deinit(&call->responses);
}

void feeds_call_end(feeds_t *self, feeds_call_t *call)
{
    local_call_cancel(&call->call, self->api);
    drop_responses(call);
    call->error = API_NONE;
}

void feeds_call_pop(feeds_t *self, feeds_call_t *call)
{
    bytes_t **first = fifo_front(&call->responses);
    size_t len = bytes_len(*first);
    bytes_unref(first);
    fifo_pop(&call->responses);
    if (call->call.id) {
        api_call_sent(self->api, call->call.id, len);
    }
}

/* ---- recipients ---- */

static feeds_connection_t *connection_of(subscriber_t *subscriber)
{
    return *subscriber_feeds(subscriber);
}

static void unlist(feeds_t *self, recipient_t *recipient)
{
    if (recipient->list) {
        TAILQ_REMOVE(recipient->list, recipient, link);
    }
    if (recipient->phase == RECIPIENT_WAITING) {
        TAILQ_REMOVE(&self->turns, recipient, turn_link);
    }
}

void recipient_move(feeds_t *self, recipient_t *recipient, recipient_phase_t phase,
                    recipients_t *list)
{
    unlist(self, recipient);
    recipient->phase = phase;
    switch (phase) {
    case RECIPIENT_NEW: list = list ? list : &self->fresh; break;
    case RECIPIENT_READING: break;
    case RECIPIENT_BLOCKED: list = &connection_of(recipient->subscriber)->blocked; break;
    case RECIPIENT_LIVE: list = &recipient->feed->live; break;
    case RECIPIENT_WAITING:
        list = &recipient->feed->waiting;
        TAILQ_INSERT_TAIL(&self->turns, recipient, turn_link);
        break;
    }
    recipient->list = list;
    TAILQ_INSERT_TAIL(list, recipient, link);
}

void recipient_renew(feeds_t *self, recipient_t *recipient)
{
    feed_cursor_renew(&recipient->cursor, self->history);
    recipient->wants_state = false;
    recipient_move(self, recipient, RECIPIENT_NEW, NULL);
}

void recipient_send(feeds_t *self, recipient_t *recipient, const bytes_t *messages, size_t changes,
                    const feed_cursor_t *cursor)
{
    subscribers_feed(self->subscribers, recipient->subscriber, messages,
                     recipient->feed->writer.topic, changes);
    feed_cursor_set(&recipient->cursor, cursor);
    recipient->has_data |= cursor->at || cursor->offset;
}

/* What has been sent may be wrong, or names another history. A subscriber of several members would discard an ordinary
 * state, so `restart` makes the next one fit. */
static void restart_all(feeds_t *self, void (*restart)(feed_cursor_t *cursor, uint64_t history))
{
    recipient_t *recipient = NULL;
    TAILQ_FOREACH (recipient, &self->progress, progress_link) {
        if (recipient->has_data) {
            restart(&recipient->cursor, self->history);
            recipient->has_data = false;
        }
        recipient_renew(self, recipient);
    }
}

/* ---- subscriptions ---- */

static size_t cost_of(slice_t subscription)
{
    return WATCH_COST_BYTES + 2 * subscription.len;
}

static prefix_set_t *set_of(feeds_t *self, slice_t subscription)
{
    return &self->sets[plain_is_json_feed(subscription)];
}

static feed_t *add_feed(feeds_t *self, slice_t prefix, slice_t subscription)
{
    if (self->sets[0].count + self->sets[1].count >= self->cfg.feeds_max ||
        prefix_set_depth(set_of(self, subscription), prefix) >= LIMIT_NATIVE_LINKS) {
        return NULL;
    }
    feed_t *feed = xcalloc(1, sizeof *feed);
    prefix_set_add(set_of(self, subscription), &feed->node, prefix);
    feed->topic = bytes_new(subscription.data, subscription.len);
    feed->writer = (feed_writer_t){.topic = bytes_slice(feed->topic)};
    feed->changed = self->revision;
    TAILQ_INIT(&feed->all);
    TAILQ_INIT(&feed->live);
    TAILQ_INIT(&feed->waiting);
    return feed;
}

static void add_recipient(feeds_t *self, feed_t *feed, subscriber_t *subscriber)
{
    feeds_connection_t *connection = connection_of(subscriber);
    if (!connection) {
        connection = *subscriber_feeds(subscriber) = xcalloc(1, sizeof *connection);
        TAILQ_INIT(&connection->all);
        TAILQ_INIT(&connection->blocked);
    }
    recipient_t *recipient = xcalloc(1, sizeof *recipient);
    recipient->feed = feed;
    recipient->subscriber = subscriber;
    TAILQ_INSERT_TAIL(&feed->all, recipient, feed_link);
    TAILQ_INSERT_TAIL(&connection->all, recipient, connection_link);
    TAILQ_INSERT_HEAD(&self->progress, recipient, progress_link); /* the next turn sets its time */
    connection->bytes += cost_of(feed->writer.topic);
    connection->count++;
    feed->count++;
    self->count++;
    recipient_move(self, recipient, RECIPIENT_NEW, NULL);
}

static void remove_recipient(feeds_t *self, recipient_t *recipient)
{
    feed_t *feed = recipient->feed;
    feeds_connection_t *connection = connection_of(recipient->subscriber);
    unlist(self, recipient);
    TAILQ_REMOVE(&feed->all, recipient, feed_link);
    TAILQ_REMOVE(&connection->all, recipient, connection_link);
    TAILQ_REMOVE(&self->progress, recipient, progress_link);
    connection->bytes -= cost_of(feed->writer.topic);
    self->count--;
    if (--connection->count == 0) {
        free(connection);
        *subscriber_feeds(recipient->subscriber) = NULL;
    }
    if (--feed->count == 0) {
        feed_discard(self, feed);
        prefix_set_remove(set_of(self, feed->writer.topic), &feed->node);
        bytes_unref(&feed->topic);
        free(feed);
    }
    feed_cursor_clear(&recipient->cursor);
    free(recipient);
}

/* Walks both lists together, so the shorter one bounds the search. */
static recipient_t *find_recipient(const feed_t *feed, subscriber_t *subscriber)
{
    const feeds_connection_t *connection = connection_of(subscriber);
    recipient_t *a = feed ? TAILQ_FIRST(&feed->all) : NULL;
    recipient_t *b = connection ? TAILQ_FIRST(&connection->all) : NULL;
    for (; a && b; a = TAILQ_NEXT(a, feed_link), b = TAILQ_NEXT(b, connection_link)) {
        if (a->subscriber == subscriber || b->feed == feed) {
            return b->feed == feed ? b : a;
        }
    }
    return NULL;
}

/* A proxy repeats the subscription for each of its subscribers. If that interrupted the state, they might never get a
 * whole one. */
static void repeat_state(feeds_t *self, recipient_t *recipient)
{
    if (recipient->cursor.at) {
        recipient_renew(self, recipient);
    } else {
        recipient->wants_state = recipient->cursor.offset > 0;
    }
}

static bool admit(feeds_t *self, subscriber_t *subscriber, slice_t subscription)
{
    const feeds_connection_t *connection = connection_of(subscriber);
    bool has_memory = watch_memory_admits(self->cfg.memory, connection ? connection->bytes : 0,
                                          cost_of(subscription));
    if (!has_memory) {
        subscribers_reject(self->subscribers, subscriber);
    }
    return has_memory;
}

bool feeds_join(feeds_t *self, subscriber_t *subscriber, slice_t subscription)
{
    buf_t prefix = {0};
    plain_read_prefix(subscription, &prefix);
    feed_t *feed = prefix_set_find(set_of(self, subscription), buf_slice(&prefix));
    recipient_t *known = find_recipient(feed, subscriber);
    bool fits = !known && admit(self, subscriber, subscription) &&
                self->count < self->cfg.recipients_max &&
                (feed || (feed = add_feed(self, buf_slice(&prefix), subscription)));
    buf_deinit(&prefix);
    if (known) {
        repeat_state(self, known);
    } else if (fits) {
        add_recipient(self, feed, subscriber);
    }
    return known || fits;
}

void feeds_leave(feeds_t *self, subscriber_t *subscriber, slice_t subscription)
{
    buf_t prefix = {0};
    plain_read_prefix(subscription, &prefix);
    recipient_t *recipient =
        find_recipient(prefix_set_find(set_of(self, subscription), buf_slice(&prefix)), subscriber);
    buf_deinit(&prefix);
    if (recipient) {
        remove_recipient(self, recipient);
    }
}

bool feeds_are_wanted(const feeds_t *self)
{
    return self->count > 0;
}

/* ---- the feeder ---- */

/* Leaves malformed subscriptions to the publisher, which explains what is wrong. */
static bool on_request(void *context, subscriber_t *subscriber, bool is_subscribing, slice_t text)
{
    feeds_t *self = context;
    if (!plain_is_feed(text) || plain_validate(text)) {
        return false;
    }
    if (!is_subscribing) {
        feeds_leave(self, subscriber, text);
    } else if (!feeds_join(self, subscriber, text)) {
        const slice_t frames[] = {text, slice_str(PLAIN_TOO_MANY)};
        subscribers_send(self->subscribers, subscriber, frames, 2);
        metrics_add(self->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED, 1);
    }
    return true;
}

static void on_drained(void *context, subscriber_t *subscriber)
{
    feeds_connection_t *connection = connection_of(subscriber);
    while (connection && TAILQ_FIRST(&connection->blocked)) {
        recipient_move(context, TAILQ_FIRST(&connection->blocked), RECIPIENT_WAITING, NULL);
    }
}

static void on_left(void *context, subscriber_t *subscriber)
{
    const feeds_connection_t *connection = NULL;
    while ((connection = connection_of(subscriber))) {
        remove_recipient(context, TAILQ_FIRST(&connection->all));
    }
}

void feeds_attach(feeds_t *self, subscribers_t *subscribers)
{
    const subscribers_feeder_t feeder = {
        .context = self, .request = on_request, .drained = on_drained, .left = on_left};
    self->subscribers = subscribers;
    subscribers_set_feeder(subscribers, &feeder);
}

/* ---- turns ---- */

static void send_progress(feeds_t *self, recipient_t *recipient)
{
    feed_writer_t writer = {.topic = recipient->feed->writer.topic, .history = self->history};
    feed_cursor_set(&writer.cursor, &recipient->cursor);
    int64_t revision = recipient->cursor.place.revision;
    if (self->mode == FEEDS_CLOSED) {
        feed_writer_notice(&writer, PLAIN_NEEDS_CURVE);
    } else {
        bool advances = recipient->phase == RECIPIENT_LIVE && self->position > revision;
        feed_writer_progress(&writer, advances ? self->position : revision);
        metrics_add(self->metrics, METRIC_NATIVE_MARKS, 1);
    }
    bytes_t *message = feed_writer_take(&writer);
    recipient_send(self, recipient, message, 0, &writer.cursor);
    bytes_unref(&message);
    feed_writer_clear(&writer);
}

/* Blocked recipients wait for an empty queue, which a slow connection's notifications could prevent forever. */
static bool has_room_for_progress(const feeds_t *self, subscriber_t *subscriber)
{
    return TAILQ_EMPTY(&connection_of(subscriber)->blocked) &&
           subscribers_can_feed(self->subscribers, subscriber, 0);
}

/* A member that cannot learn of changes is silent, like a dead one. A new recipient gets its first notification after
 * an interval, so that its state is normally its first message. */
static void send_due_progress(feeds_t *self)
{
    bool is_closed = self->mode == FEEDS_CLOSED;
    bool speaks = is_closed || (self->position && api_status(self->api).is_current);
    for (size_t i = 0; i < LIMIT_NATIVE_MARKS; i++) {
        recipient_t *recipient = TAILQ_FIRST(&self->progress);
        if (!recipient || recipient->progress_due_us > self->now_us) {
            return;
        }
        if (speaks && (recipient->progress_due_us || is_closed) &&
            has_room_for_progress(self, recipient->subscriber)) {
            send_progress(self, recipient);
        }
        recipient->progress_due_us = self->now_us + self->cfg.progress_us;
        TAILQ_REMOVE(&self->progress, recipient, progress_link);
        TAILQ_INSERT_TAIL(&self->progress, recipient, progress_link);
    }
}

/* The history ID is random, so the result differs if either ID does. A cluster's first ID only renames its history.
 * Members notice that at different revisions, so another one may have taken a subscriber beyond this one's state. */
static void follow_history(feeds_t *self)
{
    uint64_t cluster_id = api_status(self->api).cluster_id;
    uint64_t history = cluster_id ^ api_history_id(self->api);
    if (history != self->history) {
        restart_all(self, self->history == cluster_id ? feed_cursor_rename : feed_cursor_void);
        self->history = history;
    }
}

static void follow_member(feeds_t *self, feeds_mode_t mode, uint64_t now_us)
{
    self->now_us = now_us;
    if (self->watch.error == API_UNHEALTHY) { /* its store has diverged, or it is in conflict */
        restart_all(self, feed_cursor_void);
    }
    if (self->watch.error) {
        self->retry_us = now_us + FEEDS_RETRY_US;
    }
    if (self->watch.error || (self->watch.call.id && (mode != FEEDS_OPEN || !self->count))) {
        feeds_end_watch(self);
    }
    if (mode == FEEDS_CLOSED && self->mode != FEEDS_CLOSED) {
        recipient_t *recipient = NULL;
        TAILQ_FOREACH (recipient, &self->progress, progress_link) {
            recipient_renew(self, recipient);
        }
    }
    self->mode = mode;
    if (self->count) {
        follow_history(self);
    }
}

void feeds_begin_turn(feeds_t *self, feeds_mode_t mode, uint64_t now_us)
{
    follow_member(self, mode, now_us);
    if (mode == FEEDS_OPEN && self->count) {
        feeds_run_watch(self);
        feeds_start_reads(self);
    }
}

void feeds_end_turn(feeds_t *self, feeds_mode_t mode, uint64_t now_us)
{
    follow_member(self, mode, now_us);
    feeds_finish_reads(self);
    if (mode != FEEDS_PAUSED && self->count) {
        send_due_progress(self);
    }
}

uint64_t feeds_deadline(const feeds_t *self)
{
    if (self->watch.responses.count || self->watch.error) {
        return 0;
    }
    uint64_t due_us = feeds_reads_deadline(self);
    if (self->mode == FEEDS_PAUSED || !self->count) {
        return due_us;
    }
    if (self->mode == FEEDS_OPEN && !self->watch.call.id) {
        due_us = earlier(due_us, self->retry_us);
    }
    return earlier(due_us, TAILQ_FIRST(&self->progress)->progress_due_us);
}

/* ---- lifecycle ---- */

feeds_t *feeds_new(const feeds_cfg_t *cfg, api_t *api, metrics_t *metrics)
{
    feeds_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->api = api;
    self->metrics = metrics;
    TAILQ_INIT(&self->progress);
    TAILQ_INIT(&self->fresh);
    TAILQ_INIT(&self->dated);
    TAILQ_INIT(&self->turns);
    TAILQ_INIT(&self->dirty);
    feeds_call_init(&self->watch);
    feeds_call_init(&self->barrier);
    for (size_t i = 0; i < FEEDS_READS; i++) {
        feeds_call_init(&self->reads[i].source);
        TAILQ_INIT(&self->reads[i].recipients);
    }
    return self;
}

void feeds_destroy(feeds_t **self_p)
{
    feeds_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    assert(self->count == 0);
    drop_responses(&self->watch);
    drop_responses(&self->barrier);
    for (size_t i = 0; i < FEEDS_READS; i++) {
        drop_responses(&self->reads[i].source);
        feed_writer_clear(&self->reads[i].writer);
    }
    for (size_t i = 0; i < FEEDS_ENCODINGS; i++) {
        free(self->sets[i].items);
    }
    free(self);
}
