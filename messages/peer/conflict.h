/* conflict: the reasons for which a member with intact data stops serving (docs/internals/consensus.md). Pure. */
#pragma once

#include "base/bytes.h"

/* Members send these numbers to each other, so they never change. */
typedef enum {
    CONFLICT_NONE,
    CONFLICT_RIVAL,     /* another cluster serves in place of this member's */
    CONFLICT_REMOVED,   /* a cluster has continued without this member and its majority */
    CONFLICT_HISTORY,   /* it has committed entries that the cluster has lost */
    CONFLICT_DUPLICATE, /* another process runs under its member ID */
    CONFLICT_EMPTY,     /* it has founded an empty cluster in place of one that is serving */
    CONFLICT_COUNT
} conflict_t;

/* The content of CONFLICT. */
typedef struct {
    conflict_t own;
    bool is_restoring; /* from peer: the cluster does not serve yet, as in quoral.Configuration */
    bool is_contested; /* from peer: a cluster with a common ancestor is serving too */
    /* From peer: one line for each other process that is in conflict with this member's cluster, or NULL. The lines
     * are printable ASCII, but quote names and URLs from the network. */
    bytes_t *others;
} msg_conflict_t;

/* One word, for logs, metrics and the data directory. */
const char *conflict_name(conflict_t conflict);
/* Returns CONFLICT_COUNT for any other text. */
conflict_t conflict_named(slice_t name);
/* The cause and the remedy, as a sentence about the affected member. Empty for CONFLICT_NONE. */
const char *conflict_explain(conflict_t conflict);
