/* record_log_recover: opens a record log. Everything up to the given end is verified before anything after it is
 * removed.
 *
 * Frames up to the end are durable, because they were synced before the store that names the end. Anything later may be
 * torn in any way, including trailers and directory entries. For earlier files only the trailer is read. In the file
 * that contains the end, every frame is verified. */
#include "store/record_log/record_log_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct {
    uint64_t first_frame, generation; /* parsed from the file's name */
} record_file_name_t;

typedef struct {
    record_log_t *log;
    record_log_end_t end;
    record_list_t list;
    record_file_name_t *files; /* in ascending order */
    size_t count;
    uint64_t next; /* the frame with which the next file must start */
    char **error;
} record_recovery_t;

static int damaged(const record_recovery_t *self, const char *path, const char *reason)
{
    return record_log_damaged(self->log, path, reason, self->error);
}

/* ---- listing files ---- */

/* Names have the form "records-%016x", followed by "-%x" for files written by reclaiming. */
static bool parse_name(const char *name, record_file_name_t *file)
{
    enum { DIGITS = 16 };
    static const char prefix[] = "records-";
    static const char digits[] = "0123456789abcdef";
    const char *frame = name + sizeof prefix - 1;
    if (strncmp(name, prefix, sizeof prefix - 1) != 0 || strspn(frame, digits) != DIGITS) {
        return false;
    }
    const char *rest = frame + DIGITS;
    *file = (record_file_name_t){.first_frame = strtoull(frame, NULL, 16)};
    if (*rest) {
        size_t len = strspn(rest + 1, digits);
        if (*rest != '-' || len == 0 || len > DIGITS || rest[1 + len]) {
            return false;
        }
        file->generation = strtoull(rest + 1, NULL, 16);
    }
    return true;
}

static int list_files(record_recovery_t *self)
{
    char **names;
    size_t count;
    int rc = io_list(self->log->io, self->log->path, &names, &count);
    if (rc < 0) {
        return io_error(self->error, rc, "listing %s", self->log->path);
    }
    self->files = xcalloc(count + 1, sizeof *self->files);
    for (size_t i = 0; i < count; i++) {
        self->count += parse_name(names[i], &self->files[self->count]);
    }
    io_names_free(&names, count);
    return 0;
}

static int read_list(record_recovery_t *self)
{
    record_log_t *log = self->log;
    const char *reason;
    int rc = record_list_read(&self->list, log->io, log->path, &reason, self->error);
    if (rc == 0 && self->list.frame > self->end.frame) {
        reason = "it is newer than the LevelDB database";
    }
    if (reason) {
        char *path = record_list_path(log->path);
        rc = damaged(self, path, reason);
        free(path);
    }
    self->next = self->list.frame + 1;
    atomic_init(&log->listed, self->list.frame);
    log->generation = self->list.generation;
    return rc;
}

/* ---- the file that contains the end ---- */

/* Checks that a frame's rows are intact, ascend from `last`, and match the frame's CRC. Returns NULL, or a description
 * of the damage. */
static const char *check_rows(const record_file_t *content, const record_frame_t *frame,
                              record_position_t last)
{
    uint64_t offset = frame->offset + sizeof(record_frame_header_t);
    uint64_t end = frame->offset + frame->bytes - sizeof(record_frame_end_t) -
                   record_deletions_bytes(frame->deletions);
    uint32_t check = 0;
    for (uint32_t i = 0; i < frame->rows; i++) {
        record_position_t at;
        slice_t value;
        if (!record_row_read(content->data, offset, end, &at, &value)) {
            return "a row is damaged";
        }
        if (record_position_compare(at, last) <= 0) {
            return "its rows are out of order";
        }
        check = crc32c(check, content->data + offset, sizeof check); /* a row begins with its CRC */
        last = at;
        offset += record_row_bytes(value.len);
    }
    if (frame->deletions) {
        check = crc32c(check, frame->deleted - sizeof check, sizeof check);
    }
    const record_frame_end_t *frame_end =
        (const void *)(content->data + frame->offset + frame->bytes - sizeof *frame_end);
    return offset == end && check == frame_end->check
               ? NULL
               : "a frame's checksum does not match its contents";
}

