#include "actors/gateway/api/locks/claim_queue.h"

#include <assert.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/xalloc.h"

struct claim_queue {
    bytes_t *prefix;
    claim_place_t *first, *last;
    size_t length;
    lock_front_t front;
};

static claim_queue_t *find(const table_t *queues, slice_t prefix, uint64_t hash)
{
    size_t cursor = 0;
    claim_queue_t *queue = NULL;
    while ((queue = table_next(queues, hash, &cursor)) &&
           !slice_equal(bytes_slice(queue->prefix), prefix)) {
    }
    return queue;
}

static void destroy(claim_queue_t *queue)
{
    bytes_unref(&queue->prefix);
    lock_front_deinit(&queue->front);
    free(queue);
}

/* Searches from the end, because most new claims have the newest key. */
void claim_queue_join(table_t *queues, slice_t prefix, claim_place_t *self)
{
    assert(!self->queue);
    uint64_t hash = hash_slice(prefix);
    claim_queue_t *queue = find(queues, prefix, hash);
    if (!queue) {
        queue = xcalloc(1, sizeof *queue);
        queue->prefix = bytes_new(prefix.data, prefix.len);
        table_add(queues, hash, queue);
    }
    claim_place_t *prev = queue->last;
    while (prev && prev->created > self->created) {
        prev = prev->prev;
    }
    queue->length++;
    self->queue = queue;
    self->prev = prev;
    self->next = prev ? prev->next : queue->first;
    *(self->prev ? &self->prev->next : &queue->first) = self;
    *(self->next ? &self->next->prev : &queue->last) = self;
}

size_t claim_queue_length(const claim_queue_t *self)
{
    return self->length;
}

lock_front_t *claim_queue_front(claim_queue_t *self)
{
    return &self->front;
}

claim_place_t *claim_queue_leave(table_t *queues, claim_place_t *self)
{
    claim_queue_t *queue = self->queue;
    if (!queue) {
        return NULL;
    }
    bool was_first = !self->prev;
    *(self->prev ? &self->prev->next : &queue->first) = self->next;
    *(self->next ? &self->next->prev : &queue->last) = self->prev;
    queue->length--;
    self->queue = NULL;
    self->prev = NULL;
    self->next = NULL;
    claim_place_t *first = queue->first;
    if (!first) {
        table_remove(queues, hash_slice(bytes_slice(queue->prefix)), queue);
        destroy(queue);
    }
    return was_first ? first : NULL;
}

void claim_queues_deinit(table_t *queues)
{
    size_t cursor = 0;
    claim_queue_t *queue = NULL;
    while ((queue = table_each(queues, &cursor))) {
        destroy(queue);
    }
    table_deinit(queues);
}
