/* A trie over the bits of the hash, the highest first. Items are in its leaves, which split when they are full.
 *
 * A change copies the nodes on its path that another map also refers to, and changes the others in place. */
#include "base/memory/shared_map.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum { HASH_BITS = 64, LEVEL_BITS = 4, CHILDREN = 1 << LEVEL_BITS, LEAF_ITEMS = 32 };

typedef struct {
    uint64_t hash;  /* only in a leaf */
    shared_t *item; /* in a branch, a child node or NULL */
} map_slot_t;

typedef struct {
    map_slot_t *slots;
    unsigned count; /* CHILDREN in a branch */
    bool is_branch;
} map_node_t;

/* `bits` is the number of bits that the node's ancestors have not used. */
static unsigned child_index(uint64_t hash, unsigned bits)
{
    return (unsigned)(hash >> (bits - LEVEL_BITS)) % CHILDREN;
}

static void destroy_node(void *object)
{
    map_node_t *node = object;
    for (unsigned i = 0; i < node->count; i++) {
        shared_unref(&node->slots[i].item);
    }
    free(node->slots);
    free(node);
}

/* Returns the node at *place for a change. A shared node is replaced by a copy, and NULL by an empty leaf. */
static map_node_t *own_node(shared_t **place)
{
    if (*place && shared_is_last(*place)) {
        return shared_object(*place);
    }
    map_node_t *node = xcalloc(1, sizeof *node);
    if (*place) {
        *node = *(const map_node_t *)shared_object(*place);
        node->slots = xmemdup(node->slots, node->count * sizeof *node->slots);
    }
    for (unsigned i = 0; i < node->count; i++) {
        node->slots[i].item = node->slots[i].item ? shared_ref(node->slots[i].item) : NULL;
    }
    shared_unref(place);
    *place = shared_new(node, destroy_node);
    return node;
}

shared_map_t shared_map_copy(const shared_map_t *self)
{
    return (shared_map_t){.root = self->root ? shared_ref(self->root) : NULL};
}

void shared_map_deinit(shared_map_t *self)
{
    shared_unref(&self->root);
}

static void add_below(shared_t **place, unsigned bits, map_slot_t slot)
{
    map_node_t *node = own_node(place);
    if (!node->is_branch && node->count == LEAF_ITEMS && bits > 0) {
        map_slot_t *items = node->slots;
        *node = (map_node_t){
            .slots = xcalloc(CHILDREN, sizeof *items), .count = CHILDREN, .is_branch = true};
        for (unsigned i = 0; i < LEAF_ITEMS; i++) {
            add_below(place, bits, items[i]);
        }
        free(items);
    }
    if (node->is_branch) {
        add_below(&node->slots[child_index(slot.hash, bits)].item, bits - LEVEL_BITS, slot);
    } else {
        node->slots = xrealloc(node->slots, (node->count + 1) * sizeof slot);
        node->slots[node->count++] = slot;
    }
}

void shared_map_add(shared_map_t *self, uint64_t hash, shared_t *item)
{
    add_below(&self->root, HASH_BITS, (map_slot_t){.hash = hash, .item = shared_ref(item)});
}

static bool is_empty(const map_node_t *node)
{
    for (unsigned i = 0; i < node->count; i++) {
        if (node->slots[i].item) {
            return false;
        }
    }
    return true;
}

static void remove_below(shared_t **place, unsigned bits, uint64_t hash, const void *object)
{
    assert(*place);
    map_node_t *node = own_node(place);
    if (node->is_branch) {
        remove_below(&node->slots[child_index(hash, bits)].item, bits - LEVEL_BITS, hash, object);
    } else {
        map_slot_t *slot = node->slots;
        while (slot->hash != hash || shared_object(slot->item) != object) {
            slot++;
            assert(slot < node->slots + node->count);
        }
        shared_unref(&slot->item);
        *slot = node->slots[--node->count];
    }
    if (is_empty(node)) {
        shared_unref(place);
    }
}

void shared_map_remove(shared_map_t *self, uint64_t hash, const void *object)
{
    remove_below(&self->root, HASH_BITS, hash, object);
}

typedef struct {
    uint64_t first, last;
    shared_map_fn is_wanted;
    void *context;
} map_search_t;

/* All hashes below the node consist of `prefix` and `bits` further bits. */
static const void *find_below(const shared_t *place, uint64_t prefix, unsigned bits,
                              const map_search_t *search)
{
    const map_node_t *node = place ? shared_object(place) : &(map_node_t){0};
    if (!node->is_branch) {
        for (unsigned i = 0; i < node->count; i++) {
            const map_slot_t *slot = &node->slots[i];
            if (slot->hash - search->first <= search->last - search->first &&
                search->is_wanted(search->context, shared_object(slot->item))) {
                return shared_object(slot->item);
            }
        }
        return NULL;
    }
    const void *found = NULL;
    for (uint64_t i = search->first > prefix ? child_index(search->first, bits) : 0;
         !found && i < CHILDREN && (prefix | i << (bits - LEVEL_BITS)) <= search->last; i++) {
        found = find_below(node->slots[i].item, prefix | i << (bits - LEVEL_BITS),
                           bits - LEVEL_BITS, search);
    }
    return found;
}

const void *shared_map_find(const shared_map_t *self, uint64_t first, uint64_t last,
                            shared_map_fn is_wanted, void *context)
{
    assert(first <= last);
    return find_below(self->root, 0, HASH_BITS, &(map_search_t){first, last, is_wanted, context});
}
