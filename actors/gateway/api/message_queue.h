/* message_queue: a call's requests or responses that wait, oldest first. Pure; embedded in its owner. */
#pragma once

#include "base/bytes.h"

typedef struct {
    bytes_t **items;
    size_t first, count, capacity;
} message_queue_t; /* zero-initialized is empty, and an empty queue holds no memory */

void message_queue_push(message_queue_t *self, bytes_t **message_p);
/* These two need a queue that is not empty. The caller owns what it takes. */
slice_t message_queue_front(const message_queue_t *self);
bytes_t *message_queue_take(message_queue_t *self);
void message_queue_clear(message_queue_t *self);
