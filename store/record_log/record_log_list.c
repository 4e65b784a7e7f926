#include "store/record_log/record_log_list.h"

#include <errno.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "base/xalloc.h"

#define LIST_MAGIC 0x5453494c43455251ull /* "QRECLIST" */
#define LIST_END   0xe3a5b9d7u

typedef struct {
    uint64_t magic, version;
    uint64_t frame, generation, count;
} record_list_header_t;

/* Followed by the bitmap: one byte per group, padded to whole pieces. */
typedef struct {
    uint64_t first_frame, generation, last_frame;
    uint64_t groups, rows, bytes;
} record_list_item_t;

typedef struct {
    uint32_t check; /* CRC of all preceding bytes */
    uint32_t mark;
} record_list_end_t;

enum { PIECE_BYTES = 1 << 18 };

/* ---- in memory ---- */

void record_list_deinit(record_list_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        record_dead_unref(&self->items[i].dead);
    }
    free(self->items);
    *self = (record_list_t){0};
}

void record_list_from_set(record_list_t *self, const record_set_t *set, uint64_t frame)
{
    *self = (record_list_t){.frame = frame};
    self->items = xcalloc(set->count, sizeof *self->items);
    for (size_t i = 0; i < set->count; i++) {
        const record_item_t *item = &set->items[i];
        self->finished = item->file->trailer ? item->file->last_frame : self->finished;
        self->items[self->count++] = (record_listed_t){
            .first_frame = item->file->first_frame,
            .generation = item->file->generation,
            .last_frame = item->file->last_frame,
            .dead = record_dead_ref(item->now),
        };
    }
}

record_dead_t *record_list_dead(const record_list_t *self, const record_file_t *file)
{
    for (size_t i = 0; i < self->count; i++) {
        const record_listed_t *item = &self->items[i];
        if (item->first_frame == file->first_frame && item->generation == file->generation) {
            return item->dead;
        }
    }
    return NULL;
}

char *record_list_path(const char *dir)
{
    return xasprintf("%s/records.list", dir);
}

char *record_list_new_path(const char *dir)
{
    return xasprintf("%s/records.list.new", dir);
}

/* ---- writing ---- */

typedef struct {
    io_t *io;
    io_file_t *file;
    buf_t buf;
    uint64_t offset;
    uint32_t check;
    int rc;
} record_list_writer_t;

static void flush(record_list_writer_t *self)
{
    slice_t piece = buf_slice(&self->buf);
    self->check = crc32c(self->check, piece.data, piece.len);
    self->rc = self->rc ? self->rc : io_write(self->io, self->file, piece, self->offset);
    self->offset += piece.len;
    buf_clear(&self->buf);
}

static void put(record_list_writer_t *self, const void *data, size_t len)
{
    static const uint8_t zeros[8];
    buf_append(&self->buf, data, len);
    buf_append(&self->buf, zeros, (size_t)record_align(len) - len);
    if (self->buf.len >= PIECE_BYTES) {
        flush(self);
    }
}

static int write_content(const record_list_t *self, io_t *io, io_file_t *file)
{
    record_list_writer_t writer = {.io = io, .file = file};
    record_list_header_t header = {LIST_MAGIC, RECORD_LOG_VERSION, self->frame, self->generation,
                                   self->count};
    put(&writer, &header, sizeof header);
    for (size_t i = 0; i < self->count; i++) {
        const record_listed_t *listed = &self->items[i];
        const record_dead_t *dead = listed->dead;
        record_list_item_t item = {.first_frame = listed->first_frame,
                                   .generation = listed->generation,
                                   .last_frame = listed->last_frame,
                                   .groups = dead ? dead->groups : 0,
                                   .rows = dead ? dead->rows : 0,
                                   .bytes = dead ? dead->bytes : 0};
        put(&writer, &item, sizeof item);
        for (uint64_t group = 0; group < item.groups; group += RECORD_DEAD_PIECE) {
            slice_t bits = record_dead_bits(dead, group);
            put(&writer, bits.data, bits.len);
        }
    }
    flush(&writer);
    record_list_end_t end = {writer.check, LIST_END};
    put(&writer, &end, sizeof end);
    flush(&writer);
    buf_deinit(&writer.buf);
    return writer.rc;
}

static int write_file(const record_list_t *self, io_t *io, const char *path, char **error)
{
    io_file_t *file = NULL;
    int rc = io_open(io, path, IO_WRITE | IO_CREATE | IO_EMPTY, &file);
    rc = rc ? rc : write_content(self, io, file);
    rc = rc ? rc : io_sync(io, file);
    int closed = io_close(io, &file);
    rc = rc ? rc : closed;
    if (rc < 0) {
        io_error(error, rc, "writing %s", path);
        io_remove(io, path);
    }
    return rc;
}

