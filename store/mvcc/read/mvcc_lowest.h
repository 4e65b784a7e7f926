/* mvcc_lowest: selects the lowest history positions from an unordered stream, in bounded memory. To get all positions
 * in order, the caller scans the store repeatedly, and starts each pass where the previous selection ended. Pure; one
 * owner. */
#pragma once

#include "store/mvcc/mvcc_internal.h"

typedef struct mvcc_lowest mvcc_lowest_t;

/* The selection uses about `bytes` of memory, but holds at least one position. */
mvcc_lowest_t *mvcc_lowest_new(size_t bytes);
void mvcc_lowest_destroy(mvcc_lowest_t **self_p);
/* Starts a new pass, which ignores positions below `from`. */
void mvcc_lowest_begin(mvcc_lowest_t *self, mvcc_position_t from);
/* Offers a position, at most once per pass. The key is copied, and may be empty. */
void mvcc_lowest_add(mvcc_lowest_t *self, mvcc_position_t at, slice_t key);
/* Ends the pass, and sorts the selected positions. */
void mvcc_lowest_end(mvcc_lowest_t *self);
/* Gets the lowest remaining position, which stays until mvcc_lowest_drop. Returns false if there is none, or if the
 * pass has not ended. */
bool mvcc_lowest_first(const mvcc_lowest_t *self, mvcc_position_t *at, slice_t *key);
void mvcc_lowest_drop(mvcc_lowest_t *self);
/* Returns true if all offered positions fitted. Otherwise *from is where the next pass must begin. */
bool mvcc_lowest_is_complete(const mvcc_lowest_t *self, mvcc_position_t *from);
