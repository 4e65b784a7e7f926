/* mvcc_read: ranges, history, leases and head, from any reader. Pure; thread-safe on snapshots.
 * Long work is cut into slices by the caller's budget, so that no reader starves another. */
#pragma once

#include "messages/removal.h"
#include "store/mvcc/mvcc.h"

/* head from this very reader. Fresh stores answer {0, 0, 1, -1}. */
int mvcc_head(const kv_reader_t *reader, mvcc_head_t *head) __attribute__((warn_unused_result));

/* *yes: no row is left that the last compaction has to delete. 0 or < 0. */
int mvcc_is_compacted(const kv_reader_t *reader, const mvcc_head_t *head, bool *yes)
    __attribute__((warn_unused_result));

/* The revision at which the first feature level came into force: members that do not agree about it have come apart.
 * 0 before. */
int mvcc_level_revision(const kv_reader_t *reader, uint64_t *revision)
    __attribute__((warn_unused_result));

/* The live record of one key, now. KV_ABSENT when there is none. *record is valid until *value is freed, and no longer
 * than kv_appended says. */
int mvcc_get(const kv_reader_t *reader, slice_t key, kv_value_t *value, mvcc_record_t *record)
    __attribute__((warn_unused_result));

/* The same in a view whose head is known: the next get of the key finds it sooner. */
int mvcc_get_latest(const kv_reader_t *reader, const mvcc_head_t *head, slice_t key,
                    kv_value_t *value, mvcc_record_t *record) __attribute__((warn_unused_result));

/* Prefetches the records of up to KV_EXPECT_MAX keys that are about to be read. */
void mvcc_expect(const kv_reader_t *reader, const slice_t *keys, size_t count);

/* The same without the value: `value` and `wire` of the record may be empty. */
int mvcc_get_revisions(const kv_reader_t *reader, slice_t key, kv_value_t *value,
                       mvcc_record_t *record) __attribute__((warn_unused_result));

/* ---- ranges ---- */
typedef struct mvcc_cursor mvcc_cursor_t;

/* Checks the revision against `head` (which the caller read from the same reader): 0, API_COMPACTED,
 * API_FUTURE_REVISION or < 0. Copies the request's slices. */
int mvcc_cursor_new(mvcc_cursor_t **self_p, const kv_reader_t *reader, const mvcc_head_t *head,
                    const mvcc_range_t *range) __attribute__((warn_unused_result));
void mvcc_cursor_destroy(mvcc_cursor_t **self_p);
typedef struct {
    size_t keys;  /* look at no more than so many keys ... */
    size_t bytes; /* ... and append no more than about so many bytes per step */
} mvcc_budget_t;
/* One slice of work. Appends `kvs` (field 2 of RangeResponse, wire-ready) to `out`.
 * 0 = finished; MVCC_MORE_WORK = call again; < 0. */
enum { MVCC_MORE_WORK = 1000 };
int mvcc_cursor_step(mvcc_cursor_t *self, mvcc_budget_t budget, buf_t *out)
    __attribute__((warn_unused_result));
