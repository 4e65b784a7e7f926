/* client_pool_probe_shell: finds out what libzmq does not report about a worker: its version of ZMTP, and the traffic
 * on its connection. Owned by a link of client_pool_links_shell.
 *
 * A probe is a short connection of its own that exchanges greetings and sends no message. The version must be known
 * before libzmq connects, because libzmq sends PINGs even to ZMTP 3.0, which has no such command. go-zeromq/zmq4 passes
 * them to the application as messages. */
#pragma once

#include <sys/socket.h>

#include "client/native/pools/client_pool_liveness.h"

typedef struct client_pool_probe client_pool_probe_t;

typedef struct {
    struct sockaddr_storage address;
    socklen_t size;
} client_pool_peer_t;

typedef enum {
    CLIENT_POOL_PROBE_PENDING,
    CLIENT_POOL_PROBE_UNREACHABLE,
    CLIENT_POOL_PROBE_ZMTP_2,
    CLIENT_POOL_PROBE_ZMTP_3_0, /* with the NULL mechanism */
    CLIENT_POOL_PROBE_OTHER,    /* ZMTP 3.1, CURVE, or something that libzmq will refuse */
} client_pool_probe_result_t;

/* Fills in the peer for ipc://PATH as libzmq does. Returns false if the path is too long. */
bool client_pool_peer_of_ipc(const char *url, client_pool_peer_t *peer);

/* Starts to connect, and adds its socket to `epoll_fd` with `tag` as `data.u64`. Returns NULL if the process is out of
 * file descriptors. */
client_pool_probe_t *client_pool_probe_new(const client_pool_peer_t *peer, int epoll_fd,
                                           uint64_t tag);
/* Nulls the pointer; accepts NULL. */
void client_pool_probe_destroy(client_pool_probe_t **self_p);
/* Call this once at the start, and after each event. It never blocks. */
client_pool_probe_result_t client_pool_probe_advance(client_pool_probe_t *self);

/* Only reads, so it is harmless if libzmq has just closed `fd` and something else has reused it. */
client_pool_traffic_t client_pool_traffic(int fd);
