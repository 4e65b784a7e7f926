/* quoral/cache.h: caches, a prefix or one key as a local map that equals the store at a revision. */
#pragma once

#include "client.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_cache quoral_cache_t;

typedef struct {
    bool deleted;
    quoral_kv_t kv;    /* of a deletion: the key, and its revision as mod_revision */
    bool has_previous; /* the map had the key before */
    quoral_kv_t previous;
    int64_t revision; /* of the map, with all changes of that revision */
    bool
        reset; /* from a snapshot of another history: the first one, another cluster, a restored backup */
} quoral_change_t;

typedef struct {
    bool exact; /* that key alone */
    /* Each change, in order; what it points to is valid during the call. The map may be further on already. */
    void (*on_change)(void *arg, quoral_cache_t *cache, const quoral_change_t *change);
    /* The map equals the store at this revision: after the changes of a revision, and when marks confirm that nothing
     * changed. */
    void (*on_revision)(void *arg, quoral_cache_t *cache, int64_t revision);
    void (*on_stale)(void *arg, quoral_cache_t *cache, bool stale);
    void *arg;
} quoral_cache_options_t;

/* Fills itself. NULL: the key is longer than 2,000 octets, or empty and `exact`. Options may be NULL. */
QUORAL_API QUORAL_MUST_USE quoral_cache_t *quoral_cache_new(quoral_client_t *client,
                                                            quoral_bytes_t key,
                                                            const quoral_cache_options_t *options);
/* Afterwards no callback runs any more, nor begins; from within one: none begins after this one. */
QUORAL_API void quoral_cache_destroy(quoral_cache_t **self_p);
/* Until the map is there and at `revision` or a later one; true: it is. */
QUORAL_API bool quoral_cache_wait(quoral_cache_t *self, int64_t revision, uint32_t timeout_ms);
/* 0: nothing is there yet. It never goes back, unless the cluster's history did (`reset`). */
QUORAL_API int64_t quoral_cache_revision(quoral_cache_t *self);
/* When the cluster took the changes that on_change was told last, in milliseconds since 1970; 0: not known, as of a
 * snapshot. */
QUORAL_API uint64_t quoral_cache_time_ms(quoral_cache_t *self);
/* Nothing has confirmed the map for three intervals (the member, or all of them, are away; or it waits for a
 * snapshot). It still is what the store was at its revision. Of NULL: true. */
QUORAL_API bool quoral_cache_is_stale(quoral_cache_t *self);
/* The key, or all that begin with `prefix`, in their order; all of one revision. Ok also when there is none. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_cache_get(quoral_cache_t *self,
                                                             quoral_bytes_t key);
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_cache_range(quoral_cache_t *self,
                                                               quoral_bytes_t prefix);

typedef struct {
    uint64_t snapshots; /* taken */
    uint64_t resets;    /* among them, of another history */
    uint64_t repairs;   /* events that had got lost, fetched from the history */
    uint64_t events;    /* that changed the map */
    uint64_t
        unanswered; /* questions that a member did not answer in time, and that were asked again */
} quoral_cache_counts_t;
QUORAL_API quoral_cache_counts_t quoral_cache_counts(quoral_cache_t *self);

#ifdef __cplusplus
}
#endif