static int read_frames(const record_recovery_t *self, record_file_t *content, uint64_t size,
                       uint64_t *offset)
{
    slice_t file = slice(content->data, (size_t)size);
    const char *reason = record_file_header_check(file);
    *offset = sizeof(record_file_header_t);
    for (uint64_t number = content->first_frame; !reason && number <= self->end.frame; number++) {
        record_frame_t frame;
        reason = record_frame_read(file, *offset, &frame);
        if (!reason && frame.frame != number) {
            reason = "its frames are out of order";
        }
        reason = reason ? reason : check_rows(content, &frame, content->last);
        if (reason) {
            break;
        }
        uint64_t rows = *offset + sizeof(record_frame_header_t);
        *offset += frame.bytes;
        record_file_add(content, content->data + rows, frame.rows, rows, *offset);
        if (frame.deletions) {
            content->deletions = frame.offset;
            content->list_bytes += record_deletions_bytes(frame.deletions);
        }
    }
    if (!reason) {
        return 0;
    }
    char text[160];
    snprintf(text, sizeof text, "%s (at offset %" PRIu64 ", before frame %" PRIu64 " ends)", reason,
             *offset, self->end.frame);
    return damaged(self, content->path, text);
}

/* Reopens a file as the growing one, and rebuilds its index up to the end. */
static int reopen(const record_recovery_t *self, io_file_t *file, const char *path,
                  uint64_t first_frame, record_file_t **content_p)
{
    record_log_t *log = self->log;
    uint64_t size;
    int rc = io_size(log->io, file, &size);
    if (rc < 0) {
        return io_error(self->error, rc, "getting the size of %s", path);
    }
    uint64_t capacity = size > log->file_bytes ? size : log->file_bytes;
    rc = record_file_growing(content_p, log->io, file, path, first_frame, capacity, self->error);
    uint64_t end = 0;
    rc = rc ? rc : read_frames(self, *content_p, size, &end);
    if (rc == 0) {
        log->growing = (record_growing_t){.content = record_file_ref(*content_p),
                                          .end = end,
                                          .writeback_end = end,
                                          .has_partial_write = size > end};
        atomic_fetch_add(&log->bytes, end);
    }
    return rc;
}

/* ---- all files ---- */

/* Appends a file to the set. Takes the reference to `file`, and adds one to `dead`. */
static int use_file(const record_recovery_t *self, record_file_t *file, record_dead_t *dead)
{
    record_log_t *log = self->log;
    if (file->rows && record_position_compare(file->first, log->last) <= 0) {
        int rc = damaged(self, file->path, "its rows are out of order");
        record_file_unref(&file);
        return rc;
    }
    record_set_t *set = record_set_copy(log->set);
    record_set_append(set, file, file->rows ? file->first : record_position_next(log->last));
    set->items[set->count - 1].now = record_dead_ref(dead);
    log->last = file->rows ? file->last : log->last;
    record_log_publish(log, set);
    return 0;
}

static int missing(const record_recovery_t *self, uint64_t first_frame, uint64_t generation)
{
    char *path = record_log_file_path(self->log, first_frame, generation);
    int rc = damaged(self, path, "it is missing");
    free(path);
    return rc;
}

/* Opens a finished file, which must end with `last_frame`. */
static int use_finished(const record_recovery_t *self, const record_file_name_t *found,
                        uint64_t last_frame, record_dead_t *dead)
{
    record_log_t *log = self->log;
    char *path = record_log_file_path(log, found->first_frame, found->generation);
    io_file_t *file = NULL;
    record_file_t *content = NULL;
    int rc = io_open(log->io, path, 0, &file);
    if (rc < 0) {
        io_error(self->error, rc, "opening %s", path);
    }
    rc = rc ? rc : record_file_finished(&content, log->io, file, path, self->error);
    io_close(log->io, &file);
    if (rc == 0 && !content) {
        rc = damaged(self, path, "it has no valid trailer");
    } else if (rc == 0 &&
               (content->first_frame != found->first_frame || content->last_frame != last_frame ||
                (dead && dead->groups > content->trailer->groups))) {
        rc = damaged(self, path, "its trailer belongs to another file");
    }
    free(path);
    if (rc < 0) {
        record_file_unref(&content);
        return rc;
    }
    assert(content);
    content->generation = found->generation;
    atomic_fetch_add(&log->bytes, content->file_bytes);
    return use_file(self, content, dead);
}

/* The file that contains the end becomes the growing file. Any trailer is ignored, because it may cover later frames or
 * may not be durable. */
