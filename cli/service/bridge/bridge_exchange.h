/* bridge_exchange: the state machine of one job under --proxy or --forward. It decides how long each step may take, and
 * how the job ends (docs/reference/http_workers.md). Pure; embedded in its owner, which has the sockets.
 *
 * The owner reports events, and acts whenever the phase has changed:
 *
 *     CONNECTING -> GREETING -> RUNNING (-> STREAMING) -> DONE
 *          ^                     |  |  |
 *          +---------------------+  |  +-> OVERTIME -> DONE
 *      (a kept connection failed)   +----> ENDING, or BROKEN -> EXITING or CHECKING -> DONE
 *
 * Apart from that one repetition, a request is written to one connection only. Its pool decides about any other. */
#pragma once

#include "cli/service/bridge/bridge_message.h"

typedef enum {
    BRIDGE_EXCHANGE_CONNECTING, /* the job waits for a new connection */
    BRIDGE_EXCHANGE_GREETING,   /* ZeroMQ's handshake is under way */
    BRIDGE_EXCHANGE_RUNNING,    /* the owner writes the request, and reads the reply */
    BRIDGE_EXCHANGE_STREAMING, /* it also passes on each part of the reply, and reports the new deadline */
    /* The job is overdue. It keeps its place until the program has stopped, or an overloaded program would get ever
     * more work. The owner half-closes an HTTP connection, which tells the server to stop. */
    BRIDGE_EXCHANGE_OVERTIME,
    /* In the next four, the connection has ended, and the job keeps its place until it is clear whether the program
     * survives. A dying program's port may close after its connections, and would accept the next job and lose it. */
    BRIDGE_EXCHANGE_ENDING, /* the reply is complete, unless the program's exit has cut it short */
    BRIDGE_EXCHANGE_BROKEN,
    BRIDGE_EXCHANGE_EXITING,
    /* The job waits for a new connection, and does not use it. A wrapper such as `npm start` exits some time after its
     * server, whose closed port is the only sign until then. */
    BRIDGE_EXCHANGE_CHECKING,
    BRIDGE_EXCHANGE_DONE,
} bridge_exchange_phase_t;

typedef enum {
    BRIDGE_EVENT_CONNECTED,
    BRIDGE_EVENT_REFUSED, /* one attempt to connect has failed, and more will follow */
    BRIDGE_EVENT_GREETED,
    BRIDGE_EVENT_PARTIAL, /* a part of the reply has arrived */
    /* The response ends with a connection that the program means to keep. The request may run twice, and is repeated
     * with "Connection: close". */
    BRIDGE_EVENT_UNFRAMED,
    BRIDGE_EVENT_REPLIED,
    BRIDGE_EVENT_INVALID, /* `reply` has the error */
    BRIDGE_EVENT_CLOSED,  /* the program has closed the connection in good order */
    BRIDGE_EVENT_RESET,
    /* The caller has left, or the stream cannot continue. If the job is still running, the owner half-closes an HTTP
     * connection once the request is written. */
    BRIDGE_EVENT_CANCELED,
    BRIDGE_EVENT_DUE,    /* it is `due_us` */
    BRIDGE_EVENT_EXITED, /* the program has exited; no event follows */
} bridge_event_t;

typedef enum {
    BRIDGE_OUTCOME_REPLIED,
    BRIDGE_OUTCOME_INVALID,
    BRIDGE_OUTCOME_UNSENT, /* no byte has reached the program, and `why` says why */
    BRIDGE_OUTCOME_LOST,
    BRIDGE_OUTCOME_LATE, /* `why` has the advice */
    BRIDGE_OUTCOME_CANCELED,
    /* A canceled job's connection has ended before its response's body, and the program may still be running it. */
    BRIDGE_OUTCOME_UNANSWERED,
} bridge_outcome_t;

/* What all jobs of a worker share. */
typedef struct {
    bool is_zeromq;
    uint64_t now_us;
    bool (*is_exiting)(void *arg);
    bool (*is_draining)(void *arg);
    bool (*has_waiting)(void *arg); /* other requests wait for a place */
    void (*warn)(void *arg, const char *text);
    void *arg;
} bridge_exchange_env_t;

typedef struct {
    uint32_t remaining_ms; /* UINT32_MAX if there is no deadline */
    bool is_for_pool, is_idempotent;
    bool has_connection;   /* a kept one */
    bool ends_with_caller; /* the job is canceled if its caller leaves */
} bridge_exchange_cfg_t;

typedef struct {
    bridge_exchange_cfg_t cfg;
    bridge_exchange_phase_t phase;
    bridge_outcome_t outcome; /* once it is done */
    const char *why;          /* static; the owner sets it before BRIDGE_EVENT_REFUSED */
    uint64_t due_us;
    bool is_canceled;
    bool forgoes_stream; /* only the cancellation keeps its reply from becoming one */

    /* The owner keeps these current. */
    bool has_written;       /* part of the request, on any connection */
    bool is_router;         /* the program's ZeroMQ socket */
    bridge_message_t reply; /* for ZeroMQ, only its error is used */

    uint64_t deadline_us;
    uint64_t until_us;  /* when the phase ends at the latest */
    uint64_t heard_us;  /* when the last part of the reply arrived */
    uint64_t stream_us; /* when a reply that is still incomplete becomes a stream, or 0 */
} bridge_exchange_t;

void bridge_exchange_init(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                          bridge_exchange_cfg_t cfg);
void bridge_exchange_deinit(bridge_exchange_t *self);
void bridge_exchange_step(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                          bridge_event_t event);
/* Reports the times of a job that has been canceled, or is a stream. Both may be DEADLINE_NONE. */
void bridge_exchange_move_deadline(bridge_exchange_t *self, uint64_t deadline_us,
                                   uint64_t overdue_us);
/* Returns whether the request may still have to be written to another connection. */
bool bridge_exchange_may_repeat(const bridge_exchange_t *self, const bridge_exchange_env_t *env);
