/* mvcc_sort: orders the records of a range. It keeps positions, not values, and with a limit only that many.
 * No call takes more than logarithmic time beyond the rows that it is given. Pure; one owner.
 *
 * Functions with `rows_left` subtract the work that they have done, in rows of a walk. */
#pragma once

#include "store/mvcc/mvcc_internal.h"

typedef struct mvcc_sorter mvcc_sorter_t;

typedef struct {
    mvcc_position_t at;
    slice_t extra; /* as given to mvcc_sorter_add */
} mvcc_sorted_t;

/* limit <= 0: none. Order NONE sorts ascending. */
mvcc_sorter_t *mvcc_sorter_new(mvcc_sort_target_t target, mvcc_sort_order_t order, int64_t limit);
void mvcc_sorter_destroy(mvcc_sorter_t **self_p);
/* Add records in key order, which breaks ties. `extra` is copied and may be empty. To sort by value, the record must be
 * loaded. A value in the log is compared in place, so its reader must outlive the sorter. */
void mvcc_sorter_add(mvcc_sorter_t *self, const mvcc_record_t *record, slice_t extra,
                     size_t *rows_left);
/* Call it after the last record, until it returns 0 instead of MVCC_MORE_WORK. */
int mvcc_sorter_finish(mvcc_sorter_t *self, size_t *rows_left) __attribute__((warn_unused_result));
/* True if the limit has excluded a record. */
bool mvcc_sorter_more(const mvcc_sorter_t *self);
/* The number of records that are left. */
size_t mvcc_sorter_count(const mvcc_sorter_t *self);
/* Index 0 is the next record in order. The others are in no particular order. Valid until mvcc_sorter_drop. */
mvcc_sorted_t mvcc_sorter_at(const mvcc_sorter_t *self, size_t index);
/* Removes the record at index 0. */
void mvcc_sorter_drop(mvcc_sorter_t *self, size_t *rows_left);
size_t mvcc_sorter_bytes(const mvcc_sorter_t *self);
