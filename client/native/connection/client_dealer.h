/* client_dealer: the client side of a ZMTP 3 DEALER connection with the NULL mechanism, without I/O. Pure; one instance
 * per connection.
 *
 * The owner reads into client_dealer_read_buffer, and messages are parsed in place. Output is batched so that one
 * system call can write all of it, and large requests are not copied. No message is sent before the handshake is
 * complete. */
#pragma once

#include "base/buf.h"
#include "messages/zmq/native_frame.h"

typedef enum {
    CLIENT_DEALER_GREETING,
    CLIENT_DEALER_HANDSHAKE,
    CLIENT_DEALER_OPEN
} client_dealer_phase_t;

typedef struct {
    client_dealer_phase_t phase;
    buf_t in;
    size_t read;    /* bytes of `in` that have been consumed */
    size_t found;   /* end of the message that client_dealer_next returned last */
    buf_t commands; /* greeting and commands to send */
    buf_t *out;     /* queued output; new messages are appended to the last piece */
    size_t out_n;
    size_t out_capacity;
    size_t out_sent;  /* bytes of the first piece that have been sent */
    size_t out_bytes; /* unsent bytes in all pieces */
} client_dealer_t;    /* zero-initialise, then call client_dealer_begin */

void client_dealer_begin(client_dealer_t *self);
void client_dealer_deinit(client_dealer_t *self);

/* Returns where to read into, and sets *len to the space there. Report the bytes read with client_dealer_received. */
uint8_t *client_dealer_read_buffer(client_dealer_t *self, size_t *len);
void client_dealer_received(client_dealer_t *self, size_t len);
/* Parses the next message. Returns 1 if there is one (valid until the next call), 0 if more input is needed, and -1 if
 * the peer is not a ROUTER with the NULL mechanism or violates the protocol. */
int client_dealer_next(client_dealer_t *self, slice_t frames[NATIVE_FRAMES_MAX], size_t *count)
    __attribute__((warn_unused_result));
/* Transfers the input buffer to the caller if `frame`, from the last message, fills at least half of it. Otherwise
 * returns an empty buffer. The frame's address does not change. */
buf_t client_dealer_take_buffer(client_dealer_t *self, slice_t frame);

/* Queues a message. */
void client_dealer_send(client_dealer_t *self, const slice_t *frames, size_t count);
/* Fills `parts` with up to `max` slices to write, and returns their number. Report the bytes written with
 * client_dealer_sent. */
size_t client_dealer_output(const client_dealer_t *self, slice_t *parts, size_t max);
void client_dealer_sent(client_dealer_t *self, size_t len);
/* Returns the number of queued message bytes. */
size_t client_dealer_unsent(const client_dealer_t *self);
