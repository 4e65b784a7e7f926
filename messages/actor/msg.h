/* msg: what actors say to each other, as typed structs passed by reference.
 * Sending gives a message away, receiving borrows it for the step, keeping means moving parts out
 * (bytes_take, or taking an array and leaving NULL). msg_free releases whatever is still inside.
 * Pure; the rules behind each message are in docs/internals/consensus.md and docs/ARCHITECTURE.md. */
#pragma once

#include "base/bytes.h"
#include "base/memory/secret.h"
#include "base/memory/shared.h"
#include "messages/actor/actor_id.h"
#include "messages/actor/application.h"
#include "messages/actor/kinds.h"
#include "messages/actor/msg_export.h"
#include "messages/actor/lease_change.h"
#include "messages/behind.h"
#include "messages/errors.h"
#include "messages/peer/conflict.h"
#include "messages/peer/peer_msg.h"
#include "messages/raft_log/alarm.h"
#include "messages/raft_log/history.h"
#include "messages/removal.h"

typedef enum {
#define X(kind) MSG_##kind,
    MSG_KINDS(X)
#undef X
        MSG_KINDS_COUNT
} msg_kind_t;

/* ---- log ---- */
typedef struct {
    uint64_t seq, term;
    peer_vote_request_t candidate; /* the request that election is deciding on, if any */
} msg_fence_t;
typedef struct {
    uint64_t seq, term, last_term, last_index;
    bytes_t *configuration; /* encoded quoral.Configuration that votes are counted by */
    uint64_t configuration_index;
    log_fingerprint_t last_fingerprint;
    log_mark_t committed;
    bool rejects_candidate; /* its log lacks an entry that is committed here */
} msg_position_t;           /* FENCED and POS */
typedef struct {
    uint64_t term;
    uint64_t member;
    bool is_manual; /* LEAD: a client moved the leadership to this member */
} msg_term_t;       /* OPEN, LEAD, STEP_DOWN, and from the replicator:
               * HIGHER_TERM: `member` has spoken of a term above the fence
               * LEADER_SEEN: a valid append or heartbeat of the term came from `member`
               * QUORUM_SEEN: a quorum has answered in the term that is led
               * RESIGNED: it stopped leading the term by itself (was removed, or paused for long) */
typedef struct {
    uint64_t age_us;
} msg_stall_t;
/* The newest configuration in the log, whenever it changes. MEMBERS (to election) says who could vote
 * and whether to stand at all; votes are counted by the one in FENCED. PEERS (to peer) says whom to talk
 * to; it is said once more when that configuration is committed: only then nobody listens to removed
 * members any more, and they are told. */
typedef struct {
    uint64_t index;
    bytes_t *configuration; /* encoded quoral.Configuration */
    bool is_committed;      /* PEERS */
    bool
        is_needed; /* MEMBERS: this member votes by the one before, and the newest is not committed:
                             * it may have to lead until it is (Raft dissertation section 4.2.2) */
    bool is_in_repair;   /* MEMBERS: this member should lead only if nobody else can */
    bool is_in_conflict; /* MEMBERS: this member must neither campaign nor vote */
} msg_members_t;
typedef struct {
    uint64_t seq, term, vote;
} msg_hardstate_t; /* HARDSTATE, HS_DURABLE */
typedef struct {
    uint64_t lsn;
    uint64_t first;
    entries_t entries;
    uint64_t commit;
} msg_append_log_t;
/* A received snapshot is complete and flushed in generation `generation`: from this record on the log
 * begins after (index, log_term). The same pipe and lsn order as APPEND_LOG; LOG_DURABLE answers. */
