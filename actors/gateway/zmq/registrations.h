/* registrations: the subscriptions that get positions, and which of them an event is for. Pure; embedded
 * in the publisher.
 *
 * Invariants: 1. no depth exceeds LIMIT_NATIVE_LINKS; 2. an item is in at most one of the lists. */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/zmq/prefix_set.h"
#include "messages/zmq/native_event.h"

typedef struct registration registration_t;
struct registration {
    prefix_node_t node;   /* its text is the subscription */
    bool is_identity_due; /* a new subscriber needs the publisher's ID */
    bool is_placed;       /* `last` is known */
    bool is_void;         /* its next mark says that what was published before does not count */
    native_position_t last;
    uint32_t last_sub; /* within the revision that is being published: its last event */

    uint64_t mark_due_us;
    TAILQ_ENTRY(registration) mark_link; /* in the order of their marks */
    bool is_lingering;                   /* has no subscriber any more */
    uint64_t removed_us;                 /* then: at that time */
    TAILQ_ENTRY(registration) linger_link;
};

/* In the order of their times, which are all the same distance ahead when they are set. */
typedef TAILQ_HEAD(, registration) registration_queue_t;

typedef struct {
    prefix_set_t set;
    size_t bytes;          /* of all subscriptions */
    size_t previous_count; /* of those that get previous values */
    registration_queue_t marks;
    registration_queue_t lingering;
    size_t count_max, bytes_max;
} registrations_t;

void registrations_init(registrations_t *self, size_t count_max, size_t bytes_max);
void registrations_deinit(registrations_t *self);
/* Would it be taken? Those that linger give way. The subscription is valid and not registered. */
bool registrations_has_room(const registrations_t *self, slice_t subscription);
/* Takes it, if need be in place of those that have lingered longest. NULL = refused. The new one is the
 * next to be marked. */
registration_t *registrations_add(registrations_t *self, slice_t subscription, uint64_t now_us);
void registrations_remove(registrations_t *self, registration_t *item);

/* Its next mark: behind all others, or before them. */
void registrations_mark_later(registrations_t *self, registration_t *item, uint64_t due_us);
void registrations_mark_next(registrations_t *self, registration_t *item, uint64_t now_us);
/* Its last subscriber has gone; one is there again. */
void registrations_linger(registrations_t *self, registration_t *item, uint64_t until_us);
void registrations_stay(registrations_t *self, registration_t *item);
