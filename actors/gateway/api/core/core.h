/* core: the request core as its services see it. Pure; one instance per gateway, owned by the gateway's thread.
 *
 * The core takes every call through four stages, and knows nothing about individual RPCs:
 *
 *   admit     identifies the client, and holds or rejects requests that the member cannot serve yet
 *   propose   batches writes into log entries, and matches their results with the calls
 *   read      obtains read indexes, and gives all reads of a turn one view of the store
 *   respond   sends responses, and ends calls that time out
 *
 * This header declares what a service may call. service.h declares how the core calls a service. Unless a comment says
 * otherwise, a function that takes a call may end it, after which the call_t is invalid. */
#pragma once

#include <membership.pb-c.h>

#include "actors/gateway/api/core/api_load.h"
#include "actors/gateway/api/core/call.h"
#include "actors/gateway/api/core/clients.h"
#include "actors/gateway/api/core/service.h"
#include "actors/gateway/api/core/view.h"
#include "actors/gateway/api/header.h"
#include "base/time/deadline.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/operations.h"
#include "messages/services/cluster_time.h"

/* What the member knows about itself and the cluster. Services only read it, except for the last three fields. */
struct api {
    api_cfg_t cfg; /* the api owns copies of the strings */
    api_sink_t sink;
    metrics_t *metrics;
    header_t header;
    outbox_t *out; /* NULL outside a step */
    uint64_t now_us;
    _Atomic uint32_t native_port; /* the ZeroMQ gateway's thread clears it when the port closes */

    msg_role_t role;
    behind_t behind;
    bool has_seen_leader; /* a leader has been known since the start */
    bool has_joined;      /* the store has caught up once; never reset */
    bool is_in_repair;    /* the store has diverged and must not be read */
    conflict_t conflict;  /* unless CONFLICT_NONE, clients must not use the store */
    bool is_contested;    /* as in msg_conflict_t */
    bool is_copying;      /* the newest view is an unfinished copy of etcd */
    bool is_stopping;
    Quoral__Configuration *members; /* as applied; NULL = not known yet */
    bool is_learner;                /* etcd's learner, which serves only a few methods */
    bool is_replica;                /* it does not vote either, but serves everything */
    bool is_removed;                /* other members report that this one was removed */
    uint64_t level;                 /* the cluster's feature level */
    uint64_t peers_level;           /* the level that all members support; 0 = not reported yet */

    shared_t *store;      /* NULL until the store is open */
    uint64_t store_index; /* its applied index when it was opened or installed */
    uint64_t applied_index, applied_term, commit_index;
    int64_t revision;
    view_t *view;     /* valid in a `read` hook and after api_refresh_view */
    shared_t *rights; /* the newest rights_t; NULL = authentication is disabled */
    api_core_t *core; /* private to the core */
    api_load_t *load; /* NULL = load is not counted */

    bool is_published; /* the member's name and client URLs are in the store */
    uint64_t clock_us; /* the last reading of the metrics clock */
    cluster_time_t time;
};

/* These return `applied_index` and `revision`, or later values if another gRPC gateway may have shown those to a
 * client. Requests to other actors carry them, so that the answer is not older than what the client has seen. */
uint64_t api_newest_index(const api_t *self);
int64_t api_newest_revision(const api_t *self);

/* ---- admit ----
 *
 * The core has already checked NEEDS_USER and NEEDS_ROOT when a handler runs. The functions that return bool return
 * true if the request may proceed. Otherwise the handler must leave the call alone. */

/* Returns true if the member withholds its data from clients, because it may not be the cluster's. */
static inline bool api_is_fenced(const api_t *self)
{
    return self->is_in_repair || self->conflict;
}

/* Whether the cluster was restored on one member, and does not serve yet (docs/internals/consensus.md#restoring). */
static inline bool api_is_restoring(const api_t *self)
{
    return self->members && self->members->is_restoring;
}

