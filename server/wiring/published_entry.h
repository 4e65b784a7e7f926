/* published_entry: checks whether a member's WAL shows that it had finished joining the cluster before it stopped.
 * Pure.
 *
 * Normally the store shows this. But the WAL records a commit index only with the next append, so after a restart the
 * entry that published the member may not be known to be committed, and is not applied. */
#pragma once

#include "store/wal/wal_recover.h"

/* True if the log contains the entry that published this member's name and client URLs. The batch with that entry
 * recorded the leader's commit index, so the store is no further behind than that of any restarted member. */
bool published_entry_is_in_wal(const wal_recovered_t *log);
