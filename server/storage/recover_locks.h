/* recover_locks: builds the log entries with which `quorald recover` ends all locks and elections, by the rule of
 * store/etcd/import_locks.h. Pure.
 *
 * The entries are ordinary revocations and deletions. Like lease expiries they have no origin, which distinguishes them
 * from client writes.
 *
 * A candidate in etcd's Go client wins when the keys ahead of it are deleted, without checking its own. All waiters
 * would therefore win at once, if the recovery's compaction did not fail their watches. */
#pragma once

#include "messages/raft_log/entry.h"
#include "store/kv/kv.h"

/* Appends entries without an index or a term, and counts the keys of holders and waiters. Returns 0 or < 0. */
int recover_locks_entries(const kv_reader_t *store, uint64_t time_ms, entries_t *entries,
                          uint64_t *keys) __attribute__((warn_unused_result));
