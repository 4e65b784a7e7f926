/* joiner: founds a cluster, joins one, or registers with one, for a member that runs with --join
 * (docs/internals/consensus.md#joining). Pure; owned by one thread.
 *
 * The shell passes in what arrives from the network. After each input, and at joiner_deadline, it calls joiner_next
 * until that returns false. It completes each action, durably if the action writes to disk, before it calls any other
 * function. Messages may be lost, delayed and duplicated, and invalid ones are ignored.
 *
 * The decisions are pure so that the simulator can test them under faults. joiner_shell.h adds the sockets.
 * node_join_shell.h runs it before the actors start, and registration_shell.h while they run. join.h and
 * srv_discovery.h serve etcd's bootstrap flags instead. */
#pragma once

#include "messages/peer/peer_msg.h"
#include "net/urls.h"

/* A reason to wait. The argument is the name. */
#define JOINER_SEVERAL_HOSTS                                                                       \
    "%s in --join resolves to several hosts; if they belong to different clusters, such as two "   \
    "Compose projects that share a network, give each cluster its own network or its own names, "  \
    "and then start the new cluster with empty data directories. "                                 \
    "To use one name for all founders, set --bootstrap-expect to their number on every member"

typedef struct joiner joiner_t;

typedef enum {
    JOINER_EMPTY,       /* the member has no log; ends with FOUND, JOIN or FAIL */
    JOINER_DAMAGED,     /* its data is unusable; ends with JOIN or FAIL */
    JOINER_REGISTERING, /* it is running, and keeps its ID; ends with REGISTERED or FAIL */
    JOINER_RESTORED     /* it has not run since `quorald restore`; ends with FOUND or FAIL */
} joiner_mode_t;

/* joiner_new copies everything. */
typedef struct {
    joiner_mode_t mode;
    const char *name;
    const urls_t *peer_urls; /* the advertised ones */
    const urls_t *founders;  /* join_options_t.founders: 1 to LIMIT_MEMBERS */
    uint32_t expected; /* join_options_t.expected; unless 0, the shell calls joiner_on_hosts */
    bool is_founder, never_votes;
    bool is_open;           /* --allow-open-join */
    const urls_t *nat_urls; /* own_address_t.nat_urls; may be NULL */
    uint64_t max_level;     /* --max-feature-level; 0 = no limit */
    uint64_t seed;          /* must differ in every call, because member IDs derive from it */
    uint64_t incarnation;   /* as in peer_cfg_t */
    uint64_t election_timeout_us;
    uint64_t timeout_us; /* FAIL after this long; 0 = wait forever */

    slice_t promise;    /* EMPTY: the bytes of the last SAVE_PROMISE, if they are still on disk */
    slice_t evidence;   /* EMPTY: likewise for SAVE_EVIDENCE */
    bool has_set_aside; /* EMPTY: never found a cluster. DAMAGED: FAIL at once. */
    /* EMPTY: its data would be lost with its container. If all founders lost theirs, they would found an empty cluster
     * in place of the real one, so it only joins. */
    bool is_ephemeral;
    /* RESTORED: the cluster will admit no applicants, so wait for all founders, and add them as `member add` does. */
    bool adds_founders;
    bool
        is_restoring; /* RESTORED: as in its configuration; an earlier version may have restored it */

    /* REGISTERING: the member's identity and newest configuration, whose members are contacted as well as the founders.
     * DAMAGED: the same, as far as they can still be read; otherwise 0 and empty. RESTORED: only the IDs. */
    uint64_t cluster_id, member_id;
    slice_t configuration;
} joiner_cfg_t;

typedef enum {
    JOINER_SEND,          /* send `bytes` to `url` in a JOIN frame */
    JOINER_SAVE_PROMISE,  /* store `bytes` atomically */
    JOINER_DROP_PROMISE,  /* delete them */
    JOINER_SAVE_EVIDENCE, /* store `bytes` apart from the promise; NULL deletes the evidence */
    JOINER_WAITING, /* log `text`, which says what the member waits for; repeated only if it changes */

    /* Each of the following is the last action. After FOUND and JOIN, and at every start with a WAL, the shell must
     * durably delete the promise before the member runs. Otherwise, losing only the WAL would let an ID vote twice.
     * It deletes the evidence too, whose purpose the WAL now serves. A RESTORED member has a WAL, and appends the
     * configuration of FOUND to it. */
    JOINER_FOUND, /* create the WAL with wal_initial_cluster and the configuration in `bytes` */
    JOINER_JOIN, /* set damaged data aside, then create an empty WAL with the configuration in `bytes` */
    JOINER_REGISTERED, /* `text` is a warning for the log, or NULL */
    JOINER_FAIL        /* `text` says why, and what to do */
} joiner_action_kind_t;

/* The pointers are borrowed until the next call of any joiner function. `text` can contain names and reasons from other
 * members, so log it as a field. */
typedef struct {
    joiner_action_kind_t kind;
    bool is_removed; /* FAIL: the cluster has removed this member */
    /* SEND: urls_parse_each accepts it, and a bounded set of URLs is in use at any time. FOUND and JOIN: the one of
     * `nat_urls` that the member must advertise, or NULL. */
    const char *url;
    const bytes_t *bytes;
    const char *text;
    uint64_t cluster_id, member_id; /* FOUND, JOIN and REGISTERED */
} joiner_action_t;

/* Identifies a list of founders. Returns 0 only for an empty list. */
uint64_t joiner_founders_hash(const urls_t *founders);

/* Call this once the peer listener is open: a founder listens for survivors from `now_us` on. */
joiner_t *joiner_new(const joiner_cfg_t *cfg, uint64_t now_us);
void joiner_destroy(joiner_t **self_p);

/* Returns the content of the JOIN_REPLY for the content of a JOIN frame, or NULL if the request is invalid. The caller
 * owns it. The request is also an input, because it may come from a survivor. A running member answers through its peer
 * actor instead. */
bytes_t *joiner_answer(joiner_t *self, slice_t request);
/* The content of a JOIN_REPLY, on the connection to the `url` of a SEND. */
void joiner_on_reply(joiner_t *self, const char *url, slice_t reply);
/* A PING frame for any member, on the peer listener. The last two are those of peer_ping_t. */
void joiner_on_ping(joiner_t *self, uint64_t cluster_id, slice_t urls, slice_t claim);
/* The latest DNS answer for the founders' name, as one peer URL for each address. */
void joiner_on_hosts(joiner_t *self, const urls_t *hosts, uint64_t now_us);
/* Returns whether only the names in --join tell this process which cluster is its own. If so, the shell calls the next
 * two functions, and leaves an address as soon as its name does, even if it still answers. */
bool joiner_checks_names(const joiner_t *self);
/* The latest DNS answer for the entry at this position in `founders`, as one peer URL for each address. */
void joiner_on_addresses(joiner_t *self, size_t entry, const urls_t *urls);
/* Something has accepted a connection to the `url` of a SEND. */
void joiner_on_connection(joiner_t *self, const char *url);
/* Call this instead of completing a SAVE_PROMISE if the member must not found a cluster at present. The joiner logs the
 * reason, which it copies, and tries again later. */
void joiner_decline_promise(joiner_t *self, const char *reason, uint64_t now_us);

/* Returns false if there is nothing to do before the next input or the deadline. */
bool joiner_next(joiner_t *self, uint64_t now_us, joiner_action_t *action);
/* DEADLINE_NONE after the last action. */
uint64_t joiner_deadline(const joiner_t *self);
