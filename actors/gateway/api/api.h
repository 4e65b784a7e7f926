/* api: a request's life between decoding and answer: validation, proposals, read waits, reads from
 * store snapshots, transactions, watch streams, leases, deadlines, response headers. Shared by both
 * gateways and run by the simulator. Pure; one instance per gateway, owned by its thread.
 *
 * Framing (HTTP/2 or ZeroMQ) calls api_call_*; answers come through the sink, possibly from within
 * the call. Other actors' messages come in through api_ops, requests to them go to its outbox at
 * the end of the turn: one PROPOSE and one READ for everything that one turn has brought.
 *
 * Inside is a request core (core/core.h) with one service per folder (core/service.h). */
#pragma once

#include "actors/gateway/api/caller.h"
#include "actors/gateway/api/load_sketch.h"
#include "actors/gateway/api/methods.h"
#include "actors/gateway/api/refusal.h"
#include "actors/gateway/api/rpc_metrics.h"
#include "actors/gateway/api/tokens.h"
#include "actors/runtime/continuous_backup.h"
#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "actors/gateway/api/siblings.h"
#include "base/bytes.h"
#include "base/memory/memory_budget.h"
#include "base/memory/shared.h"
#include "messages/raft_log/alarm.h"
#include "messages/peer/conflict.h"
#include "messages/raft_log/credential.h"
#include "messages/raft_log/history.h"
#include "messages/errors.h"
#include "store/mvcc/meta/capacity.h"

typedef struct api api_t;
typedef struct local_call local_call_t; /* local_calls.h */

/* A call's id is chosen by the framing, unique while the call lives (a stream of its connection).
 * The sink must not call back into api from within: it notes what it got and goes on later. */
typedef struct {
    void *context;
    /* One response message (protobuf bytes, no framing). Takes the reference. */
    void (*message)(void *context, uint64_t call, bytes_t **message_p);
    /* Starts a response message of `len` bytes. Its parts follow as fast as api_call_sent reports the earlier ones,
     * so the protocol must not wait for more parts before it reports one. Returns false if this client needs the whole
     * message at once. NULL = all clients do. */
    bool (*begin_parts)(void *context, uint64_t call, size_t len);
    /* The next part of that message. Takes the reference. Fields come in the order of their numbers, and a part may end
     * anywhere. If `finish` comes with an error before the last part, the client must discard the parts. */
    void (*part)(void *context, uint64_t call, bytes_t **part_p);
    /* Trailers; the call id is dead afterwards on both sides. */
    void (*finish)(void *context, uint64_t call, grpc_code_t code, const char *text);
    /* Appends where the client of a call is, for counting wrong passwords. NULL = nobody knows. */
    void (*address)(void *context, uint64_t call, buf_t *out);
    /* NULL = no publish socket. Does it give this (valid) subscription no positions? */
    bool (*refuses)(void *context, slice_t subscription);
    /* A connection for which api_may_receive returned false should ask again. It may be closed by now. */
    void (*resume)(void *context, uint64_t connection);
    /* The call's client has no key, and has shown a valid token. May be NULL. */
    void (*logged_in)(void *context, uint64_t call);
    /* Returns true if the call's client has closed or half-closed its connection. May be NULL. */
    bool (*is_abandoned)(void *context, uint64_t call);
    /* For a call with CALL_FAILS_OVER on a member that is cut off. Returns true if its client has nothing to lose by
     * leaving. May be NULL. */
    bool (*may_leave)(void *context, uint64_t call);
} api_sink_t;

typedef struct {
    uint64_t cluster_id, member_id;
    uint64_t origin;  /* random per start: marks our requests in the log (InternalRaftRequest.ID) */
    bool publishes;   /* makes this member known through the log: one gateway does */
    const char *name; /* this member's, published with client_urls once there is a leader */
    const char *const *client_urls;
    size_t client_url_count;
    bool has_no_client_urls; /* --advertise-client-urls is empty */
    bool has_joined;         /* according to the log, even if the store does not show it yet */
    conflict_t conflict;     /* at startup */
    history_t history;       /* according to the log at startup */
    size_t max_request_bytes;
    size_t max_txn_ops;
    size_t part_bytes;           /* the largest part of a response; 0 = the default */
    size_t max_response_bytes;   /* a response may be built whole up to this size, if it fits */
    uint64_t request_timeout_us; /* 5 s + 2 x election timeout */
    uint64_t progress_notify_us; /* --watch-progress-notify-interval */
    bool handling_times;         /* --metrics=extensive */
    int64_t lease_ttl_min_s;
    bool uses_join;       /* --join */
    bool is_open_join;    /* --allow-open-join */
    bool native_is_local; /* the ZeroMQ request port listens only on loopback */
    uint64_t max_level;   /* --max-feature-level; 0 = no limit */
    bool strict_reconfig; /* --strict-reconfig-check */
    wall_clock_t clock;   /* for the IDs of added members, and the age of backups */
    uint64_t seed;        /* for lease ids */
    tokens_cfg_t tokens;
    const cluster_secret_t *secret; /* NULL without --secret */
    bool allows_passwords;          /* --allow-password-login; never set for ZeroMQ clients */
    capacity_cfg_t quota;           /* of the store */
    const metrics_t *backups;       /* of the backup actor; NULL = the member makes none */
    const metrics_t *applier;       /* of the applier; NULL = the load of clients is not counted */
    const metrics_t *leases;        /* of the lease actor; NULL = their number is not limited */
    /* Only with several gRPC gateways: what they share, and this one's index among them. Needs `applier`. */
    siblings_t *siblings;
    unsigned sibling_index;
    memory_budget_t *memory;
    continuous_backup_t *continuous_backup;
} api_cfg_t;

