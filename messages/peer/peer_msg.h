/* peer_msg: what members of a cluster say to each other, as typed structs (docs/internals/consensus.md).
 * Pure. peer_codec.h turns them into frames and back; cluster, sender, receiver, incarnation and checksum
 * belong to the frame and are the peer actor's business. Every handler accepts duplicates and any order,
 * and a message may always be lost. */
#pragma once

#include "messages/errors.h"
#include "messages/peer/leader_priority.h"
#include "messages/peer/peer_space.h"
#include "messages/raft_log/entry.h"
#include "messages/raft_log/log_mark.h"

/* X(kind, who handles it at the receiver, the feature level that a process needs to know it). Whoever says something
 * new need not ask: what a member's process does not know is not sent to it, and counted as dropped.
 * A process below LEVEL_FLOOR can read only what shows it that a cluster exists, and questions whose answers show its
 * version. It thus follows no leader that would ignore it. */
/* clang-format off */
#define PEER_KINDS(X) \
    X(REQ_PREVOTE, ELECTION,   12) /* vote_request; term: the one that would be stood for */ \
    X(PREVOTE,     ELECTION,   12) /* vote; granted: term as asked, else the voter's */ \
    X(REQ_VOTE,    ELECTION,   12) /* vote_request */ \
    X(VOTE,        ELECTION,   12) /* vote */ \
    X(TIMEOUT_NOW, ELECTION,   12) /* timeout_now: campaign at once, the leader hands over */ \
    X(APPEND,      REPLICATOR, 12) /* append */ \
    X(APPEND_ACK,  REPLICATOR, 12) /* append_ack */ \
    X(HEARTBEAT,   REPLICATOR, 12) /* heartbeat */ \
    X(HB_ACK,      REPLICATOR, 12) /* heartbeat: round only */ \
    X(READ_FWD,    REPLICATOR, 12) /* read: id */ \
    X(READ_FWD_AT, REPLICATOR, 12) /* read: id, index; or error: no such index now */ \
    X(PROPOSE_FWD, REPLICATOR, 12) /* propose */ \
    X(PROPOSE_ACK, REPLICATOR, 12) /* propose_reply: forwards up to id that were taken lie at or below index */ \
    X(PROPOSE_REJ, REPLICATOR, 12) /* propose_reply: id never entered the log, error says why */ \
    X(LEASE_FWD,   LEASE,      12) /* lease_ask */ \
    X(LEASE_REPLY, LEASE,      12) /* lease_answer */ \
    X(SNAP_META,   REPLICATOR, 12) /* snap_meta */ \
    X(SNAP_CHUNK,  KEEPER,     12) /* snap_chunk */ \
    X(SNAP_ACK,    KEEPER,     12) /* snap_ack */ \
    X(PING,        PEER,        0) /* ping: stays within the peer actors */ \
    X(PONG,        PEER,       12) /* ping, as it came */ \
    X(WHO,         PEER,        0) /* a process that joins asks which cluster this is */ \
    X(CLUSTER,     PEER,        0) /* cluster: the answer */ \
    X(DOUBTS,      KEEPER,     12) /* doubts: which of these keys and leases are there? */ \
    X(DOUBTS_ANSWER, KEEPER,   12) /* doubts: what is known of each */ \
    X(HASH,        KEEPER,     12) /* hash: what is the sum of your keys at this revision? */ \
    X(HASHED,      KEEPER,     12) /* hash: that, or why not */ \
    X(REPORTS,     LEASE,      12) /* reports: what holders of leases have said here */ \
    X(OVERVIEW_ASK, MAINTENANCE, 12) /* overview: requests a report */ \
    X(OVERVIEW,    MAINTENANCE, 12) /* overview: the report */ \
    X(JOIN,        PEER,        0) /* join: a quoral.JoinRequest, from a process that need not be a member */ \
    X(JOIN_REPLY,  PEER,       12) /* join: a quoral.JoinReply, sent on the connection of the request */
/* clang-format on */

typedef enum {
    PEER_NONE = 0,
#define X(kind, handler, level) PEER_##kind,
    PEER_KINDS(X)
#undef X
        PEER_KINDS_COUNT
} peer_kind_t;

typedef enum { LEASE_OP_KEEPALIVE, LEASE_OP_TIME_TO_LIVE, LEASE_OP_LIST } lease_op_t;