/* Returns true while a sole voter's store may lack acknowledged writes, because it has applied no entry of its own term
 * (Raft, 8). Other members do not wait for that to be ready, or one member's full disk could hang another's start. */
bool api_is_recommitting(const api_t *self);

/* Keeps proposals and read indexes in the gateway until that time, or until the role changes. 0 ends the delay. */
void api_delay_requests(api_t *self, uint64_t until_us);

/* Checks that the cluster has the feature level. If it is expected to reach it, the request is held and later passed
 * to the handler again. */
bool api_require_level(api_t *self, call_t *call, request_t *request, uint64_t level);
/* For a handler that has done nothing yet. Unlike the checks, these return true if the request may not proceed: it
 * waits briefly until the member has applied what others have acknowledged, and is then passed to the handler again.
 * The second waits only if the store lacks `revision`, and the third only if the watch would be denied. */
bool api_catches_up(api_t *self, call_t *call);
bool api_catches_up_to(api_t *self, call_t *call, int64_t revision);
bool api_catches_up_to_watch(api_t *self, call_t *call, slice_t key, slice_t range_end);
/* Checks that the client has the root role. Authentication must be enabled. */
bool api_admits_root(api_t *self, call_t *call);
/* These check the client's permission to write. The applier checks it again. */
bool api_may_put(api_t *self, call_t *call, const put_request_t *put);
bool api_may_delete(api_t *self, call_t *call, const delete_range_request_t *range);
bool api_may_txn(api_t *self, call_t *call, const Etcdserverpb__TxnRequest *txn);
bool api_may_restore(api_t *self, call_t *call, const restore_request_t *restore);
/* Checks a keepalive. If it is refused, the call has ended. If it is undecided, check it again when api_can_read. */
typedef enum { RENEWAL_PERMITTED, RENEWAL_REFUSED, RENEWAL_UNDECIDED } renewal_check_t;
renewal_check_t api_check_renewal(api_t *self, call_t *call, int64_t lease);
/* Reports that the call grants a lease whose id no client knows yet, so that it has no keys. */
void api_note_new_lease(api_t *self, const call_t *call, int64_t lease);
/* Checks the client's permission to read from self->view. The core does so before `read`. */
bool api_may_read(api_t *self, call_t *call);
/* The `check_read` hook for methods that read the keys in call->range. */
api_read_check_t api_check_read_range;
/* Returns API_NONE, or the reason why the client may not watch the keys. Does not end the call. */
api_error_t api_may_watch(api_t *self, const call_t *call, const mvcc_interval_t *keys);
/* Logs `error` if it means that the call was refused because of who its client is. `denial` is as in refusal_t. */
void api_log_denied(api_t *self, const call_t *call, api_error_t error, const denial_t *denial);
/* While authentication is enabled, ends the calls and watchers that had lost access by this revision of the store. */
void api_review_calls_at(api_t *self, int64_t revision);
/* Resolves the call's token or certificate to a user, whose name is valid as long as the call. Returns API_NONE,
 * API_INVALID_AUTH_TOKEN, API_AUTH_OLD_REVISION or an error of key_user_find. */
api_error_t api_identify(api_t *self, const call_t *call, const rights_t *rights, principal_t *who);
/* Returns true if the member runs with --allow-password-login, and the call's client has no key. */
bool api_needs_login(const api_t *self, const call_t *call);
/* Tells the protocol that the call's connection is not anonymous, because it has shown a valid password or token. */
void api_report_login(const api_t *self, const call_t *call);
/* Returns a new reference to the client's address, or NULL if it is unknown. */
bytes_t *api_address(const api_t *self, const call_t *call);

/* Checks that there is memory for `bytes` more that the call would keep, and fails the call otherwise. The core has
 * already done so for the call itself and for its only request. */
