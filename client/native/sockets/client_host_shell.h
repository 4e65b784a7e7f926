/* client_host_shell: finds an address of this host that other hosts can probably reach. Not pure: it resolves names and
 * reads the routing table, but sends nothing to the addresses. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/socket.h>

/* What the configured endpoints reveal before there is a session. */
typedef struct {
    /* The first that this host reaches from a usable address, or zeros. */
    struct sockaddr_storage member;
    /* There is no such member, but an endpoint that does not resolve or has no route yet. */
    bool is_unknown;
} client_host_hint_t;

/* Waits up to a second for names. `family` is AF_INET, or AF_UNSPEC to allow IPv6. */
client_host_hint_t client_host_hint(char *const *endpoints, size_t endpoints_n, int family);

/* Returns a numeric address, which the caller frees. It does not block. It uses the first of these that exists, is of
 * `family`, and is neither a loopback nor an IPv6 link-local address:
 *
 * 1. `source`, the local address of a session, which may be zeros. Callers reach the same members, so they probably
 *    share that network.
 * 2. The source address of the route to the hint's member. A failover to a member on this host then changes nothing.
 * 3. The IPv4 address of the interface with the default route. A worker that uses a member on its own host may still
 *    have callers on other hosts.
 *
 * The last resort is 127.0.0.1. */
char *client_host_find(const struct sockaddr_storage *source, const client_host_hint_t *hint,
                       int family);

/* Returns whether the host of a tcp:// address is an IPv6 address, or a name that resolves to no other kind. */
bool client_host_has_only_ipv6(const char *address);
