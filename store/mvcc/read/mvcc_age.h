/* mvcc_age: maps between revisions and their timestamps. Pure, and thread-safe on snapshots. Revisions written below
 * feature level 2 have no timestamp, and precede all that have one. */
#pragma once

#include "store/mvcc/mvcc.h"

/* Finds the timestamp of a revision, or 0 if it has none or compaction has removed it. Returns 0 or < 0. */
int mvcc_time_of(const kv_reader_t *reader, int64_t revision, uint64_t *time_ms)
    __attribute__((warn_unused_result));

/* Finds the newest uncompacted revision whose timestamp is at most `time_ms`, by binary search. Sets *revision to 0 if
 * there is none. Returns 0 or < 0. */
int mvcc_revision_at(const kv_reader_t *reader, const mvcc_head_t *head, uint64_t time_ms,
                     int64_t *revision) __attribute__((warn_unused_result));

/* Finds the timestamp of the first revision at or after `from` that has one, or 0 if none has. `from` may be the
 * compacted revision. Returns 0 or < 0. */
int mvcc_first_time(const kv_reader_t *reader, const mvcc_head_t *head, int64_t from,
                    uint64_t *time_ms) __attribute__((warn_unused_result));
