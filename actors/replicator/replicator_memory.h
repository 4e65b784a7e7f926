/* replicator_memory: the members' memory budgets, and the log's shares of them (docs/internals/consensus.md, "Memory").
 * Pure; a part of the replicator.
 *
 * The queues of the WAL writer, the peer actor and libzmq need no shares of their own. They hold only entries that are
 * unapplied, in a follower's window, or forwarded. */
#pragma once

#include "actors/replicator/progress.h"
#include "actors/replicator/replicator.h"

/* Returns the bytes of unapplied entries, or of held proposals, that this member has room for. */
size_t replicator_own_share(const replicator_t *self);
/* The same for the smallest voter. */
size_t replicator_cluster_share(const replicator_t *self);
/* The same for a follower. */
size_t replicator_follower_share(const progress_t *follower);
/* Returns the size of the log in memory above which applied entries are dropped. */
size_t replicator_cache_share(const replicator_t *self);

/* Returns what this member reports in its acknowledgments. */
peer_budgets_t replicator_budgets(const replicator_t *self);
/* Publishes the smallest budget to the other actors. Ignores 0. */
void replicator_set_smallest_budget(replicator_t *self, uint64_t bytes);
/* Leader: derives the smallest budget and the followers' windows from their reports. */
void replicator_apply_budgets(replicator_t *self);
