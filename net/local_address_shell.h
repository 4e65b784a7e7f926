/* local_address: the IP addresses of this machine. The functions ask the kernel, send no packets and keep no state.
 * IPv4 addresses are IPv4-mapped. */
#pragma once

#include <netinet/in.h>
#include <stdbool.h>

/* Returns false if `from` is NULL, or not an IP address. */
bool local_address_read(const struct sockaddr *from, struct in6_addr *address);
bool local_address_is_own(const struct in6_addr *address);
/* Returns whether the address is in the subnet of an interface, so that no router is on the way to it. */
bool local_address_is_on_link(const struct in6_addr *address);
/* Finds the source address of a connection to `target`. Returns false if there is no route. */
bool local_address_toward(const struct in6_addr *target, struct in6_addr *source);
/* Finds the only IPv4 address, or without any the only IPv6 address. Loopback and link-local addresses do not count.
 * Returns false if there is none, or more than one. */
bool local_address_find_only(struct in6_addr *address);
