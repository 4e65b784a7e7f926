#include "actors/gateway/api/watch/watch_queue.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

void watch_queue_push(watch_queue_t *self, msg_t **msg_p)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    self->items[self->count++] = *msg_p;
    *msg_p = NULL;
}

bool watch_queue_admits(const watch_queue_t *self, size_t *backlog, size_t calls)
{
    enum { CLIENT_REQUESTS = LIMIT_WATCH_WAITING / 16 };
    *backlog = self->count ? *backlog + 1 : 1;
    return self->count < LIMIT_WATCH_WAITING ||
           (self->count < (size_t)2 * LIMIT_WATCH_WAITING && *backlog * calls <= CLIENT_REQUESTS);
}

void watch_queue_flush(watch_queue_t *self, outbox_t *out, int64_t revision)
{
    size_t sent = 0;
    while (sent < self->count && outbox_room(out, ACTOR_WATCH)) {
        msg_t *msg = self->items[sent++];
        if (msg->kind == MSG_WATCH_CREATE) {
            msg->u.watch_create.head_revision = revision;
        } else if (msg->kind == MSG_WATCH_PROGRESS || msg->kind == MSG_WATCH_CANCEL) {
            msg->u.watch_stream.head_revision = revision;
        }
        outbox_put(out, ACTOR_WATCH, &msg);
    }
    self->count -= sent;
    if (sent && self->count) {
        memmove(self->items, self->items + sent, self->count * sizeof *self->items);
    }
}

void watch_queue_deinit(watch_queue_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        msg_free(&self->items[i]);
    }
    free(self->items);
    *self = (watch_queue_t){0};
}
