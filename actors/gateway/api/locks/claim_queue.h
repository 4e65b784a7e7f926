/* claim_queue: this member's claims that wait for one lock, oldest key first. Only the first reads the store and
 * watches the preceding key. The others wait in memory, so a lock costs one read at a time, however many clients wait.
 * Pure; part of the locks service. */
#pragma once

#include "actors/gateway/api/locks/lock_front.h"
#include "base/containers/table.h"
#include "base/slice.h"

typedef struct claim_queue claim_queue_t;

/* An entry of a queue. A zero-initialised entry is in no queue. */
typedef struct claim_place claim_place_t;
struct claim_place {
    void *owner;
    int64_t created; /* the key's create revision */
    claim_queue_t *queue;
    claim_place_t *prev, *next;
};

/* Inserts the entry into the queue for `prefix`. `queues` holds the queues of all locks. */
void claim_queue_join(table_t *queues, slice_t prefix, claim_place_t *self);
static inline bool claim_queue_is_first(const claim_place_t *self)
{
    return self->queue && !self->prev;
}
size_t claim_queue_length(const claim_queue_t *self);
lock_front_t *claim_queue_front(claim_queue_t *self);
/* Removes the entry from its queue, if any. Returns the entry that has become the first as a result, or NULL. */
claim_place_t *claim_queue_leave(table_t *queues, claim_place_t *self);
/* Frees all queues, even those that still have entries. */
void claim_queues_deinit(table_t *queues);
