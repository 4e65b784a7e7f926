/* name_lookup: resolves the host name of a peer URL on a thread of its own. ZeroMQ would resolve it on an I/O thread,
 * where a slow name server stalls every other connection of that thread. One thread owns an instance. */
#pragma once

#include <stdbool.h>

typedef struct name_lookup name_lookup_t;

/* The arguments are those of reach_resolve. */
name_lookup_t *name_lookup_new(const char *url, bool names_are_ipv6);
/* Abandons the lookup without waiting for it. Nulls the pointer; accepts NULL. */
void name_lookup_destroy(name_lookup_t **self_p);

/* Returns false while the lookup runs. Otherwise it sets one of *address_p and *error_p to what reach_resolve gave, and
 * the other to NULL. The text lives as long as the lookup. */
bool name_lookup_result(const name_lookup_t *self, const char **address_p, const char **error_p);
