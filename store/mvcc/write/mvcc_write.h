/* mvcc_write: the state machine. Applies entries in log order to an overlay and writes a span of
 * them as one batch together with `head`; a very large entry takes several batches (store/mvcc/write/mvcc_parts.c).
 * Deterministic: equal entries give equal stores.
 * Pure; one owner (the applier). n entries in one span equal n spans of one (tested). */
#pragma once

#include "store/mvcc/mvcc.h"
#include "store/mvcc/mvcc_read.h"

typedef struct mvcc mvcc_t;

/* Reads head from the store. < 0 with *error_p (yours) when the store is broken, or written by a later version. */
int mvcc_new(mvcc_t **self_p, kv_t *kv, char **error_p) __attribute__((warn_unused_result));
void mvcc_destroy(mvcc_t **self_p);
/* head as of the entries applied so far, the open span included. */
const mvcc_head_t *mvcc_current(const mvcc_t *self);
/* Number of live keys, the open span included. */
uint64_t mvcc_keys(const mvcc_t *self);
/* Reads that see the open span. Good until the next change. */
const kv_reader_t *mvcc_reader(mvcc_t *self);

/* Replaces LIMIT_ENTRY_BYTES, so that tests can treat small entries as large. */
void mvcc_limit_entry_bytes(mvcc_t *self, size_t bytes);
/* Increments *counter after each part of a large entry, so that other threads can see the progress. */
void mvcc_count_parts(mvcc_t *self, _Atomic uint64_t *counter);

/* ---- one entry: begin, any operations, end ---- */
/* time_ms: when the leader appended it, in milliseconds since 1970; 0: none was said. */
void mvcc_entry_begin(mvcc_t *self, uint64_t index, uint64_t term, uint64_t time_ms);
/* Whose entry it is; lasts as long as the entry. Between begin and the first change; never: nobody's. */
void mvcc_entry_of(mvcc_t *self, const mvcc_author_t *author);
/* Ends the entry; if it changed a key, the revision has grown by one. Never fails: what must be
 * refused was refused before anything was changed. */
void mvcc_entry_end(mvcc_t *self);
/* The revision a change in this entry has or would have; what reads inside a writing Txn report. */
int64_t mvcc_entry_revision(const mvcc_t *self);
/* Has the open entry changed a key? Then reads inside it are at mvcc_entry_revision. */
bool mvcc_entry_changed(const mvcc_t *self);
/* How often it has done so. */
int64_t mvcc_entry_changes(const mvcc_t *self);
/* True if a part of the open entry was written before a crash. The caller must then skip its checks, which passed the
 * first time and would now see a half-changed store, and make the same puts and deletes in the same order. Their
 * results are meaningless. */
bool mvcc_entry_is_resumed(const mvcc_t *self);
/* The caller's record of the decisions that select the entry's operations, to be filled before the first change. It is
 * stored with each part. It is empty at the start of an entry, unless the entry is resumed. */
buf_t *mvcc_entry_plan(mvcc_t *self);

typedef struct {
    slice_t key, value;
    int64_t lease;
    bool ignore_value, ignore_lease;
} mvcc_put_t;
/* Would the put be refused? 0, API_LEASE_NOT_FOUND, API_KEY_NOT_FOUND or < 0. Changes nothing. */
int mvcc_put_check(mvcc_t *self, const mvcc_put_t *put) __attribute__((warn_unused_result));
/* 0 or < 0. If prev is not NULL and the key existed, its KeyValue is appended as wire bytes (without
 * a tag) and *existed is true. */
int mvcc_put(mvcc_t *self, const mvcc_put_t *put, buf_t *prev, bool *existed)
    __attribute__((warn_unused_result));
/* The key-value pairs that a delete has removed, for its response. */
typedef struct {
    buf_t kvs; /* each as field number 3 (prev_kvs of DeleteRangeResponse); the caller frees it */
    size_t bytes_max;
    bool is_too_large; /* they exceed bytes_max: `kvs` is empty, but all keys are deleted */
} mvcc_previous_t;
/* `previous` may be NULL. */
int mvcc_delete_range(mvcc_t *self, const mvcc_interval_t *interval, int64_t *deleted,
                      mvcc_previous_t *previous) __attribute__((warn_unused_result));
/* API_LEASE_EXISTS */
int mvcc_lease_grant(mvcc_t *self, int64_t id, int64_t ttl_s) __attribute__((warn_unused_result));
/* Like mvcc_lease_grant, with a fixed deadline unless `fixed_ms` is 0. A deadline needs LEVEL_DEADLINES. */
int mvcc_lease_grant_until(mvcc_t *self, int64_t id, int64_t ttl_s, uint64_t fixed_ms)
    __attribute__((warn_unused_result));
