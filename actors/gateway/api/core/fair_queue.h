/* fair_queue: weighted fair queueing over a tree, with equal weights. Pure; each node is embedded in its owner.
 *
 * A leaf enters with the cost of its next piece of work. fair_next returns the leaf that would finish first if all
 * waiting siblings were served at the same rate, so cheap work overtakes expensive work, and siblings get equal service
 * over time. A node saves no credit while it is idle. Every operation takes logarithmic time. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/containers/heap.h"

typedef struct fair_node fair_node_t;

/* A node starts zeroed, except for `parent` and `owner`. */
struct fair_node {
    fair_node_t *parent; /* NULL = the root */
    void *owner;

    uint64_t start; /* the parent's virtual time at which the next piece of work starts */
    uint64_t cost;  /* of that piece */
    uint64_t order; /* breaks ties in order of arrival */
    size_t slot;    /* in the parent's heap, plus one; 0 = not waiting */

    heap_t waiting; /* children */
    uint64_t
        clock; /* virtual time: the service that a child would have received by waiting all along */
    uint64_t arrivals;
};

/* Makes a leaf wait, or changes the cost of one that is waiting. */
void fair_enter(fair_node_t *leaf, uint64_t cost);
/* Does nothing if the leaf is not waiting. */
void fair_leave(fair_node_t *leaf);
/* Returns the leaf to serve next, or NULL if none is waiting. */
fair_node_t *fair_next(const fair_node_t *root);
/* Returns a waiting child. Index 0 is the one to serve next, and the others are in no order. */
fair_node_t *fair_child(const fair_node_t *node, size_t index);
/* Records the actual cost of serving a waiting leaf, which keeps waiting. */
void fair_charge(fair_node_t *leaf, uint64_t cost);
/* No child of the node may be waiting. */
void fair_deinit(fair_node_t *node);