const api_cfg_t *api_configuration(const api_t *self);

/* Returns the most memory that one sort, or one response that is built whole, may take. */
size_t api_whole_bytes_max(const api_cfg_t *cfg);

api_t *api_new(const api_cfg_t *cfg, const api_sink_t *sink, metrics_t *metrics);
/* Where native clients connect, once it is listened on; 0 = nowhere. Before the first call. */
void api_set_native_port(api_t *self, uint32_t port);
/* While this is set, a stopping core still serves short calls, for a bounded time. Set it before STOP, and clear it
 * when the clients have left. */
void api_set_has_clients(api_t *self, bool has_clients);
/* The actor's core functions over api_t. */
extern const core_ops_t api_ops;

enum {
    CALL_REQUIRE_LEADER = 1, /* metadata hasleader: true */
    /* The protocol limits the wait for the call's only request, so the request timeout starts when that arrives. */
    CALL_TIMES_UPLOAD = 2,
    /* A read whose result is discarded: it need not wait for a large entry. */
    CALL_HEALTH_CHECK = 4,
    CALL_FAILS_OVER = 8, /* a ZeroMQ client's, which leaves a member that has no leader */
    CALL_RETRIES = 16,   /* its client is known to resend a request that is turned away */
    /* quoralctl automatically finds a member with a leader, and its older releases do not resend a write. */
    CALL_SEEKS_LEADER = 32,
    CALL_RECALLS =
        64 /* its client understands API_NOT_SENT, and keeps the order of several refused writes */
};
typedef struct {
    method_t method;
    uint64_t deadline_us; /* monotonic; DEADLINE_NONE without grpc-timeout */
    unsigned flags;
    slice_t client_version; /* metadata client-api-version, UTF-8; no data = none. Borrowed */
    /* What says who the client is: metadata token, else authorization without "Bearer "; no data = none. */
    slice_t token;
    /* Of its certificate, with --client-cert-auth. With --secret, the credential_name of its key. Else NULL. */
    const bytes_t *common_name;
    local_call_t *local; /* gets the answers; NULL = a client does, through the sink */
    /* Identifies the client's connection or session in this gateway, and is never reused. 0 = a local call. */
    uint64_t connection;
} api_call_t;
void api_call_begin(api_t *self, uint64_t call, const api_call_t *info, uint64_t now_us);
/* One request message. Takes the reference. */
void api_call_message(api_t *self, uint64_t call, bytes_t **message_p, uint64_t now_us);
/* The client has sent its last message. */
void api_call_half_close(api_t *self, uint64_t call, uint64_t now_us);
/* The client reset the stream or its connection is gone: no answer wanted, id dead. */
void api_call_cancel(api_t *self, uint64_t call);
/* Ends the call with API_NOT_SENT if it is a write that is waiting for a leader. */
void api_call_recall(api_t *self, uint64_t call);
/* Such a write also ends this long before its deadline, which is less than the libraries' pause before they resend. */
enum { API_UNSENT_NOTICE_US = 100000 };
/* `bytes` of the call's messages have left for the socket: streams go on from this. */
void api_call_sent(api_t *self, uint64_t call, size_t bytes);
/* Back pressure. Returns true if the connection should send a request of `bytes` now (0 = small, or not known). If not,
 * the protocol stops reading or withholds its flow control window until the sink's `resume`. Requests that arrive
 * anyway are queued as far as memory allows. */
bool api_may_receive(api_t *self, uint64_t connection, size_t bytes);
/* Returns true if this user's queued writes and `bytes` more are a small share. Such requests need not wait for
 * api_may_receive, which knows only connections. */
bool api_is_user_light(const api_t *self, slice_t user, size_t bytes);
/* Reports whether the connection has too many finished responses that its client has not read. If so, its reads wait
 * before they produce more. The protocol must clear this when the connection closes, and may call it from the sink. */
void api_set_backlogged(api_t *self, uint64_t connection, bool is_backlogged);
/* Returns the memory that the connection's calls and their requests hold in the request core. */
size_t api_connection_bytes(const api_t *self, uint64_t connection);
/* Reports what the protocol holds outside the request core, which adds its own use and sets the gauges. */
void api_set_protocol_memory(api_t *self, size_t request_bytes, size_t response_bytes);

/* Returns true if a client may know of a change to members, users or alarms whose message this gateway has not handled.
 * The gateway must then empty its mailbox before it passes on a request that it has read. */