/* Like mvcc_cursor_step, but subtracts what it has used from *budget, and may stop in the middle of a large value. */
int mvcc_cursor_run(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
    __attribute__((warn_unused_result));
/* After the end: appends the fields `more` and `count` of RangeResponse. */
void mvcc_cursor_append_end(const mvcc_cursor_t *self, buf_t *out);
/* After the end: number of keys in the interval at that revision, and whether limit cut the answer. */
int64_t mvcc_cursor_count(const mvcc_cursor_t *self);
bool mvcc_cursor_more(const mvcc_cursor_t *self);
/* kvs appended so far, and the last key appended (for RangeStream, which goes on from there on a
 * fresh snapshot at the same revision). */
int64_t mvcc_cursor_emitted(const mvcc_cursor_t *self);
slice_t mvcc_cursor_last_key(const mvcc_cursor_t *self);
/* Memory held for sorting, to be charged to the caller's budget. */
size_t mvcc_cursor_held_bytes(const mvcc_cursor_t *self);

/* All of a range at once, as fields 2..4 of RangeResponse. 0, API_COMPACTED, API_FUTURE_REVISION, < 0. */
int mvcc_range(const kv_reader_t *reader, const mvcc_head_t *head, const mvcc_range_t *range,
               buf_t *out) __attribute__((warn_unused_result));

/* ---- history, for watches that start in the past ---- */
typedef struct {
    bool is_delete;
    int64_t revision;
    int64_t sub;
    uint64_t time_ms; /* of the revision, since 1970; 0: not known */
    mvcc_author_t author;
    removal_t removal; /* of a deletion */
    slice_t key;
    slice_t kv; /* wire bytes of the event's mvccpb.KeyValue (DELETE: key and mod_revision only) */
    slice_t prev_kv; /* wire bytes of the KeyValue before; empty if none or compacted */
} mvcc_event_t;
/* Called for each event in (revision, sub) order; slices are valid during the call. Non-zero stops. */
typedef int (*mvcc_event_fn)(void *context, const mvcc_event_t *event);

/* Delivers the events of one interval, from a place in a revision up to revision `to`. Stops once it has read
 * `max_rows` log rows, or before the event for which `fn` returns 1, which it then returns. *from becomes the place of
 * the first row that is left, which is (to + 1, 0) at the end. Without `want_prev`, previous values are not read.
 * Returns API_COMPACTED if *from is below the compacted revision. */
typedef struct {
    int64_t revision;
    int64_t sub;
} mvcc_place_t;
int mvcc_events_from(const kv_reader_t *reader, const mvcc_head_t *head, mvcc_place_t *from,
                     int64_t to, const mvcc_interval_t *interval, bool want_prev, size_t max_rows,
                     mvcc_event_fn fn, void *context) __attribute__((warn_unused_result));

/* Like mvcc_events_from, but `select` decides for each change whether `fn` gets it, and whether its previous value is
 * read. After `max_rows` rows, it continues to the end of the revision. */
typedef enum { MVCC_SKIP, MVCC_DELIVER, MVCC_DELIVER_WITH_PREVIOUS } mvcc_selection_t;
typedef mvcc_selection_t (*mvcc_select_fn)(void *context, int64_t revision, slice_t key,
                                           bool is_delete);
int mvcc_events_selected(const kv_reader_t *reader, const mvcc_head_t *head, mvcc_place_t *from,
                         int64_t to, size_t max_rows, mvcc_select_fn select, mvcc_event_fn fn,
                         void *context) __attribute__((warn_unused_result));

/* The deletions among them alone, with from <= revision <= to, and without a walk through what else has changed: key by
 * key, the newest of a key first. Those that are compacted, or from below feature level 2, are left out. Looks at about
 * `max_rows` rows, or stops in front of the event for which `fn` returns 1 (which is returned). `place` is empty at
 * first, says where to go on, and is empty when all is done. */
int mvcc_removals(const kv_reader_t *reader, const mvcc_head_t *head,
                  const mvcc_interval_t *interval, int64_t from, int64_t to, size_t max_rows,
                  mvcc_event_fn fn, void *context, buf_t *place)
    __attribute__((warn_unused_result));

/* ---- leases as data ---- */
typedef struct {
    int64_t id, ttl_s;
    int64_t remaining_s; /* the checkpoint, below ttl_s; 0 = none */
    uint64_t
        granted_index; /* of the grant's log entry; 0 = it was granted below LEVEL_CHECKPOINTS */
    uint64_t fixed_ms; /* the fixed deadline, in the log's Unix time; 0 = none */
} mvcc_lease_t;
/* Returns 0, KV_ABSENT or < 0. */
int mvcc_lease_get(const kv_reader_t *reader, int64_t id, mvcc_lease_t *lease)
    __attribute__((warn_unused_result));
int mvcc_lease_ttl(const kv_reader_t *reader, int64_t id, int64_t *ttl_s)
    __attribute__((warn_unused_result));
typedef int (*mvcc_lease_fn)(void *context, const mvcc_lease_t *lease);
/* All leases, ordered by their ids as unsigned numbers, from `from` on. Ends with the function's first result but 0. */
int mvcc_leases(const kv_reader_t *reader, int64_t from, mvcc_lease_fn fn, void *context)
    __attribute__((warn_unused_result));
typedef int (*mvcc_key_fn)(void *context, slice_t key);
/* The keys of a lease, in order, from `from` on (empty: all). Ends with the function's first result but 0. */
int mvcc_lease_keys(const kv_reader_t *reader, int64_t id, slice_t from, mvcc_key_fn fn,
                    void *context) __attribute__((warn_unused_result));

/* ---- meta: small named values (members, cluster version, alarms) ---- */
#define MVCC_META_MEMBERS                                                                          \
    "members" /* the applied quoral.Configuration, with what members published */
#define MVCC_META_CLUSTER_VERSION "cluster_version"
int mvcc_meta_get(const kv_reader_t *reader, const char *name, kv_value_t *value)
    __attribute__((warn_unused_result));
/* These two return 0 or < 0. A number is stored as a varint, and is 0 if its row is missing. */
int mvcc_meta_has(const kv_reader_t *reader, const char *name, bool *yes)
    __attribute__((warn_unused_result));
int mvcc_meta_number(const kv_reader_t *reader, const char *name, uint64_t *number)
    __attribute__((warn_unused_result));

/* ---- HashKV: a sum over what logically survives at a revision; from feature level 3 on etcd's.
 * Reads the whole store, in slices; keeper only ---- */
typedef struct mvcc_hasher mvcc_hasher_t;
/* revision <= 0: the current one. 0, API_COMPACTED or API_FUTURE_REVISION; then *self_p is NULL. */
int mvcc_hasher_new(mvcc_hasher_t **self_p, const kv_reader_t *reader, const mvcc_head_t *head,
                    int64_t revision) __attribute__((warn_unused_result));
/* For members that compare their stores, at any feature level: also of the rows by which readers find a key's latest
 * record, which etcd's sum leaves out. */
int mvcc_hasher_new_of_all(mvcc_hasher_t **self_p, const kv_reader_t *reader,
                           const mvcc_head_t *head, int64_t revision)
    __attribute__((warn_unused_result));
void mvcc_hasher_destroy(mvcc_hasher_t **self_p); /* before the reader */
/* Looks at about `rows` records. 0 = done, MVCC_MORE_WORK, < 0. */
int mvcc_hasher_step(mvcc_hasher_t *self, size_t rows) __attribute__((warn_unused_result));
uint32_t mvcc_hasher_result(const mvcc_hasher_t *self);
int64_t mvcc_hasher_revision(const mvcc_hasher_t *self); /* the one that is hashed */
