/* feeds: serves the subscriptions that get their current keys and then every change (docs/reference/protocol.md, "State
 * and changes"). Pure; one per native gateway, owned by its thread.
 *
 * A *feed* is one such subscription, and a *recipient* is one connection that has it. A recipient consists of little
 * more than a cursor (feed_writer.h), and moves through these phases:
 *
 *   NEW       waits for a linearizable read, which fixes the revision of its state
 *   WAITING   needs a page from the store: keys of its state, or changes from history
 *   READING   shares the read of that page with all recipients that have the same cursor
 *   BLOCKED   its connection's queue is full; it costs nothing until the queue is empty
 *   LIVE      is up to date, and shares the messages that one watch on all keys produces
 *
 * A live recipient whose connection is full keeps its cursor and is blocked, so it delays nobody. After a compaction, a
 * resynchronization or a change of history, a recipient is new again. */
#pragma once

#include "actors/gateway/api/api.h"
#include "actors/gateway/zmq/subscribers.h"

typedef struct feeds feeds_t;

typedef struct {
    uint64_t progress_us;
    size_t feeds_max, recipients_max;
    const memory_budget_t *memory;
} feeds_cfg_t;

/* `api` is borrowed. */
feeds_t *feeds_new(const feeds_cfg_t *cfg, api_t *api, metrics_t *metrics);
/* The api and all subscribers must be gone. Nulls the pointer; accepts NULL. */
void feeds_destroy(feeds_t **self_p);
/* Makes it the feeder of `subscribers`. */
void feeds_attach(feeds_t *self, subscribers_t *subscribers);

/* For the guard of the subscribers, with a valid subscription. Joining again sends the state again. Returns false if a
 * limit is reached. If that is memory, it also rejects the subscriber. */
bool feeds_join(feeds_t *self, subscriber_t *subscriber, slice_t subscription)
    __attribute__((warn_unused_result));
void feeds_leave(feeds_t *self, subscriber_t *subscriber, slice_t subscription);
bool feeds_are_wanted(const feeds_t *self);

typedef enum {
    FEEDS_PAUSED, /* the member is not ready, or is stopping */
    FEEDS_CLOSED, /* authentication is enabled, and the socket has no CURVE */
    FEEDS_OPEN
} feeds_mode_t;

/* A turn has two halves, one on each side of the request core's turn. What the request core returns is sent only in
 * these functions, so the owner must have reviewed permissions before each. */
void feeds_begin_turn(feeds_t *self, feeds_mode_t mode, uint64_t now_us);
void feeds_end_turn(feeds_t *self, feeds_mode_t mode, uint64_t now_us);
uint64_t feeds_deadline(const feeds_t *self);

/* Returns the ID of the watch call, or 0. */
uint64_t feeds_watch_id(const feeds_t *self);
/* Discards the watch call and its events. Recipients continue from history. */
void feeds_end_watch(feeds_t *self);
