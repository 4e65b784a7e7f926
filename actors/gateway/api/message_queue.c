#include "actors/gateway/api/message_queue.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

void message_queue_push(message_queue_t *self, bytes_t **message_p)
{
    if (self->first > self->count) { /* a queue that never drains must not keep growing */
        memcpy(self->items, self->items + self->first, self->count * sizeof(bytes_t *));
        self->first = 0;
    }
    size_t end = self->first + self->count++;
    self->items = xgrow(self->items, &self->capacity, end + 1, sizeof(bytes_t *));
    self->items[end] = bytes_take(message_p);
}

slice_t message_queue_front(const message_queue_t *self)
{
    return bytes_slice(self->items[self->first]);
}

bytes_t *message_queue_take(message_queue_t *self)
{
    assert(self->count > 0);
    bytes_t *message = self->items[self->first++];
    if (--self->count == 0) {
        free(self->items);
        *self = (message_queue_t){0};
    }
    return message;
}

void message_queue_clear(message_queue_t *self)
{
    while (self->count) {
        bytes_t *message = message_queue_take(self);
        bytes_unref(&message);
    }
}
