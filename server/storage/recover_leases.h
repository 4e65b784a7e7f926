/* recover_leases: builds the log entries with which `quorald recover` clears all lease checkpoints. Pure.
 *
 * The survivor may lack the entry with which an acknowledged keepalive cleared a checkpoint. That checkpoint would make
 * the lease expire early. */
#pragma once

#include "messages/raft_log/entry.h"
#include "store/kv/kv.h"

/* Appends entries without an index or a term. Returns 0 or < 0. */
int recover_leases_entries(const kv_reader_t *store, uint64_t time_ms, entries_t *entries)
    __attribute__((warn_unused_result));
