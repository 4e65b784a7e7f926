/* peer: this member's connections to the others. Pure core; the sockets are its shell's.
 * One instance per node, owned by one thread.
 *
 * In:  PEERS (replicator: who belongs to the cluster), PUBLISHED (applier: who was up once), APPLIED (applier: the
 *      feature level in force), PEER (election, replicator, lease, keeper: to be sent), FRAME (network: what came
 *      in), CLOSED (network: a connection has ended, or none can be made), VERDICT and CONFLICT (replicator), ROLE
 *      (election), STOP.
 * Out: PEER (to whom the kind belongs, messages/peer/peer_msg.h), PEER_STATUS and PEERS_LEVEL (gateways), PEER_ENDED
 *      (election and replicator), APPLICATION (replicator), LINK and FRAME (network), CONFLICT (gateways and
 *      maintenance; the shell stores the one that it gets).
 *
 * What comes in is checked here, so that nobody behind it has to: cluster, receiver, membership, checksum.
 * Nothing is queued: a message that cannot be sent or passed on now is lost, and is said again.
 *
 * Who may speak: members; and *guests*, who say with a PING where they listen. A server must listen to a leader
 * that its own log does not know yet (Raft dissertation section 4.1), or it would never learn of it. Ids
 * whose removal is committed are refused, and told so: their process then ends. Processes below the
 * feature level in force are refused, too, and hear nothing but PINGs: the later one that takes their place may
 * know this member by them alone. Processes below LEVEL_FLOOR are refused at any level in force. */
#pragma once

#include "actors/runtime/continuous_backup.h"
#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "actors/runtime/wall_clock.h"
#include "actors/support/peer/peer_metrics.h"
#include "messages/raft_log/history.h"

typedef struct peer peer_t;

typedef struct {
    uint64_t cluster_id, member_id;
    uint64_t
        incarnation; /* the time of the start: tells a restarted member from its earlier self */
    uint64_t level;  /* FEATURE_LEVEL: what this process knows */
    /* What PEERS would say of the log as it was recovered; borrowed. */
    const bytes_t *configuration;
    uint64_t configuration_index;
    bool configuration_is_committed;
    const bytes_t *committed; /* the newest that is known to be committed; borrowed, or NULL */
    const bytes_t
        *urls; /* where this member listens, until the log says so: NUL between them; borrowed */
    bool uses_join;         /* --join: `urls` stay in effect, because the log may be out of date */
    uint64_t founders_hash; /* identifies the list in --join; 0 without it */
    size_t founder_count;   /* in that list, or --bootstrap-expect */
    bool joins_by_one_name; /* --bootstrap-expect */
    bool are_urls_given;    /* `urls` are not just the default */
    const char *name;       /* borrowed; may be NULL */
    const bytes_t *named_urls; /* of the others in --join or --initial-cluster; borrowed, or NULL */
    conflict_t conflict;       /* as recorded in the data directory */
    bool has_run;              /* an earlier process of this member has seen an election */
    history_position_t unsettled; /* the log's last uncommitted entry with a timestamp, or 0 */
    wall_clock_t clock;
    uint64_t heartbeat_us, election_timeout_us;
    continuous_backup_t *continuous_backup;
} peer_cfg_t;

peer_t *peer_new(const peer_cfg_t *cfg, metrics_t *metrics, peer_metrics_t *by_member);
extern const core_ops_t peer_ops;

/* The state of the connection to a member. */
typedef enum {
    LINK_CONNECTING, /* new, or with new URLs; too early to tell */
    LINK_CONFIRMED,  /* the member answers PINGs */
    LINK_STALLED     /* it does not: the shell starts new connection attempts until it does */
} link_state_t;

/* For the shell, which runs on the core's thread. */
link_state_t peer_link_state(const peer_t *self, uint64_t member);
bool peer_is_active(const peer_t *self, uint64_t member);
/* Returns whether a failure of this link could explain why the member has no leader. */
bool peer_needs_link(const peer_t *self, uint64_t member);
/* The time between two connection attempts to a stalled member. */
uint64_t peer_retry_interval_us(const peer_t *self);
