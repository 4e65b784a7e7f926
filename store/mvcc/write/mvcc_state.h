/* mvcc_state: the writer's inside, shared by the files of mvcc that change the store. */
#pragma once

#include "store/mvcc/write/mvcc_blocks.h"
#include "store/mvcc/write/mvcc_write.h"
#include "store/kv/overlay.h"

/* The changes of the open span (mvcc_changes.c). */
typedef struct {
    mvcc_collect_t mode;
    mvcc_change_t *items;
    size_t count, capacity;
    size_t bytes;       /* of the span */
    size_t entry_bytes; /* of its last entry */
    bool is_omitted;    /* see mvcc_changes_omitted */
    buf_t omitted_first, omitted_last;
} mvcc_changes_t;

/* An entry that is written in parts (mvcc_parts.c). */
typedef struct {
    bool is_split;        /* of the span's last entry */
    bool is_resumed;      /* of the open entry */
    uint64_t operations;  /* puts and deletes that the open entry has begun */
    size_t memory_before; /* the overlay's share of earlier entries */
    /* The progress that the last part has stored. */
    uint64_t written_changes, written_operations;
    buf_t plan;
    _Atomic uint64_t *counter; /* see mvcc_count_parts; may be NULL */
} mvcc_parts_t;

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
    uint64_t granted;   /* index of the last entry that may have granted a lease */
    uint64_t deletions; /* see mvcc_deletions */
    uint64_t leases;    /* that there are, */
    bool knows_leases;  /* once that has been said */
    /* The open entry. */
    bool in_entry;
    uint64_t index, term, time_ms;
    mvcc_author_t author;
    bytes_t *author_fields; /* the same for changes; NULL: nobody, or not needed yet */
    removal_t removal;      /* why keys go in it */
    int64_t next_sub;       /* > 0: something has changed */
    /* The open span. */
    mvcc_changes_t changes;
    mvcc_parts_t parts;
    size_t entry_bytes_max;
    /* Scratch, to save allocations: of use within one function only. */
    buf_t key, value, record, compressed;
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
/* Deletes keys that are in ascending order, in the open entry. 0, KV_ABSENT if one of them is not live, or < 0. */
int mvcc_delete_keys(mvcc_t *self, const slice_t *keys, size_t count)
    __attribute__((warn_unused_result));
/* Writes the overlay to the store, with head. 0 or < 0. */
int mvcc_write_batch(mvcc_t *self) __attribute__((warn_unused_result));

/* ---- mvcc_changes.c ---- */
/* True if the next change needs the value of the record that it supersedes. */
bool mvcc_changes_need_previous(const mvcc_t *self);
void mvcc_changes_add(mvcc_t *self, const mvcc_log_row_t *row, mvcc_position_t at, slice_t wire,
                      const mvcc_record_t *old);
void mvcc_changes_clear(mvcc_changes_t *self);

/* ---- mvcc_parts.c ---- */
/* Reads the progress that belongs to a partial head. 0 or < 0. */
int mvcc_parts_load(mvcc_t *self) __attribute__((warn_unused_result));
void mvcc_parts_append_progress(const mvcc_t *self, buf_t *head_row);
void mvcc_parts_begin_entry(mvcc_t *self);
/* Counts a put or a delete. Returns false if it was completed before a crash and must be skipped. */
bool mvcc_parts_begin_operation(mvcc_t *self);
/* Called before each change: writes a part if the open entry has grown too large. That invalidates iterators and
 * loaded values. 0 or < 0. */
int mvcc_parts_write_if_full(mvcc_t *self) __attribute__((warn_unused_result));
/* Called after a span's batch is written: shows a split entry to readers. 0 or < 0. */
int mvcc_parts_finish(mvcc_t *self) __attribute__((warn_unused_result));
