/* record_log: an append-only store for write-once rows, in its own files next to LevelDB's.
 *
 * Each row has a position that is greater than all earlier ones. Rows are deleted individually, and their disk space is
 * reclaimed once a file has enough deleted rows. Rows and deletions that are written together form a frame, which is
 * atomic in a crash. Frames are numbered. The owning store persists the number of its last frame (record_log_end_t) and
 * passes it in at startup.
 *
 * There is one writer; each function states which threads may call it. Any number of threads may read. Files are
 * memory-mapped, so reading a value takes no lock and allocates nothing.
 *
 * Unless stated otherwise, functions return 0, or < 0 with a message in *error that names the file and that the caller
 * frees. After a failed sync, all writes fail. */
#pragma once

#include <stdatomic.h>

#include "base/memory/memory_budget.h"
#include "store/io/disk_space.h"
#include "store/io/io.h"
#include "store/kv_results.h"

typedef struct record_log record_log_t;
typedef struct record_log_view record_log_view_t;
typedef struct record_log_cursor record_log_cursor_t;

/* (0, 0) precedes all rows. */
typedef struct {
    uint64_t main;
    uint32_t sub;
} record_position_t;

static inline int record_position_compare(record_position_t a, record_position_t b)
{
    if (a.main != b.main) {
        return a.main < b.main ? -1 : 1;
    }
    return a.sub < b.sub ? -1 : a.sub > b.sub;
}

/* The end of a log: its last frame, and the last row written up to that frame. All zeros for an empty log. */
typedef struct {
    uint64_t frame;
    record_position_t last;
} record_log_end_t;

typedef struct {
    io_t *io;
    const char *path;    /* an existing directory; unrelated files in it are ignored */
    uint64_t file_bytes; /* the size at which a file is finished; 0 for the default */
    /* The memory that the process and its page cache may use; 0 means unlimited. A log that does not fit beside the
     * process expects its gets to miss the cache, and asks the disk for exactly the row. */
    uint64_t memory_bytes;
    const memory_budget_t *memory; /* tells how much the process uses; may be NULL */
    bool is_read_only; /* no file is changed or opened for writing until record_log_make_writable */
    /* called while reclaiming; NULL means unlimited */
    disk_space_t (*disk_space)(const char *path);
    size_t buffer_bytes; /* kept from one frame to the next; 0 = default */
} record_log_cfg_t;

/* Opens the log and permanently discards everything after *end. Returns KV_ECORRUPT if a frame up to *end is
 * missing. */
int record_log_open(record_log_t **self_p, const record_log_cfg_t *cfg, const record_log_end_t *end,
                    char **error) __attribute__((warn_unused_result));
/* Makes a read-only log writable, by discarding everything after its end. */
int record_log_make_writable(record_log_t *self, char **error) __attribute__((warn_unused_result));
/* All views must have been destroyed. Unsynced frames may be lost. Nulls the pointer; accepts NULL. */
void record_log_close(record_log_t **self_p);

/* ---- writing: one thread at a time ---- */
/* Adds a copy of the row to the next frame. If the position does not ascend, record_log_write fails. */
void record_log_add(record_log_t *self, record_position_t at, slice_t value);
/* Adds a deletion to the next frame. The row need not exist. */
void record_log_delete(record_log_t *self, record_position_t at);
/* Writes the pending rows and deletions as one frame, makes it visible to readers, and sets *end. On failure nothing
 * changes, and the next call retries the same rows. */
int record_log_write(record_log_t *self, record_log_end_t *end, char **error)
    __attribute__((warn_unused_result));
/* Makes all written frames durable. Returns KV_LATER with *error if no descriptor was available; nothing is lost
 * then. */
int record_log_sync(record_log_t *self, char **error) __attribute__((warn_unused_result));
/* Writes data to disk early, so that the next record_log_sync is faster. It gives no durability guarantee. Any
 * thread. */
int record_log_sync_ahead(record_log_t *self, char **error) __attribute__((warn_unused_result));

/* Finishes the growing file if it is worth reclaiming, because only finished files can be reclaimed. Call it before a
 * sync. If there is no disk space for the index, the file keeps growing. */
void record_log_end_file(record_log_t *self);

