/* peer_socket: what the sockets between members have in common. Touches ZeroMQ; a socket belongs to one thread. */
#pragma once

#include <czmq.h>

#include "actors/support/curve/curve_shell.h"
#include "base/bytes.h"
#include "net/tls/tls_relay_shell.h"

/* NULL: out of descriptors. */
zsock_t *peer_socket_new(int type);
/* Selects the I/O thread of a socket that is not bound or connected yet. Place 0 is the thread that most sockets share,
 * which saves wake-ups. Places from 1 on spread the work of CURVE over the other threads. */
void peer_socket_place(zsock_t *socket, size_t place);

/* For what comes in. Aborts when there are no descriptors: as good as no memory. `curve`: NULL = without CURVE. */
zsock_t *peer_socket_router(const curve_domain_t *curve);
/* Takes a listening stream socket, of which `url` says what family it is. NULL, or why not, yours. */
char *peer_socket_bind(zsock_t *router, const char *url, int fd)
    __attribute__((warn_unused_result));
/* Connects to a peer URL at one of its name_cache_url_addresses. https URLs need `relay`. Returns false if the URL
 * cannot be used. For `is_spare`, see tls_relay_connect. */
bool peer_socket_connect(zsock_t *socket, const char *url, const char *address, tls_relay_t *relay,
                         bool is_spare);
/* For what comes in by TLS. NULL, or why not, yours. */
char *peer_socket_bind_relay(zsock_t *router, tls_relay_t *relay)
    __attribute__((warn_unused_result));
/* For what goes to another member, by the thread of `place`; not connected yet. NULL: out of descriptors. */
zsock_t *peer_socket_dealer(size_t place);

/* One part of a message, without waiting. ZeroMQ gets a reference and no copy. False = it has not taken the part, which
 * never goes out. */
bool peer_socket_send(zsock_t *socket, const bytes_t *bytes, int flags);
/* The next part; NULL = nothing there. Yours. */
bytes_t *peer_socket_receive(zsock_t *socket, bool *more);
