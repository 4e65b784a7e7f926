/* call: one RPC in progress, the lists it waits in, and the heap of deadlines. Pure; owned by api.
 * Invariants: 1. a call is in at most one list; 2. it is in the heap exactly while due_us is set;
 * 3. a finished call is in neither, and in no id map; 4. all calls of a list have the same phase. */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/api/api.h"
#include "actors/gateway/api/caller.h"
#include "actors/gateway/api/decode.h"
#include "actors/gateway/api/message_queue.h"
#include "base/containers/heap.h"

typedef struct call call_t;
typedef struct call_list call_list_t;

/* Where a call waits. Each phase but the first has its own lists. docs/ARCHITECTURE.md has an overview. */
typedef enum {
    PHASE_ACTIVE, /* in no list: its handler runs, or it awaits its client, its user or another actor */
    PHASE_SERVICE,     /* in a list of its service */
    PHASE_JOIN,        /* until the member has joined */
    PHASE_LEVEL,       /* until the feature level rises */
    PHASE_SPACE,       /* a write, for disk space or quota */
    PHASE_WRITE_TURN,  /* a proposal, for a leader, the write window or its client's turn */
    PHASE_BATCH,       /* a proposal that is sent at the end of the turn */
    PHASE_READ_INDEX,  /* whether or not that has been requested yet */
    PHASE_APPLY,       /* until its read index is applied */
    PHASE_REVISION,    /* until its min_revision is applied */
    PHASE_READY,       /* a read that starts at the end of the turn */
    PHASE_READ_TURN,   /* a read, for its client's turn */
    PHASE_READING,     /* a long read, for its next slice */
    PHASE_MEMORY,      /* for a buffer */
    PHASE_BULK_MEMORY, /* for the memory of a sort or a long key */
    PHASE_PAUSED,      /* a stream, for its client to read */
    PHASE_ENDING,      /* the same, after its last message */
    PHASE_ENDED        /* a stream that ends in this turn */
} call_phase_t;

/* What a call's latest proposal has done. Only a login proposes twice, and repeating that is harmless. */
typedef enum {
    EFFECT_NONE,     /* nothing was sent, or it is known to have changed nothing */
    EFFECT_POSSIBLE, /* it may be in a log, so no error may claim otherwise */
    EFFECT_APPLIED
} call_effect_t;

struct call_list {
    call_t *first, *last;
    size_t count;
    size_t *total; /* counts the calls of several lists; may be NULL */
};

/* What is counted for each call, client and user (api_hold). */
typedef enum {
    /* In bytes. A call and its request are in one of the first three, so that neither kind crowds out another. */
    API_SHARE_REQUESTS,
    API_SHARE_STREAMS, /* calls without a natural end */
    API_SHARE_KEEP_ALIVES,
    API_SHARE_HELD,    /* requests that wait for the store, a token or a feature level */
    API_SHARE_WRITES,  /* those of API_SHARE_REQUESTS that wait for their turn to be proposed */
    API_SHARE_BUFFERS, /* read_memory.h */
    API_SHARE_BULK,
    API_SHARE_WATCHERS,
    /* Numbers. */
    API_SHARE_CALLS,
    API_SHARE_LOGINS,
    API_SHARE_REPORT_WAITS,
    API_SHARE_COUNT
} api_share_t;

typedef struct api_client api_client_t; /* clients.h */
typedef struct api_core api_core_t;
typedef struct api_method api_method_t;
typedef struct api_response api_response_t; /* api_respond.c */
typedef struct memory_share memory_share_t; /* read_memory.c */

