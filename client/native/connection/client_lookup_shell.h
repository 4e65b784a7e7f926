/* client_lookup_shell: asynchronous host name resolution. Not pure: each lookup runs on a detached thread, which exits
 * when getaddrinfo returns. */
#pragma once

#include <netdb.h>
#include <stdbool.h>

typedef struct client_lookup client_lookup_t;

/* Starts a lookup. For a numeric address, returns NULL and sets *addresses_p immediately; release it with freeaddrinfo.
 * Returns NULL with *addresses_p NULL if no descriptor or thread is available. */
client_lookup_t *client_lookup_new(const char *host, const char *port,
                                   struct addrinfo **addresses_p);
/* Like client_lookup_new, for the host and port of tcp://HOST:PORT. */
client_lookup_t *client_lookup_url(const char *url, struct addrinfo **addresses_p);
/* Returns a descriptor that becomes readable when the lookup has finished. */
int client_lookup_fd(const client_lookup_t *self);
bool client_lookup_is_done(const client_lookup_t *self);
/* Returns the addresses of a finished lookup, or NULL if the name did not resolve. The caller calls freeaddrinfo. */
struct addrinfo *client_lookup_take(client_lookup_t *self);
/* Frees the addresses, and returns one of them as a tcp:// URL that the caller frees. Returns NULL for NULL. */
char *client_lookup_to_url(struct addrinfo **addresses_p);
/* Abandons the lookup without waiting for its thread. */
void client_lookup_destroy(client_lookup_t **self_p);
