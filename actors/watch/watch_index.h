/* watch_index: which watchers see an event on a key. Pure; embedded in its owner.
 * Watchers with equal interval and flags form a group: an event is matched and encoded once per
 * group. Groups on exact keys are found by hash, groups on intervals in a tree ordered by start that
 * knows the largest end below each node. */
#pragma once

#include <sys/queue.h>

#include "base/buf.h"
#include "base/containers/table.h"
#include "base/prng.h"

typedef struct watcher watcher_t;
typedef struct watch_group watch_group_t;
typedef TAILQ_HEAD(, watch_group) watch_groups_t;

struct watch_group {
    bytes_t *key, *range_end; /* as the API spells intervals; range_end NULL = exact key */
    unsigned flags;           /* WATCH_..., but for WATCH_NOTIFY and WATCH_IN_FRAGMENTS */
    watcher_t **watchers;     /* synced ones */
    size_t count, capacity;
    buf_t pending;         /* events of the span at hand, encoded */
    size_t pending_count;  /* how many */
    int64_t pending_first; /* revision of the first of them */
    int64_t pending_last;  /* revision of the last of them */
    bool is_incomplete;    /* `pending` lacks some: the watchers must read the span from history */
    TAILQ_ENTRY(watch_group) touched; /* while it has pending events */
    watch_group_t *left, *right;
    slice_t max_end; /* largest end in this subtree; no data = unbounded */
    uint64_t priority;
};

typedef struct {
    table_t exact; /* by hash of the key */
    table_t all;   /* by hash of key, end and flags */
    watch_group_t *root;
    prng_t prng;
} watch_index_t; /* zero-initialised is empty */

void watch_index_deinit(watch_index_t *self);
/* The group with this interval and flags; made if there is none (takes references). */
watch_group_t *watch_index_group(watch_index_t *self, const bytes_t *key, const bytes_t *range_end,
                                 unsigned flags);
/* Removes and frees a group that has no watchers left. */
void watch_index_drop(watch_index_t *self, watch_group_t *group);
typedef void (*watch_match_fn)(void *context, watch_group_t *group);
void watch_index_match(watch_index_t *self, slice_t key, watch_match_fn fn, void *context);

/* Does the interval, as the API spells it, hold the key? */
bool watch_interval_holds(slice_t key, slice_t range_end, slice_t candidate);
/* Does it hold any key from `first` to `last` inclusive? */
bool watch_interval_overlaps(slice_t key, slice_t range_end, slice_t first, slice_t last);
