/* client_pending_shell: the application's calls, from their start until their result reaches a waiting thread, a
 * callback or a queue. Not pure: any thread starts calls, and the client's thread executes them.
 *
 * A call passes through the inbox to the client's thread, which hands it to the session. Completed calls collect in
 * `ended` until the thread has processed its current input, so that results are delivered in batches.
 *
 * The files quoral_*_shell.c in this folder implement most headers in client/quoral/. One thread per client
 * (client_shell.h) steps the pure cores, so leases are renewed and caches stay current while the application does other
 * work. */
#pragma once

#include <semaphore.h>

#include "client/native/calls/client_inbox.h"
#include "client/native/calls/client_request.h"

/* Limits on outstanding asynchronous calls: their number per client and per queue, and their request bytes per
 * client. */
enum { CLIENT_ASYNC_MAX = 10000, CLIENT_ASYNC_BYTES_MAX = 64 << 20 };

typedef struct client_pending client_pending_t;
typedef TAILQ_HEAD(, client_pending) client_pending_list_t;

struct client_pending {
    client_call_t call; /* must be first; the session and the inbox see only this part */
    client_answer_t kind;
    quoral_client_t *client;
    quoral_result_t *result;
    /* Set for a synchronous call, which lives on the waiting thread's stack; NULL for an asynchronous one, which is on
     * the heap and uses `reply`. */
    sem_t *waiter;
    quoral_reply_t reply;
    size_t bytes;                     /* request size, as counted against the limit */
    TAILQ_ENTRY(client_pending) link; /* in `open`, then in `ended`, then in its queue */
};

typedef struct {
    client_inbox_t inbox;
    atomic_size_t async_n;     /* asynchronous calls whose result is not delivered yet */
    atomic_size_t async_bytes; /* total size of their requests */
    atomic_size_t awaited_n;   /* synchronous calls in progress */
    atomic_size_t alone;       /* consecutive calls that started while no other was outstanding */
    /* The client's lock protects the remaining fields. */
    client_call_t *taken; /* taken from the inbox, but not passed to the session yet */
    client_pending_list_t open;
    client_pending_list_t ended;
} client_pendings_t; /* its owner zeroes it, and initializes the two lists */

/* Describes a call to start. */
typedef struct {
    client_answer_t kind;
    const char *method;
    bool is_read;
    uint32_t timeout_ms;
    buf_t body;
    const client_lease_slot_t *slots; /* of the body's expiring keys; borrowed */
    size_t slots_n;
} client_call_spec_t;

/* Makes a synchronous call and returns its result. Takes ownership of the body. */
quoral_result_t *client_pending_wait(quoral_client_t *client, client_call_spec_t *spec);
/* Starts an asynchronous call. Takes ownership of the body even on failure, when quoral_error gives the reason. */
quoral_code_t client_pending_begin(quoral_client_t *client, client_call_spec_t *spec,
                                   const quoral_reply_t *reply);

/* The following functions require the client's lock. The client's thread and quoral_cancel call them. */

/* Moves a batch of calls from the inbox to the session. Returns true if more remain. */
bool client_pendings_take(quoral_client_t *client, uint64_t now_us);
void client_pendings_cancel(quoral_client_t *client, const void *arg, uint64_t now_us);
/* Delivers the results of completed calls, releasing the lock meanwhile. Returns false if there were none. */
bool client_pendings_deliver(quoral_client_t *client);
/* Closes the inbox and passes the remaining calls to the closed session, which fails them. */
void client_pendings_close(quoral_client_t *client, uint64_t now_us);
