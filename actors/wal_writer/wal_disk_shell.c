#include "actors/wal_writer/wal_disk.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "store/io/io_release.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_end.h"
#include "store/wal/wal_format.h"
#include "store/wal/wal_reader.h"
#include "store/wal/wal_spare.h"

/* Zeros written for the next segment after each batch: twice the batch, so that they are complete
 * before the current segment is full; at least this much, so that small batches get there early. */
enum { PREPARE_BYTES_MIN = 65536 };

/* Syncing a write into space that was only allocated costs an extra metadata update. Batches of LARGE_BATCH_BYTES
 * or more on average accept that, because writing zeros first would take longer. If small batches follow, they write
 * zeros ahead of themselves, so that only one in many pays for the update. */
enum { LARGE_BATCH_BYTES = 256 << 10, SMALL_BATCH_BYTES = 16 << 10, ZEROS_AHEAD_BYTES = 128 << 10 };

struct wal_disk {
    io_t *io;
    char *dir;
    metrics_t *metrics;
    uint64_t segment_bytes; /* of segments to come */

    io_file_t *file; /* the newest segment */
    uint64_t position;
    uint64_t file_bytes;
    uint64_t zeros_end;            /* from here on, the segment is only allocated */
    uint64_t batches, batch_bytes; /* written to this segment by this process */
    wal_spare_t spare;
    uint64_t spare_from; /* no attempt to make one before this position */
    bool lacks_room;     /* the last attempt found the disk full */

    wal_segment_t *segments; /* sequence and base; the last is the one being written */
    size_t segment_count;
    size_t segment_capacity;
    uint64_t purge_before;
    wal_end_t recorded_end;
    bool has_failed;

    wal_reader_t *reader;
    uint32_t chain;                            /* the CRC before the next batch */
    disk_space_t (*space_of)(const char *dir); /* or NULL */
};

static void publish_free_bytes(const wal_disk_t *self)
{
    if (self->metrics) {
        atomic_store(&self->metrics->wal_spare_bytes, self->spare.file ? self->spare.filled : 0);
        metrics_set(self->metrics, METRIC_WAL_FREE, self->file_bytes - self->position);
    }
}

int wal_disk_new(io_t *io, const char *dir, const wal_recovered_t *recovered,
                 uint64_t segment_bytes, metrics_t *metrics, wal_disk_t **self_p, char **error)
{
    *self_p = NULL;
    uint64_t sequence = recovered->segments[recovered->segment_count - 1].sequence;
    char *path = wal_segment_path(dir, sequence);
    io_file_t *file;
    int rc = io_open(io, path, IO_WRITE, &file);
    if (rc < 0) {
        io_error(error, rc, "opening %s", path);
        free(path);
        return rc;
    }
    free(path);
    wal_disk_t *self = xcalloc(1, sizeof *self);
    self->io = io;
    self->dir = xstrdup(dir);
    self->metrics = metrics;
    self->segment_bytes = segment_bytes;
    self->file = file;
    self->position = recovered->position;
    self->file_bytes = self->zeros_end = recovered->segment_bytes;
    publish_free_bytes(self);
    self->spare = (wal_spare_t){.io = io, .dir = self->dir};
    self->segment_count = recovered->segment_count;
    self->segment_capacity = recovered->segment_count;
    self->segments = xmemdup(recovered->segments, self->segment_count * sizeof *self->segments);
    self->recorded_end = recovered->recorded_end;
    self->reader = wal_reader_new(io, dir, recovered);
    self->chain = recovered->chain;
    *self_p = self;
    return 0;
}

void wal_disk_destroy(wal_disk_t **self_p)
{
    wal_disk_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    (void)io_close(self->io, &self->file); /* all of it has been synced */
    wal_spare_deinit(&self->spare);
    wal_reader_destroy(&self->reader);
    free(self->segments);
    free(self->dir);
    free(self);
}

void wal_disk_set_space(wal_disk_t *self, disk_space_t (*space_of)(const char *dir))
{
    self->space_of = space_of;
}

static void observe(wal_disk_t *self, size_t bytes, uint64_t write_us, uint64_t sync_us)
{
    if (self->metrics) {
        metrics_add(self->metrics, METRIC_WAL_BYTES, bytes);
        metrics_observe(self->metrics, HISTOGRAM_WAL_WRITE, write_us);
        metrics_observe(self->metrics, HISTOGRAM_WAL_FSYNC, sync_us);
    }
}

static int fail(wal_disk_t *self, int rc, const char *what, char **error)
{
    char *path = wal_segment_path(self->dir, self->segments[self->segment_count - 1].sequence);
    io_error(error, rc, "%s %s", what, path);
    free(path);
    return rc;
}

static int write_zeros_ahead(wal_disk_t *self, size_t batch_len)
{
    uint64_t end = self->position + batch_len;
    if (batch_len > SMALL_BATCH_BYTES || end <= self->zeros_end) {
        return 0;
    }
    uint64_t rest = self->file_bytes - end;
    self->zeros_end = end + (rest < ZEROS_AHEAD_BYTES ? rest : ZEROS_AHEAD_BYTES);
    return io_write_zeros(self->io, self->file, self->zeros_end - end, end);
}

