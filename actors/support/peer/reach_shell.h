/* reach: finds out why peer URLs cannot be connected to. ZeroMQ retries silently and does not expose the system's
 * error, so this module calls connect() itself. It blocks for up to the given timeout. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct {
    const char *url;
    const char *address; /* one of its name_cache_url_addresses */
    char *why;           /* the error, which the caller frees; NULL = reachable */
} reach_t;

/* Connects to all addresses in parallel, and closes the connections again. */
void reach_try(reach_t *items, size_t count, uint64_t timeout_us);