static int use_last(const record_recovery_t *self, const record_file_name_t *found)
{
    record_log_t *log = self->log;
    char *path = record_log_file_path(log, found->first_frame, 0);
    io_file_t *file = NULL;
    record_file_t *content = NULL;
    int rc = io_open(log->io, path, 0, &file);
    if (rc < 0) {
        io_error(self->error, rc, "opening %s", path);
    }
    rc = rc ? rc : reopen(self, file, path, found->first_frame, &content);
    io_close(log->io, &file);
    free(path);
    if (rc < 0) {
        record_file_unref(&content);
        return rc;
    }
    assert(content);
    return use_file(self, content, NULL);
}

static int use_listed(const record_recovery_t *self)
{
    int rc = 0;
    size_t at = 0;
    for (size_t i = 0; rc == 0 && i < self->list.count; i++) {
        const record_listed_t *item = &self->list.items[i];
        while (at < self->count && (self->files[at].first_frame != item->first_frame ||
                                    self->files[at].generation != item->generation)) {
            at++;
        }
        rc = at < self->count ? use_finished(self, &self->files[at], item->last_frame, item->dead)
                              : missing(self, item->first_frame, item->generation);
    }
    return rc;
}

/* Returns the first frame of the next file that reclaiming did not write, or UINT64_MAX. */
static uint64_t next_file(const record_recovery_t *self, size_t i)
{
    do {
        i++;
    } while (i < self->count && self->files[i].generation);
    return i < self->count ? self->files[i].first_frame : UINT64_MAX;
}

/* Opens the files with the frames between records.list and the end. */
static int use_others(record_recovery_t *self)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < self->count; i++) {
        record_file_name_t *file = &self->files[i];
        if (file->generation || file->first_frame <= self->list.frame) {
            continue; /* it has been replaced */
        }
        if (self->next > self->end.frame) {
            return 0;
        }
        if (file->first_frame != self->next) {
            return missing(self, self->next, 0);
        }
        uint64_t next = next_file(self, i);
        if (next > self->end.frame) {
            rc = use_last(self, file);
            next = self->end.frame + 1;
        } else {
            rc = use_finished(self, file, next - 1, NULL);
        }
        self->next = next;
    }
    return rc == 0 && self->next <= self->end.frame ? missing(self, self->next, 0) : rc;
}

/* ---- deletions ---- */

static int delete_row(const record_recovery_t *self, record_set_t *set, record_position_t at)
{
    const record_file_t *file = NULL;
    int rc = record_set_delete(set, at, &file);
    return rc == KV_ECORRUPT ? damaged(self, file->path, "its index is wrong") : 0;
}

/* Replays a file's deletions by following the chain of frames backwards. */
static int replay_deletions(const record_recovery_t *self, record_set_t *set,
                            const record_file_t *file)
{
    uint64_t end = file->trailer ? file->trailer->body_bytes : self->log->growing.end;
    uint64_t offset = file->deletions;
    int rc = 0;
    while (rc == 0 && offset) {
        record_frame_t frame;
        const char *reason = record_frame_read(slice(file->data, (size_t)end), offset, &frame);
        if (reason || frame.previous >= offset) {
            return damaged(self, file->path, reason ? reason : "its frames are out of order");
        }
        for (uint32_t i = 0; rc == 0 && i < frame.deletions; i++) {
            const uint8_t *row = frame.deleted + (size_t)i * RECORD_DELETION_BYTES;
            rc = delete_row(self, set, record_deletion_read(row));
        }
        offset = frame.previous;
    }
    return rc;
}

/* Listed files are skipped, because records.list already includes their deletions. */
static int replay_all_deletions(const record_recovery_t *self)
{
    record_set_t *set = record_set_copy(self->log->set);
    int rc = 0;
    for (size_t i = self->list.count; rc == 0 && i < set->count; i++) {
        rc = replay_deletions(self, set, set->items[i].file);
    }
    record_log_publish(self->log, set);
    return rc;
}

/* ---- discarding data after the end ---- */

/* Frees `path`. */
static int remove_file(const record_log_t *log, char *path, char **error)
{
    int rc = io_remove(log->io, path);
    if (rc < 0) {
        io_error(error, rc, "removing %s", path);
    }
    free(path);
    return rc;
}

static bool is_in_use(const record_set_t *set, const record_file_name_t *found)
{
    for (size_t i = 0; i < set->count; i++) {
        const record_file_t *file = set->items[i].file;
        if (file->first_frame == found->first_frame && file->generation == found->generation) {
            return true;
        }
    }
    return false;
}

