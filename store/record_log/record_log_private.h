/* record_log_private: declarations shared by the record_log*.c files, and private to them.
 *
 *     record_log.c           writing and syncing
 *     record_log_view.c      views, gets and cursors
 *     record_log_scan.c      sequential reads through a buffer
 *     record_log_recover.c   opening
 *     record_log_reclaim.c   replacing files that have many deleted rows
 *     record_log_copy.c      copying their live rows
 *     record_log_list.c      the persistent list of files
 *     record_log_set.c       the in-memory set of files and their deleted rows
 *     record_log_dead.c      the bitmap of a file's deleted rows
 *     record_log_file.c      one mapped file and its index
 *     record_log_format.c    the on-disk format */
#pragma once

#include <pthread.h>

#include "base/buf.h"
#include "store/io/mutex.h"
#include "store/record_log/record_log_list.h"

/* A mark is a snapshot of the deletions at a sync. The last two are kept, oldest first, because the store syncs before
 * each flush and may only confirm that flush when it syncs for the next one. */
enum { RECORD_MARKS = 2 };

/* The pages that gets have recently requested from the disk, as a direct-mapped cache of their numbers. */
enum { RECORD_REQUESTED_BITS = 14 };
typedef struct {
    _Atomic uint32_t tags[1 << RECORD_REQUESTED_BITS];
    _Atomic uint64_t bytes; /* requested in all */
} record_requested_t;

/* The file that frames are written to. */
typedef struct {
    io_file_t *file; /* NULL if the next frame must create a file */
    record_file_t *content;
    uint64_t end;           /* the offset of the next frame */
    uint64_t writeback_end; /* writeback has been started up to this offset */
    bool has_partial_write; /* a failed write may have left bytes after `end` */
} record_growing_t;

struct record_log {
    io_t *io;
    char *path;
    uint64_t file_bytes;
    size_t buffer_bytes;
    disk_space_t (*disk_space)(const char *path);
    uint64_t memory_bytes;
    const memory_budget_t *memory;
    _Atomic(record_requested_t *) requested; /* NULL until the log outgrows the page cache */

    pthread_mutex_t update_lock; /* held while a new set is being built */
    pthread_mutex_t lock;        /* guards the fields up to `marks`; held only briefly */
    record_set_t *set;
    record_log_end_t end; /* only the writer changes it */
    uint64_t synced;      /* frames up to this one are durable */
    record_list_t marks[RECORD_MARKS];
    _Atomic(char *) damage;
    _Atomic uint64_t
        damaged_file; /* first frame of a growing file in which a cursor skipped damage */
    _Atomic uint64_t bytes;
    _Atomic uint64_t listed; /* records.list covers all frames up to this one */
    uint64_t generation;     /* of the newest rewritten file; used only by reclaiming */
    atomic_bool is_thorough;
    atomic_size_t
        pinned_files; /* replaced by reclaiming, but still taking space since a view maps them */

    /* Used only by the writer. */
    record_growing_t growing;
    buf_t frame; /* the pending frame's header and rows */
    uint32_t rows, rows_check;
    buf_t deleted; /* the pending deletions, encoded as in a frame */
    record_position_t last;
    bool has_invalid_row; /* a pending row is too large or out of order */
    bool is_dir_changed;  /* since the directory was last synced */
    io_file_t **unsynced; /* finished files */
    size_t unsynced_count, unsynced_capacity;
    int failed; /* negative after a failed sync */
};

static inline record_position_t record_position_next(record_position_t at)
{
    return at.sub < UINT32_MAX ? (record_position_t){at.main, at.sub + 1}
                               : (record_position_t){at.main + 1, 0};
}

/* ---- record_log.c ---- */
/* Makes `set` visible to readers and takes its reference. The caller holds `update_lock`. */
void record_log_publish(record_log_t *self, record_set_t *set);
/* Records a mark with the deletions up to the current end. */
void record_log_mark(record_log_t *self);
/* ---- record_log_copy.c ---- */
/* Estimates the size of a file's live rows. Framing bytes after a deleted row count as deleted too. */
uint64_t record_file_live_bytes(const record_file_t *file, const record_dead_t *dead);
disk_space_t record_log_disk_space(const record_log_t *log);
typedef struct {
    record_log_t *log;
    const record_item_t *items; /* the files to copy */
    size_t count;
    const record_list_t *flushed; /* only rows deleted in this list are dropped */
    const atomic_bool *stop;
    char **error;
} record_copy_t;
enum { RECORD_COPY_DAMAGED = 1 }; /* a live row cannot be read; see its file's damaged_slot */
/* Returns 0 with the new, synced file in *file_p; RECORD_COPY_DAMAGED; or < 0. A failure leaves no file behind. */
int record_log_copy(const record_copy_t *self, record_file_t **file_p);

/* ---- record_log_reclaim.c ---- */
/* Whether the growing file should be finished, so that it can be reclaimed. Writer only. */
bool record_log_wants_end(record_log_t *self);

/* ---- record_log.c ---- */
/* The caller frees the result. */
char *record_log_file_path(const record_log_t *self, uint64_t first_frame, uint64_t generation);
/* Reports a damaged file through record_log_damage and, unless `error` is NULL, in *error. Returns KV_ECORRUPT. */
int record_log_damaged(record_log_t *self, const char *path, const char *reason, char **error);
