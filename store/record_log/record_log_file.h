/* record_log_file: one memory-mapped file of the record log, with its index. Not pure: it maps the file through io.
 *
 * A finished file is immutable and ends with its index. The last file is still growing. Its index is in memory, in
 * chunks that never move, and `published` tells readers how much of it they may use. Files are reference counted, so
 * readers can keep using one after it has been replaced. */
#pragma once

#include "store/record_log/record_log_format.h"

typedef struct record_file {
    io_t *io;
    char *path;
    atomic_size_t references;
    const uint8_t *data;
    uint64_t mapped;                  /* the mapping's length; may exceed a growing file's size */
    uint64_t first_frame, last_frame; /* last_frame is set only for a finished file */
    uint64_t generation;              /* 0 unless the file was written by reclaiming */
    record_position_t first;          /* the first row, if there is one */
    uint64_t file_bytes;              /* set only for a finished file */

    /* For a finished file; NULL for a growing one. */
    const record_trailer_t *trailer;
    const record_group_t *groups;
    atomic_size_t
        *pinned_files; /* once the file has been replaced: decremented when it is unmapped */
    _Atomic uint64_t
        damaged_slot; /* 1 + group * RECORD_GROUP_ROWS + row that reclaiming could not copy; 0 = none */

    /* For a growing file. Once finished, it holds a reference to that version, because its own mapping also keeps the
     * disk space in use. */
    struct record_file *finished;
    record_group_t **chunks;
    _Atomic uint64_t published;           /* groups * 8 + rows in the last group */
    _Atomic uint64_t end;                 /* bytes written; set before `published` */
    uint64_t rows, row_bytes, list_bytes; /* these and the next two fields are the writer's */
    uint64_t deletions;                   /* offset of the last frame with deletions, or 0 */
    record_position_t last;
} record_file_t;

/* A row's location in the index. */
typedef struct {
    uint64_t group;
    unsigned row;
} record_slot_t;

record_file_t *record_file_ref(record_file_t *self);
void record_file_unref(record_file_t **self_p); /* accepts NULL */

/* A snapshot of how much of the index is readable. Using one extent for several calls keeps their results
 * consistent. */
typedef struct {
    uint64_t groups;
    unsigned last_rows; /* rows in the last group */
} record_extent_t;
record_extent_t record_file_extent(const record_file_t *self);

/* Sets *slot to the first row at or after `at`. Returns 0 for an exact match, KV_ABSENT otherwise, or KV_ECORRUPT. If
 * there is no such row, slot->group equals extent.groups. */
int record_file_seek(const record_file_t *self, record_extent_t extent, record_position_t at,
                     record_slot_t *slot);
/* Gets the value of the row at `at`. Returns 0, KV_ABSENT or KV_ECORRUPT. */
int record_file_get(const record_file_t *self, record_position_t at, slice_t *value);
/* Prefetches the part of the index that probably has `at` into the CPU cache. */
void record_file_prefetch_index(const record_file_t *self, record_position_t at);
/* Returns where the index places the row at `at`, without touching it, or an empty slice. */
slice_t record_file_row_bytes(const record_file_t *self, record_position_t at);
/* Reads the row at the offset where record_file_row_bytes found it. Returns 0 or KV_ECORRUPT. */
int record_file_get_prefetched(const record_file_t *self, uint64_t offset, record_position_t at,
                               slice_t *value);
/* Returns the value at such an offset without verifying it, or an empty slice if it would end outside the file. */
slice_t record_file_peek(const record_file_t *self, uint64_t offset);
/* Reads the row in an existing slot. Returns 0 or KV_ECORRUPT. */
int record_file_row(const record_file_t *self, record_slot_t slot, record_position_t *at,
                    slice_t *value);
/* Returns the offset that the index records for an existing slot. */
uint64_t record_file_row_offset(const record_file_t *self, record_slot_t slot);
/* Returns the offset at which the rows end. */
uint64_t record_file_rows_end(const record_file_t *self);
/* Returns the position that the index records for an existing slot. */
record_position_t record_file_position(const record_file_t *self, record_slot_t slot);
/* Returns the distance in bytes from this row to the next, or to the end of the data. */
uint64_t record_file_row_span(const record_file_t *self, record_extent_t extent,
                              record_slot_t slot);
/* Returns the number of rows in a group, or 0 if the group is damaged. */
unsigned record_file_rows(const record_file_t *self, record_extent_t extent, uint64_t group);

/* ---- for the writer; `file` is open and borrowed; these return 0, or < 0 with *error ---- */
/* Maps a file that may grow to `capacity` bytes. */
int record_file_growing(record_file_t **self_p, io_t *io, io_file_t *file, const char *path,
                        uint64_t first_frame, uint64_t capacity, char **error);
/* Maps a finished file. *self_p is NULL if the file has no valid trailer. */
int record_file_finished(record_file_t **self_p, io_t *io, io_file_t *file, const char *path,
                         char **error);
/* Indexes `count` rows and publishes them to readers. `rows` is a copy of the bytes at `offset` in the file, and `end`
 * is the file's new size. */
void record_file_add(record_file_t *self, const uint8_t *rows, uint32_t count, uint64_t offset,
                     uint64_t end);
/* Appends the index and the trailer. */
int record_file_finish(record_file_t *self, io_file_t *file, uint64_t last_frame, char **error);