bool api_has_missed_announcement(const api_t *self);

/* Returns true if the store cannot be read, because it waits for its disk. If not, it can be read in the next turn. */
bool api_is_stalled(api_t *self);
/* Lets the store switch memtables again, as the end of each turn does. A gateway calls it when its loop has ended. */
void api_release_store(api_t *self);

/* For local_calls: an id below 2^32. Gateways that make such calls have their clients' ids above. */
uint64_t api_local_id(api_t *self);

/* What gateways show outside gRPC. */
typedef struct {
    uint64_t cluster_id;
    bool serving;      /* the member has a leader, and is ready to serve client requests */
    bool is_joining;   /* the store is open but has not caught up: client requests are held */
    bool is_restoring; /* the reason is that the whole cluster waits, after a restore */
    uint64_t joining_since_us;
    uint64_t leader; /* 0 = none */
    behind_cause_t behind;
    bool is_current;     /* it has a leader, and is not behind */
    bool withholds_data; /* a full disk has frozen its store, and the others serve */
    uint64_t term;
    role_t role;
    bool is_learner;       /* false for a read replica */
    bool awaits_promotion; /* it has just joined, and is about to take a missing voter's seat */
    int64_t revision;
    uint64_t applied_index, commit_index;
    int64_t compacted;
    alarm_types_t alarms; /* in force */
    conflict_t conflict;
    bool is_contested; /* as in msg_conflict_t */
    bool is_copying;   /* the store is an unfinished copy of etcd */
} api_status_t;
api_status_t api_status(const api_t *self);
/* Returns the ID of the history that this member serves, or 0 if the cluster has none yet. */
uint64_t api_history_id(const api_t *self);

bool api_has_secret(const api_t *self);
/* Returns true if the member runs with --secret, and serves no clients because its store is not secured yet. */
bool api_awaits_secret(const api_t *self);
/* Returns API_NONE, or why a member with --secret refuses a client with this token and key (as in api_call_t). */
api_error_t api_check_client(api_t *self, slice_t token, const bytes_t *common_name,
                             uint64_t now_us);
/* Returns API_NONE, or why a member with --secret refuses a client with this key. */
api_error_t api_check_key(const api_t *self, const bytes_t *common_name);
/* With --secret: the Unix time at which the next credential expires, as of the last turn, or UINT64_MAX. */
uint64_t api_next_expiry(const api_t *self);
/* Returns a number that changes in each turn after which api_check_key may have another result. */
uint64_t api_key_reviews(const api_t *self);
/* With --secret, reports that a connection with this key (see key_usage_id) has opened (1) or closed (-1). */
void api_count_connection(api_t *self, uint64_t key_id, int change, uint64_t now_us);

/* Does it count who makes a call? */
bool api_enforces_users(const api_t *self);
/* Does it know that yet? While a member starts or joins there may be users that it has not heard of. */
bool api_knows_users(const api_t *self);
/* The current rights_t, borrowed; NULL while authentication is disabled. It is another object after each change. */
shared_t *api_rights(const api_t *self);
/* Reads users and roles from the store unless they are known as of `revision`; INT64_MAX always reads. For callers that
 * may be ahead of the APPLIED messages. Returns 0, API_IS_BEHIND if the store has not reached `revision` or is stalled,
 * or < 0. */
enum { API_IS_BEHIND = 1 };
int api_catch_up(api_t *self, int64_t revision) __attribute__((warn_unused_result));
/* A token is still of use to its client, which says so in another way than by a call. */
void api_keep_token(api_t *self, slice_t token, uint64_t now_us);
/* API_NONE, or why an HTTP client with this token (as api_call_t has it) may not see the pages that only root may. */
api_error_t api_check_root(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us);
/* Logs, at a limited rate, a refusal that is not part of a call. */
void api_log_refusal(api_t *self, const refusal_t *refusal, uint64_t now_us);
/* Appends the name of the user that such a client is; nothing if it is nobody, or users are not enforced. */
api_error_t api_find_user(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us,
                          buf_t *name);
/* Checks whether an HTTP client may read a key or, with `is_prefix`, all keys under it. For pages that answer from
 * memory. Returns API_NONE, API_PERMISSION_DENIED, or why the client is not logged in. Check api_knows_users first. */
api_error_t api_check_read(api_t *self, caller_t *caller, slice_t key, bool is_prefix,
                           uint64_t now_us);
/* Sets times_ms[i] to the timestamp of revisions[i], or to 0 if it has none or is compacted. */
void api_revision_times(api_t *self, const int64_t *revisions, size_t n, uint64_t *times_ms);

/* Metrics that are read from the store: its quota, and the alarms in force. */
void api_space_metrics(api_t *self, buf_t *out);
/* For work that the gateway does outside calls. Returns NULL if load is not counted. */
load_sketch_t *api_load_sketch(const api_t *self);
/* RPC counters for the metrics page; valid as long as the api, readable from any thread. */
const rpc_metrics_t *api_rpc_metrics(const api_t *self);