typedef struct {
    uint64_t lsn;
    uint64_t index, log_term;
    uint64_t generation;
    bytes_t *configuration; /* in force at index */
} msg_snap_mark_t;
typedef struct {
    uint64_t lsn;
} msg_log_durable_t;
typedef struct {
    uint64_t first, last;
    uint64_t member; /* the follower that needs them; 0 = the replay, which reads one span */
    size_t bytes;    /* for a follower: how much to read after the first entry */
} msg_read_log_t;
typedef enum { ROLE_FOLLOWER, ROLE_PRE_CANDIDATE, ROLE_CANDIDATE, ROLE_LEADER } role_t;
typedef struct {
    uint64_t term;
    role_t role;
    uint64_t leader;
} msg_role_t; /* leader 0 = unknown */

/* ---- store ---- */
typedef struct {
    entries_t entries;
    uint64_t commit;
} msg_committed_t;
typedef struct {
    uint64_t index, term;
    int64_t revision;
    uint64_t commit;        /* highest commit index the applier has heard of */
    uint64_t members_index; /* APPLIED: of the last entry that changed the members */
    uint64_t users_index;   /* APPLIED: the same for users, roles and authentication; or 0 */
    uint64_t bytes;         /* APPLIED: of the payloads of all entries applied since the start */
    uint64_t level;         /* APPLIED: the feature level in force */
    bool is_in_repair;      /* APPLIED: the store has diverged, and must not be read */
    bool has_auth;          /* APPLIED: authentication is enabled */
    bool is_empty;          /* APPLIED: the store has caught up, and no client has written to it */
    bool is_copying;        /* APPLIED: the store is an unfinished copy of etcd */
    bool is_replaying, is_catching_up; /* APPLIED: it lacks, or may lack, pre-startup commits */
    alarm_types_t alarms;              /* APPLIED: those in force */
    history_use_t use;                 /* APPLIED */
    history_positions_t *positions;    /* APPLIED to peer, owned by the message; otherwise NULL */
} msg_applied_t;                       /* APPLIED, FLUSH and FLUSHED (index only) */
/* SUBSCRIBE_APPLIED, from the ZeroMQ gateway or one of several gRPC gateways: whether it wants an APPLIED for
 * every span; one that subscribes again is told the position at once. */
typedef struct {
    bool wanted;
} msg_subscribe_applied_t;
/* SUBSCRIBE_EVENTS, from watch: does anybody watch? If so, the applier answers with EVENTS of its position, and then
 * of every span; else it sends none. */
typedef struct {
    uint64_t number; /* grows whenever is_wanted changes */
    bool is_wanted;
    bool with_previous; /* a watcher needs prev_kv */
} msg_subscribe_events_t;
/* NOTIFY_APPLIED_AT: an APPLIED is wanted as soon as this index is. */
typedef struct {
    uint64_t index;
} msg_notify_applied_at_t;
typedef struct {
    shared_t *store;
    uint64_t index, term;
    int64_t revision;
    uint64_t level;       /* the feature level in force */
    bool is_in_repair;    /* to the keeper: it differs from what most members have */
    alarm_types_t alarms; /* those in force */
} msg_restored_t;         /* store: kv_t */

/* SETTLE, from the keeper: of records that may have been deleted once and come back. Lists,
 * store/migrate/unverified.h. */
typedef struct {
    uint64_t index;    /* to be done once this is applied */
    uint64_t since;    /* leases granted behind this one are others */
    bytes_t *returned; /* other members have deleted them */
    bytes_t *settled;  /* in doubt no more */
} msg_settle_t;

/* ---- snapshots between members (docs/internals/consensus.md, "Snapshot transfer") ----
 * sender:   replicator SNAP_READ -> keeper, which streams and answers SNAP_DONE
 * receiver: SNAP_META comes to the replicator, which accepts it with SNAP_TAKE -> keeper; keeper builds a
 *           new generation and says SNAP_RECEIVED; replicator SNAP_MARK -> WAL; then SNAP_INSTALL ->
 *           applier; SNAP_INSTALLED -> replicator. SNAP_DROP ends a transfer that is no longer wanted. */
