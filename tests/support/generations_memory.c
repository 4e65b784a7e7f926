#include "tests/support/generations_memory.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct {
    uint64_t generation;
    kv_t *kv;
    bool is_to_be_kept;
} map_t;

typedef struct {
    generations_t base;
    map_t *maps; /* by number */
    size_t count, capacity;
    uint64_t current;
    uint64_t last; /* highest number ever given */
    uint64_t free_bytes;
    uint64_t *kept; /* numbers of those that were set aside */
    size_t kept_count, kept_capacity;
} memory_t;

static map_t *find(const memory_t *self, uint64_t generation)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->maps[i].generation == generation) {
            return &self->maps[i];
        }
    }
    return NULL;
}

static map_t *add(memory_t *self)
{
    self->maps = xgrow(self->maps, &self->capacity, self->count + 1, sizeof *self->maps);
    map_t *map = &self->maps[self->count++];
    *map = (map_t){.generation = ++self->last, .kv = kv_memory_new()};
    return map;
}

static void drop(memory_t *self, map_t *map)
{
    if (map->is_to_be_kept) {
        self->kept =
            xgrow(self->kept, &self->kept_capacity, self->kept_count + 1, sizeof *self->kept);
        self->kept[self->kept_count++] = map->generation;
    }
    kv_close(&map->kv);
    size_t behind = self->count - (size_t)(map - self->maps) - 1;
    memmove(map, map + 1, behind * sizeof *map);
    self->count--;
}

static void keep_store(void *kv)
{
    (void)kv; /* it is the disk: only removing ends it */
}

static int memory_open(generations_t *base, uint64_t marked, shared_t **store_p, char **error)
{
    memory_t *self = (memory_t *)base;
    if (marked != 0 && (marked < self->current || !find(self, marked))) {
        *error = xasprintf("the write-ahead log refers to generation %" PRIu64 ", which is missing",
                           marked);
        return DATA_DIR_CORRUPT;
    }
    self->current = marked ? marked : self->current;
    for (size_t i = self->count; i > 0; i--) {
        if (self->maps[i - 1].generation != self->current) {
            drop(self, &self->maps[i - 1]);
        }
    }
    assert(self->count == 1);
    *store_p = shared_new(self->maps[0].kv, keep_store);
    return 0;
}

static uint64_t memory_current(const generations_t *base)
{
    return ((const memory_t *)base)->current;
}

static int memory_prepare(generations_t *base, uint64_t *generation, shared_t **store_p,
                          char **error)
{
    (void)error;
    const map_t *map = add((memory_t *)base);
    *generation = map->generation;
    *store_p = shared_new(map->kv, keep_store);
    return 0;
}

static int memory_seal(generations_t *base, uint64_t generation, shared_t *store, char **error)
{
    (void)error;
    assert(find((memory_t *)base, generation)->kv == shared_object(store));
    return kv_flush(shared_object(store));
}

static int memory_put_in_force(generations_t *base, uint64_t generation, shared_t *store,
                               char **error)
{
    (void)error;
    memory_t *self = (memory_t *)base;
    assert(generation > self->current && find(self, generation)->kv == shared_object(store));
    self->current = generation;
    return 0;
}

static int memory_remove(generations_t *base, uint64_t generation, char **error)
{
    (void)error;
    memory_t *self = (memory_t *)base;
    assert(generation != self->current);
    drop(self, find(self, generation));
    return 0;
}

static int memory_keep(generations_t *base, slice_t differing_keys, char **error)
{
    (void)differing_keys;
    (void)error;
    memory_t *self = (memory_t *)base;
    find(self, self->current)->is_to_be_kept = true;
    return 0;
}

static int memory_space(generations_t *base, disk_space_t *space, char **error)
{
    (void)error;
    *space = (disk_space_t){.free_bytes = ((const memory_t *)base)->free_bytes,
                            .reserve_bytes = LIMIT_DISK_RESERVE};
    return 0;
}

static void memory_destroy(generations_t **self_p)
{
    memory_t *self = (memory_t *)*self_p;
    *self_p = NULL;
    for (size_t i = 0; i < self->count; i++) {
        kv_close(&self->maps[i].kv);
    }
    free(self->maps);
    free(self->kept);
    free(self);
}

static const generations_ops_t ops = {
    .open = memory_open,
    .current = memory_current,
    .prepare = memory_prepare,
    .seal = memory_seal,
    .put_in_force = memory_put_in_force,
    .remove = memory_remove,
    .keep = memory_keep,
    .space = memory_space,
    .destroy = memory_destroy,
};

generations_t *generations_memory_new(void)
{
    memory_t *self = xcalloc(1, sizeof *self);
    self->base.ops = &ops;
    self->free_bytes = UINT64_MAX;
    self->current = add(self)->generation;
    return &self->base;
}

bool generations_memory_has(const generations_t *base, uint64_t generation)
{
    assert(base->ops == &ops);
    return find((const memory_t *)base, generation) != NULL;
}

bool generations_memory_is_kept(const generations_t *base, uint64_t generation)
{
    assert(base->ops == &ops);
    const memory_t *self = (const memory_t *)base;
    for (size_t i = 0; i < self->kept_count; i++) {
        if (self->kept[i] == generation) {
            return true;
        }
    }
    return false;
}

void generations_memory_limit(generations_t *base, uint64_t free_bytes)
{
    assert(base->ops == &ops);
    ((memory_t *)base)->free_bytes = free_bytes;
}

void generations_memory_put_off(generations_t *base, uint32_t count)
{
    assert(base->ops == &ops);
    memory_t *self = (memory_t *)base;
    for (size_t i = 0; i < self->count; i++) {
        kv_memory_put_off(self->maps[i].kv, count);
    }
}

void generations_memory_crash(generations_t *base, uint64_t pick)
{
    assert(base->ops == &ops);
    memory_t *self = (memory_t *)base;
    for (size_t i = 0; i < self->count; i++) {
        kv_memory_crash(self->maps[i].kv, pick);
    }
}
