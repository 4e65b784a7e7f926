/* mvcc_rest: sends a large value of the log in pieces, so that a slow reader holds no copy of it. Pure. */
#pragma once

#include "store/mvcc/mvcc_internal.h"

/* The end of a record that did not fit into a slice. All zeros if there is none. */
typedef struct {
    size_t len;
    mvcc_position_t at; /* of the record's row */
    slice_t stored;     /* the whole record, which points into the log */
    bool is_compressed;
} mvcc_rest_t;

/* Like mvcc_kv_field, and subtracts from *bytes_left. If `may_split`, the end of a large record that does not fit is
 * left in *self. That needs the record's position, `wire` and `compressed`, as loaded from the log. */
void mvcc_rest_begin(mvcc_rest_t *self, buf_t *out, uint32_t field, slice_t key,
                     const mvcc_record_t *record, bool may_split, size_t *bytes_left);
/* Appends up to *bytes_left more bytes. Returns 0 if nothing is left, MVCC_MORE_WORK, or KV_ECORRUPT. */
int mvcc_rest_append(mvcc_rest_t *self, buf_t *out, size_t *bytes_left)
    __attribute__((warn_unused_result));
/* Finds the same record through another reader. Returns false if that fails. The old reader must still exist. */
bool mvcc_rest_move(mvcc_rest_t *self, const kv_reader_t *reader);
