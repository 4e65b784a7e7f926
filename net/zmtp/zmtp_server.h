/* zmtp_server: the protocol state of a listening ZeroMQ socket without CURVE. For each connection it handles the
 * greeting, the handshake, partial frames and heartbeats, and it schedules connections for writing. The owner
 * interprets and produces the messages, and embeds a zmtp_client_t in its own state for each client. Pure; one owner.
 *
 * On the wire it behaves like libzmq: ZMTP 3.0 and 3.1 with the NULL mechanism, and optionally 2.0. It answers PINGs
 * but sends none, because a PING can abort a libzmq peer whose receive queue is full.
 *
 * The shell (zmtp_sockets_shell) drives it as follows:
 *
 *     a connection is accepted    zmtp_server_add
 *     bytes arrive                zmtp_server_input
 *     output is pending           zmtp_server_next, zmtp_server_output, zmtp_server_sent
 *     the socket is writable      zmtp_server_writable
 *     the connection ends         zmtp_server_remove
 *     zmtp_server_deadline        zmtp_server_expire and zmtp_server_admit until they return NULL */
#pragma once

#include <sys/queue.h>

#include "messages/frame_memory.h"
#include "net/zmtp/zmtp.h"

typedef enum { ZMTP_VERSION, ZMTP_GREETING, ZMTP_NAME, ZMTP_HANDSHAKE, ZMTP_ACTIVE } zmtp_phase_t;

/* The owner zeroes this struct. After that only the server changes it, except that the owner appends to `own`. */
typedef struct zmtp_client {
    void *connection; /* the shell's handle */
    zmtp_phase_t phase;
    uint8_t minor;             /* minor version of ZMTP 3; 0 for ZMTP 2.0 */
    bool is_blocked;           /* waiting for the socket to become writable */
    bool is_paused;            /* the shell is not reading from it, so its silence is no timeout */
    bool is_dirty, is_waiting; /* whether `dirty` and `waiter` are in their lists */
    TAILQ_ENTRY(zmtp_client) dirty;  /* in the list of clients with output */
    TAILQ_ENTRY(zmtp_client) clock;  /* in the list ordered by `due_us` */
    TAILQ_ENTRY(zmtp_client) waiter; /* in the list of clients whose frame waits for memory */
    size_t
        expected; /* what `input` holds once that frame, or an admitted one, is complete; 0 = none */
    uint64_t due_us; /* when to check for a timeout next */
    uint64_t received_us;
    /* The TTL from the client's PINGs, after which silence is a timeout; 0 = none. */
    uint64_t ttl_us;
    buf_t input; /* an incomplete frame or message */
    buf_t own;   /* output as whole frames, from the server and the owner */
    size_t own_sent;
} zmtp_client_t;

typedef enum {
    ZMTP_OK,
    ZMTP_BROKEN,            /* invalid ZMTP, an incompatible socket type, or over a limit */
    ZMTP_VERSION_MISMATCH,  /* the client speaks ZMTP 2.0, and this socket does not */
    ZMTP_MECHANISM_MISMATCH /* the client uses another mechanism, usually CURVE */
} zmtp_state_t;

/* The input that the owner cannot process yet, in order of arrival: the first frames of a message, and a partial
 * frame. */
enum { ZMTP_REST_MAX = 4 };
typedef struct {
    slice_t parts[ZMTP_REST_MAX];
    size_t count;
} zmtp_rest_t;

typedef struct {
    zmtp_client_t *(*create)(void *context);
    /* Called after the handshake. `name` is the client's routing id, usually empty. Returning false rejects the
     * client. */
    bool (*greeted)(void *context, zmtp_client_t *client, slice_t name);
    /* Processes input, which starts with the previous call's `rest`. Stores what remains unprocessed in *rest. */
    zmtp_state_t (*input)(void *context, zmtp_client_t *client, slice_t in, zmtp_rest_t *rest);
    size_t (*output)(const void *context, const zmtp_client_t *client, slice_t *parts);
    /* Reports that `bytes` of the output were written. Returns true if more output remains. */
    bool (*sent)(void *context, zmtp_client_t *client, size_t bytes);
    void (*destroy)(void *context, zmtp_client_t *client);
} zmtp_ops_t;

