/* mvcc_state: the writer's inside, shared by mvcc_write.c, mvcc_lease.c, mvcc_compact.c and mvcc_load.c. */
#pragma once

#include "store/mvcc_blocks.h"
#include "store/mvcc_write.h"
#include "store/overlay.h"

struct mvcc {
    kv_t *kv;
    overlay_t *overlay;
    kv_batch_t *batch;
    mvcc_head_t head; /* the open span included */
    mvcc_blocks_t blocks;
    mvcc_compaction_t compaction;
    struct mvcc_sweep *sweep; /* NULL unless the current compaction has met a damaged row */
    size_t damaged_rows;      /* found by compaction and not reported yet */
    bool
        has_unattached; /* there may be keys with a lease that they are not attached to: mvcc_load.h */
    uint64_t granted;  /* index of the last entry that may have granted a lease */
    uint64_t leases;   /* that there are, */
    bool knows_leases; /* once that has been said */
    /* The open entry. */
    bool in_entry;
    uint64_t index, term, time_ms;
    mvcc_author_t author;
    bytes_t *author_fields; /* the same for changes; NULL: nobody, or not needed yet */
    removal_t removal;      /* why keys go in it */
    int64_t next_sub;       /* > 0: something has changed */
    /* The open span. */
    bool is_unwatched; /* nobody wants the changes */
    mvcc_change_t *changes;
    size_t change_count, change_capacity;
    size_t change_bytes;
    /* Scratch, to save allocations: of use within one function only. */
    buf_t key, value, record;
};

/* *yes: see has_unattached. 0 or < 0. */
int mvcc_has_unattached(const kv_reader_t *reader, bool *yes) __attribute__((warn_unused_result));
/* Writes the key's next record in the open entry, which gives it its position. `old`: what it supersedes, as mvcc_get
 * gives it; NULL when there is nothing. 0 or < 0. */
int mvcc_write_record(mvcc_t *self, slice_t key, mvcc_record_t record, bool is_attached,
                      const mvcc_record_t *old) __attribute__((warn_unused_result));
/* A live key and its record, as mvcc_get gives it; deletes it in the open entry. 0 or < 0. NULL: it was none, which
 * only mvcc_load does. */
int mvcc_delete_key(mvcc_t *self, slice_t key, const mvcc_record_t *old)
    __attribute__((warn_unused_result));
