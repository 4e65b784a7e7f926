/* lease_entries: tracks the committed entries that can end or shorten a lease. With this list the lease actor can
 * answer a keepalive without waiting for the applier to work through unrelated entries. Pure; embedded in the
 * replicator. The list holds only entries that are not known to be applied, so it is smaller than the log. */
#pragma once

#include "actors/replicator/raft_log.h"

typedef struct {
    uint64_t scanned; /* the log has been examined up to this index */
    uint64_t
        unlisted_index; /* no relevant entry that is missing from `revokes` is above this index */
    uint64_t checkpoint_index, checkpoint_term; /* of the last checkpoint entry */
    lease_revoke_t *revokes;                    /* in log order */
    size_t count, capacity;
} lease_entries_t; /* zero-initialized is empty */

void lease_entries_deinit(lease_entries_t *self);
/* Forgets the entries up to `applied`. Call it before the log drops them. */
void lease_entries_forget(lease_entries_t *self, const raft_log_t *log, uint64_t applied);
/* Describes the entries up to `commit` for the leader of `term`. Omits revocations up to `after`. */
lease_revokes_t *lease_entries_list(lease_entries_t *self, const raft_log_t *log, uint64_t after,
                                    uint64_t commit, uint64_t term);