typedef struct {
    uint64_t id;     /* of the transfer, chosen by the sending replicator; grows */
    uint64_t member; /* READ, DONE: the receiver; TAKE: the sender; DROP: either */
    uint64_t term;   /* of the leader that sends it */
    uint64_t index,
        log_term; /* of the last entry it contains; READ: at least, for a member that differs */
    bool failed;  /* DONE */
    bool
        differs; /* DONE: this member's own store is not what most have: another one should lead and send */
    uint64_t generation;    /* RECEIVED, INSTALL */
    uint64_t latest_ms;     /* RECEIVED, INSTALL: nothing in the store has a later time */
    bytes_t *configuration; /* TAKE, RECEIVED: in force at index */
    shared_t *store;        /* RECEIVED, INSTALL: kv_t of the new generation, flushed */
} msg_snap_t;
/* HASH and HASHED: HashKV of the store, worked out by the keeper. */
typedef struct {
    uint64_t req_id;
    int64_t revision; /* HASH: 0 = current; HASHED: the one that was hashed */
    api_error_t error;
    uint32_t hash;
    int64_t compacted;
    int64_t current; /* the store's revision: header.revision */
} msg_hash_t;
/* OVERVIEW_ASK lists the members to ask, and OVERVIEW returns the same list with their reports. */
enum { TOP_LIMIT_MAX = 50 }; /* deeper ranks would only show the noise of the sampling */
typedef struct {
    uint64_t member;
    bytes_t *text;    /* fields of quoral.MemberOverview, or of quoral.TopMember; NULL = missing */
    bool is_withheld; /* for Top: it knows users or roles that the caller was not checked against */
} overview_item_t;
typedef struct {
    uint64_t req_id;
    overview_item_t *items;
    size_t count;
    bool is_usage;          /* for Native/CredentialList: each text is a quoral.UsageReport */
    uint32_t top_limit;     /* the limit of Native/Top; 0 = another method */
    uint64_t auth_revision; /* for Top: that admitted the caller; 0 = authentication is disabled */
    bytes_t *top_head, *top_tail; /* the fields of quoral.TopResponse before and after `members` */
} msg_overview_t;
typedef struct {
    bytes_t *report; /* load_report.h */
} msg_load_t;
typedef struct {
    shared_t *changes; /* a key_usage_t (messages/peer/key_usage.h) */
} msg_key_usage_t;
/* What the hashes of all members say about their stores. */
typedef enum {
    AGREEMENT_OPEN,       /* too little is known, or a repair is not over: ask again */
    AGREEMENT_EQUAL,      /* every member was compared, and all are equal */
    AGREEMENT_INCOMPLETE, /* a majority agrees and no member differs, but some were not compared */
    AGREEMENT_DIFFERS,    /* a majority agrees, and one member differs */
    AGREEMENT_SPLIT       /* members differ, and there can be no majority */
} agreement_t;
typedef struct {
    agreement_t agreement;
    uint64_t member; /* DIFFERS: that one; SPLIT: one that differs from this member */
    bool is_own;     /* it is this one */
    uint64_t hash;   /* that the majority has */
    int64_t revision;
    uint64_t last_repair; /* index of the latest one that the store knows of */
} msg_compared_t;

