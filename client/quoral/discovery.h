/* quoral/discovery.h: service discovery.
 *
 * See docs/concepts/services.md for the life cycle of instances and the guarantees. */
#pragma once

#include "service.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A local view of the instances of one service, updated in the background. */
typedef struct quoral_discovery quoral_discovery_t;

/* Whether an instance accepts work. An unready instance fails its health check, is still starting or is suspect. A
 * draining instance is about to deregister. */
typedef enum { QUORAL_READY = 0, QUORAL_UNREADY = 1, QUORAL_DRAINING = 2 } quoral_instance_state_t;

/* One instance of a service. Its strings belong to the list or event that contains it. */
typedef struct {
    const char *name;    /* unique within the service */
    const char *address; /* as the instance registered it */
    const quoral_metadata_t *metadata;
    size_t metadata_n;
    uint32_t weight; /* relative share of work; 0 means none */
    quoral_instance_state_t state;
    int64_t revision; /* revision of its last change */
} quoral_instance_t;

/* The kind of change that `on_event` reports. */
typedef enum { QUORAL_ADDED, QUORAL_CHANGED, QUORAL_REMOVED } quoral_event_t;

/* Why an instance was removed. */
typedef enum {
    /* the removal was not observed, or the cluster is being upgraded */
    QUORAL_REASON_UNKNOWN = 0,
    QUORAL_REASON_LEFT = 1,    /* it deregistered */
    QUORAL_REASON_DRAINED = 2, /* it deregistered after draining */
    QUORAL_REASON_EXPIRED = 3, /* its lease expired */
    QUORAL_REASON_BY_HAND = 4  /* another client deleted or overwrote its key */
} quoral_reason_t;

/* Options of quoral_discovery_new. Each callback may be NULL. */
typedef struct {
    /* Called for each change, in order. For a removal, `instance` is the last known state. It is valid only during the
     * call. */
    void (*on_event)(void *arg, quoral_discovery_t *discovery, quoral_event_t event,
                     const quoral_instance_t *instance);
    /* Called after all events of a revision. Instances chosen from then on reflect that revision. */
    void (*on_revision)(void *arg, quoral_discovery_t *discovery, int64_t revision);
    /* Called when the value of quoral_discovery_is_stale changes. */
    void (*on_stale)(void *arg, quoral_discovery_t *discovery, bool stale);
    void *arg; /* passed to the callbacks */
    /* Registers this discovery under /subscribers/<name>/. A draining instance then waits only until the callbacks for
     * its drain have returned in all announced discoveries. */
    bool announce;
} quoral_discovery_options_t;

/* Starts watching the service `name` and returns without waiting. `options` may be NULL. Returns NULL if `name` is not
 * a valid service name. */
QUORAL_API QUORAL_MUST_USE quoral_discovery_t *
quoral_discovery_new(quoral_client_t *client, const char *name,
                     const quoral_discovery_options_t *options);

/* Frees a discovery and sets *self_p to NULL. Lists obtained from it stay valid. */
QUORAL_API void quoral_discovery_destroy(quoral_discovery_t **self_p);

/* Waits up to `timeout_ms` until the instances are loaded and the discovery has reached `revision`, and returns whether
 * it has. Pass 1 to wait for the initial list. It does not wait in a callback. */
QUORAL_API bool quoral_discovery_wait(quoral_discovery_t *self, int64_t revision,
                                      uint32_t timeout_ms);

/* Returns the discovery's revision, or 0 before the instances are loaded. */
QUORAL_API int64_t quoral_discovery_revision(quoral_discovery_t *self);

/* Reports that the application no longer uses any instance that began to drain at or before `revision`. Use this
 * instead of the option `announce` if instances stay in use after the callbacks return, for example until a proxy has
 * reloaded. It does nothing if that option is set.
 *
 * Call it first with 0, to announce the discovery before it has seen anything. The announcement remains for up to 10 s
 * after quoral_discovery_destroy, so that instances wait for an application that is restarting. */
QUORAL_API void quoral_discovery_announce(quoral_discovery_t *self, int64_t revision);

/* In `on_event`, returns the cluster's timestamp of the event in milliseconds since 1970, or 0 if it is unknown. */
QUORAL_API uint64_t quoral_discovery_time_ms(quoral_discovery_t *self);

/* In `on_event`, returns why the instance was removed or became suspect. */
QUORAL_API quoral_reason_t quoral_discovery_reason(quoral_discovery_t *self);

/* In `on_event`, returns whether the instance is suspect, or was until its removal. A suspect expired together with
 * most other instances, so it is still offered as a last resort for a while. Its state is QUORAL_UNREADY. */
QUORAL_API bool quoral_discovery_is_suspect(quoral_discovery_t *self);

/* Returns whether the instances may be out of date, as quoral_cache_is_stale defines it. Returns true if `self` is
 * NULL. */
QUORAL_API bool quoral_discovery_is_stale(quoral_discovery_t *self);

/* An immutable list of instances at one revision. */
typedef struct quoral_instances quoral_instances_t;

/* Returns all instances, sorted by name. Keys whose value is not a valid registration are omitted. The caller destroys
 * the list. Its revision is 0 if the instances are not loaded, for which quoral_discovery_wait reports the reason. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *quoral_discovery_instances(quoral_discovery_t *self);

/* Picks a ready instance at random by weight, or a suspect if none is ready. Returns a list with that one instance, or
 * an empty list if there is no candidate. The caller destroys the list. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *quoral_discovery_choose(quoral_discovery_t *self);

/* Restricts the choice of instances. Later versions may append fields. */
typedef struct {
    size_t size; /* set to sizeof(quoral_filter_t) */
    /* An instance must have all of these entries, with exactly these values. */
    const quoral_metadata_t *metadata;
    size_t metadata_n; /* at most 64, with different names */
    /* Prefers the instances whose metadata entry "zone" has this value. NULL or "" prefers none. */
    const char *zone;
} quoral_filter_t;

/* Returns the instances that should get work, sorted by name. Among those that have the filter's metadata and a weight
 * above 0, this is the first group that is not empty: ready in the zone, ready elsewhere, suspects in the zone,
 * suspects elsewhere. `filter` may be NULL. Returns NULL if it is invalid. The caller destroys the list. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *
quoral_discovery_candidates(quoral_discovery_t *self, const quoral_filter_t *filter);

/* Like quoral_discovery_choose, but picks one of quoral_discovery_candidates. */
QUORAL_API QUORAL_MUST_USE quoral_instances_t *
quoral_discovery_choose_with(quoral_discovery_t *self, const quoral_filter_t *filter);

/* Frees a list and sets *self_p to NULL. */
QUORAL_API void quoral_instances_destroy(quoral_instances_t **self_p);

/* Returns the number of instances in the list. */
QUORAL_API size_t quoral_instances_size(const quoral_instances_t *self);

/* Returns instance `i`, counted from 0, or NULL if `i` is out of range. It belongs to the list. */
QUORAL_API const quoral_instance_t *quoral_instances_at(const quoral_instances_t *self, size_t i);

/* Returns whether instance `i` is suspect (see quoral_discovery_is_suspect). */
QUORAL_API bool quoral_instances_is_suspect(const quoral_instances_t *self, size_t i);

/* Returns the revision that the list reflects. */
QUORAL_API int64_t quoral_instances_revision(const quoral_instances_t *self);

#ifdef __cplusplus
}
#endif
