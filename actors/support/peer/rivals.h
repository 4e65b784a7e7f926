/* rivals: decides whether another process belongs to a second cluster, and which of the two yields
 * (docs/internals/consensus.md#conflicts). Pure functions of what the two members know; no clock is involved. */
#pragma once

#include "messages/peer/conflict.h"
#include "messages/raft_log/history.h"

/* How the other cluster is related to this member's. */
typedef enum {
    KIN_NONE,       /* it is this member's own cluster, or has nothing to do with it */
    KIN_SUSPECT,    /* only flags and addresses suggest that it stands in for this one */
    KIN_ANCESTOR,   /* this member's cluster was forced from it */
    KIN_DESCENDANT, /* it was forced from this member's cluster */
    KIN_SIBLING     /* both go back to the same data in some other way */
} kin_t;

/* What this member knows about itself. */
typedef struct {
    bool is_serving;   /* it has a leader, or had one until recently */
    bool has_majority; /* it can reach a majority of its voters, or cannot tell yet */
    bool has_several;  /* its cluster has several voters */
    bool is_alone;     /* it is the only voter */
    bool is_founder;   /* or its cluster does not use --join */
    bool is_empty;     /* no client has written to its cluster */
    bool has_writes;   /* it has a client's write that the rival lacks */
} own_state_t;

/* What it knows about a process of another cluster that is serving. */
typedef struct {
    kin_t kin;
    bool has_several, is_empty;
    bool is_first;      /* it wins a tie; the two sides agree on this order */
    bool was_member;    /* it has answered under the ID of a member of this cluster */
    bool has_writes;    /* a client has written to it in a history that this member lacks */
    bool is_original;   /* it answers under this member's ID at another address in the flags */
    bool may_be_drill;  /* it has not taken the place of a member of this cluster */
    bool wants_founder; /* it has the same --join, and has reached this member through it */
} rival_t;

/* Relates two different histories by their ancestors. Returns KIN_NONE if they have none in common. */
kin_t rivals_compare_histories(const history_t *own, const history_t *other);
/* Returns the reason for which this member must yield to the rival, or CONFLICT_NONE. */
conflict_t rivals_judge(const own_state_t *own, const rival_t *rival);