/* ---- requests ---- */
/* TRANSFER: hand the leadership to `target`. Refused with REJECTED; success shows as a ROLE. */
typedef struct {
    uint64_t req_id;
    uint64_t target;
} msg_transfer_t;
typedef struct {
    proposal_t *items;
    size_t count;
    uint64_t expect_term; /* 0 = any; else refused unless this very term is led (lease revoke) */
    uint64_t known_term;  /* the term that the sending gateway knew; 0 from other actors */
    /* Unless 0, it has writes of ZeroMQ sessions, and must not overtake a refused PROPOSE of the same epoch. The
     * gateway begins a new epoch after each REJECTED. */
    uint64_t epoch;
} msg_propose_t;
typedef struct {
    uint64_t *req_ids;
    size_t count;
    api_error_t error;
    bool is_lost; /* REJECTED: they were sent, but can never be committed */
} msg_refusal_t;  /* REJECTED, OUTCOME_UNKNOWN */
typedef struct {
    uint64_t req_id;
    api_error_t error;
    int64_t revision; /* header.revision */
    /* The answer's fields after the header, wire-ready; or NULL. With API_PERMISSION_DENIED, it is a denial_t. */
    bytes_t *body;
    /* Replaces `body` if that would take long to build: a pinned mvcc_response_t (store/mvcc/read/mvcc_response.h). */
    shared_t *deferred;
    api_error_t too_large; /* the error to return if `deferred` is too large to deliver */
    bool will_follow;      /* it is applied, and answered when the work that it has begun is done */
    uint64_t work_us;      /* how long the applier worked on the entry */
} result_t;
typedef struct {
    result_t *items;
    size_t count;
} msg_result_t;
typedef struct {
    uint64_t read_id;
    uint64_t
        expect_term; /* READ: 0 = any leader may confirm; else fails unless this term is led here */
    uint64_t index;  /* READ from lease: it has seen the lease changes up to here */
    api_error_t error;
    lease_revokes_t *revokes; /* READ_AT to lease: those up to `index`; NULL if they are unknown */
    uint64_t time_ms;         /* READ_AT: what time it is, as for entries; 0: not known */
    bool is_free;             /* READ_AT: until RECALL the asking actor may read without asking */
} msg_read_t;                 /* READ, READ_AT, READ_FAIL */

/* ---- leases ---- */
/* The list of all leases that precedes RESTORED is one or more of these, the first one with is_first: what
 * is not in it is gone. */
typedef struct {
    uint64_t index;
    bool is_first;
    bool keeps_leases; /* from here on none may expire: store/mvcc/meta/live_move.h */
    lease_change_t *items;
    size_t count;
} msg_lease_applied_t;
typedef struct {
    uint64_t req_id;
    lease_op_t op;
    int64_t id;
    uint64_t
        applied_index; /* what the gateway has seen applied: answered only once lease has too */
} msg_lease_ask_t;
typedef struct {
    uint64_t req_id;
    lease_op_t op;
    api_error_t error;
    int64_t id;
    int64_t ttl_s; /* KEEPALIVE: granted TTL or 0; TIME_TO_LIVE: remaining, -1 = unknown */
    int64_t granted_ttl_s;
    int64_t *ids; /* LIST, sorted by expiry */
    size_t id_count;
} msg_lease_answer_t;

/* REPORT: docs/guides/subscribe.md, "Wait until every instance has applied a change". */
typedef struct {
    int64_t lease;
    int64_t revision;
} msg_report_t;
typedef struct {
    uint64_t req_id;
    int64_t revision;
    int64_t *leases;
    size_t count;
    uint64_t
        applied_index; /* of the view in which these leases were found: answered once lease is there */
    uint64_t patience_us;
    bool waits_anyway; /* it is answered when that is over, and not before */
} msg_reports_ask_t;
enum { REPORT_ENDED = -1 }; /* the lease is no more, and neither is its holder an instance */
typedef struct {
    uint64_t req_id;
    int64_t *revisions; /* of each lease, in the order of the question; 0 = nothing yet */
    size_t count;
} msg_reports_t;

