/* dns_lookups: runs the lookups that dns_hosts.h asks for, each on a thread of its own. Embedded in dns_sockets. No
 * function waits for the name server. */
#pragma once

#include "actors/gateway/discovery/dns_hosts.h"

typedef struct {
    struct dns_lookup *running[LIMIT_DNS_LOOKUPS];
    size_t count;
} dns_lookups_t; /* zero-initialized is empty */

/* Abandons the lookups that are still running. */
void dns_lookups_deinit(dns_lookups_t *self);
/* Passes results to `hosts`, and starts its queued lookups. Call this repeatedly while `count` is not 0. */
void dns_lookups_poll(dns_lookups_t *self, dns_hosts_t *hosts, uint64_t now_us);