/* ---- reading: any thread ---- */
/* Creates a view, which is cheap. For as long as it lives, it retains all rows that exist now, including deleted
 * ones. */
record_log_view_t *record_log_view_new(record_log_t *self);
void record_log_view_destroy(record_log_view_t **self_p); /* accepts NULL */
/* Returns the end of the log at the time the view was created. */
record_log_end_t record_log_view_end(const record_log_view_t *self);
/* Returns 0, KV_ABSENT or KV_ECORRUPT (see record_log_damage). The value is valid as long as the view. Deleted rows may
 * still be found. */
int record_log_get(const record_log_view_t *self, record_position_t at, slice_t *value)
    __attribute__((warn_unused_result));
/* Gets in two steps: record_log_prefetch locates up to KV_EXPECT_MAX rows and prefetches them into the CPU cache, and
 * record_log_get_prefetched reads one. If a place has no file, use record_log_get instead. */
void record_log_prefetch(const record_log_view_t *self, const record_position_t *at, size_t count,
                         kv_place_t *places);
/* The value at a known place, not verified; empty if its length is impossible. */
slice_t record_log_peek(kv_place_t place);
int record_log_get_prefetched(const record_log_view_t *self, kv_place_t place, record_position_t at,
                              slice_t *value) __attribute__((warn_unused_result));
/* Returns the message for the first damage that was found, or NULL. The log owns the string. */
const char *record_log_damage(const record_log_t *self);

/* Creates a cursor over the rows that were live at *end, which must be the view's end or the frame before it. So create
 * the view first, then read *end from a state of the store, and retry with a new view if the store has moved ahead. The
 * cursor starts invalid, and the view must outlive it. */
record_log_cursor_t *record_log_cursor_new(const record_log_view_t *view,
                                           const record_log_end_t *end);
void record_log_cursor_destroy(record_log_cursor_t **self_p); /* accepts NULL */
/* From now on the cursor shows a row whose checksum is wrong with an empty value, instead of failing. The position
 * comes from the index, so damage to the index is still an error. */
void record_log_cursor_tolerate_damage(record_log_cursor_t *self);
/* Announces a long forward scan. From now on the cursor reads through a buffer of its own (record_log_scan.h), so a
 * value is only valid until the next move. */
void record_log_cursor_scan(record_log_cursor_t *self);
/* Moves to the first row at or after `at`. */
void record_log_cursor_seek(record_log_cursor_t *self, record_position_t at);
void record_log_cursor_last(record_log_cursor_t *self);
void record_log_cursor_next(
    record_log_cursor_t *self); /* next, prev, position and value need a valid cursor */
void record_log_cursor_prev(record_log_cursor_t *self);
bool record_log_cursor_valid(const record_log_cursor_t *self);
record_position_t record_log_cursor_position(const record_log_cursor_t *self);
slice_t record_log_cursor_value(const record_log_cursor_t *self); /* valid as long as the view */
int record_log_cursor_error(const record_log_cursor_t *self);     /* 0 or KV_ECORRUPT */

/* ---- reclaiming: one thread, concurrently with the writer ---- */
/* Whether enough rows have been deleted to make reclaiming worthwhile. The store must flush before it can happen. */
bool record_log_wants_reclaiming(record_log_t *self);
/* Normally a file is reclaimed when half of it is deleted. In thorough mode, a tenth is enough. */
void record_log_set_thorough(record_log_t *self, bool yes);
/* Reclaims disk space. `flushed_frame` is the oldest state that a crash could recover to. Only deletions up to one of
 * the last two record_log_sync calls count: the newer one that is not after that frame. A file with a damaged live row
 * is skipped. Stops early when *stop is set. Returns 0, KV_LATER if disk space or descriptors are lacking and the call
 * should be retried, or < 0. */
int record_log_reclaim(record_log_t *self, uint64_t flushed_frame, const atomic_bool *stop,
                       char **error) __attribute__((warn_unused_result));

/* Returns the total size of all files. */
uint64_t record_log_bytes(const record_log_t *self);
/* Fills in the fields of *usage that concern appended rows. */
void record_log_usage(record_log_t *self, kv_usage_t *usage);
