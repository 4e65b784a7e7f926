/* client_borrowed_shell: helpers for objects that use an application's ZeroMQ socket on the application's thread. Uses
 * libzmq. A signal can interrupt any libzmq call that processes commands, even one that does not block, so these
 * functions retry. */
#pragma once

#include "client/quoral.h"

/* CURVE adds this many bytes to a frame, and libzmq counts them toward ZMQ_MAXMSGSIZE. */
enum { CLIENT_CURVE_OVERHEAD = 33 };

/* Returns the value of an integer option, or -1 if the socket has failed. */
int client_borrowed_get(void *socket, int option);
/* Sets an integer option and returns its earlier value. */
int client_borrowed_swap(void *socket, int option, int value);
/* Calls zmq_bind, zmq_unbind, zmq_connect or zmq_disconnect. Returns false and sets errno if that fails. */
bool client_borrowed_call(int (*function)(void *, const char *), void *socket,
                          const char *endpoint);
/* Returns the socket's type. Returns -1 and sets quoral_error if it is not a libzmq socket. */
int client_borrowed_type(void *socket);
/* Returns 1 if the socket has a message or receives one within `wait_ms`, 0 if not, and -1 if it has failed. */
int client_borrowed_has_input(void *socket, uint32_t wait_ms);
/* Passes a line to the client's on_log. The line is queued, because that callback runs only on the client's thread. */
void client_borrowed_log(quoral_client_t *client, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
