/* client_inbox: a lock-free queue of calls from application threads to the client's thread. Many producers, one
 * consumer. Pure. A preempted producer never blocks the others.
 *
 * The consumer announces when it goes to sleep. Only the first producer after that has to wake it.
 *
 * client_request.h encodes a request, which travels as a client_call_t through this inbox and waits in client_calls.h
 * until its response arrives. Leases and caches use the same type for their own requests, so all calls share the
 * session's timeouts and failover. */
#pragma once

#include <stdatomic.h>

#include "client/native/calls/client_call.h"

typedef struct {
    _Atomic(client_call_t *) last; /* the newest call; `next` links to older ones */
} client_inbox_t;                  /* zero-initialised is empty, with the consumer awake */

typedef enum {
    CLIENT_INBOX_PUT,
    CLIENT_INBOX_PUT_WAKE, /* queued; the caller must wake the consumer */
    CLIENT_INBOX_CLOSED    /* not queued */
} client_inbox_answer_t;

client_inbox_answer_t client_inbox_put(client_inbox_t *self, client_call_t *call)
    __attribute__((warn_unused_result));
/* Removes all calls and returns them oldest first, linked by `next`, or NULL. Marks the consumer as awake. */
client_call_t *client_inbox_take(client_inbox_t *self);
/* Marks the consumer as asleep and returns true, unless there are calls to take. */
bool client_inbox_sleep(client_inbox_t *self) __attribute__((warn_unused_result));
/* Returns whether the inbox is empty and the consumer is marked as asleep. It may just have been woken by another
 * event. */
bool client_inbox_is_asleep(const client_inbox_t *self);
/* Closes the inbox, and returns the remaining calls as client_inbox_take does. */
client_call_t *client_inbox_close(client_inbox_t *self);
