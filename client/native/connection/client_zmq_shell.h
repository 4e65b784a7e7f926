/* client_zmq_shell: a ZeroMQ socket for a thread that polls file descriptors. Uses libzmq.
 *
 * zmq_poll makes several system calls per socket, so the owner polls ZMQ_FD instead. That descriptor is edge-triggered,
 * so `is_unread` records that messages may still be queued. */
#pragma once

#include <zmq.h>

#include "base/buf.h"
#include "messages/zmq/native_frame.h"

typedef struct {
    void *socket; /* NULL if closed */
    int fd;       /* ZMQ_FD */
    bool is_unread;
    zmq_msg_t out[NATIVE_FRAMES_MAX]; /* a message that the socket has not accepted yet */
    size_t out_n;
} client_zmq_t; /* zero-initialised is closed */

/* A received multipart message. */
typedef struct {
    zmq_msg_t parts[NATIVE_FRAMES_MAX];
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count; /* frames kept, at most NATIVE_FRAMES_MAX; `all` also counts the dropped ones */
    size_t all;
} client_received_t;

/* Creates the socket. Returns 0, or -1 if libzmq cannot create one. */
int client_zmq_open(client_zmq_t *self, void *context, int type)
    __attribute__((warn_unused_result));
void client_zmq_close(client_zmq_t *self);

/* Receives a message without blocking. If it returns true, release *out with client_received_clear. Otherwise wait for
 * the descriptor. */
bool client_zmq_receive(client_zmq_t *self, client_received_t *out);
void client_received_clear(client_received_t *received);

/* Sends a message, or holds it if the socket is full. No other message may be held.
 * Returns as client_zmq_flush does. */
int client_zmq_send(client_zmq_t *self, const slice_t *frames, size_t count)
    __attribute__((warn_unused_result));
/* Sends the held message. Returns 0 if none is left, 1 if it must be retried when the descriptor is readable, and -1 if
 * the socket failed. */
int client_zmq_flush(client_zmq_t *self) __attribute__((warn_unused_result));
/* Returns whether the owner can sleep until the descriptor is readable. */
bool client_zmq_is_idle(client_zmq_t *self);
