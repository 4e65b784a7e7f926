/* service_follows_shell: the caches in a service's `follows`, and the revision that the application has applied. Not
 * pure; embedded in the service and protected by its client's lock. */
#pragma once

#include "client/native/api/client_shell.h"

enum { SERVICE_FOLLOWS_MAX = 16 };

typedef struct {
    const quoral_cache_t *caches[SERVICE_FOLLOWS_MAX]; /* NULL once a cache has been destroyed */
    client_told_t last[SERVICE_FOLLOWS_MAX];           /* final progress of the destroyed caches */
    size_t count;
    bool applies_itself;
    int64_t applied; /* last quoral_service_applied in the current history */
    /* Carries progress across a history reset, after which revisions are not comparable. If the application was up to
     * date with a cache at the reset, this is that cache's change count plus one, and it stays up to date until the
     * count changes. Otherwise this is 0. */
    uint64_t carried[SERVICE_FOLLOWS_MAX];
    buf_t members; /* JSON members that list the keys, for the instance's value */
} service_follows_t;

/* Validates `follows` and `applies_itself`. On failure, sets quoral_error and returns false. */
bool service_follows_are_usable(const quoral_service_plan_t *plan);
/* Validates the caches themselves: their client and their keys. Call it after service_follows_are_usable. */
bool service_follows_belong_to(const quoral_service_plan_t *plan, const quoral_client_t *client);
void service_follows_init(service_follows_t *self, const quoral_service_plan_t *plan);
void service_follows_deinit(service_follows_t *self);
/* Adds the followed keys to `value`, which is a non-empty JSON object. */
void service_follows_write(const service_follows_t *self, buf_t *value);
void service_follows_forget(service_follows_t *self, const quoral_cache_t *cache);
/* Records that the application has applied everything up to `revision`. */
void service_follows_set_applied(service_follows_t *self, int64_t revision);
/* Call this when `cache` switches to a different history, which invalidates the reported revision. */
void service_follows_reset(service_follows_t *self, const quoral_cache_t *cache);
/* Returns the applied revision and the revision of the last change to the followed keys. */
client_told_t service_follows_progress(const service_follows_t *self);
