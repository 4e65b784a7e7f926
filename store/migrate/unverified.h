/* unverified: live keys and leases that may have been resurrected (store/migrate/legacy_repair.h), where the local
 * store cannot decide. The other members can: rows are resurrected but never lost, so if a member has applied as many
 * entries and lacks the key, the key was deleted. Pure.
 *
 * What is unverified is the record at one position, so overwriting the key resolves the question. A lease has the
 * position (0, 0), and its id may be granted again.
 *
 * Members exchange lists of unverified rows. Each item is: varint length, stored key, varint mod_revision, varint
 * sub. */
#pragma once

#include "store/mvcc/write/mvcc_write.h"

typedef struct {
    slice_t stored; /* the row's key, including its column byte */
    int64_t revision, sub;
} unverified_row_t;

/* Sets `out` to the key of the row that marks the row `stored` as unverified. */
void unverified_marker_key(buf_t *out, slice_t stored);

void unverified_append(buf_t *list, const unverified_row_t *row);
/* Takes the next item off a list. Returns 0, KV_ABSENT at the end, or KV_ECORRUPT. */
int unverified_next(slice_t *rest, unverified_row_t *row) __attribute__((warn_unused_result));

/* Counts the unverified keys, and reports whether there are unverified leases. Returns 0 or < 0. */
int unverified_count(const kv_reader_t *reader, uint64_t *keys, bool *has_leases)
    __attribute__((warn_unused_result));
/* Lists about `bytes` of unverified rows, starting after the cursor *last (empty at first). A row is appended to `open`
 * if it is still live, or to `obsolete` if it has since been replaced or deleted. Advances *last, and leaves it empty
 * if no rows were left. Returns 0 or < 0. */
int unverified_list(const kv_reader_t *reader, size_t bytes, buf_t *last, buf_t *open,
                    buf_t *obsolete) __attribute__((warn_unused_result));
/* A member's answer about a row that is unverified on another member. */
typedef enum {
    VERDICT_UNSURE, /* it has the key or lease, but that is unverified there too */
    VERDICT_HAS,
    VERDICT_LACKS
} unverified_verdict_t;
/* Appends one verdict byte for each item of the list. Only keys are compared, not positions: after writes to
 * resurrected rows, members may hold the same record at different positions. Returns 0 or < 0. */
int unverified_verdicts(const kv_reader_t *reader, slice_t list, buf_t *verdicts)
    __attribute__((warn_unused_result));

/* What resolving a row has deleted: a key (borrowed from the row's `stored`), a lease, or neither. */
typedef struct {
    slice_t key;
    int64_t lease;
} unverified_deletion_t;
/* Marks an unverified row as valid or, if `is_resurrected`, deletes it. The deletion gets no revision, because it
 * already happened earlier in the log. Rows that are not unverified in this store are ignored.
 *
 * Call this between spans, and then mvcc_commit. This store must have applied at least as many entries as every member
 * that was asked; `index` is the lowest applied index among those members. Returns 0 or < 0. */
int unverified_resolve(mvcc_t *self, const unverified_row_t *row, bool is_resurrected,
                       uint64_t index, unverified_deletion_t *deleted)
    __attribute__((warn_unused_result));
