/* service_follows_shell: the caches that a service follows, and how far the program has come with them. Not pure; a
 * part of the service, under its client's lock. */
#pragma once

#include "client/native/client_shell.h"

enum { SERVICE_FOLLOWS_MAX = 16 };

typedef struct {
    const quoral_cache_t *caches[SERVICE_FOLLOWS_MAX]; /* NULL: it has gone */
    client_told_t last[SERVICE_FOLLOWS_MAX];           /* of those that have gone */
    size_t count;
    bool applies_itself;
    int64_t said; /* by quoral_service_applied, of this history */
    /* What the program has said of an earlier history holds for a cache as long as nothing has changed there: it had
     * applied all when there were so many changes, less one. 0: it had not. */
    uint64_t carried[SERVICE_FOLLOWS_MAX];
    buf_t members; /* of the instance's value, which name the keys */
} service_follows_t;

/* Can the plan be carried out? If not, the reason is said. */
bool service_follows_are_usable(const quoral_service_plan_t *plan);
/* The same, if its caches can be looked at. */
bool service_follows_belong_to(const quoral_service_plan_t *plan, const quoral_client_t *client);
void service_follows_init(service_follows_t *self, const quoral_service_plan_t *plan);
void service_follows_deinit(service_follows_t *self);
/* Adds to an instance's value what it follows. */
void service_follows_write(const service_follows_t *self, buf_t *value);
void service_follows_forget(service_follows_t *self, const quoral_cache_t *cache);
/* The program has applied all up to there. */
void service_follows_say(service_follows_t *self, int64_t revision);
/* The cache goes on in another history: numbers that were said do not count there. */
void service_follows_reset(service_follows_t *self, const quoral_cache_t *cache);
/* Up to where nothing is left to do, and the last change of these keys. */
client_told_t service_follows_told(const service_follows_t *self);
