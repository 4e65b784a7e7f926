/* shared_map: a map from hashes to shared objects, whose copies share all that neither has changed. Pure; embedded in
 * its owner.
 *
 * A copy takes constant time, and a change takes logarithmic time. One thread can therefore publish a version after
 * each change, while others still read earlier versions without a lock. As in table.h, the owner supplies the hashes
 * and compares the keys, and several objects may have the same hash. */
#pragma once

#include <stdint.h>

#include "base/memory/shared.h"

typedef struct {
    shared_t *root;
} shared_map_t; /* zero-initialized is empty */

shared_map_t shared_map_copy(const shared_map_t *self);
void shared_map_deinit(shared_map_t *self);

/* Adds a new reference to `item`. */
void shared_map_add(shared_map_t *self, uint64_t hash, shared_t *item);
/* Releases the reference to `object`, which must have been added with this hash. */
void shared_map_remove(shared_map_t *self, uint64_t hash, const void *object);

/* Calls `is_wanted` for the objects with a hash in [first, last], in no useful order. Returns the first one that it
 * accepts, or NULL. */
typedef bool (*shared_map_fn)(void *context, const void *object);
const void *shared_map_find(const shared_map_t *self, uint64_t first, uint64_t last,
                            shared_map_fn is_wanted, void *context);
