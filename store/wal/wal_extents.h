/* wal_extents: where each entry of a write-ahead log is stored. Pure; embedded in its owner. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Whole batches of one segment, which are read and verified together. They hold consecutive entries, from `first_index`
 * up to the next extent's first index or the end of the log. */
typedef struct {
    uint64_t first_index;
    uint64_t sequence;
    uint32_t offset, len;
    uint32_t chain;   /* the CRC before the first batch */
    uint32_t ordinal; /* the number of entry records in the first batch before `first_index` */
} wal_extent_t;

typedef struct {
    wal_extent_t *items;
    size_t count, capacity;
    uint64_t last_index;
} wal_extents_t; /* zero-initialized is empty */

void wal_extents_deinit(wal_extents_t *self);
/* Notes the next entry record of `batch`, and counts it in batch->ordinal. It replaces the entries from `index` on. */
void wal_extents_add(wal_extents_t *self, wal_extent_t *batch, uint64_t index);
/* Forgets the segments with a lower sequence number. */
void wal_extents_drop_before(wal_extents_t *self, uint64_t sequence);
/* Returns the extent that holds the entry and sets *last_index to its last one, or returns NULL. */
const wal_extent_t *wal_extents_find(const wal_extents_t *self, uint64_t index,
                                     uint64_t *last_index);