/* ---- watches ---- */
typedef struct {
    bool is_delete;
    int64_t revision;
    int64_t sub;
    uint64_t time_ms;  /* of the revision; 0 = not known */
    removal_t removal; /* of a deletion */
    slice_t key;       /* inside kv */
    bytes_t *kv;       /* wire bytes of mvccpb.KeyValue (DELETE: key and mod_revision) */
    bytes_t *prev_kv;  /* or NULL */
    bytes_t *author;   /* as fields of quoral.Details; NULL = not known */
} event_t;
/* A span of whole revisions, applier -> watch. With count 0 it only moves the position. */
typedef struct {
    event_t *items;
    size_t count;
    int64_t revision;  /* store revision after the span */
    int64_t compacted; /* and its compacted revision */
    uint64_t
        asked; /* number of the SUBSCRIBE_EVENTS it answers; 0 = the first ones, which nobody asked for */
    bool lacks_previous; /* prev_kv was not collected */
    /* If not NULL, the events of `revision` itself were too large and are not in `items`. Their keys lie between these
     * two, inclusive. */
    bytes_t *omitted_first, *omitted_last;
} msg_events_t;
enum {
    WATCH_NO_PUT = 1,
    WATCH_NO_DELETE = 2,
    WATCH_PREV_KV = 4,
    WATCH_NOTIFY = 8,
    WATCH_DETAILS = 16, /* for this member's own watches: events begin with WATCH_EVENT_DETAILS */
    WATCH_IN_FRAGMENTS = 32 /* the client accepts a revision in several responses */
};
/* A field in front of those of mvccpb.Event: the revision's quoral.Details, if any are known. Clients never see it. */
enum { WATCH_EVENT_DETAILS = 15 };
typedef struct {
    uint64_t stream;
    int64_t watch_id;
    bytes_t *key, *range_end; /* as the API spells intervals; range_end may be NULL */
    int64_t start_revision;   /* 0 = from head_revision + 1 */
    int64_t
        head_revision; /* what the gateway has seen: answered only once watch has processed it */
    unsigned flags;    /* WATCH_… */
} msg_watch_create_t;
typedef struct {
    uint64_t stream;
    int64_t watch_id;      /* CANCEL */
    int64_t head_revision; /* CANCEL, PROGRESS: as in WATCH_CREATE */
    uint64_t bytes;        /* CONSUMED: of this stream's events, written to the client's socket */
} msg_watch_stream_t;      /* WATCH_CANCEL, WATCH_PROGRESS, WATCH_CONSUMED, WATCH_CLOSE */
typedef enum {
    WATCH_ITEM_CREATED, /* revision = current */
    WATCH_ITEM_EVENTS, /* events = wire bytes of WatchResponse field 11; whole revisions, but for fragments */
    WATCH_ITEM_COMPACTED, /* canceled; revision = compact_revision */
    WATCH_ITEM_CANCELED,  /* the answer to WATCH_CANCEL */
    WATCH_ITEM_PROGRESS,  /* watch_id -1 = answer to WATCH_PROGRESS, for the whole stream */
    WATCH_ITEM_TOO_LARGE  /* canceled; revision = the one that does not fit into a response */
} watch_item_type_t;
typedef struct {
    watch_item_type_t type;
    uint64_t stream;
    int64_t watch_id;
    int64_t revision; /* of the answer's header, COMPACTED apart */
    bytes_t *events;  /* shared by all watchers that see the same */
    bool is_fragment; /* more events of the same revision follow */
} watch_item_t;
typedef struct {
    watch_item_t *items;
    size_t count;
} msg_watch_out_t;

/* ---- users ---- */
/* TOKENS: said before the APPLIED and RESULT of the entry, to all gateways. */
typedef enum {
    TOKENS_ISSUED,  /* `letters`, a dot and `index` are a simple token of `user` */
    TOKENS_OF_USER, /* all of `user` end: its password has changed, or it was deleted */
    TOKENS_OF_ALL   /* all end: users are not enforced any more */
} tokens_change_t;
typedef struct {
    tokens_change_t change;
    uint64_t index; /* of the entry */
    bytes_t *user, *letters;
    /* ISSUED, with several gRPC gateways: an _Atomic uint64_t in which they note when the token expires. Or NULL. */
    shared_t *expiry;
} msg_tokens_t;
typedef enum {
    AUTH_OP_HASH, /* a new password */
    AUTH_OP_CHECK /* a login */
} auth_op_t;
typedef struct {
    uint64_t req_id;
    auth_op_t op;
    uint64_t due_us;    /* nobody waits for the answer after that */
    secret_t *password; /* of at most LIMIT_PASSWORD_BYTES when it is new, without a NUL */
    /* CHECK */
    bytes_t *user;
    bytes_t *hash;    /* what is stored; NULL: there is no such user, which only the answer tells */
    bytes_t *address; /* of the client; NULL = not known */
    uint64_t revision; /* of users and roles */
} msg_auth_ask_t;
typedef struct {
    uint64_t req_id;
    api_error_t error;
    bytes_t *
        text; /* HASH: the hash; CHECK: a signed token, or the letters that a simple one begins with */
} msg_auth_answer_t;

