#include "actors/gateway/api/core/fair_queue.h"

#include <assert.h>

static int by_finish(const void *left, const void *right)
{
    const fair_node_t *a = *(fair_node_t *const *)left;
    const fair_node_t *b = *(fair_node_t *const *)right;
    if (a->start + a->cost != b->start + b->cost) {
        return a->start + a->cost < b->start + b->cost ? -1 : 1;
    }
    return a->order < b->order ? -1 : a->order > b->order;
}

static void note_slot(void *item, size_t index)
{
    (*(fair_node_t **)item)->slot = index + 1;
}

static const heap_order_t finish_order = {sizeof(fair_node_t *), by_finish, note_slot};

fair_node_t *fair_child(const fair_node_t *node, size_t index)
{
    return *(fair_node_t **)heap_at(&node->waiting, &finish_order, index);
}

void fair_enter(fair_node_t *leaf, uint64_t cost)
{
    for (fair_node_t *node = leaf; node->parent; node = node->parent) {
        fair_node_t *parent = node->parent;
        node->cost = cost;
        if (node->slot) {
            heap_fix(&parent->waiting, &finish_order, node->slot - 1);
        } else {
            node->start = node->start > parent->clock ? node->start : parent->clock;
            node->order = ++parent->arrivals;
            heap_push(&parent->waiting, &finish_order, &node);
        }
        cost = fair_child(parent, 0)->cost;
    }
}

void fair_leave(fair_node_t *leaf)
{
    for (fair_node_t *node = leaf; node->slot; node = node->parent) {
        fair_node_t *parent = node->parent;
        heap_remove(&parent->waiting, &finish_order, node->slot - 1);
        node->slot = 0;
        if (parent->waiting.count > 0) {
            fair_enter(parent, fair_child(parent, 0)->cost);
            return;
        }
    }
}

fair_node_t *fair_next(const fair_node_t *root)
{
    fair_node_t *node = root->waiting.count ? fair_child(root, 0) : NULL;
    while (node && node->waiting.count) {
        node = fair_child(node, 0);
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
        uint64_t clock = parent->clock + (cost + parent->waiting.count - 1) / parent->waiting.count;
        parent->clock = clock > node->start ? clock : node->start;
        node->start += cost;
        node->order = ++parent->arrivals;
        if (node->waiting.count) {
            node->cost = fair_child(node, 0)->cost;
        }
        heap_fix(&parent->waiting, &finish_order, node->slot - 1);
    }
}

void fair_deinit(fair_node_t *node)
{
    assert(node->waiting.count == 0);
    fair_leave(node);
    heap_deinit(&node->waiting);
}