int record_list_write(const record_list_t *self, io_t *io, const char *dir, bool *is_certain,
                      char **error)
{
    char *path = record_list_path(dir);
    char *new_path = record_list_new_path(dir);
    int rc = write_file(self, io, new_path, error);
    *is_certain = rc < 0;
    if (rc == 0) {
        rc = io_rename(io, new_path, path);
        *is_certain = rc < 0;
        rc = rc ? rc : io_sync_dir(io, dir);
        if (rc < 0) {
            io_error(error, rc, "replacing %s", path);
        }
    }
    free(new_path);
    free(path);
    return rc;
}

/* ---- reading ---- */

/* Consumes `len` bytes and their padding. Returns NULL if *rest is too short. */
static const void *take(slice_t *rest, uint64_t len)
{
    if (len > rest->len || record_align(len) > rest->len) {
        return NULL;
    }
    const uint8_t *data = rest->data;
    *rest = slice_skip(*rest, (size_t)record_align(len));
    return data;
}

static record_dead_t *take_dead(slice_t *rest, const record_list_item_t *item)
{
    if (item->groups > rest->len) {
        return NULL;
    }
    record_dead_t *self = record_dead_new(NULL, item->groups);
    self->rows = item->rows;
    self->bytes = item->bytes;
    for (uint64_t group = 0; group < item->groups; group += RECORD_DEAD_PIECE) {
        const uint8_t *bits = take(rest, RECORD_DEAD_PIECE);
        if (!bits) {
            record_dead_unref(&self);
            return NULL;
        }
        record_dead_set_bits(self, group, slice(bits, RECORD_DEAD_PIECE));
    }
    return self;
}

static const char *parse(record_list_t *self, slice_t file)
{
    const record_list_end_t *end = (const void *)(file.data + file.len - sizeof *end);
    if (file.len % 8 || file.len < sizeof(record_list_header_t) + sizeof *end ||
        end->mark != LIST_END || end->check != crc32c(0, file.data, file.len - sizeof *end)) {
        return "its checksum is wrong";
    }
    slice_t rest = slice(file.data, file.len - sizeof *end);
    const record_list_header_t *header = take(&rest, sizeof *header);
    if (header->magic != LIST_MAGIC || header->version != RECORD_LOG_VERSION) {
        return "it was written in a format that this version does not support";
    }
    self->frame = header->frame;
    self->generation = header->generation;
    if (header->count > rest.len / sizeof(record_list_item_t)) {
        return "it is too short";
    }
    self->items = xcalloc((size_t)header->count, sizeof *self->items);
    for (uint64_t i = 0; i < header->count; i++) {
        const record_list_item_t *item = take(&rest, sizeof *item);
        record_dead_t *dead = item && item->groups ? take_dead(&rest, item) : NULL;
        if (!item || (item->groups && !dead)) {
            return "it is too short";
        }
        self->items[self->count++] = (record_listed_t){
            .first_frame = item->first_frame,
            .generation = item->generation,
            .last_frame = item->last_frame,
            .dead = dead,
        };
    }
    return rest.len ? "it is too long" : NULL;
}

static int read_content(record_list_t *self, io_t *io, io_file_t *file, const char **reason)
{
    uint64_t size;
    const uint8_t *data = NULL;
    int rc = io_size(io, file, &size);
    if (rc == 0 && size < sizeof(record_list_end_t)) {
        *reason = "it is too short";
        return KV_ECORRUPT;
    }
    rc = rc ? rc : io_map(io, file, size, &data);
    if (!data) {
        return rc;
    }
    *reason = parse(self, slice(data, (size_t)size));
    io_unmap(io, data, size);
    return *reason ? KV_ECORRUPT : 0;
}

int record_list_read(record_list_t *self, io_t *io, const char *dir, const char **reason,
                     char **error)
{
    *self = (record_list_t){0};
    *reason = NULL;
    char *path = record_list_path(dir);
    io_file_t *file = NULL;
    int rc = io_open(io, path, 0, &file);
    if (rc == 0) {
        rc = read_content(self, io, file, reason);
        io_close(io, &file);
    }
    if (rc == -ENOENT) {
        rc = 0;
    } else if (rc < 0 && !*reason) {
        io_error(error, rc, "reading %s", path);
    }
    if (rc < 0) {
        record_list_deinit(self);
    }
    free(path);
    return rc;
}