struct call {
    uint64_t id;         /* the framing's */
    uint64_t connection; /* as in api_call_t */
    method_t method;
    const api_method_t *ops;        /* the method's row */
    void *service;                  /* the state of the method's service */
    void *state;                    /* what the service keeps for this call; NULL = nothing */
    unsigned flags;                 /* CALL_... */
    local_call_t *local;            /* gets the answers; NULL = a client does */
    caller_t *caller;               /* NULL = nobody in particular */
    api_client_t *client;           /* NULL for the owner of api_propose_own */
    size_t shares[API_SHARE_COUNT]; /* how much of each resource it holds */
    bool is_prefetched;             /* its key has been passed to mvcc_expect, if it has one */
    bool is_own;                    /* the member's, which may do everything */
    bool is_permitted;              /* its user may make such a call */
    bool is_read_withheld;          /* its next read is linearizable, whatever it asks for */
    bool has_request;
    bool has_taken_request; /* a handler has got one */
    bool half_closed;
    bool has_awaited_join;
    message_queue_t held; /* not passed to the handler yet (api_admit.c) */
    /* These three belong to api_recheck.c. */
    message_queue_t rechecked; /* requests that wait until the member has caught up */
    uint64_t blocked_pass;
    bool skips_recheck; /* it has waited, or has begun to read */
    uint64_t started_us;
    uint64_t waits_since_us; /* the start of its current request timeout */
    uint64_t measured_us;    /* when what api_measure measures began */
    unsigned measured;       /* its histogram_t + 1; 0 = nothing is measured */
    uint64_t client_due_us;  /* the client's own deadline */
    uint64_t due_us;         /* when to look at it, DEADLINE_NONE = not in the heap */
    size_t heap_slot;
    call_phase_t phase;
    call_effect_t effect; /* changed only by call_set_effect */
    call_list_t *list;
    call_t *prev, *next;
    uint64_t request_id;    /* of its proposal or lease question, 0 = none */
    bytes_t *proposal;      /* its payload, until it is settled */
    uint64_t sequence;      /* orders writes: by their first flight, and until then by arrival */
    uint64_t auth_revision; /* in its proposal; 0 = that names no user */
    uint64_t flight;        /* its proposal's number in the pipeline; 0 = not there */
    uint64_t progress_us;   /* when the queue that it has left last advanced */
    bool was_lost;          /* an earlier copy of its proposal was sent, and never committed */
    bool met_overload;      /* that was the reason for its last rejection */
    bool has_place;         /* among its session's unsent writes */
    TAILQ_ENTRY(call) place;
    api_error_t refusal; /* what its client is told once the proposal is applied */
    bool is_change;      /* of the members: its payload is a quoral.MembershipChange */
    uint64_t member_id;  /* that it is about */
    uint32_t
        held_op; /* a write that has to wait for a read index, and `request` is its; 0 = none */
    uint64_t cost_bytes;   /* that it adds to the store */
    uint64_t needed_level; /* the feature level that its request needs */
    uint64_t read_index;   /* reads run on a store that has applied it */
    int64_t min_revision;  /* and this, if it gets there soon; 0 = any will do */
    bytes_t *request;      /* what `range` points into */
    range_request_t range;
    lease_request_t lease;
    size_t unsent_bytes;      /* given to the sink and not reported sent */
    api_response_t *response; /* that the core is producing, or NULL */
    memory_share_t *share;    /* NULL = it uses no read memory */
    load_key_t
        load_key; /* that its work is attributed to; last, because new calls do not clear its bytes */
};

/* Asserts that the change is possible, also in the call's phase. */
void call_set_effect(call_t *call, call_effect_t effect);
/* Returns true if the call's proposal has not left the gateway, or has come back. */
static inline bool call_is_write_queued(const call_t *call)
{
    return call->phase == PHASE_WRITE_TURN || call->phase == PHASE_BATCH;
}

/* Appends an active call, which enters the list's phase. */
void call_list_add(call_list_t *list, call_phase_t phase, call_t *call);
/* The same, but inserts it before `next`, unless that is NULL. */
void call_list_insert(call_list_t *list, call_phase_t phase, call_t *call, call_t *next);
/* Takes the call out of its list, if any, and makes it active. */
void call_list_leave(call_t *call);
/* The first call, taken out; NULL if empty. */
call_t *call_list_take(call_list_t *list);
/* Appends all of `from`, which is empty afterwards. */
void call_list_move(call_list_t *list, call_phase_t phase, call_list_t *from);

/* Enters, moves or (DEADLINE_NONE) removes. */
void call_heap_set(heap_t *self, call_t *call, uint64_t due_us);
/* The call that is due first; NULL if none. */
call_t *call_heap_first(const heap_t *self);
