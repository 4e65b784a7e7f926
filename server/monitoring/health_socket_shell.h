/* health_socket: a local socket through which a container's health check queries the member in that container. It
 * serves only the health endpoint, and needs no TLS, certificate or login, whatever the client URLs require.
 *
 * The socket exists only if $HEALTH_SOCKET is set, as it is in the image. The value is the prefix of the socket's
 * name. */
#pragma once

#include <stdio.h>

/* Returns a listening socket or -1. With -1, *error_p is an error that the caller frees, or NULL if $HEALTH_SOCKET is
 * not set. */
int health_socket_listen(char **error_p) __attribute__((warn_unused_result));
/* Prints the member's health report, and returns the exit code: 0 if the member is healthy. */
int health_socket_query(FILE *out) __attribute__((warn_unused_result));
