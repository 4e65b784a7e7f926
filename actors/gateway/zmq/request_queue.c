#include "actors/gateway/zmq/request_queue.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/xalloc.h"
#include "messages/zmq/native_pace.h"

/* A route that has entries in the queue. */
typedef struct {
    bytes_t *route;
    fifo_t entries; /* request_entry_t * */
    size_t bytes;
    bool has_overflowed;
} request_sender_t;

typedef struct {
    queued_request_t request; /* points into `data` and the sender */
    size_t bytes;
    uint8_t data[];
} request_entry_t;

void request_queue_init(request_queue_t *self, size_t messages_max, const memory_budget_t *memory)
{
    *self = (request_queue_t){.messages_max = messages_max, .memory = memory};
    fifo_init(&self->turns, sizeof(request_sender_t *));
}

void request_queue_clear(request_queue_t *self)
{
    while (self->turns.count > 0) {
        request_queue_pop(self);
    }
    fifo_deinit(&self->turns);
    table_deinit(&self->senders);
    request_queue_init(self, self->messages_max, self->memory);
}

static request_sender_t *sender_of(request_queue_t *self, slice_t route)
{
    uint64_t hash = hash_slice(route);
    size_t cursor = 0;
    request_sender_t *sender = NULL;
    while ((sender = table_next(&self->senders, hash, &cursor))) {
        if (slice_equal(bytes_slice(sender->route), route)) {
            return sender;
        }
    }
    sender = xcalloc(1, sizeof *sender);
    sender->route = bytes_new(route.data, route.len);
    fifo_init(&sender->entries, sizeof(request_entry_t *));
    table_add(&self->senders, hash, sender);
    *(request_sender_t **)fifo_push(&self->turns) = sender;
    return sender;
}

static size_t entry_bytes(const queued_request_t *request)
{
    size_t bytes = sizeof(request_entry_t) + strlen(request->key) + 1 + strlen(request->user) + 1 +
                   strlen(request->address) + 1;
    for (size_t i = 0; i < NATIVE_FRAMES_MAX; i++) {
        bytes += request->frames[i].len;
    }
    return bytes;
}

/* Copies `len` bytes to *at_p and advances it. Returns the copy. */
static const void *store(uint8_t **at_p, const void *data, size_t len)
{
    uint8_t *copy = *at_p;
    if (len > 0) {
        memcpy(copy, data, len);
    }
    *at_p += len;
    return copy;
}

static void append(request_queue_t *self, request_sender_t *sender, const queued_request_t *request)
{
    size_t bytes = entry_bytes(request);
    request_entry_t *entry = xmalloc(bytes);
    entry->request = *request;
    entry->bytes = bytes;
    queued_request_t *copy = &entry->request;
    uint8_t *at = entry->data;
    copy->route = bytes_slice(sender->route);
    copy->key = store(&at, request->key, strlen(request->key) + 1);
    copy->user = store(&at, request->user, strlen(request->user) + 1);
    copy->address = store(&at, request->address, strlen(request->address) + 1);
    for (size_t i = 0; i < NATIVE_FRAMES_MAX; i++) {
        copy->frames[i].data = store(&at, request->frames[i].data, request->frames[i].len);
    }
    *(request_entry_t **)fifo_push(&sender->entries) = entry;
    sender->bytes += bytes;
    self->bytes += bytes;
}

void request_queue_push(request_queue_t *self, const queued_request_t *request)
{
    static const queued_request_t marker = {
        .key = "", .user = "", .address = "", .is_overflow = true};
    request_sender_t *sender = sender_of(self, request->route);
    if (sender->has_overflowed) {
        return;
    }
    /* This is the last resort, because flooding connections are paused much earlier. */
    bool lacks_memory = sender->bytes > NATIVE_PACE_BYTES_MAX && memory_is_exhausted(self->memory);
    sender->has_overflowed = lacks_memory || sender->entries.count >= self->messages_max;
    append(self, sender, sender->has_overflowed ? &marker : request);
}

const queued_request_t *request_queue_front(const request_queue_t *self)
{
    request_sender_t *const *sender = fifo_front(&self->turns);
    return sender ? &(*(request_entry_t *const *)fifo_front(&(*sender)->entries))->request : NULL;
}

void request_queue_pop(request_queue_t *self)
{
    request_sender_t *sender = *(request_sender_t **)fifo_front(&self->turns);
    request_entry_t *entry = *(request_entry_t **)fifo_front(&sender->entries);
    fifo_pop(&self->turns);
    fifo_pop(&sender->entries);
    self->bytes -= entry->bytes;
    sender->bytes -= entry->bytes;
    free(entry);
    if (sender->entries.count > 0) {
        *(request_sender_t **)fifo_push(&self->turns) = sender;
        return;
    }
    table_remove(&self->senders, hash_slice(bytes_slice(sender->route)), sender);
    bytes_unref(&sender->route);
    fifo_deinit(&sender->entries);
    free(sender);
}
