/* quoral/service.h: services, /services/<name>/<instance>; see docs/services.md. */
#pragma once

#include "cache.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_service quoral_service_t;

typedef struct {
    const char *name;
    const char *value;
} quoral_metadata_t;

typedef enum {
    QUORAL_SERVICE_WAITING, /* not ready yet, so not registered */
    QUORAL_SERVICE_PENDING, /* being registered, or again after it was lost */
    QUORAL_SERVICE_REGISTERED,
    QUORAL_SERVICE_TAKEN, /* another process holds the same instance's key; when that lets go, it is ours again */
    QUORAL_SERVICE_DRAINING,
    QUORAL_SERVICE_LEAVING,
    QUORAL_SERVICE_GONE,
} quoral_service_state_t;

typedef struct {
    const char *name;     /* of the service: printable, no slash, at most 255 octets */
    const char *instance; /* unique in the service; NULL: a random one */
    const char *address;  /* where it is reached, in whatever form its users expect */
    const quoral_metadata_t *metadata;
    size_t metadata_n; /* at most 64 */
    int weight;        /* 0: 1; negative: gets nothing; at most 1,000,000 */
    int64_t ttl_s;     /* who dies without a word is gone after that; 0: 10 */
    /* Asked every health_ms whether it can work; registered once it can, and not chosen while it cannot. NULL: it
     * can. */
    bool (*is_ready)(void *arg);
    uint32_t health_ms; /* 0: 1000 */
    uint32_t
        drain_ms; /* the window when an operator makes it drain (quoralctl service drain); 0: 10000 */
    void (*on_state)(void *arg, quoral_service_t *service, quoral_service_state_t state);
    void *arg;
} quoral_service_options_t;

/* Registers it, and keeps it registered whatever happens to lease, key or cluster. NULL: the options cannot be used. */
QUORAL_API QUORAL_MUST_USE quoral_service_t *
quoral_service_new(quoral_client_t *client, const quoral_service_options_t *options);

/* What else a service may say. It grows at its end, so it says how much of it the program knows. */
typedef struct {
    size_t size; /* sizeof(quoral_service_plan_t) */
    /* How long discoveries still offer it, as a last resort, after its lease expired in a mass expiry: it may be alive
     * and only partitioned. 0: for 120,000 ms, if at least three instances and more than half of the service expired.
     * Positive (at most 86,400,000): more than half is enough, even for the only instance. Negative: never. */
    int64_t suspect_ms;
    /* What it works by (docs/services.md, "Who has applied a change"): caches of the same client, at most 16. It is
     * registered as ready only when their callbacks have returned for all that had changed by then, and reports how far
     * they are. They are destroyed after the service. */
    quoral_cache_t *const *follows;
    size_t follows_n;
    /* The callbacks do not finish the work: the program says by quoral_service_applied when it is done. */
    bool applies_itself;
} quoral_service_plan_t;

/* quoral_service_new with a plan. NULL: all zero. */
QUORAL_API QUORAL_MUST_USE quoral_service_t *
quoral_service_new_with(quoral_client_t *client, const quoral_service_options_t *options,
                        const quoral_service_plan_t *plan);

/* With `applies_itself`: the program works by what the keys that it follows were at this revision, and does not use
 * anything older any more. Until it has said so for the first time, it is not registered as ready. */
QUORAL_API void quoral_service_applied(quoral_service_t *self, int64_t revision);

/* Says that it is draining, so that nobody chooses it any more. It leaves after window_ms, or as soon as all
 * discoveries that announce themselves have seen it, if there are any. Returns at once. */
QUORAL_API void quoral_service_drain(quoral_service_t *self, uint32_t window_ms);
/* Until the state is reached, or one behind it; true: it is. */
QUORAL_API bool quoral_service_wait(quoral_service_t *self, quoral_service_state_t state,
                                    uint32_t timeout_ms);
/* Of NULL: QUORAL_SERVICE_GONE. */
QUORAL_API quoral_service_state_t quoral_service_state(quoral_service_t *self);
QUORAL_API const char *quoral_service_instance(const quoral_service_t *self);
/* How often it had been lost and was registered again. */
QUORAL_API uint64_t quoral_service_again(quoral_service_t *self);
/* Deregisters it if it is not gone yet, and waits for that up to a second. */
QUORAL_API void quoral_service_destroy(quoral_service_t **self_p);

#ifdef __cplusplus
}
#endif
