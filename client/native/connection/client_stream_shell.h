/* client_stream_shell: a DEALER connection on a plain socket, for clients without CURVE keys. libzmq would need another
 * thread and two dozen system calls per round trip. Uses sockets; owned by the client's thread. */
#pragma once

#include "client/native/connection/client_dealer.h"
#include "client/native/connection/client_lookup_shell.h"

typedef enum {
    CLIENT_STREAM_NOTHING,
    CLIENT_STREAM_CONNECTED,
    CLIENT_STREAM_REFUSED, /* connection refused, or host unreachable */
    CLIENT_STREAM_UNKNOWN, /* the name did not resolve, or no descriptor is available */
    CLIENT_STREAM_LOST
} client_stream_event_t;

typedef struct {
    bool is_open;
    int fd;         /* the descriptor to poll, or -1 */
    bool is_ready;  /* set by the owner when `fd` is ready */
    bool is_writer; /* poll `fd` for writability */
    bool is_connected;
    client_stream_event_t failure; /* the event to report when all addresses have failed */
    client_lookup_t *lookup;       /* the name lookup in progress, or NULL */
    struct addrinfo *addresses;
    client_dial_order_t order;
    struct addrinfo current;     /* the address in use, as a list of one; zero for ipc:// */
    const struct addrinfo *next; /* the address to try if the current one fails */
    client_dealer_t dealer;
} client_stream_t; /* zero-initialised is closed */

/* Returns whether client_stream_open supports this URL. Other URLs need libzmq. */
bool client_stream_supports(const char *url);
void client_stream_open(client_stream_t *self, const char *url, client_dial_order_t order);
void client_stream_close(client_stream_t *self);
/* Replaces the host in `url`, with which the stream was opened, with the IP address in use. */
void client_stream_peer_url(const client_stream_t *self, char *url, size_t size);
/* Handles a ready descriptor and returns what happened. Afterwards, take received messages with client_dealer_next. */
client_stream_event_t client_stream_step(client_stream_t *self);
/* Writes as much queued output as the socket accepts. The next client_stream_step reports a lost connection. */
void client_stream_flush(client_stream_t *self);
