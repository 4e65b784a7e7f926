/* quoral/cache.h: watch caches. */
#pragma once

#include "client.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A local copy of one key or of all keys under a prefix, updated in the background. It always equals the store at some
 * revision, so a transaction is visible completely or not at all. */
typedef struct quoral_cache quoral_cache_t;

/* One change of a cached key. */
typedef struct {
    bool deleted;         /* the key was deleted rather than put */
    quoral_kv_t kv;       /* for a deletion, only `key` and `mod_revision` are set */
    bool has_previous;    /* the key was in the cache before */
    quoral_kv_t previous; /* its old state, if `has_previous` */
    int64_t revision;     /* revision of the cache that includes this change */
    /* The change comes from a snapshot that does not continue the cached history: the initial snapshot, a different
     * cluster, or a restored backup. */
    bool reset;
} quoral_change_t;

/* Options of quoral_cache_new. Each callback may be NULL. */
typedef struct {
    bool exact; /* cache only this key, instead of treating it as a prefix */
    /* Called for each change, in order. `change` is valid only during the call. The cache may already contain later
     * changes. If missed changes were compacted, their net effect is reported as one step. */
    void (*on_change)(void *arg, quoral_cache_t *cache, const quoral_change_t *change);
    /* Called when the cache equals the store at `revision`: after the changes of a revision, and when a progress
     * notification confirms that nothing has changed. */
    void (*on_revision)(void *arg, quoral_cache_t *cache, int64_t revision);
    /* Called when the value of quoral_cache_is_stale changes. */
    void (*on_stale)(void *arg, quoral_cache_t *cache, bool stale);
    void *arg; /* passed to the callbacks */
} quoral_cache_options_t;

/* Creates a cache of `key` and returns without waiting. The cache is empty until its first snapshot has loaded; see
 * quoral_cache_wait. `options` may be NULL. Returns NULL if the key is longer than 2,000 bytes, or if it is empty and
 * `exact` is set. */
QUORAL_API QUORAL_MUST_USE quoral_cache_t *quoral_cache_new(quoral_client_t *client,
                                                            quoral_bytes_t key,
                                                            const quoral_cache_options_t *options);

/* Frees a cache and sets *self_p to NULL. When it returns, no callback of the cache is running and none will start. If
 * it is called from such a callback, that one is the last. */
QUORAL_API void quoral_cache_destroy(quoral_cache_t **self_p);

/* Waits up to `timeout_ms` until the cache is loaded and has reached `revision`, and returns whether it has. Pass 1 to
 * wait for the first snapshot, or the revision of a write to read that write. It does not wait in a callback. */
QUORAL_API bool quoral_cache_wait(quoral_cache_t *self, int64_t revision, uint32_t timeout_ms);

/* Returns the cache's revision, or 0 before the first snapshot. It decreases only if the cluster's history was replaced
 * (see `reset` in quoral_change_t). A disconnected cache misses a restore if the cluster keeps its ID and passes this
 * revision meanwhile. `quorald restore` creates a new ID; with quoralutl, pass a new cluster token. */
QUORAL_API int64_t quoral_cache_revision(quoral_cache_t *self);

/* Returns the cluster's timestamp of the changes most recently passed to `on_change`, in milliseconds since 1970.
 * Returns 0 if it is unknown, as it is for changes from a snapshot. */
QUORAL_API uint64_t quoral_cache_time_ms(quoral_cache_t *self);

/* Returns true if no member has confirmed the cache for three progress intervals, for example because the cluster is
 * unreachable or the cache is waiting for a snapshot. A stale cache still equals the store at the cache's revision.
 * Returns true if `self` is NULL. */
QUORAL_API bool quoral_cache_is_stale(quoral_cache_t *self);

/* Looks up `key` locally. The result is OK and empty if the key is not cached. The caller destroys the result, which
 * later changes of the cache do not affect. While the cluster denies the first snapshot, the result is that error, such
 * as QUORAL_PERMISSION_DENIED. A cache that loses its permission later stays readable, and becomes stale. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_cache_get(quoral_cache_t *self,
                                                             quoral_bytes_t key);

/* Returns all cached keys that start with `prefix`, sorted by key and all at one revision. The result is OK and empty
 * if there are none, and fails like that of quoral_cache_get. The caller destroys it. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_cache_range(quoral_cache_t *self,
                                                               quoral_bytes_t prefix);

/* Statistics of a cache since it was created. */
typedef struct {
    uint64_t snapshots;  /* snapshots loaded */
    uint64_t resets;     /* snapshots that did not continue the cached history */
    uint64_t repairs;    /* times that missed events were fetched from the history */
    uint64_t events;     /* events that changed the cache */
    uint64_t unanswered; /* requests that timed out and were retried */
} quoral_cache_counts_t;

/* Returns the current statistics of a cache. */
QUORAL_API quoral_cache_counts_t quoral_cache_counts(quoral_cache_t *self);

#ifdef __cplusplus
}
#endif
