/* request_queue: messages that were drained from libzmq's ROUTER and have not been processed yet. Pure; embedded, one
 * owner.
 *
 * libzmq's receive queue has no limit (curve_socket_shell.h explains why), so the gateway moves whatever it cannot
 * process in one turn into this queue, which has limits. A client that exceeds them loses its further messages until
 * its earlier ones have been taken, and a marker then makes the owner end its session. */
#pragma once

#include "actors/gateway/zmq/fifo.h"
#include "base/containers/table.h"
#include "base/memory/memory_budget.h"
#include "messages/zmq/native_frame.h"

/* A message and its sender. The strings are never NULL. */
typedef struct {
    slice_t route;
    const char *key, *user, *address;
    uint64_t connection;
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count;     /* all frames, which may be more than `frames` holds */
    bool is_overflow; /* a marker without frames: messages of this route were dropped here */
    bool is_closed;   /* a marker without frames: the route's connection had closed by this point */
} queued_request_t;

typedef struct {
    size_t messages_max; /* limit for one route */
    const memory_budget_t *memory;
    size_t bytes;
    fifo_t turns; /* the senders, served round robin */
    table_t senders;
} request_queue_t;

void request_queue_init(request_queue_t *self, size_t messages_max, const memory_budget_t *memory);
/* Drops everything and frees all memory. The queue can be used again. */
void request_queue_clear(request_queue_t *self);

/* Copies the request, or drops it. */
void request_queue_push(request_queue_t *self, const queued_request_t *request);
/* Returns the oldest request of the route whose turn it is, or NULL. It is valid until request_queue_pop. */
const queued_request_t *request_queue_front(const request_queue_t *self);
void request_queue_pop(request_queue_t *self);
