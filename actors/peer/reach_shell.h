/* reach: finds out why peer URLs cannot be connected to. ZeroMQ retries silently and does not expose the system's
 * error, so this module calls connect() itself. It blocks for the given timeout, plus the time of any name lookup. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct {
    const char *url;
    char *why; /* the error, which the caller frees; NULL = reachable */
} reach_t;

/* Connects to all URLs in parallel, and closes the connections again. No name lookup starts after the timeout. */
void reach_try(reach_t *items, size_t count, bool names_are_ipv6, uint64_t timeout_us);

/* Resolves the host name in an http:// URL as ZeroMQ would, which may block for long. Returns NULL and sets *address_p
 * to the URL with an IP address, or returns why that failed. The caller frees either. */
char *reach_resolve(const char *url, bool names_are_ipv6, char **address_p)
    __attribute__((warn_unused_result));
