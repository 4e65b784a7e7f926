/* legacy_repair_private: the state that the files of legacy_repair share. No other module includes this.
 *
 *     store/migrate/legacy_repair.c  the sequence of phases; the scans of the log, of `latest` and of `history`
 *     store/migrate/legacy_repair_lives.c  renumbers versions that 0.1.0 wrote over a resurrected key
 *     store/migrate/legacy_repair_blocks.c  decides which counts are valid, and which blocks have too many keys
 *     store/migrate/legacy_repair_counts.c  writes the corrected counts, and records unverified keys and leases
 *     store/migrate/legacy_repair_attach.c  rebuilds the column `attached` */
#pragma once

#include "store/mvcc/mvcc_internal.h"
#include "store/migrate/legacy_repair.h"

/* One row of the column `count`, and what the scan found in its block of keys. */
typedef struct {
    uint32_t stored_count; /* live keys according to the row */
    uint32_t found;        /* live keys actually in the block */
    bool is_resurrected;   /* the row had been deleted: its block is part of the previous one */
    bool is_suspect;       /* the block may have more keys than were counted */
} count_block_t;

/* An order-independent checksum of (lease, key) pairs, for comparing `latest` with `attached`. */
typedef struct {
    uint64_t count, sum;
} attachment_sum_t;
void attachment_sum_add(attachment_sum_t *self, int64_t lease, slice_t key);
static inline bool attachment_sum_equal(const attachment_sum_t *a, const attachment_sum_t *b)
{
    return a->count == b->count && a->sum == b->sum;
}

typedef struct {
    int64_t id;
    bool is_confirmed; /* a key proves that the lease was not deleted */
} legacy_lease_t;

/* The next newer version of the key that is being scanned. */
typedef struct {
    bool exists;
    bool is_resurrected;
    int64_t create_revision; /* 0 for a deletion */
    int64_t version;         /* 0 for a deletion; 1 for a put that created the key */
    mvcc_position_t at;
} legacy_version_t;

typedef enum {
    PHASE_LOG,
    PHASE_KEYS,
    PHASE_COUNTS,
    PHASE_LEASES,
    PHASE_SUM_ATTACHED,
    PHASE_DROP_ATTACHED,
    PHASE_ADD_ATTACHED,
    PHASE_DONE
} legacy_phase_t;

struct legacy_repair {
    kv_t *kv;
    kv_batch_t *batch; /* the writes of the current step */
    legacy_repair_fn fn;
    void *context;
    legacy_repair_result_t result;
    mvcc_compaction_t compaction;
    legacy_phase_t phase;
    buf_t from;       /* the stored key at which the phase resumes */
    size_t rows_left; /* the budget of the current step */
    /* PHASE_KEYS */
    buf_t history_from, count_from;
    buf_t key; /* the key whose versions are being scanned */
    bool in_key;
    legacy_version_t newer;
    count_block_t *blocks;
    size_t block_count, block_capacity;
    /* PHASE_COUNTS */
    size_t next_block;
    attachment_sum_t leased, attached;
    legacy_lease_t *leases; /* in the order of their column */
    size_t lease_count, lease_capacity;
    size_t next_lease; /* PHASE_LEASES */
    buf_t scratch, value;
};

/* Returns true if compaction has processed the log row at this position. */
static inline bool legacy_is_processed(const legacy_repair_t *self, mvcc_position_t at)
{
    return mvcc_position_compare(at, self->compaction.next) < 0;
}
/* Returns true if compaction has deleted the log row at this position, and its tombstone if it had one. */
static inline bool legacy_is_compacted(const legacy_repair_t *self, mvcc_position_t at)
{
    return legacy_is_processed(self, at) && at.main < self->compaction.target;
}
/* Once compaction has passed a position, a later deletion may have left no trace, so a live record there may have been
 * resurrected. */
static inline bool legacy_may_be_resurrected(const legacy_repair_t *self,
                                             const mvcc_record_t *record)
{
    return legacy_is_compacted(self,
                               (mvcc_position_t){.main = record->mod_revision, .sub = record->sub});
}
/* Returns an iterator at `from`, or at the start of the column if `from` is empty. It does not see the writes of the
 * current step, which are still in the batch. */
kv_iter_t *legacy_iter(const legacy_repair_t *self, const buf_t *from, uint8_t column);
/* Saves the iterator's position in *from for the next step, and destroys the iterator. Returns 0, or < 0 if a read
 * failed, in which case the results of this step must be discarded. */
int legacy_iter_end(kv_iter_t **iter_p, buf_t *from) __attribute__((warn_unused_result));
void legacy_report(legacy_repair_t *self, legacy_finding_t finding, slice_t key);

/* Returns true if `newer` has the right create_revision for a successor of `older`, which is NULL for a tombstone. */
bool legacy_version_follows(const legacy_version_t *newer, const mvcc_record_t *older);
/* Renumbers self->newer and its successors up to the next deletion. `stored` is the history key of its predecessor
 * `older`, which is NULL for a tombstone. */
int legacy_renumber_life(legacy_repair_t *self, slice_t stored, const mvcc_record_t *older)
    __attribute__((warn_unused_result));

/* Sets is_resurrected and is_suspect for each block. */
void legacy_classify_blocks(count_block_t *blocks, size_t count);

/* Each of these runs one step of a phase, and returns 0 when the phase is done, MVCC_MORE_WORK, or < 0. */
int legacy_repair_counts(legacy_repair_t *self) __attribute__((warn_unused_result));
int legacy_mark_leases(legacy_repair_t *self) __attribute__((warn_unused_result));
int legacy_sum_attached(legacy_repair_t *self) __attribute__((warn_unused_result));
int legacy_drop_attached(legacy_repair_t *self) __attribute__((warn_unused_result));
int legacy_add_attached(legacy_repair_t *self) __attribute__((warn_unused_result));
