/* A hash table with one cache line per bucket. An entry holds a tag, which is part of the key's hash, and the record's
 * position. Tags are unique within a bucket, so a key's newer record always replaces its older one.
 *
 * The table doubles by adding a new part. The next bit of each tag decides whether its entry moves there. A concurrent
 * reader may miss an entry that is being moved. */
#include "store/kv/key_index.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/io/mutex.h"

/* An entry packs tag, revision and sub; 0 means free. Positions that do not fit are not stored. The tag's low bits
 * select the bucket as the table grows, and the others distinguish the keys within a bucket. The sub has room for the
 * 128 writes that a transaction may have by default. */
enum { TAG_BITS = 17, REVISION_BITS = 40, SUB_BITS = 7 };
/* A restore makes the revision jump beyond REVISION_BITS (server/storage/restore_shell.c). An entry therefore has only
 * the low bits of its revision, and the number of a base that has the others. */
enum { OFFSET_BITS = 35, BASES = 1 << (REVISION_BITS - OFFSET_BITS) };
#define OFFSET_MASK ((UINT64_C(1) << OFFSET_BITS) - 1)
enum { BUCKET_ENTRIES = 8, BUCKETS_FIRST_BITS = 10, PARTS = 9 };
#define BUCKET_BYTES (BUCKET_ENTRIES * sizeof(uint64_t))
_Static_assert((BUCKET_BYTES << (BUCKETS_FIRST_BITS + PARTS - 1)) == LIMIT_KEY_INDEX_BYTES,
               "all parts");

typedef _Atomic uint64_t key_index_entry_t;

struct key_index {
    key_index_entry_t *parts[PARTS]; /* the initial buckets, and those added by each doubling */
    _Atomic uint64_t mask;           /* the number of buckets, a power of two, minus one */
    uint64_t bases[BASES]; /* the first is 0; each other is set once, before its first entry */
    pthread_mutex_t lock;  /* serializes modifications */
    uint64_t newest; /* the highest revision written; reads from older snapshots may be stale */
    uint64_t filled; /* the approximate number of entries */
    const memory_budget_t *memory;
};

static key_index_entry_t *new_part(uint64_t buckets)
{
    key_index_entry_t *part = xaligned(BUCKET_BYTES, buckets * BUCKET_BYTES);
    memset(part, 0, buckets * BUCKET_BYTES);
    return part;
}

key_index_t *key_index_new(void)
{
    key_index_t *self = xcalloc(1, sizeof *self);
    self->parts[0] = new_part(1u << BUCKETS_FIRST_BITS);
    atomic_init(&self->mask, (1u << BUCKETS_FIRST_BITS) - 1);
    int no_lock = pthread_mutex_init(&self->lock, NULL);
    assert(no_lock == 0);
    return self;
}

void key_index_destroy(key_index_t **self_p)
{
    key_index_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        int in_use = pthread_mutex_destroy(&self->lock);
        assert(in_use == 0);
        for (size_t i = 0; i < PARTS; i++) {
            free(self->parts[i]);
        }
        free(self);
    }
}

void key_index_limit(key_index_t *self, const memory_budget_t *memory)
{
    self->memory = memory;
}

size_t key_index_bytes(const key_index_t *self)
{
    return (atomic_load_explicit(&self->mask, memory_order_relaxed) + 1) * BUCKET_BYTES;
}

/* ---- entries ---- */

typedef struct {
    key_index_entry_t *bucket;
    uint64_t tag;
} key_index_slot_t;

/* Part 1 is as large as part 0, and each later part is as large as all earlier ones together. */
static key_index_entry_t *bucket_at(const key_index_t *self, uint64_t number)
{
    uint64_t grown = number >> BUCKETS_FIRST_BITS;
    if (grown == 0) {
        return self->parts[0] + number * BUCKET_ENTRIES;
    }
    int part = 64 - __builtin_clzll(grown);
    uint64_t first = 1ull << (BUCKETS_FIRST_BITS + part - 1);
    return self->parts[part] + (number - first) * BUCKET_ENTRIES;
}

/* The tag consists of the hash bits above those that select an initial bucket. */
static key_index_slot_t slot_of(const key_index_t *self, slice_t key)
{
    uint64_t hash = hash_slice(key);
    uint64_t mask = atomic_load_explicit(&self->mask, memory_order_acquire);
    return (key_index_slot_t){.bucket = bucket_at(self, hash & mask),
                              .tag = hash >> BUCKETS_FIRST_BITS & ((1u << TAG_BITS) - 1)};
}

static uint64_t tag_of(uint64_t entry)
{
    return entry >> (REVISION_BITS + SUB_BITS);
}

static uint64_t load(const key_index_entry_t *entry)
{
    return atomic_load_explicit(entry, memory_order_acquire);
}

static void store(key_index_entry_t *entry, uint64_t value)
{
    atomic_store_explicit(entry, value, memory_order_release);
}

