/* mvcc_response: a protobuf message that consists of literal bytes and of reads from the store, and that can be much
 * larger than memory. It is used in three stages:
 *
 *   describe  append bytes and reads, and enclose them in length-delimited fields
 *   prepare   find the exact size, in slices; a small message is read completely in this pass
 *   emit      produce the bytes, in slices
 *
 * The applier describes the response to a write, pins the store, and passes the response to a gateway, which does the
 * rest. Pure; one owner at a time.
 *
 * The reads themselves are declared in mvcc_read.h. They work on any reader of the store, so the writer and the
 * gateways share them. Long ones stop when their budget is spent and resume later, so that a large range does not delay
 * other requests. */
#pragma once

#include "base/memory/shared.h"
#include "messages/errors.h"
#include "store/mvcc/mvcc_read.h"

typedef struct mvcc_response mvcc_response_t;

mvcc_response_t *mvcc_response_new(void);
/* Call it before the reader is destroyed. */
void mvcc_response_destroy(mvcc_response_t **self_p);

/* ---- describing ---- */

/* Append literal bytes to this buffer. */
buf_t *mvcc_response_literal(mvcc_response_t *self);
/* Appends the fields kvs, more and count of a RangeResponse. A range without a revision sees exactly the changes before
 * `place`; for all of revision R, that is (R + 1, 0). The caller has checked the range's revision: a later logical
 * compaction does not make the read fail. Copies the range's slices. */
void mvcc_response_add_range(mvcc_response_t *self, const mvcc_range_t *range, mvcc_place_t place);
/* Appends the key-value pairs that `count` changes of one revision have superseded, each as field number `field`. */
void mvcc_response_add_previous(mvcc_response_t *self, uint32_t field, mvcc_place_t first,
                                int64_t count);
/* Appends the keys of a lease, each as field number `field`. They have no history, so the response cannot be moved. */
void mvcc_response_add_lease_keys(mvcc_response_t *self, uint32_t field, int64_t lease);

typedef struct {
    size_t offset, items;
} mvcc_response_mark_t;
mvcc_response_mark_t mvcc_response_mark(const mvcc_response_t *self);
/* Makes everything after the mark the content of a length-delimited field. Enclose inner fields first. A mark can be
 * used again, for a field around that field. */
void mvcc_response_enclose(mvcc_response_t *self, mvcc_response_mark_t mark, uint32_t field);
/* False if the literal bytes are the whole message. */
bool mvcc_response_has_reads(const mvcc_response_t *self);
/* Returns true if a read keeps several records in memory to sort them. */
bool mvcc_response_sorts(const mvcc_response_t *self);
/* Makes mvcc_response_prepare return `error` as soon as the message is known to exceed `bytes_max`. */
void mvcc_response_limit(mvcc_response_t *self, size_t bytes_max, api_error_t error);

/* Ends the description. Reads use `reader`, whose head this is, and which must not change. */
void mvcc_response_bind(mvcc_response_t *self, const kv_reader_t *reader, const mvcc_head_t *head);
/* Like mvcc_response_bind, but takes a snapshot of `store` (kv_t), and holds both until the response is destroyed. */
void mvcc_response_pin(mvcc_response_t *self, shared_t *store, const mvcc_head_t *head);
/* The same with the snapshot of a pinned response. Both responses must then be used by the same thread. */
void mvcc_response_share_pin(mvcc_response_t *self, const mvcc_response_t *pinned);
/* Continues on a newer state of the store, so that a slow reader does not keep an old one alive. Call it between
 * slices. It releases the pinned snapshot. Returns false and changes nothing if `head` is older, if it is
 * compacted beyond what is still to be read, or while a sort by value is in progress. */
bool mvcc_response_move(mvcc_response_t *self, const kv_reader_t *reader, const mvcc_head_t *head);
/* Returns true if it is in the middle of a count, which a move would start over. */
bool mvcc_response_is_counting(const mvcc_response_t *self);
/* Frees memory between slices. The read continues more slowly, especially if the store has changed since its view was
 * taken (kv_leveldb_view.c). A count keeps its iterators, because it would have to start over. */
void mvcc_response_close_iterators(mvcc_response_t *self);

/* ---- producing: both functions subtract what they have used from *budget ---- */

/* Finds the size. It keeps about the first `keep_bytes` that it reads (pass the same number each time), so a message
 * up to that size is read only once. Returns 0, MVCC_MORE_WORK, the error of mvcc_response_limit, or < 0. */
int mvcc_response_prepare(mvcc_response_t *self, size_t keep_bytes, mvcc_budget_t *budget)
    __attribute__((warn_unused_result));
/* The exact size, once mvcc_response_prepare has returned 0. */
size_t mvcc_response_size(const mvcc_response_t *self);
/* Appends the next bytes to `out`: about budget->bytes, and possibly none while it filters or sorts. Large values are
 * split. Returns 0 with the last byte, MVCC_MORE_WORK, or < 0. */
int mvcc_response_emit(mvcc_response_t *self, mvcc_budget_t *budget, buf_t *out)
    __attribute__((warn_unused_result));
/* The memory that kept bytes, keys and sorting use. It can grow in both stages, by one slice at a time. */
size_t mvcc_response_held_bytes(const mvcc_response_t *self);