/* Records a lease's remaining TTL; a value outside (0, TTL) clears the checkpoint instead. Needs LEVEL_CHECKPOINTS.
 * Returns 0 with the stored value in *remaining_s, or API_LEASE_NOT_FOUND if the lease is gone or was granted after the
 * log entry `as_of`: the value was then meant for an earlier lease with the same ID. */
int mvcc_lease_checkpoint(mvcc_t *self, int64_t id, uint64_t as_of, int64_t *remaining_s)
    __attribute__((warn_unused_result));
/* Removes the lease and deletes its keys, sorted, in one revision. API_LEASE_NOT_FOUND. */
int mvcc_lease_revoke(mvcc_t *self, int64_t id) __attribute__((warn_unused_result));
/* Lets the caller of mvcc_lease_expire inspect the lease without reading it a second time. */
typedef struct {
    /* Called for each key before it is deleted, in ascending order. Returns 0 or < 0. May be NULL. */
    int (*on_key)(void *context, const kv_reader_t *reader, slice_t key);
    void *context;
    int64_t ttl_s; /* receives the lease's TTL */
} mvcc_lease_visitor_t;
/* Like mvcc_lease_revoke, but records the deletions as an expiry. */
int mvcc_lease_expire(mvcc_t *self, int64_t id, mvcc_lease_visitor_t *visitor)
    __attribute__((warn_unused_result));
/* Returns the number of keys deleted since mvcc_new, including those of the open entry. It is not stored. */
uint64_t mvcc_deletions(const mvcc_t *self);
/* How many there are, from now on counted here: they count as use of the store. Between entries. */
void mvcc_know_leases(mvcc_t *self, uint64_t count);
/* Logical compaction: from now on reads below `revision` fail. API_COMPACTED, API_FUTURE_REVISION. */
int mvcc_compact(mvcc_t *self, int64_t revision) __attribute__((warn_unused_result));
/* The feature level in force; it never goes down. */
void mvcc_raise_level(mvcc_t *self, uint64_t level);
int mvcc_meta_put(mvcc_t *self, const char *name, slice_t value)
    __attribute__((warn_unused_result));

/* ---- the span ---- */
/* Events of the entries since the last commit, in (revision, sub) order; valid until the commit. */
typedef struct {
    bool is_delete;
    int64_t revision;
    int64_t sub;
    uint64_t time_ms;  /* of the revision; 0: not known */
    removal_t removal; /* of a deletion */
    bytes_t *kv;       /* wire bytes of mvccpb.KeyValue */
    size_t key_offset; /* where the key's bytes start in kv */
    size_t key_len;
    bytes_t *prev_kv; /* or NULL */
    bytes_t *author;  /* as fields of quoral.Details; NULL: not known */
} mvcc_change_t;
typedef enum {
    MVCC_COLLECT_NOTHING,
    MVCC_COLLECT_WITHOUT_PREVIOUS, /* prev_kv is always NULL */
    MVCC_COLLECT_WITH_PREVIOUS     /* the default */
} mvcc_collect_t;
/* Between spans. */
void mvcc_collect_changes(mvcc_t *self, mvcc_collect_t mode);
/* True if the changes of the span's last entry were too large to collect. Their keys lie between *first and *last
 * inclusive, which are valid until the commit. */
bool mvcc_changes_omitted(const mvcc_t *self, slice_t *first, slice_t *last);
/* Moves the changes out; array and references are the caller's. NULL when there are none. */
mvcc_change_t *mvcc_changes_take(mvcc_t *self, size_t *count);
size_t mvcc_span_bytes(const mvcc_t *self);
/* True if the span's last entry was written in parts. */
bool mvcc_entry_was_split(const mvcc_t *self);
/* True after an entry that was written in parts or whose changes were omitted: commit before the next entry. */
bool mvcc_span_must_end(const mvcc_t *self);
/* Writes the span as one batch with head. 0 or < 0. */
int mvcc_commit(mvcc_t *self) __attribute__((warn_unused_result));

/* ---- compaction's background work: between spans ---- */
/* Deletes what compaction up to head.compacted made unreachable, at most `max_rows` log rows per call, progress
 * in the same batch; resumes after a restart. 0 = nothing left; MVCC_MORE_WORK; < 0.
 * *removed: records deleted. Only between mvcc_commit and the next mvcc_entry_begin. */
int mvcc_compact_step(mvcc_t *self, size_t max_rows, size_t *removed)
    __attribute__((warn_unused_result));
bool mvcc_compact_pending(const mvcc_t *self);
/* Compactions up to this revision have nothing left to delete. */
int64_t mvcc_compact_done(const mvcc_t *self);
