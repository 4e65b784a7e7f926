/* client_queue_shell: the producer side of quoral_queue_t. Thread-safe. */
#pragma once

#include "client/native/api/client_pending_shell.h"

/* Returns whether a parent process created the queue, and sets quoral_error if it did. */
bool client_queue_is_inherited(const quoral_queue_t *self);
/* Reserves a slot for one result. Returns false if the queue is full. */
bool client_queue_reserve(quoral_queue_t *self) __attribute__((warn_unused_result));
/* Releases the slot of a call that did not start. */
void client_queue_unreserve(quoral_queue_t *self);
/* Moves completed calls to the queue, which takes ownership of them. */
void client_queue_put(quoral_queue_t *self, client_pending_list_t *calls);
