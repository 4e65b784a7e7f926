/* directory_feed: keeps a directory up to date through local calls. It reads all services, including those in
 * other layouts, and then watches them. The watches add work to every write, so the feed starts on first use and stops
 * after it has been idle for a while. Pure; one per gateway, owned by its thread.
 *
 * The initial read needs a leader. After that the feed keeps working without one, and may then be stale. */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/api/local_calls.h"
#include "actors/gateway/discovery/directory.h"

typedef struct directory_feed directory_feed_t;

typedef struct {
    api_t *api;         /* borrowed */
    metrics_t *metrics; /* may be NULL */
    const memory_budget_t *memory;
    /* Set in the gateways other than the first, which need a directory only for clients that speak nothing but HTTP/2.
     * Such a feed has no copy while those of the others use their part of the memory budget. */
    siblings_t *siblings;
    bool is_permanent; /* never stop, because DNS queries cannot wait for a load */
    bool
        is_local; /* load without a leader, from a store that may be far behind, and set no metrics */
} directory_feed_cfg_t;

directory_feed_t *directory_feed_new(const directory_feed_cfg_t *cfg);
void directory_feed_destroy(directory_feed_t **self_p);

/* Returns the directory, which is valid until the next turn, or NULL if it is not loaded yet or the member withholds
 * its data. Counts as a use. */
const directory_t *directory_feed_get(directory_feed_t *self, uint64_t now_us);
/* The same for a caller that polls whether or not there are services, as the console's header does. If the load has
 * found no keys at all, the feed stops again at once: loading nothing is cheaper than watching every write. While this
 * returns NULL, repeat it at least once a second. */
const directory_t *directory_feed_poll(directory_feed_t *self, uint64_t now_us);
/* Returns the cluster's time, in milliseconds since 1970. Valid once the directory is loaded. */
uint64_t directory_feed_time_ms(const directory_feed_t *self, uint64_t now_us);

/* A callback that runs once, when the directory has been loaded. Embedded in its owner. */
typedef struct directory_waiter {
    void (*wake)(void *context);
    void *context;
    LIST_ENTRY(directory_waiter) link;
    bool is_waiting;
} directory_waiter_t;
void directory_feed_wait(directory_feed_t *self, directory_waiter_t *waiter);
/* Cancels the wait. Does nothing if the waiter is not waiting. */
void directory_feed_cancel_wait(directory_waiter_t *waiter);

/* Call this once in each turn of the gateway, before the request core is stepped. */
void directory_feed_turn(directory_feed_t *self, uint64_t now_us);
uint64_t directory_feed_deadline(const directory_feed_t *self);
/* Prevents further calls, because the request core is shutting down. */
void directory_feed_stop(directory_feed_t *self);
