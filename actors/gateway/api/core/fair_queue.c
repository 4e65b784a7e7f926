#include "actors/gateway/api/core/fair_queue.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

static bool precedes(const fair_node_t *a, const fair_node_t *b)
{
    uint64_t finish_a = a->start + a->cost;
    uint64_t finish_b = b->start + b->cost;
    return finish_a != finish_b ? finish_a < finish_b : a->order < b->order;
}

static void place(fair_node_t *node, size_t at)
{
    node->parent->heap[at] = node;
    node->slot = at + 1;
}

/* Restores the heap's order after the node's finish time has changed. */
static void sift(fair_node_t *node)
{
    fair_node_t **heap = node->parent->heap;
    size_t count = node->parent->count;
    size_t at = node->slot - 1;
    while (at > 0 && precedes(node, heap[(at - 1) / 2])) {
        place(heap[(at - 1) / 2], at);
        at = (at - 1) / 2;
    }
    for (size_t child = 2 * at + 1; child < count; child = 2 * at + 1) {
        if (child + 1 < count && precedes(heap[child + 1], heap[child])) {
            child++;
        }
        if (!precedes(heap[child], node)) {
            break;
        }
        place(heap[child], at);
        at = child;
    }
    place(node, at);
}

void fair_enter(fair_node_t *leaf, uint64_t cost)
{
    for (fair_node_t *node = leaf; node->parent; node = node->parent) {
        fair_node_t *parent = node->parent;
        if (!node->slot) {
            parent->heap =
                xgrow(parent->heap, &parent->capacity, parent->count + 1, sizeof(fair_node_t *));
            place(node, parent->count++);
            node->start = node->start > parent->clock ? node->start : parent->clock;
            node->order = ++parent->arrivals;
        }
        node->cost = cost;
        sift(node);
        cost = parent->heap[0]->cost;
    }
}

void fair_leave(fair_node_t *leaf)
{
    for (fair_node_t *node = leaf; node->slot; node = node->parent) {
        fair_node_t *parent = node->parent;
        fair_node_t *last = parent->heap[--parent->count];
        if (last != node) {
            place(last, node->slot - 1);
            sift(last);
        }
        node->slot = 0;
        if (parent->count > 0) {
            fair_enter(parent, parent->heap[0]->cost);
            return;
        }
    }
}

fair_node_t *fair_next(const fair_node_t *root)
{
    fair_node_t *node = root->count ? root->heap[0] : NULL;
    while (node && node->count) {
        node = node->heap[0];
    }
    return node;
}

void fair_charge(fair_node_t *leaf, uint64_t cost)
{
    assert(leaf->slot);
    for (fair_node_t *node = leaf; node->parent; node = node->parent) {
        fair_node_t *parent = node->parent;
        /* The clock does not jump to the node's finish time. A newcomer would then wait for all siblings that arrived
         * together with this node, however cheap its work is. */
        uint64_t clock = parent->clock + (cost + parent->count - 1) / parent->count;
        parent->clock = clock > node->start ? clock : node->start;
        node->start += cost;
        node->order = ++parent->arrivals;
        if (node->count) {
            node->cost = node->heap[0]->cost;
        }
        sift(node);
    }
}

void fair_deinit(fair_node_t *node)
{
    assert(node->count == 0);
    fair_leave(node);
    free(node->heap);
    node->heap = NULL;
    node->capacity = 0;
}
