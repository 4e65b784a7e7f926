/* prefix_set: finds all subscriptions that are prefixes of a topic with one binary search. Pure; embedded in its owner.
 *
 * The items are sorted and distinct, and the longest other item that is a prefix of one is its parent. The prefixes of
 * a topic are therefore among the greatest item that is not greater than the topic, and that item's ancestors. */
#pragma once

#include "base/bytes.h"

/* The first member of each item. */
typedef struct {
    bytes_t *text;
    void *parent; /* an item, or NULL */
    size_t depth; /* 1 + the parent's */
} prefix_node_t;

typedef struct {
    prefix_node_t **items; /* the owner frees this array */
    size_t count, capacity;
} prefix_set_t; /* zero-initialized is empty */

/* These two return NULL if there is no item with this text, or with a prefix of it. A match is the longest one. */
void *prefix_set_find(const prefix_set_t *self, slice_t text);
void *prefix_set_match(const prefix_set_t *self, slice_t text);
/* Returns the length of the longest chain of prefixes that a new item would join. */
size_t prefix_set_depth(const prefix_set_t *self, slice_t text);
/* Copies `text`, which must not be in the set. Removal frees the copy. */
void prefix_set_add(prefix_set_t *self, prefix_node_t *item, slice_t text);
void prefix_set_remove(prefix_set_t *self, prefix_node_t *item);
