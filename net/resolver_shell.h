/* resolver: blocking name lookups for url_match.h. It caches results, including failures, until the next retry. One
 * thread owns an instance.
 *
 * A new member's name often appears in DNS a few seconds after its process has started, so callers retry:
 *
 *     do {
 *         error = compare(..., resolver_names(resolver));
 *     } while (resolver_retry(resolver, &error)); */
#pragma once

#include "net/url_match.h"

typedef struct resolver resolver_t;

/* Called before each retry, for every name that did not resolve. It may be NULL if resolver_retry is not used. */
typedef void (*resolver_warn_t)(void *context, const char *host, const char *reason);

resolver_t *resolver_new(resolver_warn_t warn, void *context);
/* Nulls the pointer; accepts NULL. */
void resolver_destroy(resolver_t **self_p);

const host_lookup_t *resolver_names(resolver_t *self);
/* If there is an error and a lookup has failed: frees the error, sleeps for a second, empties the cache and returns
 * true. 30 seconds after the first retry it appends the failure to the error and returns false instead. */
bool resolver_retry(resolver_t *self, char **error_p);
