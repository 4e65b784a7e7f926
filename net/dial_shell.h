/* dial: connects to an IP address over TCP, and checks where a connection comes from. The functions block; they use
 * sockets, the name cache and the clock. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Returns a non-blocking socket that detects a dead peer within seconds. On failure, returns -1 and sets *why_p to an
 * error that the caller frees. */
int dial(const char *address, const char *port, uint64_t timeout_us, char **why_p);
/* Sets the options of dial() on an accepted socket: TCP_NODELAY, keepalive and the user timeout. */
void dial_set_socket_options(int fd);
/* Returns whether TCP has timed out while waiting for an acknowledgment, or the kernel cannot tell. */
bool dial_may_be_losing_packets(int fd);
/* For a socket whose send buffer is full. Autotuning stops at net.ipv4.tcp_wmem, by default at 4 MiB, which limits a
 * long link to about 3 MB per round trip. This doubles a buffer of that size, if net.core.wmem_max allows it. */
void dial_grow_send_buffer(int fd);
/* Checks whether `address` belongs to one of the host names in `names` ("a,*.b"), by reverse or forward lookup. Returns
 * NULL if it does. Otherwise returns the error of the last failed lookup, or "", which the caller frees. */
char *dial_check_source_address(const char *names, const char *address);
