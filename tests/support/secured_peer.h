/* secured_peer: a simulated CURVE client of a zmtp_server. zmtp_peers_run writes to it like to any zmtp_peer_t. */
#pragma once

#include "tests/support/curve_client.h"
#include "tests/support/zmtp_peer.h"

typedef struct {
    zmtp_server_t *server;
    zmtp_peer_t *peer;
    curve_client_t curve;
    size_t piece; /* the server gets its input in pieces of this size */
    uint64_t now_us;
} secured_peer_t;

/* The seed determines the client's key. Each of the next three takes one step of the handshake, and leaves a command
 * for secured_peers_shake. */
secured_peer_t secured_peer_dial(zmtp_server_t *server, uint64_t seed, uint64_t now_us);
void secured_peer_hello(secured_peer_t *self);
void secured_peer_initiate(secured_peer_t *self, const char *socket_type);
/* Processes the next queued command of any client, and writes the answers. */
zmtp_state_t secured_peers_shake(zmtp_server_t *server, uint64_t now_us);
/* The whole handshake, which must succeed. */
secured_peer_t secured_peer_connect(zmtp_server_t *server, uint64_t seed, const char *socket_type,
                                    uint64_t now_us);
void secured_peer_hang_up(secured_peer_t *self);

/* Appends an encrypted frame, whose flags are those of ZMTP. */
void secured_peer_seal(secured_peer_t *self, uint8_t flags, slice_t body, buf_t *out);
zmtp_state_t secured_peer_write(secured_peer_t *self, slice_t bytes);
zmtp_state_t secured_peer_send(secured_peer_t *self, uint8_t flags, slice_t body);
/* Decrypts the complete frames that have arrived, and appends them as plain ZMTP. */
void secured_peer_read(secured_peer_t *self, buf_t *plain);
