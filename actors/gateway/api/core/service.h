/* service: how the request core calls its services. Pure.
 *
 * A service (kv/, watch/, ...) implements a group of RPCs. The core reaches it only through two tables, which
 * services.c assembles: an api_method_t per RPC (the rows of methods.h) and an api_service_t per service. The core
 * allocates each service's state and passes it back to that service alone, as `state` or as call->service. Services
 * never call each other, except through local calls (local_calls.h). tests/tidy checks these rules. */
#pragma once

#include "actors/gateway/api/core/call.h"
#include "store/mvcc/auth/rights.h"

typedef void api_handler_t(api_t *self, call_t *call, request_t *request);
typedef void api_call_hook_t(api_t *self, call_t *call);
typedef size_t api_slice_hook_t(api_t *self, call_t *call);
typedef void api_sent_hook_t(api_t *self, call_t *call, size_t bytes);
typedef bool api_applied_hook_t(api_t *self, call_t *call);
typedef void api_error_hook_t(api_t *self, call_t *call, api_error_t error);
typedef int api_read_check_t(const api_t *self, const call_t *call, const rights_t *rights,
                             const principal_t *who);

/* How a method avoids returning old data while a full disk has frozen the member (api_verdict.c). */
typedef enum {
    WITHHOLD_NOTHING, /* it needs the cluster anyway, or is about this member itself */
    WITHHOLD_READ,    /* its read becomes linearizable */
    WITHHOLD_CALL     /* it is refused, and ended if it is endless */
} withhold_t;

/* One RPC. Everything after `handle` is optional. */
struct api_method {
    api_service_id_t service;
    need_t needs;
    int (*decode)(slice_t in, request_t *out);
    /* Handles one request message. To keep the request's slices, it takes request->message. */
    api_handler_t *handle;

    /* Authorizes a read from self->view instead of `needs`. Returns 0, an api_error_t, or < 0. */
    api_read_check_t *check_read;
    /* Reads from self->view, after api_read_soon. */
    api_call_hook_t *read;
    /* Does the next part of a long read, after api_read_activate. Returns roughly how many keys it has read. */
    api_slice_hook_t *slice;
    /* The call's proposal was applied without an error. Returns false to have the core respond with the result. */
    api_applied_hook_t *applied;
    /* Replaces api_fail when the replicator or the applier reports an error for the call's request id. */
    api_error_hook_t *failed;
    /* Replaces api_fail when the core gives up on a membership change that may be in the log. */
    api_error_hook_t *in_doubt;
    /* `bytes` of the responses have been written to the socket, and call->unsent_bytes remain. */
    api_sent_hook_t *sent;
    /* The client has sent its last request. */
    api_call_hook_t *half_closed;
    /* The call is ending for any reason, including cancellation. Frees call->state, which may be NULL. */
    api_call_hook_t *destroy;

    withhold_t withholds;
    api_error_t timeout_error; /* for a call without a proposal; 0 = the core chooses */
    bool is_public;            /* it needs no credential, even with --secret */
    bool is_login;             /* with --allow-password-login, it needs neither a key nor a token */
    bool refuses_tokens;       /* its handler refuses an invalid token, and keeps the stream open */
    bool for_learners;         /* learners serve it */
    bool while_joining;        /* it is served before the member has caught up */
    bool in_repair;            /* it is served while the store has diverged */
    bool in_conflict;          /* it is served while the member is in conflict */
    bool uses_keys;            /* it is refused while the store is an unfinished copy of etcd */
    bool reads_copy;           /* except if a client's call->range is serializable */
    bool is_endless;           /* it has no natural end, so shutdown does not wait for it */
    bool works_leaderless; /* a stream that needs no leader, and so may start during an election */
    bool asks_leader;      /* a timeout without a leader is reported as API_NO_LEADER */
    bool
        writes; /* it may change keys, leases or users, so it keeps its place in a ZeroMQ session */
    bool
        is_ordered; /* a put, delete or transaction, whose order in a ZeroMQ session is guaranteed */
    bool is_urgent;      /* it times out even while a joining member is catching up */
    bool checks_health;  /* it fails as soon as the member is stopping */
    bool costs_its_size; /* a write whose size says how long it takes to apply */
    bool unpacks;        /* decoding a request can take many times its size */
    bool prefetches;     /* if call->range is a single key, the core prefetches its record */
};

/* Changes of the fields of api_t that services can react to. */
typedef enum {
    API_EVENT_ROLE,        /* `role` */
    API_EVENT_STORE,       /* `store` was opened or replaced */
    API_EVENT_APPLIED,     /* `applied_index` */
    API_EVENT_RIGHTS,      /* `rights`, possibly */
    API_EVENT_PEERS_LEVEL, /* `peers_level` */
    API_EVENT_REMOVED      /* `is_removed` */
} api_event_t;

typedef void api_hook_t(api_t *self, void *state);

/* One service. Every field is optional. */
typedef struct {
    size_t state_size; /* the state starts zeroed */
    api_hook_t *init;
    /* Is offered each message that the core does not handle itself. Returns true if it is for this service. */
    bool (*message)(api_t *self, void *state, msg_t *msg);
    void (*event)(api_t *self, void *state, api_event_t event);

    /* A turn ends with these steps, each for all services in table order:
     *
     *     before_flush, the core proposes and reads, after_reads, the core proposes what the reads released,
     *     end_turn */
    api_hook_t *before_flush, *after_reads, *end_turn;
    /* Returns when the service next needs a turn, or DEADLINE_NONE. */
    uint64_t (*deadline)(const api_t *self, const void *state);
    /* Frees what the state points to. All calls have ended. */
    api_hook_t *destroy;
} api_service_t;

/* Creates an api with these tables, which must outlive it. */
api_t *api_core_new(const api_cfg_t *cfg, const api_sink_t *sink, metrics_t *metrics,
                    const api_method_t methods[METHOD_COUNT],
                    const api_service_t *const services[API_SERVICE_COUNT]);