static int append(wal_disk_t *self, slice_t batch, char **error)
{
    assert(self->position + batch.len <= self->file_bytes);
    uint64_t start = clock_monotonic_us();
    int rc = io_write(self->io, self->file, batch, self->position);
    rc = rc ? rc : write_zeros_ahead(self, batch.len);
    if (rc < 0) {
        return fail(self, rc, "writing to", error);
    }
    uint64_t written = clock_monotonic_us();
    rc = io_sync(self->io, self->file);
    if (rc < 0) {
        return fail(self, rc, "syncing", error);
    }
    observe(self, batch.len, written - start, clock_monotonic_us() - written);
    self->position += batch.len;
    self->batches++;
    self->batch_bytes += batch.len;
    return 0;
}

int wal_disk_record_end(wal_disk_t *self, char **error)
{
    assert(!self->has_failed);
    wal_end_t end = {.sequence = self->segments[self->segment_count - 1].sequence,
                     .offset = self->position};
    return wal_end_record(self->io, self->dir, &self->recorded_end, end, error);
}

static bool has_large_batches(const wal_disk_t *self)
{
    return self->batches > 0 && self->batch_bytes / self->batches >= LARGE_BATCH_BYTES;
}

/* The end marker moves after the new segment is durable, and before anything in it is acknowledged. */
static int change_segment(wal_disk_t *self, slice_t header_bytes, slice_t batch, char **error)
{
    wal_header_t header;
    uint32_t seed;
    size_t size;
    const char *reason = NULL;
    int rc = wal_header_decode(header_bytes, &header, &seed, &size, &reason);
    assert(rc == 0 && size == header_bytes.len); /* the core has just encoded it */
    uint64_t start = clock_monotonic_us();
    io_file_t *file = NULL;
    if (has_large_batches(self)) {
        rc = wal_spare_allocate(&self->spare, header.segment_bytes, error);
    }
    rc = rc ? rc
            : wal_spare_publish(&self->spare, header.sequence, header.segment_bytes, header_bytes,
                                batch, &file, error);
    if (rc < 0) {
        return rc;
    }
    observe(self, header_bytes.len + batch.len, 0, clock_monotonic_us() - start);
    rc = io_close(self->io, &self->file);
    if (rc < 0) {
        (void)io_close(self->io, &file);
        return fail(self, rc, "closing", error);
    }
    self->file = file;
    self->chain = seed;
    self->position = header_bytes.len + batch.len;
    self->file_bytes = header.segment_bytes;
    self->zeros_end = self->spare.written;
    self->batches = 1;
    self->batch_bytes = batch.len;
    self->spare_from = 0;
    self->lacks_room = false;
    self->segments = xgrow(self->segments, &self->segment_capacity, self->segment_count + 1,
                           sizeof *self->segments);
    self->segments[self->segment_count++] =
        (wal_segment_t){.sequence = header.sequence, .base_index = header.base_index};
    return wal_disk_record_end(self, error);
}

/* Only the replay depends on the result. A follower can be sent a snapshot instead. */
static int read_entries(wal_disk_t *self, const msg_read_log_t *read, msg_disk_done_t *done,
                        char **error)
{
    entries_t *entries = &done->entries;
    if (wal_reader_segment_of(self->reader, read->first) == 0) {
        return 0;
    }
    int rc = read->member ? wal_reader_read(self->reader, read->first, read->first, entries,
                                            &done->read_error)
                          : wal_reader_read(self->reader, read->first, read->last, entries, error);
    if (rc == 0 && read->member) {
        rc = wal_reader_read_bytes(self->reader, read->first + 1, read->last,
                                   entries->bytes + read->bytes, entries, &done->read_error);
    }
    if (rc != 0) {
        entries_deinit(entries);
    }
    return rc != 0 && !read->member ? -EIO : 0;
}

static bool is_oldest_obsolete(const wal_disk_t *self)
{
    return self->segments[0].sequence < self->purge_before;
}

static bool is_any_kept(const wal_disk_t *self, uint64_t keep_index)
{
    for (size_t i = 1; i < self->segment_count && self->segments[i].sequence <= self->purge_before;
         i++) {
        if (keep_index != 0 && keep_index <= self->segments[i].base_index) {
            return true;
        }
    }
    return false;
}

/* An entry that is gone does not release the later ones, because another follower may need those. */
static bool may_purge(const wal_disk_t *self, uint64_t keep_index)
{
    if (!is_oldest_obsolete(self)) {
        return false;
    }
    uint64_t kept_bytes = (self->purge_before - self->segments[0].sequence) * self->segment_bytes;
    return keep_index == 0 || keep_index > self->segments[1].base_index || self->lacks_room ||
           kept_bytes > LIMIT_WAL_KEPT_BYTES ||
           (self->space_of && kept_bytes > disk_space_spare(self->space_of(self->dir)));
}

static bool is_nearly_full(const wal_disk_t *self)
{
    if (!self->space_of) {
        return false;
    }
    disk_space_t space = self->space_of(self->dir);
    return disk_space_spare(space) < space.reserve_bytes;
}