typedef struct {
    uint64_t last_term, last_index; /* of the candidate's log */
    bool transfer; /* REQ_VOTE: the old leader asked for it: no waiting for its silence */
    log_fingerprint_t last_fingerprint;
    log_mark_t committed; /* an entry that the sender has committed */
} peer_vote_request_t;
typedef struct {
    bool granted;
} peer_vote_t;
typedef struct {
    bool is_manual; /* a client asked for the transfer (MoveLeader) */
} peer_timeout_now_t;
/* How long a member takes to make entries durable, and to apply committed ones. 0 = unknown. */
typedef struct {
    uint64_t sync_ms, apply_ms;
} peer_latency_t;
/* What a follower reports about itself in every acknowledgment. */
typedef struct {
    leader_priority_t priority;
    peer_latency_t latency;
    bool is_suspect;             /* its latest measurements were slow, or it is marked as slow */
    bool is_slow;                /* it is marked as persistently slow */
    bool wants_unready;          /* it asks for permission to fail its readiness check */
    bool is_unready;             /* it has that permission, perhaps from an earlier leader */
    uint64_t unreachable_voters; /* how many do not answer its PINGs; set by the peer actor */
    uint64_t applied, sent_us;   /* its applied index and monotonic clock */
    bool may_forward;            /* it has open forwards or may send more */
    uint64_t space;              /* space_state_t */
} peer_condition_t;
/* What a follower needs to tell whether it is behind. */
typedef struct {
    uint64_t applied;      /* the index that a majority has applied; 0 = unknown */
    uint64_t allowance_us; /* how long the majority has recently needed for an entry */
    uint64_t echo_us;      /* the follower's newest `sent_us` */
} peer_majority_t;
/* Memory budgets. 0 = unknown. */
typedef struct {
    uint64_t own_bytes;
    uint64_t smallest_bytes; /* of the members that vote or may be promoted */
} peer_budgets_t;
typedef struct {
    uint64_t prev_index, prev_term;
    uint64_t commit;   /* the leader's */
    uint64_t round;    /* of confirming leadership: numbered by the leader, per term (read index) */
    entries_t entries; /* follow prev_index; may be empty: a probe */
    log_fingerprint_t prev_fingerprint;
    log_mark_t committed; /* an entry that the sender has committed */
} peer_append_t;
typedef struct {
    bool ok;
    uint64_t
        index; /* ok: the log matches the leader's up to here, durably; else: prev_index refused */
    uint64_t hint_index, hint_term; /* not ok: the last place where the logs may agree */
    uint64_t round;
    uint64_t clock_ms; /* the sender's, since 1970; 0 = not known */
    uint64_t
        repair_above; /* it is being repaired: it needs a store above this index; 0 = it is not */
    peer_condition_t condition;
    log_mark_t committed; /* an entry that the sender has committed */
    peer_budgets_t budgets;
} peer_append_ack_t;
typedef struct {
    uint64_t commit; /* HEARTBEAT: min(the leader's commit, the follower's match) */
    uint64_t round;
    uint64_t clock_ms;     /* HEARTBEAT: the time that the members agree on; HB_ACK: the sender's */
    uint64_t repair_above; /* HB_ACK: as in an acknowledgement of appends */
    peer_condition_t condition; /* HB_ACK */
    peer_latency_t typical;     /* HEARTBEAT: the median latency of the voters */
    bool may_be_unready;        /* HEARTBEAT: the follower may fail its readiness check */
    log_mark_t committed;       /* an entry that the sender has committed */
    uint64_t heard_incarnation; /* HEARTBEAT: the follower's last process to answer; 0 = unknown */
    peer_budgets_t budgets;     /* HEARTBEAT: only the smallest */
    peer_majority_t majority;   /* HEARTBEAT */
    bool is_handing_over;       /* HEARTBEAT: keep proposals for the next leader */
    bool binds_forwards;        /* HEARTBEAT: a forward is appended only in its own term */
    peer_space_t space;         /* HEARTBEAT */
} peer_heartbeat_t;
typedef struct {
    uint64_t id; /* grows per sender incarnation; a repeated question has a new one */
    uint64_t index;
    api_error_t error;
} peer_read_t;
typedef struct {
    uint64_t id;       /* of the batch; grows per sender incarnation. Taken once, never repeated */
    proposal_t *items; /* req_id is not sent: the payload names who waits */
    size_t count;
    uint64_t epoch; /* as in msg_propose_t */
} peer_propose_t;
typedef struct {
    uint64_t id;
    uint64_t index;
    api_error_t error;
} peer_propose_reply_t;
typedef struct {
    uint64_t id;
    lease_op_t op;
    int64_t lease;
    uint64_t
        applied_index; /* what the asking member has applied: answered only once the leader has too */
} peer_lease_ask_t;
typedef struct {
    uint64_t id;
    api_error_t error;
    int64_t lease, ttl_s, granted_ttl_s;
} peer_lease_answer_t;
typedef struct {
    uint64_t id;              /* of the transfer */
    uint64_t index, log_term; /* of the last entry it contains */
    bytes_t *configuration;   /* in force at index */
    uint64_t level;           /* the feature level in force there: who may take it */
} peer_snap_meta_t;
typedef struct {
    uint64_t id;
    uint64_t seq;  /* 0, 1, 2 ... */
    bytes_t *rows; /* records of the store, store/mvcc/maintenance/snapshot_stream.h */
    bool is_last;
    uint64_t row_count; /* with the last one: of all chunks, and a checksum over them */
    uint32_t checksum;
} peer_snap_chunk_t;
typedef struct {
    uint64_t id;
    uint64_t next_seq; /* the chunk wanted next; all below have come */
    bool is_refused;   /* no such transfer (any more) */
    bool is_done;      /* it is installed: the log goes on behind it */
} peer_snap_ack_t;
typedef struct {
    uint64_t sent_us; /* by the asker's clock */
    bytes_t *urls;    /* PING: where the sender listens, if it is not known yet; NUL between them */
    bytes_t *claim;   /* PING: an encoded quoral.PeerClaim */
    uint64_t backup_epoch; /* PING: actors/runtime/continuous_backup.h */
} peer_ping_t;
/* The cluster id is the frame's. Also told, unasked, to a member that was removed: it may not know. */
typedef struct {
    uint64_t index;         /* of the configuration in the sender's log */
    bool is_committed;      /* else it may still be replaced */
    bytes_t *configuration; /* encoded quoral.Configuration */
    bytes_t *published;     /* ids of members that were up once: msg_published_t */
    uint64_t level;         /* the feature level in force, as the sender knows it */
} peer_cluster_t;
/* Keys and leases that may have been deleted once and come back at the asking member: store/migrate/unverified.h. */
typedef struct {
    uint64_t id;       /* of the question; grows per sender incarnation */
    uint64_t index;    /* what the sender's store had applied */
    bytes_t *rows;     /* a list; in the answer a unverified_verdict_t for each of it */
    uint64_t revision; /* of the answer: at which the feature level was raised there */
} peer_doubts_t;
/* A consistency check's request (HASH) and response (HASHED): actors/support/keeper/agreement.h compares the
 * responses. */