/* Returns an entry without its tag, or 0 if the position does not fit. The caller holds the lock. */
static uint64_t pack(key_index_t *self, uint64_t revision, uint64_t sub)
{
    uint64_t base = revision & ~OFFSET_MASK;
    for (uint64_t i = 0; i < BASES && revision > 0 && sub >> SUB_BITS == 0; i++) {
        if (i > 0 && self->bases[i] == 0) {
            self->bases[i] = base;
        }
        if (self->bases[i] == base) {
            return (i << OFFSET_BITS | (revision - base)) << SUB_BITS | sub;
        }
    }
    return 0;
}

/* Returns the entry with the same tag, or else a free one, or else the one with the oldest record. */
static key_index_entry_t *choose(key_index_slot_t at)
{
    key_index_entry_t *chosen = at.bucket;
    uint64_t oldest = UINT64_MAX;
    for (size_t i = 0; i < BUCKET_ENTRIES; i++) {
        uint64_t entry = load(&at.bucket[i]);
        if (entry && tag_of(entry) == at.tag) {
            return &at.bucket[i];
        }
        uint64_t age = entry << TAG_BITS;
        if (age < oldest) {
            oldest = age;
            chosen = &at.bucket[i];
        }
    }
    return chosen;
}

/* Doubles the table if it is more than half full and below its limit. */
static void grow(key_index_t *self)
{
    uint64_t buckets = atomic_load_explicit(&self->mask, memory_order_relaxed) + 1;
    uint64_t moves = buckets >> BUCKETS_FIRST_BITS; /* the tag bit that selects the new half */
    int part = 64 - __builtin_clzll(moves);
    if (self->filled <= buckets * BUCKET_ENTRIES / 2 ||
        2 * buckets * BUCKET_BYTES >
            memory_fraction(self->memory, SHARE_KEY_INDEX, LIMIT_KEY_INDEX_BYTES)) {
        return;
    }
    self->parts[part] = new_part(buckets);
    atomic_store_explicit(&self->mask, buckets * 2 - 1, memory_order_release);
    for (uint64_t i = 0; i < buckets; i++) {
        key_index_entry_t *from = bucket_at(self, i);
        key_index_entry_t *to = bucket_at(self, i + buckets);
        for (size_t j = 0; j < BUCKET_ENTRIES; j++) {
            uint64_t entry = load(&from[j]);
            if (tag_of(entry) & moves) {
                store(&to[j], entry);
                store(&from[j], 0);
            }
        }
    }
}

static void put(key_index_t *self, slice_t key, uint64_t position)
{
    grow(self);
    key_index_slot_t at = slot_of(self, key);
    key_index_entry_t *entry = choose(at);
    self->filled += load(entry) == 0;
    store(entry, at.tag << (REVISION_BITS + SUB_BITS) | position);
}

static void clear(const key_index_t *self, slice_t key)
{
    key_index_slot_t at = slot_of(self, key);
    for (size_t i = 0; i < BUCKET_ENTRIES; i++) {
        uint64_t entry = load(&at.bucket[i]);
        if (entry && tag_of(entry) == at.tag) {
            store(&at.bucket[i], 0);
        }
    }
}

/* ---- changes ---- */

void key_index_set(key_index_t *self, slice_t key, uint64_t revision, uint64_t sub)
{
    mutex_lock(&self->lock);
    self->newest = revision > self->newest ? revision : self->newest;
    uint64_t position = pack(self, revision, sub);
    if (position) {
        put(self, key, position);
    } else {
        clear(self, key);
    }
    mutex_unlock(&self->lock);
}

void key_index_remove(key_index_t *self, slice_t key, uint64_t revision)
{
    mutex_lock(&self->lock);
    self->newest = revision > self->newest ? revision : self->newest;
    clear(self, key);
    mutex_unlock(&self->lock);
}

void key_index_learn(key_index_t *self, slice_t key, uint64_t revision, uint64_t sub, uint64_t seen)
{
    if (sub >> SUB_BITS != 0 || pthread_mutex_trylock(&self->lock) != 0) {
        return;
    }
    uint64_t position = self->newest <= seen ? pack(self, revision, sub) : 0;
    if (position) {
        put(self, key, position);
    }
    mutex_unlock(&self->lock);
}

void key_index_prefetch(const key_index_t *self, slice_t key)
{
    __builtin_prefetch(slot_of(self, key).bucket);
}

bool key_index_find(const key_index_t *self, slice_t key, uint64_t *revision, uint64_t *sub)
{
    key_index_slot_t at = slot_of(self, key);
    for (size_t i = 0; i < BUCKET_ENTRIES; i++) {
        uint64_t entry = load(&at.bucket[i]);
        if (entry && tag_of(entry) == at.tag) {
            uint64_t packed = entry << TAG_BITS >> (TAG_BITS + SUB_BITS);
            *revision = self->bases[packed >> OFFSET_BITS] | (packed & OFFSET_MASK);
            *sub = entry & ((1u << SUB_BITS) - 1);
            return true;
        }
    }
    return false;
}
