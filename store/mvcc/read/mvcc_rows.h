/* mvcc_rows: iterates over all stored history in (revision, sub) order, like etcd's bucket `key`. Pure; works on any
 * reader, in bounded steps.
 *
 * As in etcd, this includes rows that a running compaction has not deleted yet. In stores written below feature level
 * 2, some records are outside the log (docs/internals/data_directory.md#key-layout). */
#pragma once

#include "store/mvcc/mvcc_read.h"

typedef struct {
    mvcc_place_t at;
    bool is_delete;
    slice_t key;
    slice_t kv; /* mvccpb.KeyValue; for a delete it has only the key */
    bool has_superseded;
    /* The position of the record that this change replaced, which may no longer be stored. */
    mvcc_place_t superseded;
    uint64_t time_ms; /* of the revision; 0 if unknown */
    mvcc_author_t author;
} mvcc_row_t;

typedef struct mvcc_rows mvcc_rows_t;

/* `reader` belongs to a snapshot that outlives the iterator, and `head` is that snapshot's head. `bytes` limits the
 * memory for locating records outside the log. */
mvcc_rows_t *mvcc_rows_new(const kv_reader_t *reader, const mvcc_head_t *head, size_t bytes);
void mvcc_rows_destroy(mvcc_rows_t **self_p);
/* Skips decompression. Only the length of a row's `kv` is valid from then on. */
void mvcc_rows_lengths_only(mvcc_rows_t *self);
/* Skips the revisions before this one, and the records without a log row, which are all compacted. Call it first. */
void mvcc_rows_start_at(mvcc_rows_t *self, int64_t revision);
/* Returns 0 with the next row, which is valid until the next call; KV_ABSENT at the end; MVCC_MORE_WORK if the budget
 * *rows_left is used up, in which case call it again; or < 0. */
int mvcc_rows_next(mvcc_rows_t *self, size_t *rows_left, mvcc_row_t *row)
    __attribute__((warn_unused_result));
