/* wal_recover: what a write-ahead log says, from the bytes of its segments. Pure.
 * Feed the segments oldest first. Records count in file order, the later one wins: an entry replaces
 * everything from its index on, a snapshot what it covers (docs/internals/data_directory.md). Whatever no
 * correct writer can have left is refused, with the offset and the reason; only the last write, when it
 * did not complete, is cut off, since nothing in it was acknowledged. */
#pragma once

#include "store/wal/wal_extents.h"
#include "store/wal/wal_format.h"

typedef struct {
    uint64_t sequence;
    uint64_t base_index; /* the log's last entry when the segment was begun */
    uint64_t lowest;     /* smallest index among its records; UINT64_MAX without any */
} wal_segment_t;

/* A position in the files: the end of a batch. */
typedef struct {
    uint64_t sequence; /* 0 = none */
    uint64_t offset;
} wal_end_t;

/* The last entry that is not in memory. It equals the base unless entries were evicted. */
typedef struct {
    uint64_t index, term;
    uint64_t configuration_index;
    bytes_t *configuration; /* in force at `index`; NULL when empty */
    uint64_t latest_ms;     /* no evicted entry has a later time */
} wal_evicted_t;

typedef struct {
    /* Set by the caller before the first segment. Above this much memory the oldest committed entries are evicted
     * from `entries`; wal_reader.h reads them back. Uncommitted entries always stay. 0 = no limit. */
    size_t memory_bytes_max;
    /* May be set by the caller before a segment: the number of bytes at its end that are known to be zero. */
    size_t zero_tail_bytes;

    wal_identity_t identity;
    uint64_t term, vote;
    uint64_t commit; /* highest commit index known to be reached */
    uint64_t lsn;    /* highest one seen: go on above it */
    /* The log on disk begins after (base_index, base_term). */
    uint64_t base_index, base_term;
    uint64_t base_configuration_index;
    bytes_t *base_configuration; /* in force at base_index; NULL when empty */
    wal_evicted_t evicted;
    entries_t entries; /* the rest of the log: those after evicted.index */
    wal_extents_t extents;
    /* Of the store that holds the newest received snapshot the log tells of; 0 = none. It is to be put in
     * force if it is not yet. */
    uint64_t generation;

    /* The files. The last segment is the one to go on writing. */
    wal_segment_t *segments;
    size_t segment_count;
    uint64_t segment_bytes; /* the last one's size */
    uint64_t last_batch;    /* where its last batch begins */
    uint64_t position;      /* and where the next one goes */
    uint32_t seed, chain;   /* see wal_format.h */
    bool is_torn;           /* what stands behind position must be zeroed before writing */
    wal_extent_t batch;     /* the one being read */
    /* Set by wal_read (wal_dir.h). */
    bytes_t *last_batch_bytes; /* a copy of the last batch, which wal_repair writes again */
    uint64_t torn_end;         /* the end of what wal_repair overwrites with zeros */
    wal_end_t recorded_end;    /* what the end marker says (wal_end.h) */
    uint64_t damaged_sequence; /* the segment that is damaged or missing; 0 = none */
    bool may_be_newer;         /* that segment may be intact, and written by a newer version */

    /* While segments are fed: the ones so far replace entries that went with deleted segments, so
     * the log can only be told from a later segment's header on. */
    bool is_partial;
} wal_recovered_t;

typedef struct {
    uint64_t offset; /* in the segment */
    const char *reason;
} wal_fault_t;

/* A zeroed wal_recovered_t is ready for the first segment. */
void wal_recovered_deinit(wal_recovered_t *self);

/* The next segment: the one whose file name says `sequence`. `is_newest`: the last one there is,
 * whose end may be torn. 0 or WAL_CORRUPT with *fault; then *self describes the log up to the fault, and
 * no further segment may be fed. */
int wal_recover_segment(wal_recovered_t *self, slice_t file, uint64_t sequence, bool is_newest,
                        wal_fault_t *fault) __attribute__((warn_unused_result));

uint64_t wal_recovered_last_index(const wal_recovered_t *self);
uint64_t wal_recovered_last_term(const wal_recovered_t *self);
/* The configuration at the end of the log (borrowed) and the index it came with. */
const bytes_t *wal_recovered_configuration(const wal_recovered_t *self, uint64_t *index_p);
/* The newest configuration that is known to be committed (borrowed). */
const bytes_t *wal_recovered_committed_configuration(const wal_recovered_t *self);
