/* record_log: writing and syncing. */
#include "store/record_log/record_log_private.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"

enum { WRITE_BEHIND_BYTES = 1 << 20, PAGE_BYTES = 4096, UNSYNCED_MAX = 16 /* descriptors */ };

char *record_log_file_path(const record_log_t *self, uint64_t first_frame, uint64_t generation)
{
    char *path = xasprintf("%s/records-%016" PRIx64, self->path, first_frame);
    if (generation) {
        char *original = path;
        path = xasprintf("%s-%" PRIx64, original, generation);
        free(original);
    }
    return path;
}

int record_log_damaged(record_log_t *self, const char *path, const char *reason, char **error)
{
    char *text = xasprintf("%s is damaged: %s" DAMAGE_REMEDY, path, reason);
    if (error) {
        *error = xstrdup(text);
    }
    char *none = NULL;
    if (!atomic_compare_exchange_strong(&self->damage, &none, text)) {
        free(text);
    }
    return KV_ECORRUPT;
}

const char *record_log_damage(const record_log_t *self)
{
    return atomic_load(&self->damage);
}

uint64_t record_log_bytes(const record_log_t *self)
{
    return atomic_load_explicit(&self->bytes, memory_order_relaxed);
}

void record_log_usage(record_log_t *self, kv_usage_t *usage)
{
    uint64_t rows = 0;
    uint64_t bytes = 0;
    mutex_lock(&self->lock);
    for (size_t i = 0; i < self->set->count; i++) {
        const record_item_t *item = &self->set->items[i];
        bool grows = !item->file->trailer;
        bytes += grows ? atomic_load(&item->file->end) : item->file->row_bytes;
        rows +=
            grows ? record_file_extent(item->file).groups * RECORD_GROUP_ROWS : item->file->rows;
        if (item->now) {
            rows -= item->now->rows;
            usage->deleted_bytes += item->now->bytes;
        }
    }
    mutex_unlock(&self->lock);
    usage->appended_rows = rows;
    usage->appended_bytes = bytes > usage->deleted_bytes ? bytes - usage->deleted_bytes : 0;
}

void record_log_publish(record_log_t *self, record_set_t *set)
{
    mutex_lock(&self->lock);
    record_set_t *old = self->set;
    self->set = set;
    mutex_unlock(&self->lock);
    record_set_unref(&old);
}

void record_log_mark(record_log_t *self)
{
    record_list_t *last = &self->marks[RECORD_MARKS - 1];
    mutex_lock(&self->lock);
    self->synced = self->end.frame;
    if (last->items && last->frame != self->end.frame) {
        record_list_deinit(&self->marks[0]);
        self->marks[0] = *last;
        *last = (record_list_t){0};
    }
    record_list_deinit(last);
    record_list_from_set(last, self->set, self->end.frame);
    mutex_unlock(&self->lock);
}

/* ---- the pending frame ---- */

static void begin_frame(record_log_t *self)
{
    if (self->frame.len == 0) {
        buf_reserve(&self->frame, sizeof(record_frame_header_t));
        buf_advance(&self->frame, sizeof(record_frame_header_t));
    }
}

void record_log_add(record_log_t *self, record_position_t at, slice_t value)
{
    if (record_position_compare(at, self->last) <= 0 ||
        value.len > LIMIT_RECORD_FRAME_BYTES - self->frame.len ||
        value.len > UINT32_MAX - RECORD_ROW_HEADER) {
        self->has_invalid_row = true;
        return;
    }
    begin_frame(self);
    size_t bytes = (size_t)record_row_bytes(value.len);
    uint32_t check = record_row_write(buf_reserve(&self->frame, bytes), at, value);
    buf_advance(&self->frame, bytes);
    self->rows_check = crc32c(self->rows_check, &check, sizeof check);
    self->rows++;
    self->last = at;
}

void record_log_delete(record_log_t *self, record_position_t at)
{
    begin_frame(self);
    record_deletion_write(buf_reserve(&self->deleted, RECORD_DELETION_BYTES), at);
    buf_advance(&self->deleted, RECORD_DELETION_BYTES);
}

static void clear_frame(record_log_t *self)
{
    if (self->frame.capacity + self->deleted.capacity > self->buffer_bytes) {
        buf_deinit(&self->frame);
        buf_deinit(&self->deleted);
    }
    buf_clear(&self->frame);
    buf_clear(&self->deleted);
    self->rows = 0;
    self->rows_check = 0;
}

/* ---- files ---- */

static int remember_failure(record_log_t *self, int rc)
{
    self->failed = self->failed ? self->failed : rc;
    return rc;
}

static int sync_file(record_log_t *self, io_file_t *file, char **error)
{
    int rc = io_sync(self->io, file);
    return rc < 0 ? remember_failure(
                        self, io_error(error, rc, "syncing the record log in %s", self->path))
                  : 0;
}

