/* quoral/service.h: service registration.
 *
 * An instance is registered as the key /services/<name>/<instance>. See docs/guides/services.md. */
#pragma once

#include "cache.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The registration of one instance of a service. */
typedef struct quoral_service quoral_service_t;

/* One name-value pair of an instance's metadata. Neither string may be NULL. */
typedef struct {
    const char *name;
    const char *value;
} quoral_metadata_t;

/* The state of a registration. */
typedef enum {
    QUORAL_SERVICE_WAITING,    /* not registered, because it has not been ready yet */
    QUORAL_SERVICE_PENDING,    /* being registered, for the first time or after a loss */
    QUORAL_SERVICE_REGISTERED, /* visible to discoveries */
    /* Another process has registered the same instance name. This one registers again when that key is deleted. */
    QUORAL_SERVICE_TAKEN,
    QUORAL_SERVICE_DRAINING, /* still registered, but no longer chosen */
    QUORAL_SERVICE_LEAVING,  /* being deregistered; quoral_serve first sends its last reply */
    QUORAL_SERVICE_GONE,     /* deregistered; this state is final */
} quoral_service_state_t;

/* Options of quoral_service_new. `name` and `address` are required. */
typedef struct {
    const char *name;     /* service name: printable, no slash, at most 255 bytes */
    const char *instance; /* unique within the service; NULL picks a random name */
    const char *address;  /* where to reach the instance, in any format; at most 1,023 bytes */
    const quoral_metadata_t *metadata; /* at most 8,191 bytes in total */
    size_t metadata_n;                 /* at most 64 */
    int weight;    /* relative share of work, up to 1,000,000; 0 means 1, and negative means none */
    int64_t ttl_s; /* a crashed instance is removed after this time; 0 means 10 */
    /* Health check, called every `health_ms`. The instance is registered after the first success, and is not chosen
     * while the check fails. NULL means always ready. */
    bool (*is_ready)(void *arg);
    uint32_t health_ms; /* 0 means 1000 */
    /* The drain window when an operator runs `quoralctl service drain`. 0 means 10000. */
    uint32_t drain_ms;
    /* Called when the state changes. May be NULL. */
    void (*on_state)(void *arg, quoral_service_t *service, quoral_service_state_t state);
    void *arg; /* passed to the callbacks */
} quoral_service_options_t;

/* Registers an instance in the background, and registers it again whenever its lease or key is lost. Returns NULL if
 * the options are invalid. */
QUORAL_API QUORAL_MUST_USE quoral_service_t *
quoral_service_new(quoral_client_t *client, const quoral_service_options_t *options);

/* Further options, for quoral_service_new_with. Later versions may append fields. */
typedef struct {
    size_t size; /* set to sizeof(quoral_service_plan_t) */
    /* How long discoveries still offer the instance as a last resort after its lease expired in a mass expiry, since it
     * may only be partitioned. With 0, this is 120,000 ms, and applies if at least three instances and more than half
     * of the service expired. With a positive value (at most 86,400,000), more than half is enough, even for a single
     * instance. A negative value disables it. */
    int64_t suspect_ms;
    /* Up to 16 caches of the same client that hold the instance's configuration (docs/guides/subscribe.md,
     * "Wait until every instance has applied a change"). The instance is registered as ready only after their callbacks
     * have returned for all changes made before it appeared. It then reports to the cluster which revision it has
     * applied. Destroy these caches after the service. */
    quoral_cache_t *const *follows;
    size_t follows_n; /* number of caches in `follows` */
    /* Set this if the caches' callbacks only hand the work to another thread. The application then reports its progress
     * with quoral_service_applied. */
    bool applies_itself;
} quoral_service_plan_t;

/* Like quoral_service_new, with further options. A NULL `plan` is the same as one with all options zero. */
QUORAL_API QUORAL_MUST_USE quoral_service_t *
quoral_service_new_with(quoral_client_t *client, const quoral_service_options_t *options,
                        const quoral_service_plan_t *plan);

/* Reports that the application has applied the keys in `follows` up to `revision`, and no longer uses older values. For
 * use with `applies_itself`. The instance is not registered as ready before the first such report. */
QUORAL_API void quoral_service_applied(quoral_service_t *self, int64_t revision);

/* Marks the instance as draining, so that discoveries stop choosing it, and returns without waiting. The instance
 * deregisters after `window_ms`. If any discoveries announce themselves, it deregisters as soon as all of them have
 * seen the drain. */
QUORAL_API void quoral_service_drain(quoral_service_t *self, uint32_t window_ms);

/* Waits up to `timeout_ms` until the registration is in `state` or in one listed after it in quoral_service_state_t,
 * and returns whether it is. QUORAL_SERVICE_TAKEN satisfies only a wait for that state. It does not wait in a
 * callback. */
QUORAL_API bool quoral_service_wait(quoral_service_t *self, quoral_service_state_t state,
                                    uint32_t timeout_ms);

/* Returns the current state of the registration. Returns QUORAL_SERVICE_GONE if `self` is NULL. */
QUORAL_API quoral_service_state_t quoral_service_state(quoral_service_t *self);

/* Returns the instance's name, which is valid until the service is destroyed. */
QUORAL_API const char *quoral_service_instance(const quoral_service_t *self);

/* Returns how many times the registration was lost and restored. */
QUORAL_API uint64_t quoral_service_again(quoral_service_t *self);

/* Deregisters the instance without draining, unless it is already gone, and waits up to one second for that. Frees the
 * service and sets *self_p to NULL. */
QUORAL_API void quoral_service_destroy(quoral_service_t **self_p);

#ifdef __cplusplus
}
#endif
