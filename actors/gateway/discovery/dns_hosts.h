/* dns_hosts: caches the addresses of the host names that instances have registered, and decides which names to look up.
 * Pure; dns_lookups_shell.h runs the lookups. The last addresses stay in use while the name server fails.
 *
 * Clients choose these names, so they stay out of net/name_cache_shell.h, where they could evict the members' names. */
#pragma once

#include "messages/limits.h"
#include "messages/services/address.h"

typedef struct dns_hosts dns_hosts_t;

typedef struct {
    address_t items[LIMIT_DNS_HOST_ADDRESSES]; /* only `kind` and `ip` are set */
    size_t count;
} dns_addresses_t;

dns_hosts_t *dns_hosts_new(void);
void dns_hosts_destroy(dns_hosts_t **self_p);

/* Copies the host's known addresses to `out`, and queues a lookup unless they are recent. Returns false if the caller
 * should wait for that lookup. */
bool dns_hosts_find(dns_hosts_t *self, slice_t name, uint64_t now_us, dns_addresses_t *out);

/* Returns the next name to look up, or NULL. The name is valid until dns_hosts_finish is called for it. */
const char *dns_hosts_next_lookup(dns_hosts_t *self);
/* `found` is empty if the name does not exist, and NULL if the name server failed. */
void dns_hosts_finish(dns_hosts_t *self, const char *name, const dns_addresses_t *found,
                      uint64_t now_us);
