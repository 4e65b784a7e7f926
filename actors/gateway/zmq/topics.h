/* topics: the subscriptions of each subscriber, for the publish socket. Pure; embedded in its owner.
 *
 * A member keeps a seat per topic, a topic a place per member, and each says where the other is; so joining and leaving
 * cost the same with any number of members.
 *
 * Invariants: 1. no topic is without members; 2. seat and place point at each other. */
#pragma once

#include "actors/gateway/zmq/prefix_set.h"
#include "base/memory/memory_budget.h"

typedef struct topic topic_t;
typedef struct topic_member topic_member_t;

typedef struct {
    topic_member_t *member;
    size_t seat; /* which of the member's is this topic */
} topic_place_t;

struct topic {
    prefix_node_t node;
    topic_place_t *places;
    size_t count, capacity;
    int tag; /* for the owner; 0 at first */
};

typedef struct {
    topic_t *topic;
    size_t place; /* which of the topic's is this member */
} topic_seat_t;

struct topic_member {
    topic_seat_t *seats;
    size_t bytes; /* what its subscriptions cost */
    size_t count, capacity;
}; /* zero-initialised is new; topics_leave_all frees it */

typedef struct {
    prefix_set_t set;
    size_t count_max; /* bounds the time of an insertion */
    const memory_budget_t *memory;
} topics_t;

void topics_init(topics_t *self, size_t count_max, const memory_budget_t *memory);
/* Everybody has left. */
void topics_deinit(topics_t *self);

/* Joining twice is joining once. False = a limit is reached. */
bool topics_join(topics_t *self, topic_member_t *member, slice_t text)
    __attribute__((warn_unused_result));
bool topics_has_joined(const topics_t *self, const topic_member_t *member, slice_t text);
/* True = it was the last member. Nothing happens when it is no member. */
bool topics_leave(topics_t *self, topic_member_t *member, slice_t text);
/* Tells which topics lose their last member. */
void topics_leave_all(topics_t *self, topic_member_t *member,
                      void (*on_last)(void *context, slice_t text), void *context);