static int sync_finished(record_log_t *self, char **error)
{
    int rc = 0;
    while (rc == 0 && self->unsynced_count > 0) {
        io_file_t **file = &self->unsynced[self->unsynced_count - 1];
        rc = sync_file(self, *file, error);
        if (rc == 0) {
            self->unsynced_count--;
            rc = io_close(self->io, file);
            rc = rc < 0 ? remember_failure(self,
                                           io_error(error, rc, "closing a file in %s", self->path))
                        : 0;
        }
    }
    return rc;
}

/* If the process is out of descriptors, this syncs and closes the finished files and retries. */
static int create_file(record_log_t *self, const char *path, io_file_t **file, char **error)
{
    const unsigned flags = IO_WRITE | IO_CREATE | IO_EMPTY;
    int rc = io_open(self->io, path, flags, file);
    if ((rc == -EMFILE || rc == -ENFILE) && self->unsynced_count > 0) {
        int failed = sync_finished(self, error);
        if (failed) {
            return failed;
        }
        rc = io_open(self->io, path, flags, file);
    }
    return rc < 0 ? io_error(error, rc, "creating %s", path) : 0;
}

static int write_header(const record_log_t *self, io_file_t *file, const char *path, char **error)
{
    record_file_header_t header;
    record_file_header_seal(&header, self->end.frame + 1);
    int rc = io_write(self->io, file, slice(&header, sizeof header), 0);
    return rc < 0 ? io_error(error, rc, "writing %s", path) : 0;
}

/* Creates a new growing file. A failure leaves no file behind. */
static int begin_file(record_log_t *self, uint64_t frame_bytes, char **error)
{
    assert(!self->growing.file && !self->growing.content); /* only one file grows */
    uint64_t capacity = sizeof(record_file_header_t) + frame_bytes;
    capacity = capacity > self->file_bytes ? capacity : self->file_bytes;
    char *path = record_log_file_path(self, self->end.frame + 1, 0);
    io_file_t *file = NULL;
    record_file_t *content = NULL;
    int rc = create_file(self, path, &file, error);
    rc = rc ? rc : write_header(self, file, path, error);
    rc = rc ? rc
            : record_file_growing(&content, self->io, file, path, self->end.frame + 1, capacity,
                                  error);
    if (rc < 0 && file) {
        io_close(self->io, &file);
        io_remove(self->io, path);
    }
    free(path);
    if (rc < 0) {
        return rc;
    }
    self->growing =
        (record_growing_t){.file = file, .content = content, .end = sizeof(record_file_header_t)};
    self->is_dir_changed = true;
    atomic_fetch_add(&self->bytes, sizeof(record_file_header_t));
    mutex_lock(&self->update_lock);
    record_set_t *set = record_set_copy(self->set);
    record_set_append(set, record_file_ref(content), record_position_next(self->end.last));
    record_log_publish(self, set);
    mutex_unlock(&self->update_lock);
    return 0;
}

/* Truncates the remains of a failed write. Otherwise a trailer written later might not be at the end of the file. */
static int truncate_partial_write(record_log_t *self, char **error)
{
    record_growing_t *growing = &self->growing;
    int rc = growing->has_partial_write ? io_cut(self->io, growing->file, growing->end) : 0;
    if (rc < 0) {
        return io_error(error, rc, "truncating %s", growing->content->path);
    }
    growing->has_partial_write = false;
    return 0;
}

/* Writes the growing file's index, and switches readers from the in-memory index to that one. */
static int finish_file(record_log_t *self, char **error)
{
    record_growing_t *growing = &self->growing;
    record_file_t *finished = NULL;
    int rc = self->unsynced_count >= UNSYNCED_MAX ? sync_finished(self, error) : 0;
    rc = rc ? rc : truncate_partial_write(self, error);
    if (rc < 0) {
        return rc;
    }
    growing->has_partial_write = true;
    rc = record_file_finish(growing->content, growing->file, self->end.frame, error);
    rc = rc ? rc
            : record_file_finished(&finished, self->io, growing->file, growing->content->path,
                                   error);
    if (rc < 0) {
        return rc;
    }
    assert(finished);
    growing->content->finished = record_file_ref(finished);
    mutex_lock(&self->update_lock);
    record_set_t *set = record_set_copy(self->set);
    record_item_t *item = &set->items[set->count - 1];
    assert(item->file == growing->content);
    record_file_unref(&item->file);
    item->file = finished;
    record_log_publish(self, set);
    mutex_unlock(&self->update_lock);
    atomic_fetch_add(&self->bytes, finished->file_bytes - growing->end);
    self->unsynced = xgrow(self->unsynced, &self->unsynced_capacity, self->unsynced_count + 1,
                           sizeof(io_file_t *));
    self->unsynced[self->unsynced_count++] = growing->file;
    record_file_unref(&growing->content);
    *growing = (record_growing_t){0};
    return 0;
}