typedef struct {
    uint64_t id; /* of the question; grows per sender incarnation */
    /* The sender's applied index. A member that has applied less than the requester may not know of the last repair,
     * so it does not hash yet. */
    uint64_t index;
    int64_t revision;    /* requested; a member that does not have it hashes `current` instead */
    int64_t current;     /* HASHED: the sender's revision at `index` */
    uint64_t restore_id; /* of the sender's store (store/mvcc/meta/restore_id.h); 0 = none */
    int64_t compacted;
    uint64_t rule; /* how it was made: AGREEMENT_RULE */
    uint64_t hash;
    bool is_in_repair; /* the member knows that its store differs, and waits for another one */
    api_error_t error; /* it has no hash at that revision */
} peer_hash_t;

/* Pairs of a lease and a revision, 8 bytes each, little-endian. They never become false, so that order does not matter;
 * what is lost is repeated by who has reported it. */
enum { PEER_REPORT_BYTES = 16 };
typedef struct {
    bytes_t *pairs;
} peer_reports_t;

typedef struct {
    bool is_load;       /* about the member's load instead of its status */
    bytes_t *text;      /* OVERVIEW: fields of quoral.MemberOverview, or a load or usage report */
    bool supports_load; /* OVERVIEW: always set, because 0.24.0 reads it */
    uint64_t auth_revision; /* OVERVIEW with is_load: 0 = authentication is disabled */
    bool is_usage;          /* about the usage of credentials instead of the member's status */
    bool supports_usage;    /* OVERVIEW: likewise */
} peer_overview_t;

typedef struct {
    bytes_t *encoded; /* a message of messages/join.proto */
} peer_join_t;

typedef struct {
    peer_kind_t kind;
    uint64_t term;
    uint64_t incarnation; /* of the sending process: set by the peer actors on both sides */
    union {
        peer_vote_request_t vote_request;
        peer_vote_t vote;
        peer_timeout_now_t timeout_now;
        peer_append_t append;
        peer_append_ack_t append_ack;
        peer_heartbeat_t heartbeat;
        peer_read_t read;
        peer_propose_t propose;
        peer_propose_reply_t propose_reply;
        peer_lease_ask_t lease_ask;
        peer_lease_answer_t lease_answer;
        peer_snap_meta_t snap_meta;
        peer_snap_chunk_t snap_chunk;
        peer_snap_ack_t snap_ack;
        peer_ping_t ping;
        peer_cluster_t cluster;
        peer_doubts_t doubts;
        peer_hash_t hash;
        peer_reports_t reports;
        peer_overview_t overview;
        peer_join_t join;
    } u;
} peer_msg_t;

peer_msg_t *peer_msg_new(peer_kind_t kind, uint64_t term); /* else zeroed */
/* Where the ids of one run's questions begin: far from those of other runs, and with room to grow below
 * LIMIT_PEER_NUMBER, above which frames are refused. */
uint64_t peer_first_id(uint64_t seed);
/* Releases what is inside, too; nulls the pointer; accepts NULL. */
void peer_msg_free(peer_msg_t **self_p);
const char *peer_kind_name(peer_kind_t kind);
/* The feature level that a process needs for it: that of its kind, or of what it carries. */
uint64_t peer_msg_level(const peer_msg_t *self);
/* Bytes it keeps alive, about. */
size_t peer_msg_cost(const peer_msg_t *self);
