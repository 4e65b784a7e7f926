/* quoral/shards.h: shards, the work of a service divided among its instances; see docs/services.md. */
#pragma once

#include "calls.h"
#include "service.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_shards quoral_shards_t;

typedef enum {
    QUORAL_SHARD_OWNED, /* this instance's from now on */
    QUORAL_SHARD_RELEASE, /* to be finished and given up with quoral_shards_release; until then it is nobody else's */
    QUORAL_SHARD_LOST, /* not this instance's any more: stop at once. Nothing is to be released */
} quoral_shard_event_t;

typedef struct {
    size_t size;    /* sizeof(quoral_shards_options_t) */
    uint32_t count; /* shards are 0 to count - 1; the same for all instances, at most 10,000 */
    uint32_t
        release_ms; /* after that a shard that is to be released is lost; 0: as long as it takes */
    /* The token is the fencing token: no other owner has had the same, and later ones have higher ones. */
    void (*on_shard)(void *arg, quoral_shards_t *shards, quoral_shard_event_t event, uint32_t shard,
                     int64_t token);
    /* Why there are no shards, for people: the others have another number of them, or the user has no right. May be
     * NULL. */
    void (*on_error)(void *arg, quoral_shards_t *shards, const char *text);
    void *arg;
} quoral_shards_options_t;

/* The instance takes part in the work while it is registered and ready, by its weight. It is destroyed before the
 * service. NULL: the options cannot be used. */
QUORAL_API QUORAL_MUST_USE quoral_shards_t *
quoral_shards_new(quoral_service_t *service, const quoral_shards_options_t *options);
/* The program has finished with a shard that it was told to release. */
QUORAL_API void quoral_shards_release(quoral_shards_t *self, uint32_t shard, int64_t token);
/* The token while the shard is certainly this instance's, at this moment; otherwise 0. Of NULL: 0. */
QUORAL_API int64_t quoral_shards_token(quoral_shards_t *self, uint32_t shard);
/* The transaction changes something only if the shard still has this token: see quoral_txn_if. */
QUORAL_API void quoral_shards_guard(const quoral_shards_t *self, quoral_txn_t *txn, uint32_t shard,
                                    int64_t token);
/* The program has finished with all of them: others get them at once. */
QUORAL_API void quoral_shards_destroy(quoral_shards_t **self_p);

#ifdef __cplusplus
}
#endif