typedef struct {
    const char *type;     /* "ROUTER" */
    const char *peers[4]; /* NULL-terminated socket types that may connect */
    uint8_t type_2;       /* the type's number in ZMTP 2.0; 0 = 2.0 is not supported */
    size_t frame_max;     /* bytes */
    const memory_budget_t *memory;
    const size_t *queued_bytes; /* of complete messages that the owner still holds; may be NULL */
    size_t pongs_max;           /* a client with this much unsent output gets no PONGs */
    /* Time allowed for the handshake. The TTL of a client's PINGs is checked at the same interval. */
    uint64_t handshake_us;
} zmtp_server_cfg_t;

typedef struct {
    zmtp_server_cfg_t cfg;
    const zmtp_ops_t *ops;
    void *context;
    TAILQ_HEAD(, zmtp_client) dirty, clock, waiters;
    size_t count;
    size_t admitted_bytes;          /* `expected` of the clients that do not wait */
    uint64_t advanced_us, retry_us; /* when `waiters` last advanced, and when to try again */
} zmtp_server_t;

void zmtp_server_init(zmtp_server_t *self, const zmtp_server_cfg_t *cfg, const zmtp_ops_t *ops,
                      void *context);

/* ---- for the owner ---- */

/* Schedules the client for writing, because it has new output. */
void zmtp_server_wake(zmtp_server_t *self, zmtp_client_t *client);
/* Handles a command frame that the owner does not handle itself. Only PING has an effect. */
void zmtp_server_command(zmtp_server_t *self, zmtp_client_t *client, slice_t body);
/* Returns the unsent part of `own`. */
static inline slice_t zmtp_client_own(const zmtp_client_t *client)
{
    return slice_skip(buf_slice(&client->own), client->own_sent);
}

/* ---- for the shell ---- */

zmtp_client_t *zmtp_server_add(zmtp_server_t *self, void *connection, uint64_t now_us);
/* Destroys the client and nulls the pointer. */
void zmtp_server_remove(zmtp_server_t *self, zmtp_client_t **client_p);
/* Any result other than ZMTP_OK means that the client must be removed. The shell may write its pending output first. */
zmtp_state_t zmtp_server_input(zmtp_server_t *self, zmtp_client_t *client, slice_t bytes,
                               uint64_t now_us) __attribute__((warn_unused_result));
/* Returns how much to read from the client next, or 0 while its frame waits for memory. */
size_t zmtp_server_read_limit(const zmtp_server_t *self, const zmtp_client_t *client);
/* Returns the client that has waited longest if its frame has got memory, and otherwise NULL. */
zmtp_client_t *zmtp_server_admit(zmtp_server_t *self, uint64_t now_us);
/* Dequeues the next client that has output, in round-robin order. Returns NULL if there is none. */
zmtp_client_t *zmtp_server_next(zmtp_server_t *self);
bool zmtp_server_pending(const zmtp_server_t *self);
enum { ZMTP_PARTS_MAX = 64 };
/* Stores the client's pending output in `parts`, and returns their number. They are valid until the next call. */
size_t zmtp_server_output(const zmtp_server_t *self, const zmtp_client_t *client,
                          slice_t parts[ZMTP_PARTS_MAX]);
/* Reports that `bytes` were written. `is_full` means that the socket accepts no more for now. */
void zmtp_server_sent(zmtp_server_t *self, zmtp_client_t *client, size_t bytes, bool is_full);
void zmtp_server_pause(zmtp_client_t *client, bool is_paused);
void zmtp_server_writable(zmtp_server_t *self, zmtp_client_t *client);
/* Returns a client that has timed out and must be removed, or NULL if there is none before the next deadline. */
zmtp_client_t *zmtp_server_expire(zmtp_server_t *self, uint64_t now_us);
uint64_t zmtp_server_deadline(const zmtp_server_t *self); /* UINT64_MAX = never */
