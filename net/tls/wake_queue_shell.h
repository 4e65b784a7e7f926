/* wake_queue: a lock-free queue between threads, with a descriptor that becomes readable when an item arrives. */
#pragma once

typedef struct queue_link {
    struct queue_link *next;
} queue_link_t;

typedef struct {
    _Atomic(queue_link_t *) newest;
    int fd; /* an eventfd */
} wake_queue_t;

/* Returns an empty queue. The caller closes its descriptor. */
wake_queue_t wake_queue(void);
void wake_queue_push(wake_queue_t *self, queue_link_t *link);
/* Removes all items, and returns them as a list with the oldest first. */
queue_link_t *wake_queue_pop_all(wake_queue_t *self);