/* One file at a time, oldest first, each made durable before the next: whatever a crash leaves has
 * no gaps. */
static int purge_one(wal_disk_t *self, char **error)
{
    assert(self->segment_count > 1); /* the core keeps the one it writes */
    char *path = wal_segment_path(self->dir, self->segments[0].sequence);
    /* Commits must not wait for the space, unless the next segment needs it. */
    int rc = self->lacks_room ? io_remove(self->io, path) : io_remove_in_background(self->io, path);
    if (rc == 0) {
        rc = io_sync_dir(self->io, self->dir);
    }
    if (rc < 0) {
        io_error(error, rc, "removing %s", path);
    }
    free(path);
    self->segment_count--;
    memmove(self->segments, self->segments + 1, self->segment_count * sizeof *self->segments);
    wal_reader_drop_before(self->reader, self->segments[0].sequence);
    return rc;
}

/* The disk is full, the current segment is not: what was prepared goes, because the store needs room as
 * well, and because after a failed sync it counts for nothing. Tried again when half of what is left of
 * the segment is used; once there is hardly anything left, it is for the change of segments to fail. */
static int put_off_spare(wal_disk_t *self, char **error)
{
    uint64_t rest = self->file_bytes - self->position;
    self->spare_from = rest > PREPARE_BYTES_MIN ? self->position + rest / 2 : self->file_bytes;
    self->lacks_room = true;
    free(*error);
    *error = NULL;
    return wal_spare_drop(&self->spare, error);
}

static int prepare_next(wal_disk_t *self, size_t batch_len, char **error)
{
    if (self->position < self->file_bytes / 2 || self->position < self->spare_from ||
        wal_spare_is_ready(&self->spare, self->segment_bytes)) {
        return 0;
    }
    /* A member with a full disk may never need the next segment, but needs the last quarter of its reserve for the
     * snapshot that frees it. A segment that is needed after all is allocated then. */
    if (!self->spare.file && self->space_of) {
        disk_space_t space = self->space_of(self->dir);
        if (!disk_space_leaves_quarter(space, self->segment_bytes)) {
            self->lacks_room = space.free_bytes < self->segment_bytes;
            return 0;
        }
    }
    uint64_t slice_bytes = 2 * (uint64_t)batch_len;
    slice_bytes = slice_bytes > PREPARE_BYTES_MIN ? slice_bytes : PREPARE_BYTES_MIN;
    int rc =
        has_large_batches(self) ? wal_spare_allocate(&self->spare, self->segment_bytes, error) : 0;
    rc = rc ? rc : wal_spare_prepare(&self->spare, self->segment_bytes, slice_bytes, error);
    if (rc == -ENOSPC || rc == -EDQUOT) {
        return put_off_spare(self, error);
    }
    self->lacks_room =
        rc == 0 && self->lacks_room && !wal_spare_is_ready(&self->spare, self->segment_bytes);
    return rc;
}

int wal_disk_execute(wal_disk_t *self, const msg_disk_write_t *request, msg_disk_done_t *done,
                     char **error)
{
    assert(!self->has_failed);
    uint64_t start = clock_monotonic_us();
    slice_t batch = bytes_slice(request->batch);
    int rc = 0;
    if (request->segment_header) {
        rc = change_segment(self, bytes_slice(request->segment_header), batch, error);
    } else if (batch.len) {
        rc = append(self, batch, error);
    }
    if (rc == 0 && batch.len) {
        self->chain =
            wal_reader_add_batch(self->reader, self->segments[self->segment_count - 1].sequence,
                                 self->position - batch.len, self->chain, batch);
    }
    if (request->purge_before > self->purge_before) {
        self->purge_before = request->purge_before;
    }
    /* One more than was added, so that kept segments give way to the store even if the writer is never idle. */
    int purges = request->segment_header ? 2 : 1;
    while (rc == 0 && purges-- > 0 && may_purge(self, request->keep_index)) {
        rc = purge_one(self, error);
    }
    if (rc == 0) {
        rc = prepare_next(self, batch.len, error);
    }
    publish_free_bytes(self);
    *done = (msg_disk_done_t){
        .id = request->id,
        .segment_bytes = self->position,
        .micros = clock_monotonic_us() - start,
        .lacks_room = self->lacks_room,
        .is_purging = may_purge(self, request->keep_index),
    };
    done->is_urgent = done->is_purging && is_nearly_full(self);
    done->is_keeping = rc == 0 && is_any_kept(self, request->keep_index);
    if (rc == 0 && request->read.first) {
        rc = read_entries(self, &request->read, done, error);
    }
    self->has_failed = rc < 0;
    return rc;
}

int wal_disk_port(void *context, const msg_t *request, msg_t **done_p, char **error_p)
{
    assert(request->kind == MSG_DISK_WRITE);
    msg_disk_done_t done;
    int rc = wal_disk_execute(context, &request->u.disk_write, &done, error_p);
    if (rc < 0) {
        return rc;
    }
    *done_p = msg_new(MSG_DISK_DONE);
    (*done_p)->from = PORT_DISK;
    (*done_p)->u.disk_done = done;
    return 0;
}
