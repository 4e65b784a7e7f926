/* health_socket: where the health check of a container asks the member beside it. Whatever the client URLs demand, such
 * as TLS, certificates or users, it needs nothing, and there is nothing else to be had.
 *
 * $HEALTH_SOCKET, which the image sets, is the beginning of the socket's name; without it there is none. */
#pragma once

#include <stdio.h>

/* -1 = there is none; then *error_p says why (yours), or is NULL if nobody asked for one. */
int health_socket_listen(char **error_p) __attribute__((warn_unused_result));
/* Prints what the member says of its health; the exit code: 0 = it is healthy. */
int health_socket_ask(FILE *out) __attribute__((warn_unused_result));
