/* bridge_socket: the bridge's non-blocking TCP sockets on the loopback interface. Stateless. */
#pragma once

#include <sys/types.h>

#include "base/containers/byte_queue.h"

/* Returns whether the host is "localhost" or a loopback address. */
bool bridge_socket_is_loopback(const char *host);
/* Connects to such a host. Returns a socket, or -1 with errno set: ECONNREFUSED if nothing listens. */
int bridge_socket_connect(const char *host, uint16_t port);
/* Listens on a free port of 127.0.0.1. Returns a socket, or -1 with errno set. */
int bridge_socket_listen(uint16_t *port_p);
/* Returns NULL if the user of this process or of `program` owns the other end of an accepted connection, or else a
 * static error. That is empty if the other end is already closed. */
const char *bridge_socket_check_user(int fd, pid_t program);
/* Reads once, appends to `input`, and returns as read(2) does. */
ssize_t bridge_socket_read(int fd, byte_queue_t *input);