bool api_may_keep(api_t *self, call_t *call, size_t bytes);
/* Returns the memory that the requests of all this gateway's clients hold. */
size_t api_request_bytes(const api_t *self);
/* Fails a call whose client holds too much memory. */
void api_refuse(api_t *self, call_t *call);
/* For a read that is about to use an old view (view.h), or to keep iterators until its next slice. Returns true if the
 * call has ended with API_TOO_MANY_REQUESTS, which clients do not take for a lasting refusal. */
bool api_refuse_if_exhausted(api_t *self, call_t *call);
/* Sets how much of the resource the call holds. The end of the call releases it. */
void api_hold(api_t *self, call_t *call, api_share_t share, size_t amount);

/* ---- propose ----
 *
 * `op` is a field of InternalRaftRequest (messages/raft_log/operations.h), and `request` is its content. The core
 * responds with the entry's result, unless the method has an `applied` hook. */

/* etcd's estimates of how many bytes a put and a lease add to the store. */
enum { API_PUT_COST = 256, API_LEASE_COST = 64 };
static inline uint64_t api_put_cost(size_t key_len, size_t value_len)
{
    return API_PUT_COST + (uint64_t)key_len + value_len;
}
/* Returns the size limit for a log entry with this operation. */
size_t api_entry_bytes_max(const api_t *self, uint32_t op);
/* Checks that the smallest voter has memory for more leases, and fails the call otherwise. */
bool api_may_add_lease(api_t *self, call_t *call);
/* Proposes a client's write, unless an alarm or the lack of `cost_bytes` of free space rejects it. */
void api_write(api_t *self, call_t *call, uint32_t op, slice_t request, uint64_t cost_bytes);
/* Tells the later writes of the call's ZeroMQ session not to wait for it, as for a transaction that only reads. */
void api_leave_order(api_t *self, call_t *call);
/* Proposes a client's request regardless of alarms. */
void api_propose(api_t *self, call_t *call, uint32_t op, slice_t request);
/* Proposes a membership change. Takes the payload, which must contain the call's request id. */
void api_propose_change(api_t *self, call_t *call, bytes_t **change_p);
/* Proposes a request of the member itself. `owner` belongs to the service and only needs its `ops` and `service`. */
void api_propose_own(api_t *self, call_t *owner, uint32_t op, slice_t request);
/* Like api_propose_own, but the entry is only appended if this member still leads the current term. */
void api_propose_leading(api_t *self, call_t *owner, uint32_t op, slice_t request);
/* Returns true if the client for which the call works has gone. Its write must not be proposed again, because the
 * client may since have written the key, or released the lock, through another member. */
bool api_is_abandoned(const api_t *self, const call_t *call);
/* Returns true while a result is expected for this value of call->flight, even if the call has ended. */
bool api_is_in_flight(const api_t *self, uint64_t flight);

/* ---- requests to other actors ---- */

/* After a "no leader" response, a request is retried when a leader becomes known or after this time. ROLE messages
 * reach the gateway and the other actor at different times. */
enum { API_LEADER_RETRY_US = 20 * 1000 };
/* Sets and returns call->request_id, by which api_find_request finds the call until the request or the call ends. */
uint64_t api_request_id(api_t *self, call_t *call);
/* Clears call->request_id. A proposal that the call still has is counted as failed. */
void api_end_request(api_t *self, call_t *call);
/* For streams with several requests in flight. The service must remove each id before the call ends. */
uint64_t api_add_request(api_t *self, call_t *call);
void api_remove_request(api_t *self, uint64_t request_id);
/* These two return NULL if the call has ended. */
call_t *api_find_request(const api_t *self, uint64_t request_id);
call_t *api_find_call(const api_t *self, uint64_t call_id);
/* Iterates over all calls, starting with *at == 0. No call may end during the iteration. */
call_t *api_next_call(const api_t *self, size_t *at);

/* ---- read ---- */

/* Schedules the method's `read` hook: for the end of this turn if `serializable`, otherwise after a read index. */
void api_read_soon(api_t *self, call_t *call, bool serializable);
/* For a `read` hook. Returns true if the view is older than call->min_revision. The hook then runs again when the store
 * has caught up, or the call fails after LIMIT_NATIVE_BEHIND_US. */
