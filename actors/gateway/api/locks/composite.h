/* composite: an RPC that is implemented as a sequence of other RPCs, called steps. Pure; part of the locks service.
 *
 * Each step is a local call (local_calls.h). Its responses are buffered and handled by `resume` at the end of the turn,
 * because the callbacks of a local call must not start another one. A composite outlives its client's call if it has to
 * clean up. The service owns it, and keeps it in one of three lists. */
#pragma once

#include "actors/gateway/api/core/core.h"
#include "actors/gateway/api/locks/claim_queue.h"
#include "actors/gateway/api/local_calls.h"

typedef struct composite composite_t;

typedef struct {
    composite_t *first, *last;
    size_t count;
} composite_list_t;

/* The lease of the latest claim for a lock. It is only a hint, so locks may evict each other. */
enum { LATEST_CLAIMS = 256 };
typedef struct {
    uint64_t prefix_hash;
    int64_t lease;
} latest_claim_t;

typedef struct {
    composite_list_t idle;                       /* wait for a step or for the client */
    composite_list_t ready;                      /* `resume` is due */
    composite_list_t paused;                     /* sorted by due_us */
    table_t claim_queues;                        /* claim_queue_t by lock prefix */
    latest_claim_t latest_claims[LATEST_CLAIMS]; /* by prefix_hash */
} locks_service_t;

/* The first member of each RPC's own state. */
struct composite {
    /* Runs when the step has responded or ended, a pause is over, or the client has cancelled or read its responses. */
    void (*resume)(api_t *api, composite_t *self);
    /* Frees what the RPC's own state adds. May be NULL. */
    void (*deinit)(composite_t *self);
    call_t *call; /* the client's call; NULL = it has ended */
    /* The call has ended because it required a leader and this member has none. The client retries at another
     * member. */
    bool is_failing_over;

    local_call_t step; /* its id is 0 once the step has ended */
    grpc_code_t code;  /* the step's status */
    const char *text;
    message_queue_t messages; /* the step's responses */

    api_t *api;
    locks_service_t *service;
    uint64_t due_us;
    uint64_t pause_us; /* the last pause of composite_back_off; 0 = none */
    composite_list_t *list;
    composite_t *prev, *next;
};

/* Allocates a composite of `size` bytes for the call, and clears the call's timeout, since each step has its own. The
 * caller starts the first step. Returns NULL, and fails the call, if there are too many composites or the token is
 * invalid. */
void *composite_new(api_t *api, call_t *call, size_t size);
/* Cancels the step, if there is one, and frees the composite. */
void composite_free(composite_t **self_p);

/* Starts a unary step. No other step may be in progress. */
void composite_call(composite_t *self, method_t method, const ProtobufCMessage *request);
/* Starts a streaming step, whose requests are sent with composite_send. */
void composite_open(composite_t *self, method_t method);
void composite_send(composite_t *self, const ProtobufCMessage *request);
/* Cancels the step, if there is one. */
void composite_cancel_step(composite_t *self);
/* Schedules `resume` for the end of this turn or the next. */
void composite_wake(composite_t *self);
/* These schedule `resume` after the given time, or after a short pause. */
void composite_pause_for(composite_t *self, uint64_t us);
void composite_pause(composite_t *self);
/* Like composite_pause, but doubles the pause each time, up to ten seconds. For failures that can last for days. */
void composite_back_off(composite_t *self);

/* Returns true if the step failed with a transient error and the member is not stopping. */
bool composite_is_retryable(const composite_t *self);
/* Returns the step's next response, unpacked, or NULL if there is none yet. The caller frees it. A unary step that has
 * succeeded has exactly one. */
void *composite_next(composite_t *self, const ProtobufCMessageDescriptor *type);
/* Responds to a unary call with a header for `revision`, followed by `fields`. */
void composite_answer(composite_t *self, int64_t revision, slice_t fields);
/* Fails the call with the code UNKNOWN, as etcd does for most errors of these RPCs. */
void composite_fail(composite_t *self, const char *text);
/* Returns a constant error text for a watch that the server has cancelled. */
const char *composite_watch_error(const Etcdserverpb__WatchResponse *response);
/* For RPCs with a single step. Returns true if the step has succeeded. If it has failed or the call has ended, this
 * frees the composite. */
bool composite_has_answer(composite_t *self);
