/* name_cache: resolves the host names of members without blocking. Each lookup runs on a thread of its own, at most one
 * per name. The last answer stays in use while a lookup runs, and if the name server fails. It is dropped only when the
 * name server replies that the name does not exist.
 *
 * There is one cache per process, so that the lookups of startup also serve the running member. Thread-safe. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"

/* How long a starting member waits for a lookup. glibc gives up on a name server after ten seconds. */
enum { NAME_CACHE_WAIT_US = 15000000 };

typedef struct {
    char **items;
    size_t count;
    int status; /* getaddrinfo's result in the latest lookup; 0 before the first has finished */
    bool is_pending; /* no lookup has finished since `since_us`, so `items` is older, or empty */
    uint64_t
        check_us; /* when to ask again with the same `since_us`; DEADLINE_NONE unless pending */
} name_answer_t;  /* the caller owns it; zero-initialized is empty */

void name_answer_deinit(name_answer_t *self);
/* Returns the index of the item, or `count` if the answer lacks it. Accepts a NULL item. */
size_t name_answer_find(const name_answer_t *self, const char *item);
/* Returns why the answer for this URL has no address. The caller frees it. */
char *name_answer_explain(const name_answer_t *self, const char *url);

/* Returns all known IP addresses of a host, IPv4 first. Their order is stable while the set is unchanged. Starts
 * a lookup, unless one is running or has finished since `since_us` on the monotonic clock. An IP address resolves to
 * itself. */
name_answer_t name_cache_addresses(const char *host, uint64_t since_us);
/* Like name_cache_addresses, for the host of a URL. An invalid or unix:// URL has the single address "". */
name_answer_t name_cache_url_addresses(const char *url, uint64_t since_us);
/* Like name_cache_addresses, but returns the host names of an IP address. */
name_answer_t name_cache_names(const char *address, uint64_t since_us);

/* Looks up the hosts of NUL-separated URLs in parallel, and blocks until none is pending or the timeout expires. */
void name_cache_wait(slice_t urls, uint64_t since_us, uint64_t timeout_us);

/* Returns the `since_us` for callers that keep retrying, which limits the rate of their lookups. */
uint64_t name_cache_recent_us(void);
