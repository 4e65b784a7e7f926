#include "actors/gateway/api/id_map.h"

#include <assert.h>
#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/xalloc.h"

enum { SLOTS_MIN = 64 };

void id_map_deinit(id_map_t *self)
{
    free(self->slots);
    *self = (id_map_t){.is_keyed = self->is_keyed};
}

/* Fibonacci hashing: neighbouring ids land far apart, and bits high and low count alike. Were they
 * neighbours, a thousand open calls would be one run of slots, and each removal would walk it. */
static size_t home_of(const id_map_t *self, uint64_t id)
{
    uint64_t hash = self->is_keyed ? hash_id(id) : id * 0x9e3779b97f4a7c15u;
    return (size_t)(hash >> __builtin_clzll(self->mask));
}

/* The slot that holds `id`, or the free one where it would go. */
static size_t find(const id_map_t *self, uint64_t id)
{
    size_t at = home_of(self, id);
    while (self->slots[at].value && self->slots[at].id != id) {
        at = (at + 1) & self->mask;
    }
    return at;
}

void *id_map_get(const id_map_t *self, uint64_t id)
{
    return self->count ? self->slots[find(self, id)].value : NULL;
}

/* Returns true if slot `at` is part of more than ID_MAP_RUN_MAX adjacent occupied slots. */
static bool is_in_long_run(const id_map_t *self, size_t at)
{
    size_t run = 1;
    for (size_t i = at + 1; run <= ID_MAP_RUN_MAX && self->slots[i & self->mask].value; i++) {
        run++;
    }
    for (size_t i = at - 1; run <= ID_MAP_RUN_MAX && self->slots[i & self->mask].value; i--) {
        run++;
    }
    return run > ID_MAP_RUN_MAX;
}

static void rebuild(id_map_t *self, size_t slots)
{
    id_map_t old = *self;
    self->slots = xcalloc(slots, sizeof *self->slots);
    self->mask = slots - 1;
    for (size_t i = 0; old.slots && i <= old.mask; i++) {
        if (old.slots[i].value) {
            self->slots[find(self, old.slots[i].id)] = old.slots[i];
        }
    }
    free(old.slots);
}

void id_map_put(id_map_t *self, uint64_t id, void *value)
{
    assert(value);
    if (!self->slots || self->count * 2 > self->mask) {
        rebuild(self, self->slots ? (self->mask + 1) * 2 : SLOTS_MIN);
    }
    size_t at = find(self, id);
    assert(!self->slots[at].value);
    self->slots[at] = (id_slot_t){.id = id, .value = value};
    self->count++;
    if (self->count > ID_MAP_RUN_MAX && !self->is_keyed && is_in_long_run(self, at)) {
        self->is_keyed = true;
        rebuild(self, self->mask + 1);
    }
}

/* Is `home` cyclically outside (hole, at]? Then what lives at `at` may move into the hole. */
static int may_move(size_t hole, size_t at, size_t home)
{
    return hole <= at ? home <= hole || home > at : home <= hole && home > at;
}

void *id_map_remove(id_map_t *self, uint64_t id)
{
    if (!self->count) {
        return NULL;
    }
    size_t hole = find(self, id);
    void *value = self->slots[hole].value;
    if (!value) {
        return NULL;
    }
    for (size_t at = (hole + 1) & self->mask; self->slots[at].value; at = (at + 1) & self->mask) {
        if (may_move(hole, at, home_of(self, self->slots[at].id))) {
            self->slots[hole] = self->slots[at];
            hole = at;
        }
    }
    self->slots[hole].value = NULL;
    self->count--;
    return value;
}

void *id_map_next(const id_map_t *self, size_t *at)
{
    while (self->slots && *at <= self->mask) {
        void *value = self->slots[(*at)++].value;
        if (value) {
            return value;
        }
    }
    return NULL;
}
