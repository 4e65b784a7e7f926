/* quoral/shards.h: dividing a service's work into shards.
 *
 * The instances of a service share a fixed number of shards by weight. See docs/guides/coordination.md#shards. */
#pragma once

#include "calls.h"
#include "service.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The shards of one instance. */
typedef struct quoral_shards quoral_shards_t;

/* A change in the ownership of a shard. */
typedef enum {
    QUORAL_SHARD_OWNED, /* this instance now owns the shard */
    /* Finish the work on the shard, then call quoral_shards_release. The instance remains the owner until then. */
    QUORAL_SHARD_RELEASE,
    QUORAL_SHARD_LOST, /* stop working on the shard immediately; do not release it */
} quoral_shard_event_t;

/* Options of quoral_shards_new. `size`, `count` and `on_shard` are required. */
typedef struct {
    size_t size; /* set to sizeof(quoral_shards_options_t) */
    /* The number of shards, from 1 to 10,000. They are numbered from 0. All instances must use the same count. */
    uint32_t count;
    /* A shard is lost if it is not released within this time after QUORAL_SHARD_RELEASE. 0 means no limit. */
    uint32_t release_ms;
    /* Called for each change in ownership. `token` is the shard's fencing token: every later owner of the shard has a
     * higher one. */
    void (*on_shard)(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token);
    /* Called with a human-readable reason why the instance gets no shards: the other instances use a different count,
     * or the user lacks permission. `text` is valid only during the call. May be NULL. */
    void (*on_error)(void *arg, quoral_shards_t *shards, const char *text);
    void *arg; /* passed to the callbacks */
} quoral_shards_options_t;

/* Makes the instance take a share of the shards, according to its weight, while it is registered and ready. When the
 * cluster is restored, it loses all shards and takes its share again. Returns without waiting. Destroy this object
 * before the service. Returns NULL if the options are invalid. */
QUORAL_API QUORAL_MUST_USE quoral_shards_t *
quoral_shards_new(quoral_service_t *service, const quoral_shards_options_t *options);

/* Gives up a shard after QUORAL_SHARD_RELEASE, with the token of that event. Does nothing if no such release was
 * requested, or if the shard has been lost since. */
QUORAL_API void quoral_shards_release(quoral_shards_t *self, uint32_t shard, int64_t token);

/* Returns the fencing token of `shard`, or 0 unless the instance is certain to own the shard at this moment. */
QUORAL_API int64_t quoral_shards_token(quoral_shards_t *self, uint32_t shard);

/* Adds a condition to `txn` that holds only if `shard` still has this `token` when the server executes the
 * transaction. It is false for a token from before a restore. */
QUORAL_API void quoral_shards_guard(const quoral_shards_t *self, quoral_txn_t *txn, uint32_t shard,
                                    int64_t token);

/* Releases all shards in the background and sets *self_p to NULL. Other instances take them over immediately, so stop
 * working on them first. */
QUORAL_API void quoral_shards_destroy(quoral_shards_t **self_p);

#ifdef __cplusplus
}
#endif
