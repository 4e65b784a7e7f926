/* watch_queue: requests that wait, in order, for credit on the edge to the watch actor. Pure; one owner. */
#pragma once

#include "actors/runtime/outbox.h"

typedef struct {
    msg_t **items;
    size_t count, capacity;
} watch_queue_t; /* zero-initialised is empty */

/* Takes the message, even if the queue is full. */
void watch_queue_push(watch_queue_t *self, msg_t **msg_p);
/* Returns true if a stream may add a request. A full queue has a reserve for clients that have added little to it.
 * `backlog` belongs to the stream, and counts its requests since it last found the queue empty. `calls` is the number
 * of calls that its client has open. */
bool watch_queue_admits(const watch_queue_t *self, size_t *backlog, size_t calls);
/* Sends as many requests as the edge allows. `revision` is the newest one that the gateway has seen. It is set when a
 * request is sent, so that a watch "from now" does not start earlier than that. */
void watch_queue_flush(watch_queue_t *self, outbox_t *out, int64_t revision);
void watch_queue_deinit(watch_queue_t *self);