/* ---- other members ---- */
/* To peer: send to `member`; from peer: received from `member`. The content is given away: handlers may
 * take it. */
enum { EVERY_MEMBER = 0 }; /* to peer: all but this one */
typedef struct {
    uint64_t member;
    peer_msg_t *content;
} msg_peer_t;
/* A member can be reached, or not any more, since that time; as peer heartbeats tell. This very member, not
 * any more: the others have removed it. */
typedef struct {
    uint64_t member;
    bool is_active;
    uint64_t since_us;
} msg_peer_status_t;

/* The feature level that the processes of all members have, this one's included: the lowest. A silent member
 * counts as LEVEL_FLOOR. Sent at the start, and when it changes. */
typedef struct {
    uint64_t level;
} msg_peers_level_t;

/* PEER_ENDED: the process of a member that was heard until just now seems to have ended. A hint, true or not, said
 * again as long as it looks that way. CLOSED, from the port: that member has closed a connection, or a new one
 * cannot be made. */
typedef struct {
    uint64_t member;
} msg_peer_ended_t;

/* PEER_PROPOSE_FWDs that ZeroMQ did not take, by the replicator's ids: the leader has never seen them. */
typedef struct {
    uint64_t *ids;
    size_t count, capacity;
} msg_unsent_t;

/* Who has published where its clients find it, as applied: such a member was up once, and a process that
 * begins it anew must not. */
typedef struct {
    bytes_t *ids; /* little-endian, 8 bytes each */
} msg_published_t;

/* ---- the peer actor's sockets (pseudo port NETWORK) ---- */
/* LINK, to the port: connect to these URLs from now on, dropping what was queued before; no URL: the
 * member is gone. */
typedef struct {
    uint64_t member;
    bytes_t *urls; /* separated by NUL; NULL = disconnect */
} msg_link_t;
/* FRAME, both ways: one peer frame (messages/peer/peer_codec.h). To the port: to `member`, or as the answer to
 * the question that came with `route`. A frame that can't be sent now is lost; of a forward UNSENT tells. */
typedef struct {
    uint64_t member;
    bool is_bulk; /* the second connection: snapshots never wait in front of heartbeats */
    bytes_t
        *route; /* opaque; NULL but for questions from who is no member yet, and their answers */
    uint64_t forward_id; /* of the PEER_PROPOSE_FWD inside; 0 = it is something else */
    bytes_t *frame;
} msg_frame_t;

/* ---- the WAL writer's disk: batches of bytes in, completion out ---- */
typedef struct {
    uint64_t id;
    bytes_t *batch;          /* what to append to the current segment */
    bytes_t *segment_header; /* not NULL: first start a new segment with these bytes */
    uint64_t purge_before;   /* delete the segments with a lower sequence number; 0 = none */
    uint64_t keep_index; /* but keep the entries from this one on, if there is space; 0 = none */
    msg_read_log_t read; /* first 0 = none */
} msg_disk_write_t;
typedef struct {
    uint64_t id;
    uint64_t segment_bytes;
    uint64_t micros;
    bool lacks_room;   /* to prepare the next segment; the current one has what it needs */
    entries_t entries; /* the piece that was asked for */
    char *read_error;  /* why a follower's piece is missing, or NULL */
    bool is_keeping;   /* segments remain only because of keep_index */
    bool is_purging;   /* the next request would delete another segment */
    bool is_urgent;    /* the disk is so full that this must not wait for the next write */
} msg_disk_done_t;

