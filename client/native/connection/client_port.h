/* client_port: identifies what is listening at an address: a port for ZeroMQ clients, another Quoral port, or something
 * else. Pure; one instance per connection.
 *
 * It connects as a DEALER and sends the request with which a new member joins a cluster. A peer port answers that
 * request, and a client port replies with a protocol error. */
#pragma once

#include "base/buf.h"

typedef enum {
    CLIENT_PORT_UNKNOWN, /* more input is needed */
    CLIENT_PORT_NATIVE,
    CLIENT_PORT_PEER,
    CLIENT_PORT_PUBLISHER, /* a socket that publishes events */
    CLIENT_PORT_ENCRYPTED, /* ZeroMQ with CURVE or another mechanism, which reveals nothing more */
    CLIENT_PORT_ZEROMQ,    /* some other ZeroMQ socket */
    CLIENT_PORT_CLOSED,    /* closed the connection without sending anything */
    CLIENT_PORT_FOREIGN,   /* another protocol */
} client_port_kind_t;

typedef struct {
    buf_t in;  /* input that has not been parsed yet */
    buf_t out; /* bytes to send; the caller clears it */
    bool is_greeted;
    bool is_ready; /* the peer's READY has arrived */
} client_port_t;   /* zero-initialise, then call client_port_begin */

void client_port_deinit(client_port_t *self);
/* Writes the first bytes to send into `out`. */
void client_port_begin(client_port_t *self);
/* Processes received bytes. An empty slice means that the connection was closed. After CLIENT_PORT_UNKNOWN, send `out`
 * and wait for more input. */
client_port_kind_t client_port_feed(client_port_t *self, slice_t bytes);
/* Returns why a client gets no session at such a port, such as "connected, but it is a member's peer port". */
const char *client_port_text(client_port_kind_t kind);
