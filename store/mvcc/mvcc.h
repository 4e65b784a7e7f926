/* mvcc: the revisioned data. What is here is shared by readers and the writer; reading is
 * store/mvcc/mvcc_read.h, writing store/mvcc/write/mvcc_write.h. Pure: all storage behind kv_reader_t and kv_t.
 *
 * Columns (docs/internals/data_directory.md has the bytes):
 *   latest   key                          -> revisions, version and lease; the value is in the log
 *   history  escaped key, ~main, ~sub     -> tombstone, or a signpost to the log
 *   log      main, sub                    -> type, superseded (main, sub), mvccpb.KeyValue
 *   lease    id -> TTL;   id, key -> empty
 *   count    first key of a block         -> number of live keys in that block
 *   meta     head, members, compaction progress ...
 * A KeyValue is stored as it goes on the wire, so that an answer copies it. Below feature level 2 latest and
 * history hold whole records: varint sub revision, then the fields 2..6 of mvccpb.KeyValue. */
#pragma once

#include "base/buf.h"
#include "store/kv/kv.h"

typedef struct {
    uint64_t applied_index;
    uint64_t term;     /* of the entry at applied_index */
    int64_t revision;  /* 1 on a fresh store */
    int64_t compacted; /* -1 on a fresh store */
    uint64_t
        level; /* the feature level in force (messages/version.h): which layouts there may be */
    /* The store holds a part of the next entry, which the writer has to finish (store/mvcc/write/mvcc_parts.c). Only a
     * store that was just opened can be in this state. */
    bool is_partial;
} mvcc_head_t;

typedef struct {
    int64_t create_revision;
    int64_t mod_revision;
    int64_t sub; /* position within mod_revision */
    int64_t version;
    int64_t lease;
    slice_t value;
    slice_t wire; /* fields 2..6 of mvccpb.KeyValue, as stored */
    bool in_log;  /* these two lie in the row of the log, and are empty until mvcc_record_load */
    kv_place_t place;   /* of that row, if it is known */
    slice_t compressed; /* `wire` as the log stores it, if it was loaded from a compressed row */
} mvcc_record_t;

/* Does the store keep this row apart, as one that is written once? (kv_batch_append) */
bool mvcc_is_appended(slice_t stored, slice_t value);

/* Who has changed something. Either may be empty: not known. */
typedef struct {
    slice_t user;
    slice_t address; /* of the client, for people to read */
} mvcc_author_t;

/* Outcomes beyond 0 and < 0 are api_error_t values of messages/errors.h (API_COMPACTED, ...). */

/* A half-open interval of keys as the API spells it: empty range_end = one key; "\0" = no end. */
typedef struct {
    slice_t key;
    slice_t range_end;
} mvcc_interval_t;

typedef enum { SORT_NONE = 0, SORT_ASCEND = 1, SORT_DESCEND = 2 } mvcc_sort_order_t;
typedef enum {
    SORT_KEY = 0,
    SORT_VERSION = 1,
    SORT_CREATE = 2,
    SORT_MOD = 3,
    SORT_VALUE = 4
} mvcc_sort_target_t;

/* RangeRequest, already validated. Slices are borrowed. */
typedef struct {
    mvcc_interval_t interval;
    int64_t limit;    /* <= 0: none */
    int64_t revision; /* <= 0: latest */
    mvcc_sort_order_t sort_order;
    mvcc_sort_target_t sort_target;
    bool keys_only;
    bool count_only;
    int64_t min_mod_revision, max_mod_revision, min_create_revision,
        max_create_revision; /* 0 = off */
} mvcc_range_t;
