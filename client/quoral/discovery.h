/* quoral/discovery.h: the instances of a service; see docs/services.md. */
#pragma once

#include "service.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_discovery quoral_discovery_t;

typedef enum { QUORAL_READY = 0, QUORAL_UNREADY = 1, QUORAL_DRAINING = 2 } quoral_instance_state_t;

typedef struct {
    const char *name; /* of the instance */
    const char *address;
    const quoral_metadata_t *metadata;
    size_t metadata_n;
    uint32_t weight;
    quoral_instance_state_t state;
    int64_t revision; /* of its last change */
} quoral_instance_t;

typedef enum { QUORAL_ADDED, QUORAL_CHANGED, QUORAL_REMOVED } quoral_event_t;

/* Why an instance is removed. */
typedef enum {
    QUORAL_REASON_UNKNOWN = 0, /* nobody has seen it, or the cluster is being upgraded */
    QUORAL_REASON_LEFT = 1,    /* has left by itself */
    QUORAL_REASON_DRAINED = 2, /* the same after it had drained */
    QUORAL_REASON_EXPIRED = 3, /* was silent for longer than its TTL */
    QUORAL_REASON_BY_HAND = 4  /* somebody has deleted its key, or written something else there */
} quoral_reason_t;

typedef struct {
    /* Each change, in order; valid during the call. Of a removal: what it was. */
    void (*on_event)(void *arg, quoral_discovery_t *discovery, quoral_event_t event,
                     const quoral_instance_t *instance);
    /* Those of a revision are over: instances chosen from now on are of this revision. */
    void (*on_revision)(void *arg, quoral_discovery_t *discovery, int64_t revision);
    void (*on_stale)(void *arg, quoral_discovery_t *discovery, bool stale);
    void *arg;
    /* Announces itself (/subscribers/<name>/…), so that instances that drain wait for this one, and no longer. */
    bool announce;
} quoral_discovery_options_t;

/* NULL: the name cannot be used. Options may be NULL. */
QUORAL_API QUORAL_MUST_USE quoral_discovery_t *
quoral_discovery_new(quoral_client_t *client, const char *name,
                     const quoral_discovery_options_t *options);
QUORAL_API void quoral_discovery_destroy(quoral_discovery_t **self_p);
QUORAL_API bool quoral_discovery_wait(quoral_discovery_t *self, int64_t revision,
                                      uint32_t timeout_ms);
QUORAL_API int64_t quoral_discovery_revision(quoral_discovery_t *self);
/* In place of `announce`, for programs that go on using instances after the callbacks have returned, such as one that
 * has to have a proxy reloaded: what began to drain up to `revision` is not used any more. The first time, with 0:
 * nothing has been seen yet. It stays announced for up to 10 s after quoral_discovery_destroy, so that instances wait
 * for a program that is being restarted. */
QUORAL_API void quoral_discovery_announce(quoral_discovery_t *self, int64_t revision);
/* The same as quoral_cache_time_ms, of on_event. */
QUORAL_API uint64_t quoral_discovery_time_ms(quoral_discovery_t *self);
/* Of the instance that on_event is being told: why it is removed, or suspect. */
QUORAL_API quoral_reason_t quoral_discovery_reason(quoral_discovery_t *self);
/* The same: whether it is suspect, or was until now. It has expired together with most others, and so is still offered
 * for a while (docs/services.md). Its state is QUORAL_UNREADY. */
QUORAL_API bool quoral_discovery_is_suspect(quoral_discovery_t *self);
/* Of NULL: true. */
QUORAL_API bool quoral_discovery_is_stale(quoral_discovery_t *self);

typedef struct quoral_instances quoral_instances_t;
/* All of them at one revision, in the order of their names; those whose value cannot be read are left out. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *quoral_discovery_instances(quoral_discovery_t *self);
/* One that is ready, at random by weight; if there is none, a suspect; else an empty list. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *quoral_discovery_choose(quoral_discovery_t *self);
QUORAL_API void quoral_instances_destroy(quoral_instances_t **self_p);
QUORAL_API size_t quoral_instances_size(const quoral_instances_t *self);
/* NULL past the last. Belongs to the list. */
QUORAL_API const quoral_instance_t *quoral_instances_at(const quoral_instances_t *self, size_t i);
/* As quoral_discovery_is_suspect. */
QUORAL_API bool quoral_instances_is_suspect(const quoral_instances_t *self, size_t i);
QUORAL_API int64_t quoral_instances_revision(const quoral_instances_t *self);

#ifdef __cplusplus
}
#endif
