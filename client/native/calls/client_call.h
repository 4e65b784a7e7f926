/* client_call: one call on its way through a client's session. Pure. */
#pragma once

#include <sys/queue.h>

#include "base/buf.h"
#include "messages/errors.h"

typedef struct client_call client_call_t;

/* For what the library asks by itself, or between two messages of an answer: a member that is silent for longer is
 * asked again, and soon another one. */
#define CLIENT_QUESTION_US 5000000u

/* The place in a request for the lease ID of an expiring key: a varint that is padded to its longest form. */
enum { CLIENT_LEASE_SLOT_BYTES = 10 };
typedef struct {
    size_t end; /* the offset just after it */
    int64_t ttl_s;
} client_lease_slot_t;

/* The expiring keys of a call (client_expiry.h). */
typedef struct {
    uint64_t started_us;
    bool is_awaited;
    api_error_t refusal; /* why the call is being resent */
    uint64_t epoch;      /* in which the first `filled_n` slots got their leases */
    size_t filled_n;
    size_t slots_n;
    client_lease_slot_t slots[];
} client_expiring_t;

/* The owner fills the first part, gives the call to client_session_call and leaves it in place until
 * on_done; the second part belongs to the session. One request, then messages and an end, or just an end. */
struct client_call {
    const char *method; /* "etcdserverpb.KV/Put"; the text outlives the call */
    buf_t body;         /* the request; the owner deinits it */
    /* It changes nothing on the server: said again when an answer got lost or a member cannot serve it. */
    bool is_repeatable;
    bool needs_leader; /* a member that knows none must not answer */
    bool is_for_cache; /* client_feeds decides when its failures call for another member */
    bool yields; /* the library's own calls go first: a lease must not wait behind the program's */
    /* The application's writes wait until this call has ended. It is also retried after an overload. */
    bool is_barrier;
    uint64_t holds_from;  /* a barrier does not hold writes with a lower `number` */
    bool stays_open;      /* a Watch that will be followed by progress requests */
    uint64_t deadline_us; /* UINT64_MAX: none */
    bool
        moves_deadline; /* the owner may put it off while messages come, so the server is not told of it */
    /* Each message before the end; borrowed. NULL: they are ignored. A repeatable call may get them again. */
    void (*on_message)(client_call_t *self, slice_t body, uint64_t now_us);
    /* Once, last: `code`, `text`, `answer`, `may_have_happened` are set. The owner may free the call, and may give the
     * session others. */
    void (*on_done)(client_call_t *self, uint64_t now_us);
    void *owner;
    client_expiring_t *expiring; /* may be NULL; if set, the call must outlive on_done */

    grpc_code_t code;
    slice_t text;   /* with a code other than GRPC_OK; borrowed */
    slice_t answer; /* of a call with one answer; borrowed */
    /* It failed, was no read, and the server may have carried it out. */
    bool may_have_happened;

    uint64_t id;     /* 0: not sent, or not any more */
    uint64_t number; /* grows in the order in which calls were given */
    unsigned refusals;
    bool had_login; /* for its sake */
    uint64_t not_before_us;
    buf_t parts; /* the PARTs of its next response that have arrived */
    bool is_waiting;
    TAILQ_ENTRY(client_call) link; /* while it is waiting */
    client_call_t *next;           /* outside client_calls, as in the lock-free inbox */
};
