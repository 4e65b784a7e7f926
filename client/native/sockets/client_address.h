/* client_address: the ZeroMQ addresses that workers register and followed sockets connect to. Pure. */
#pragma once

#include <stdbool.h>

/* Returns NULL if a socket on another process can connect to `address`, or else a static message. */
const char *client_address_problem(const char *address);
/* Returns whether it is a tcp:// address whose host stands for all interfaces. */
bool client_address_is_wildcard(const char *address);
/* Returns whether an endpoint or a member's URL is a Unix socket, or has a host that host_is_loopback accepts. */
bool client_address_is_loopback(const char *url);
/* Returns whether it is a tcp:// address with an IPv6 host, which libzmq accepts only with ZMQ_IPV6. */
bool client_address_is_ipv6(const char *address);
/* Returns the host of a tcp:// address without brackets, or NULL for any other address. The caller frees it. */
char *client_address_host(const char *address);
/* Returns the text after the last colon of a tcp:// address, or NULL if there is none. */
const char *client_address_port(const char *address);

/* Returns the address to register for a socket whose ZMQ_LAST_ENDPOINT is `bound`. The caller frees it.
 *
 * `given` is the application's own address, or NULL. `host` is a numeric address that replaces a wildcard, or NULL.
 * `directory` is the working directory, which completes a relative ipc:// path. */
char *client_address_registered(const char *bound, const char *given, const char *host,
                                const char *directory);

/* Returns a copy for a log line, with "?" for each byte that is not printable ASCII. The caller frees it. */
char *client_address_printable(const char *address);
