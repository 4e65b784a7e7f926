/* client_host_shell: finds an address of this host that other hosts can probably reach. Not pure: it resolves names and
 * reads the routing table, but sends nothing to the addresses. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* Returns a numeric address, which the caller frees. `family` is AF_INET, or AF_UNSPEC to allow IPv6. The first of
 * these that exists is used:
 *
 * 1. The source address of the route to one of the cluster's `endpoints`, unless it is a loopback or link-local
 *    address. Callers reach the same members, so they probably share that network.
 * 2. The IPv4 address of the interface with the default route. A worker that uses a member on its own host may still
 *    have callers on other hosts.
 * 3. 127.0.0.1. */
char *client_host_find(char *const *endpoints, size_t endpoints_n, int family);

/* Returns whether the host of a tcp:// address is an IPv6 address, or a name that resolves to no other kind. */
bool client_host_has_only_ipv6(const char *address);