/* HANDOVER. The message holds the only reference to the connection, so freeing it closes the socket. */
typedef struct {
    shared_t *connection; /* see actors/gateway/gateway_handover_shell.c */
} msg_handover_t;

typedef struct {
    uint32_t messages;
    uint64_t bytes;
} msg_credit_t;

/* ---- one message ---- */
typedef struct msg {
    msg_kind_t kind;
    actor_id_t from;
    uint32_t cost; /* bytes charged to the edge, set by the outbox */
    union {
        msg_credit_t credit;
        msg_fence_t fence; /* FENCE, QUERY_POS */
        msg_position_t position;
        msg_term_t term;
        msg_stall_t stall;
        msg_hardstate_t hardstate;
        msg_append_log_t append_log;
        msg_log_durable_t log_durable;
        msg_read_log_t read_log;
        entries_t log_entries;
        uint64_t keep_index; /* KEEP_LOG; 0 = none */
        msg_role_t role;
        behind_t behind;
        msg_committed_t committed;
        msg_applied_t applied;
        msg_subscribe_applied_t subscribe_applied;
        msg_notify_applied_at_t notify_applied_at;
        msg_restored_t restored;
        msg_settle_t settle;
        msg_propose_t propose;
        msg_refusal_t refusal;
        msg_result_t result;
        msg_read_t read;
        msg_lease_applied_t lease_applied;
        msg_lease_ask_t lease_ask;
        msg_lease_answer_t lease_answer;
        msg_report_t report;
        msg_reports_ask_t reports_ask;
        msg_reports_t reports;
        msg_events_t events;
        msg_subscribe_events_t subscribe_events;
        msg_watch_create_t watch_create;
        msg_watch_stream_t watch_stream;
        msg_watch_out_t watch_out;
        msg_tokens_t tokens;
        msg_auth_ask_t auth_ask;
        msg_auth_answer_t auth_answer;
        msg_members_t members; /* MEMBERS, PEERS */
        msg_snap_mark_t snap_mark;
        msg_snap_t snap;         /* SNAP_READ, DONE, TAKE, DROP, RECEIVED, INSTALL, INSTALLED */
        msg_hash_t hash;         /* HASH, HASHED */
        msg_overview_t overview; /* OVERVIEW_ASK, OVERVIEW */
        msg_load_t load;
        msg_key_usage_t key_usage;
        msg_export_t exported; /* EXPORT, EXPORTED */
        msg_compared_t compared;
        msg_transfer_t transfer;
        msg_peer_t peer;
        msg_peer_status_t peer_status;
        msg_peers_level_t peers_level;
        msg_conflict_t conflict;
        msg_peer_ended_t peer_ended; /* PEER_ENDED, CLOSED */
        msg_unsent_t unsent;
        msg_published_t published;
        msg_application_t application; /* APPLICATION, VERDICT */
        msg_link_t link;
        msg_frame_t frame;
        msg_disk_write_t disk_write;
        msg_disk_done_t disk_done;
        msg_handover_t handover;
    } u;
} msg_t;

msg_t *msg_new(msg_kind_t kind); /* zeroed */
/* Releases the message and what is still inside; nulls the pointer. */
void msg_free(msg_t **self_p);
/* One more forward for this UNSENT, which is made if there is none. */
void msg_add_unsent(msg_t **unsent_p, uint64_t forward_id);
const char *msg_kind_name(msg_kind_t kind);
/* Bytes the message keeps alive, about: what edges are charged. */
uint32_t msg_cost(const msg_t *self);