bool api_awaits_revision(api_t *self, call_t *call);
/* Makes the call a long read, whose `slice` hook runs round-robin until the call ends or leaves its list. */
void api_read_activate(api_t *self, call_t *call);
/* Returns true if the store is open, and can be read without blocking until the end of the turn. That is always so in
 * a `read` or `slice` hook. If the store is stalled, turns follow at short intervals until it can be read. */
bool api_can_read(api_t *self);
/* Updates self->view to include everything that the gateway knows is applied. Needs api_can_read. Returns 0 or < 0. */
int api_refresh_view(api_t *self) __attribute__((warn_unused_result));
/* Reads the store's size and quota. Needs api_can_read. Returns 0 or < 0. */
int api_read_space(api_t *self, store_capacity_t *out) __attribute__((warn_unused_result));
/* Stops the node because reading the store failed. Only valid during a step. */
void api_broken(api_t *self, int error);

/* ---- respond ---- */

/* Sends one message of a stream, and takes the reference. Does not end the call. */
void api_send(api_t *self, call_t *call, bytes_t **message_p);
/* These four end the call. api_answer takes the reference, and api_answer_buf frees the buffer. */
void api_answer(api_t *self, call_t *call, bytes_t **message_p);
void api_answer_buf(api_t *self, call_t *call, buf_t *out);
/* Like api_answer_buf, for a read whose response is built whole and grows with the number of users or credentials. It
 * refuses the call if there is no memory to keep the response until the client has read it. */
void api_answer_list(api_t *self, call_t *call, buf_t *out);
void api_fail(api_t *self, call_t *call, api_error_t error);
void api_finish(api_t *self, call_t *call, grpc_code_t code, const char *text);
/* Makes the call time out one request timeout after `since_us`. */
void api_set_timeout(api_t *self, call_t *call, uint64_t since_us);
/* Leaves only the client's own deadline. */
void api_clear_timeout(api_t *self, call_t *call);
/* Ends a call that is about to wait for the cluster, and returns true, if another member should serve it. */
bool api_turn_away(api_t *self, call_t *call);
/* Returns true if the call requires a leader, and such calls are being ended so that their clients fail over. */
bool api_has_lost_leader(const api_t *self, const call_t *call);
/* Returns true if no keepalive may reach the leader. The core turns such a call away, or lets it time out. */
bool api_withholds_renewals(const api_t *self);
/* Starts timing the call for a histogram. The measurement ends with api_measured or with the call. */
void api_measure(const api_t *self, call_t *call, histogram_t id);
void api_measured(api_t *self, call_t *call, bool success);

/* ---- members ---- */

/* Reads the applied members, sorted by id. Returns 0 or < 0. The caller frees them with members_free. */
int members_read(Quoral__Configuration **members_p, const kv_reader_t *reader)
    __attribute__((warn_unused_result));
void members_free(Quoral__Configuration **members_p);
/* A read replica is a learner that runs with --join. */
bool member_is_replica(const Quoral__ConfigurationMember *member);

typedef struct {
    size_t voters, replicas;
    size_t candidates; /* the replicas that may be promoted */
} member_roles_t;
member_roles_t members_count_roles(const Quoral__Configuration *members);

/* Returns true if the member is this one, or has been reachable without interruption since before `at_us`. */
bool api_reaches(const api_t *self, uint64_t member, uint64_t at_us);
/* Returns for how long a member has been unreachable, or 0 if it is reachable or this process has never reached it. */
uint64_t api_unreachable_us(const api_t *self, uint64_t member);

typedef struct {
    size_t all, started, reached;
} voters_t;
/* Counts the voters other than `except` (0 = none). `reached` is the number for which api_reaches holds. */
voters_t api_count_voters(const api_t *self, uint64_t except, uint64_t reached_at_us);
static inline size_t api_quorum(size_t voters)
{
    return voters / 2 + 1;
}