void record_log_end_file(record_log_t *self)
{
    if (self->failed || !self->growing.file || !record_log_wants_end(self)) {
        return;
    }
    char *error = NULL; /* a sync failure is reported again by the next sync */
    int rc = finish_file(self, &error);
    assert(rc < 0 || !error);
    free(error);
}

/* Drops a growing file that has no frames, because its first frame failed and has since outgrown it. The next file
 * reuses its name. */
static void drop_file(record_log_t *self)
{
    record_growing_t *growing = &self->growing;
    mutex_lock(&self->update_lock);
    record_set_t *set = record_set_copy(self->set);
    assert(set->items[set->count - 1].file == growing->content && growing->content->rows == 0);
    record_set_exchange(set, set->count - 1, 1, NULL, (record_dead_t *[]){NULL});
    record_log_publish(self, set);
    mutex_unlock(&self->update_lock);
    atomic_fetch_sub(&self->bytes, growing->end);
    io_close(self->io, &growing->file);
    record_file_unref(&growing->content);
    *growing = (record_growing_t){0};
}

static int prepare_file(record_log_t *self, uint64_t bytes, char **error)
{
    const record_growing_t *growing = &self->growing;
    int rc = 0;
    /* A start checks every row of the last file, deleted or not. A damaged file must therefore not stay the last. */
    if (growing->file && (bytes > growing->content->mapped - growing->end ||
                          growing->content->first_frame == atomic_load(&self->damaged_file))) {
        if (growing->end > sizeof(record_file_header_t)) {
            rc = finish_file(self, error);
        } else {
            drop_file(self);
        }
    }
    if (rc == 0 && !growing->file) {
        rc = begin_file(self, bytes, error);
    }
    return rc;
}

/* ---- frames ---- */

/* Completes the pending frame. The buffer's length is left at the end of the rows, so that a retry can add more. */
static slice_t seal_frame(record_log_t *self, uint64_t bytes)
{
    uint32_t deletions = (uint32_t)(self->deleted.len / RECORD_DELETION_BYTES);
    size_t rest = (size_t)bytes - self->frame.len;
    uint8_t *tail = buf_reserve(&self->frame, rest);
    if (deletions) {
        memcpy(tail + sizeof(uint32_t), self->deleted.data, self->deleted.len);
    }
    record_frame_header_t header = {
        .frame = self->end.frame + 1,
        .rows = self->rows,
        .deletions = deletions,
        .previous = (uint32_t)(self->growing.content->deletions / 8),
    };
    record_frame_seal(self->frame.data, bytes, &header, self->rows_check);
    return slice(self->frame.data, (size_t)bytes);
}

/* Returns a new set with the pending deletions applied, which may include rows of the same frame. Damage is only
 * recorded here, and fails the reads that encounter it. */
static record_set_t *delete_rows(record_log_t *self, uint64_t frame)
{
    record_set_t *set = record_set_copy(self->set);
    record_set_begin_deleting(set, frame);
    for (size_t at = 0; at < self->deleted.len; at += RECORD_DELETION_BYTES) {
        const record_file_t *damaged = NULL;
        record_set_delete(set, record_deletion_read(self->deleted.data + at), &damaged);
        if (damaged) {
            record_log_damaged(self, damaged->path, "its index is wrong", NULL);
        }
    }
    return set;
}

/* Publishes a written frame, so that views see its rows and its deletions together. */
static void publish_frame(record_log_t *self, slice_t frame)
{
    record_growing_t *growing = &self->growing;
    uint64_t offset = growing->end;
    record_log_end_t end = {.frame = self->end.frame + 1, .last = self->last};
    growing->end += frame.len;
    atomic_fetch_add(&self->bytes, frame.len);
    record_file_add(growing->content, frame.data + sizeof(record_frame_header_t), self->rows,
                    offset + sizeof(record_frame_header_t), growing->end);
    record_set_t *old = NULL;
    if (self->deleted.len) {
        growing->content->deletions = offset;
        growing->content->list_bytes +=
            record_deletions_bytes(self->deleted.len / RECORD_DELETION_BYTES);
        mutex_lock(&self->update_lock);
        old = delete_rows(self, end.frame);
    }
    mutex_lock(&self->lock);
    self->end = end;
    if (old) {
        record_set_t *set = old;
        old = self->set;
        self->set = set;
    }
    mutex_unlock(&self->lock);
    if (old) {
        mutex_unlock(&self->update_lock);
        record_set_unref(&old);
    }
}

