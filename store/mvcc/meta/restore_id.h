/* restore_id: identifies the data that `quoralutl snapshot restore` loaded into a store, so that members restored from
 * different snapshots, or with different options, recognize each other (docs/internals/consensus.md, "Restored
 * members"). Pure.
 *
 * The id is a row of the store. It is therefore copied with the data when a member receives a snapshot from the leader,
 * and always describes the data that it is stored with. */
#pragma once

#include "store/mvcc/write/mvcc_write.h"

/* Sets *id to 0 if the store has none: it was never restored, or by a version before 0.7.0. Returns 0 or < 0. */
int restore_id_read(const kv_reader_t *reader, uint32_t *id) __attribute__((warn_unused_result));
/* Writes the id, which must not be 0, as part of the open entry. */
int restore_id_write(mvcc_t *mvcc, uint32_t id) __attribute__((warn_unused_result));
