/* behind: whether a member lacks evidence that it is current, and why (docs/concepts/guarantees.md). Pure. The
 * replicator decides this (actors/replicator/behind_rule.h), and reports each change to the actors that act on it. */
#pragma once

#include <stdbool.h>

/* The request timeout is this plus two election timeouts, as in etcd. */
enum { REQUEST_TIMEOUT_BASE_US = 5000000 };

typedef enum {
    BEHIND_NONE,
    BEHIND_UNANSWERED,
    BEHIND_LINK,
    BEHIND_DISK,
    BEHIND_FULL, /* a full disk has frozen it (messages/peer/peer_space.h) */
    BEHIND_APPLIER
} behind_cause_t;

typedef struct {
    behind_cause_t cause;
    /* These four are false without a cause. */
    bool others_serve; /* a leader still sends heartbeats, so clients have somewhere else to go */
    bool is_sustained; /* the member has been behind for another election timeout */
    bool is_timed_out; /* the fault has lasted for the request timeout, so it is not a mere pause */
    bool is_unanswered;    /* the leader does not answer it in time, whatever the cause */
    bool would_reset_help; /* with BEHIND_FULL: it can safely give up its store to make space */
    /* This is reported even without a cause, because it can be the reason why there is no leader. */
    bool is_disk_stalled;
    /* These need no cause either. Both mean that a majority of the voters is running and has disk space. */
    bool others_have_space;  /* without this member, so its disk must raise no alarm */
    bool majority_has_space; /* and this member leads, so it clears the alarms of full disks */
} behind_t;

/* These take any cause but BEHIND_NONE. */
const char *behind_reason(behind_cause_t cause);
const char *behind_remedy(behind_cause_t cause);