static int remove_unused_files(record_log_t *log, char **error)
{
    record_recovery_t listing = {.log = log, .error = error};
    int rc = list_files(&listing);
    for (size_t i = listing.count; i-- > 0 && rc == 0;) {
        const record_file_name_t *file = &listing.files[i];
        if (!is_in_use(log->set, file)) {
            rc = remove_file(log, record_log_file_path(log, file->first_frame, file->generation),
                             error);
        }
    }
    free(listing.files);
    return rc ? rc : remove_file(log, record_list_new_path(log->path), error);
}

/* Data after the end, and leftovers of interrupted reclaiming, must be durably removed before the first write.
 * Otherwise a later recovery could mistake them for the continuation of the new frames. */
int record_log_make_writable(record_log_t *self, char **error)
{
    record_growing_t *growing = &self->growing;
    int rc = 0;
    if (growing->content) {
        rc = io_open(self->io, growing->content->path, IO_WRITE, &growing->file);
        rc = rc || !growing->has_partial_write ? rc : io_cut(self->io, growing->file, growing->end);
        rc = rc ? rc : io_sync(self->io, growing->file);
        if (rc < 0) {
            return io_error(error, rc, "truncating %s", growing->content->path);
        }
        growing->has_partial_write = false;
    }
    rc = remove_unused_files(self, error);
    if (rc < 0) {
        return rc;
    }
    rc = io_sync_dir(self->io, self->path);
    return rc < 0 ? io_error(error, rc, "syncing %s", self->path) : 0;
}

/* Only the list refers to files that reclaiming has written. If there is such a file and no list, the list was probably
 * lost, and the other files only seem not to fit. A crash before the first list was written looks the same, so the
 * error names both. */
static void suspect_list(const record_recovery_t *self)
{
    bool has_rewritten = false;
    for (size_t i = 0; i < self->count; i++) {
        has_rewritten |= self->files[i].generation != 0;
    }
    if (has_rewritten && self->list.frame == 0) {
        char *path = record_list_path(self->log->path);
        char *text = xasprintf("%s is missing, or %s", path, *self->error);
        free(*self->error);
        *self->error = text;
        free(path);
    }
}

static int recover(record_recovery_t *self)
{
    record_log_t *log = self->log;
    int rc = read_list(self);
    rc = rc ? rc : list_files(self);
    rc = rc ? rc : use_listed(self);
    if (rc == 0 && (rc = use_others(self)) == KV_ECORRUPT) {
        suspect_list(self);
    }
    if (rc == 0 && record_position_compare(log->last, self->end.last) > 0) {
        rc = damaged(self, log->path,
                     "the record log has more rows than the LevelDB database expects");
    }
    return rc ? rc : replay_all_deletions(self);
}

int record_log_open(record_log_t **self_p, const record_log_cfg_t *cfg, const record_log_end_t *end,
                    char **error)
{
    record_log_t *log = xcalloc(1, sizeof *log);
    log->io = cfg->io;
    log->path = xstrdup(cfg->path);
    log->disk_space = cfg->disk_space;
    log->file_bytes = cfg->file_bytes ? cfg->file_bytes : LIMIT_RECORD_FILE_BYTES;
    log->buffer_bytes = cfg->buffer_bytes ? cfg->buffer_bytes : LIMIT_RECORD_BUFFER_BYTES;
    log->memory_bytes = cfg->memory_bytes ? cfg->memory_bytes : UINT64_MAX;
    log->memory = cfg->memory;
    log->set = record_set_copy(NULL);
    int failed = pthread_mutex_init(&log->lock, NULL);
    failed = failed ? failed : pthread_mutex_init(&log->update_lock, NULL);
    assert(failed == 0);
    (void)failed;
    record_recovery_t recovery = {.log = log, .end = *end, .error = error};
    int rc = recover(&recovery);
    record_list_deinit(&recovery.list);
    free(recovery.files);
    if (rc == 0 && !cfg->is_read_only) {
        rc = record_log_make_writable(log, error);
    }
    if (rc < 0) {
        record_log_close(&log);
    } else {
        log->last = end->last;
        log->end = *end;
        record_log_mark(log); /* the store's state comes from its last flush */
    }
    *self_p = log;
    return rc;
}
