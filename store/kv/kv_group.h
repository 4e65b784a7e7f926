/* kv_group: makes several batches visible to snapshots at once. The writer uses a group for a revision that is too
 * large for one batch. A group is not atomic on disk: after a crash the store may hold only its first batches
 * (store/mvcc/write/mvcc_parts.c deals with that). Works on any implementation of store/kv/kv.h. */
#pragma once

#include "store/kv/kv.h"

/* Until kv_group_end, new snapshots show the store as it is now. kv_latest still shows every write. Does nothing if a
 * group is open. Writer's thread only. */
void kv_group_begin(kv_t *kv);
/* New snapshots show all writes again. Does nothing if no group is open. Writer's thread only. */
void kv_group_end(kv_t *kv);
