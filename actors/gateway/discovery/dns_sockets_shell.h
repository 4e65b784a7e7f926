/* dns_sockets: the UDP and TCP sockets of the DNS server; dns.h produces the responses. Owned by the gateway's thread,
 * which waits for dns_sockets_fd in its own epoll set. */
#pragma once

#include "actors/gateway/discovery/dns.h"

typedef struct dns_sockets dns_sockets_t;

/* Takes ownership of *dns_p. */
dns_sockets_t *dns_sockets_new(dns_t **dns_p, uint64_t seed);
void dns_sockets_destroy(dns_sockets_t **self_p);
/* Takes a listening TCP socket, and opens a UDP socket at the same address. Returns NULL, or an error message that the
 * caller frees. */
char *dns_sockets_listen(dns_sockets_t *self, int fd) __attribute__((warn_unused_result));

/* Returns a descriptor that is readable when dns_sockets_serve has work to do. */
int dns_sockets_fd(const dns_sockets_t *self);
/* Answers queries for a bounded time. `directory` is NULL if it is not loaded. `is_refused` refuses all queries. */
void dns_sockets_serve(dns_sockets_t *self, const directory_t *directory, bool is_refused,
                       uint64_t now_us);
/* Closes idle connections. Call this once in each turn, and then dns_sockets_serve if it returns true. */
bool dns_sockets_tick(dns_sockets_t *self, uint64_t now_us);
uint64_t dns_sockets_deadline(const dns_sockets_t *self);
/* Stops listening and closes all connections. */
void dns_sockets_close(dns_sockets_t *self);
