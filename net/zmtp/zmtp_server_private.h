/* zmtp_server_private: what the two parts of zmtp_server share. Pure.
 *   zmtp_server.c        greeting, the NULL handshake, buffers, scheduling and timeouts
 *   zmtp_server_curve.c  everything that only happens with CURVE
 *
 * With CURVE, a client becomes ZMTP_ACTIVE only in zmtp_server_handshake. The owner's input comes only from
 * zmtp_curve_input, and its output reaches the socket only through zmtp_curve_seal. */
#pragma once

#include "net/zmtp/zmtp_server.h"

static inline bool zmtp_has_curve(const zmtp_server_t *self)
{
    return self->security.keys != NULL;
}

/* ---- zmtp_server.c ---- */

/* Returns true if the client's metadata is well-formed, and its socket type may connect. */
bool zmtp_is_compatible(const zmtp_server_t *self, slice_t metadata);
/* Ends the handshake, and passes the client's routing id to the owner. */
zmtp_state_t zmtp_activate(zmtp_server_t *self, zmtp_client_t *client, slice_t name);
void zmtp_restart_clock(zmtp_server_t *self, zmtp_client_t *client, uint64_t now_us);

/* ---- zmtp_server_curve.c ---- */

/* Queues the client for zmtp_server_handshake if `in`, its unprocessed input, begins with a whole command. */
zmtp_state_t zmtp_curve_queue(zmtp_server_t *self, zmtp_client_t *client, slice_t in);
/* Decrypts the complete frames in client->input, and passes them to the owner. */
zmtp_state_t zmtp_curve_input(zmtp_server_t *self, zmtp_client_t *client, zmtp_rest_t *rest);
/* Encrypts the first frames of the owner's output, and reports them to it as sent. They go to self->sealed, or to
 * client->wire if the first is large. */
void zmtp_curve_seal(zmtp_server_t *self, zmtp_client_t *client, const slice_t *parts, size_t count,
                     size_t limit);
/* Charges a stranger for input. Returns false if it must be closed. Other clients are not charged. */
bool zmtp_curve_charge(zmtp_server_t *self, zmtp_client_t *client, size_t bytes);
/* Removes a closing client from `handshakes` and `strangers`, and wipes its session key. */
void zmtp_curve_forget(zmtp_server_t *self, zmtp_client_t *client);
