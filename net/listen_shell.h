/* listen: opens listening sockets. Touches sockets and socket files. */
#pragma once

#include "net/urls.h"

/* Returns a listening socket, or -1 and sets *error, which the caller frees. The host is an IP address, localhost or a
 * wildcard (url_host_is_any). A stale socket file is replaced. */
int listen_on(const url_t *url, bool reuse_port, char **error) __attribute__((warn_unused_result));

/* Takes ownership of a listening socket. Returns NULL, or an error that the caller frees. */
typedef char *(*listen_take_t)(void *context, const url_t *url, int fd);

/* Opens a socket for each URL and passes it to `take`, stopping at the first error. URLs that another one in the list
 * covers are skipped. Returns NULL, or an error that the caller frees. *is_taken_p tells whether the error is that an
 * address is in use. */
char *listen_on_all(const urls_t *urls, bool reuse_port, listen_take_t take, void *context,
                    bool *is_taken_p) __attribute__((warn_unused_result));
