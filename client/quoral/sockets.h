/* quoral/sockets.h: ZeroMQ sockets that follow a service.
 *
 * See client/examples/sockets for programs. A followed socket has one connection for each tcp:// or ipc:// address.
 * PUSH ignores weights above 0, and disconnects as soon as an instance may get no work. SUB and PULL stay connected
 * until the instance is removed or filtered out, and the socket has then been empty for a second. A drain is confirmed
 * only when the socket is updated. If an instance's IP address changes, SUB replaces the connection at once, so it may
 * miss messages instead of receiving them twice.
 *
 * Host names are resolved in the background every 5 s, and the socket connects to the IP address. Unless you have set
 * ZMQ_TCP_KEEPALIVE, an idle connection to a vanished host is replaced after 25 s.
 *
 * PUSH never moves a message to another peer's queue. A draining worker's queue is delivered for up to 10 s, so give
 * slow workers a low ZMQ_RCVHWM and small kernel buffers. A dead worker loses its queue, and its share of new messages
 * until its lease expires or the queue is full; lower ZMQ_SNDHWM and the TTL to limit that. With ZMQ_IMMEDIATE, new
 * messages avoid a worker whose connection has closed, but a draining worker's queue is lost.
 *
 * SUB and PULL receive what an instance sent before it drained, if it can flush that within its ZMQ_LINGER. A publisher
 * drops messages until a subscriber has connected, and while that subscriber's queue is full. Over ipc://, a backlog
 * beyond the receiver's ZMQ_RCVHWM is lost when the sender exits.
 *
 * With any socket type, a message that spends more than about a second in transit during a drain can be lost. */
#pragma once

#include "discovery.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Keeps an application's SUB, PULL or PUSH socket connected to the instances of a service. The library touches the
 * socket only inside the functions below, so a follower belongs to the thread that owns the socket. */
typedef struct quoral_follower quoral_follower_t;

/* Options of quoral_follower_new. Later versions may append fields. */
typedef struct {
    size_t size;                   /* set to sizeof(quoral_follower_options_t) */
    const quoral_filter_t *filter; /* NULL follows all instances */
    /* Do not register under /subscribers/<name>/. Draining instances then do not wait for this socket. */
    bool unannounced;
} quoral_follower_options_t;

/* Starts following the service `name` and returns without waiting. `socket` is a libzmq socket; for a zsock_t, pass
 * zsock_resolve(sock). Set its options, such as CURVE keys, first. `options` may be NULL. Returns NULL if an argument
 * is invalid, which includes other socket types and a SUB or PULL socket with ZMQ_IMMEDIATE.
 *
 * The socket's connections change only during quoral_follower_wait and quoral_follower_update. */
QUORAL_API QUORAL_MUST_USE quoral_follower_t *
quoral_follower_new(quoral_client_t *client, void *socket, const char *name,
                    const quoral_follower_options_t *options);

/* Stops following, frees the follower and sets *self_p to NULL. The socket keeps its connections and its queued
 * messages. This function does not touch the socket, which may already be closed. */
QUORAL_API void quoral_follower_destroy(quoral_follower_t **self_p);

/* Waits until the socket has a message (SUB, PULL) or can send one (PUSH), and meanwhile connects and disconnects it.
 * Call it before each message, but not between the frames of one. A `timeout_ms` of UINT32_MAX waits without a limit.
 *
 * Returns false if the socket is not ready, with the reason in quoral_error and errno: EAGAIN after the timeout, EINTR
 * after a signal, or ETERM if the socket's context was terminated. */
QUORAL_API bool quoral_follower_wait(quoral_follower_t *self, uint32_t timeout_ms);

/* Returns a file descriptor for zmq_poll, zpoller, zloop, poll or epoll. When it is readable, call
 * quoral_follower_update. Do not read from it or close it. Returns -1 if `self` is NULL. */
QUORAL_API int quoral_follower_fd(quoral_follower_t *self);

/* Connects and disconnects the socket as needed. Call it between messages, not between the frames of one. It can
 * remove the last peer of a PUSH socket, so handle the socket's events from the same poll first. */
QUORAL_API void quoral_follower_update(quoral_follower_t *self);

#ifdef __cplusplus
}
#endif