/* Starts writeback of full pages only, because the next frame would block on a page that is being written back. */
static void write_behind(record_log_t *self)
{
    record_growing_t *growing = &self->growing;
    uint64_t end = growing->end / PAGE_BYTES * PAGE_BYTES;
    if (end >= growing->writeback_end + WRITE_BEHIND_BYTES) {
        io_write_behind(self->io, growing->file, growing->writeback_end,
                        end - growing->writeback_end);
        growing->writeback_end = end;
    }
}

int record_log_write(record_log_t *self, record_log_end_t *end, char **error)
{
    *end = self->end;
    if (self->failed || self->has_invalid_row) {
        *error = xasprintf("%s: %s", self->path,
                           self->failed ? "an earlier sync of the record log failed"
                                        : "a row of the record log is too large or out of order");
        return self->failed ? self->failed : -EINVAL;
    }
    if (self->frame.len == 0) {
        return 0;
    }
    uint64_t bytes = self->frame.len +
                     record_deletions_bytes(self->deleted.len / RECORD_DELETION_BYTES) +
                     sizeof(record_frame_end_t);
    int rc = prepare_file(self, bytes, error);
    rc = rc ? rc : truncate_partial_write(self, error);
    if (rc < 0) {
        return rc;
    }
    record_growing_t *growing = &self->growing;
    /* The frame directly follows the previous one, and ends within what readers have mapped. */
    assert(!growing->has_partial_write && bytes <= growing->content->mapped - growing->end);
    slice_t frame = seal_frame(self, bytes);
    growing->has_partial_write = true;
    rc = io_write(self->io, growing->file, frame, growing->end);
    if (rc < 0) {
        return io_error(error, rc, "writing %s", growing->content->path);
    }
    growing->has_partial_write = false;
    publish_frame(self, frame);
    clear_frame(self);
    write_behind(self);
    *end = self->end;
    return 0;
}

int record_log_sync(record_log_t *self, char **error)
{
    if (self->failed) {
        return io_error(error, self->failed, "an earlier sync of the record log in %s failed",
                        self->path);
    }
    int rc = sync_finished(self, error);
    if (rc == 0 && self->growing.file) {
        rc = sync_file(self, self->growing.file, error);
    }
    if (rc == 0 && self->is_dir_changed) {
        rc = io_sync_dir(self->io, self->path);
        if (rc == -EMFILE || rc == -ENFILE) { /* the open failed, so no sync was attempted */
            io_error(error, rc, "syncing %s", self->path);
            return KV_LATER;
        }
        if (rc < 0) {
            return remember_failure(self, io_error(error, rc, "syncing %s", self->path));
        }
        self->is_dir_changed = false;
    }
    if (rc == 0) {
        /* Reclaiming relies on a mark, so all that it covers must be durable. */
        assert(!self->failed && self->unsynced_count == 0 && !self->is_dir_changed);
        record_log_mark(self);
    }
    return rc;
}

/* Uses its own descriptor, because the writer may close the original. If no descriptor is available or reclaiming has
 * removed the file, the sync is skipped. */
static int sync_by_name(const record_log_t *self, const char *path, char **error)
{
    io_file_t *file = NULL;
    if (io_open(self->io, path, 0, &file) < 0) {
        return 0;
    }
    int rc = io_sync(self->io, file);
    io_close(self->io, &file);
    return rc < 0 ? io_error(error, rc, "syncing %s", path) : 0;
}

int record_log_sync_ahead(record_log_t *self, char **error)
{
    mutex_lock(&self->lock);
    record_set_t *set = record_set_ref(self->set);
    uint64_t synced = self->synced;
    mutex_unlock(&self->lock);
    int rc = 0;
    for (size_t i = set->count; i-- > 0 && rc == 0;) {
        const record_file_t *file = set->items[i].file;
        if (file->trailer && file->last_frame <= synced) {
            break;
        }
        rc = sync_by_name(self, file->path, error);
    }
    record_set_unref(&set);
    return rc;
}

void record_log_close(record_log_t **self_p)
{
    record_log_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    while (self->unsynced_count > 0) {
        io_close(self->io, &self->unsynced[--self->unsynced_count]);
    }
    free(self->unsynced);
    io_close(self->io, &self->growing.file);
    record_file_unref(&self->growing.content);
    record_set_unref(&self->set);
    for (size_t i = 0; i < RECORD_MARKS; i++) {
        record_list_deinit(&self->marks[i]);
    }
    buf_deinit(&self->frame);
    buf_deinit(&self->deleted);
    free(atomic_load(&self->damage));
    free(atomic_load(&self->requested));
    free(self->path);
    pthread_mutex_destroy(&self->lock);
    pthread_mutex_destroy(&self->update_lock);
    free(self);
}
