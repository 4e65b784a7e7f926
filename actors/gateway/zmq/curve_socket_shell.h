/* curve_socket: a libzmq server socket with CURVE, its listeners and its handshake monitor. This is the part that the
 * request socket and the publish socket share. Touches sockets; owned by the gateway's thread.
 *
 * libzmq aborts ("Assertion failed: !_io_error") if a connection is reset while its receive queue is full, and libzmq
 * then sends a ZMTP PING or answers one. These sockets send no PINGs, but released clients do, so the receive queue
 * has no high-water mark and the owner must keep draining it. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "actors/support/curve/handshakes_shell.h"
#include "net/zmtp/zmtp_sockets_shell.h"

typedef struct {
    size_t message_bytes_max; /* of one request body */
    curve_domain_t *curve;
    const memory_budget_t *memory;
    metrics_t *metrics;
    handshakes_t *handshakes; /* borrowed */
    zmtp_sockets_t *loop;     /* borrowed */
    void (*log)(void *context, log_level_t level, actor_id_t actor, const char *text,
                const log_field_t *fields);
    void *log_context;
} curve_sockets_cfg_t;

/* A listening descriptor. It stays open while the libzmq socket is replaced. */
typedef struct {
    int fd;
    bool is_unix;
} curve_listener_t;

typedef struct {
    const curve_sockets_cfg_t *cfg; /* borrowed */
    zsock_t *(*create)(const curve_sockets_cfg_t *cfg);
    zsock_t *socket; /* NULL until there is a listener */
    zsock_t *monitor;
    bool
        reports_connections; /* from the next reopen on, the monitor also reports connects and disconnects */
    curve_listener_t *listeners;
    size_t count, capacity;
    /* libzmq's descriptors are edge-triggered: each flag stays set until a read finds nothing. */
    bool is_readable, is_monitor_readable;
} curve_socket_t;

/* `create` makes the libzmq socket, usually with curve_socket_create. It returns NULL if descriptors have run out. */
void curve_socket_init(curve_socket_t *self, const curve_sockets_cfg_t *cfg,
                       zsock_t *(*create)(const curve_sockets_cfg_t *cfg));
void curve_socket_deinit(curve_socket_t *self);

/* Creates a libzmq socket with the common options. Returns NULL if descriptors have run out. */
zsock_t *curve_socket_create(int type, size_t frame_bytes_max, int send_queue);
void curve_socket_set_int(zsock_t *socket, int option, int value);

/* Takes a listening stream socket. Returns NULL, or an error message that the caller frees. */
char *curve_socket_listen(curve_socket_t *self, int fd, bool is_unix)
    __attribute__((warn_unused_result));
/* Closes all connections by replacing the libzmq socket. New clients wait in the kernel's backlog meanwhile. */
void curve_socket_reopen(curve_socket_t *self);

/* Receives one message and returns its number of frames, or 0 if there is none. The first `capacity` frames are stored
 * in `frames`, and the caller closes them. Further frames are only counted. */
size_t curve_socket_receive(curve_socket_t *self, zmq_msg_t *frames, size_t capacity);
/* Sends a copy of `bytes` as one frame, without blocking. */
bool curve_socket_send(curve_socket_t *self, slice_t bytes, int flags);
/* Counts and logs failed handshakes. */
void curve_socket_take_handshakes(curve_socket_t *self);
/* Call at the end of a turn. Returns true if there is input that no descriptor may signal. */
bool curve_socket_pending(curve_socket_t *self);

static inline slice_t curve_frame_slice(zmq_msg_t *frame)
{
    return slice(zmq_msg_data(frame), zmq_msg_size(frame));
}
