/* record_log_scan: reads the rows of record files in ascending order, through a buffer. Not pure: it reads through io.
 * One owner.
 *
 * Scanning through the mapping would cost a page fault for every few pages, and would leave page tables for the whole
 * store behind: 2 MiB for each GiB, which the kernel cannot evict. The mapping remains the fallback, because a view can
 * outlive its files' names, and because no descriptor may be available. */
#pragma once

#include "base/buf.h"
#include "store/record_log/record_log_file.h"

/* All zeros is an empty scan. The files must outlive it. */
typedef struct {
    const record_file_t *file;
    bool is_unreadable; /* the rest of `file` is read through its mapping */
    uint64_t offset;    /* of `bytes` in the file */
    uint64_t requested; /* the kernel has been asked to read ahead up to here */
    buf_t bytes;
} record_scan_t;

void record_scan_deinit(record_scan_t *self);
/* Like record_file_row, but the value is only valid until the next call. */
int record_scan_row(record_scan_t *self, const record_file_t *file, record_extent_t extent,
                    record_slot_t slot, record_position_t *at, slice_t *value);
