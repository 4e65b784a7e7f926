/* watch_memory: the rules by which watchers and subscriptions draw on the memory budget. Pure. */
#pragma once

#include "base/memory/memory_budget.h"
#include "base/memory/memory_shares.h"

enum {
    WATCH_COST_BYTES = 512,    /* of a watcher or subscription without its keys, in all actors */
    WATCH_COPY_BYTES = 1 << 10 /* a smaller copy is not worth a write to the shared account */
};

/* A flag of WATCH_CREATE that describes the stream: it is the member's own, and many clients depend on it. */
enum { WATCH_OWN_STREAM = 1 << 15 };

/* Returns true if a client whose watchers or subscriptions cost `held` bytes may add one. They may live forever, so
 * only a client's first few count as light, and the others must leave memory for large requests. */
static inline bool watch_memory_admits(const memory_budget_t *memory, size_t held, size_t wanted)
{
    bool is_few = held + wanted <= MEMORY_LIGHT_BYTES / 8;
    return memory_admits(
        memory, held,
        wanted + (is_few ? 0 : memory_fraction(memory, SHARE_WATCHER_HEADROOM, 64 << 20)));
}

/* A gateway copies shared events into one response per watcher. The watch actor reserves each copy, and the gateway
 * releases the reservation when it has processed the item. */
static inline void watch_memory_reserve(memory_budget_t *memory, size_t bytes)
{
    if (memory && bytes >= WATCH_COPY_BYTES) {
        atomic_fetch_add_explicit(&memory->reserved, bytes, memory_order_relaxed);
    }
}

static inline void watch_memory_release(memory_budget_t *memory, size_t bytes)
{
    if (memory && bytes >= WATCH_COPY_BYTES) {
        atomic_fetch_sub_explicit(&memory->reserved, bytes, memory_order_relaxed);
    }
}
