#include "store/wal/wal_reader.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_spare.h"

struct wal_reader {
    io_t *io;
    char *dir;
    wal_extents_t extents;
    /* The verified bytes of an extent that is partly read, or NULL. */
    bytes_t *data;
    wal_extent_t loaded;
};

wal_reader_t *wal_reader_new(io_t *io, const char *dir, const wal_recovered_t *log)
{
    wal_reader_t *self = xcalloc(1, sizeof *self);
    self->io = io;
    self->dir = xstrdup(dir);
    if (log->extents.count > 0) {
        self->extents = log->extents;
        self->extents.capacity = log->extents.count;
        self->extents.items =
            xmemdup(log->extents.items, log->extents.count * sizeof(wal_extent_t));
    }
    return self;
}

void wal_reader_destroy(wal_reader_t **self_p)
{
    wal_reader_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        bytes_unref(&self->data);
        wal_extents_deinit(&self->extents);
        free(self->dir);
        free(self);
    }
}

uint32_t wal_reader_add_batch(wal_reader_t *self, uint64_t sequence, uint64_t offset,
                              uint32_t chain, slice_t batch)
{
    wal_extent_t extent = {.sequence = sequence,
                           .offset = (uint32_t)offset,
                           .len = (uint32_t)batch.len,
                           .chain = chain};
    slice_t records = wal_batches_next(&batch, &chain);
    const char *reason = NULL;
    for (wal_record_t record; wal_record_next(&records, &record, &reason) == 0;) {
        if (record.type == WAL_RECORD_ENTRY) {
            wal_extents_add(&self->extents, &extent, record.index);
        } else if (record.type == WAL_RECORD_SNAPSHOT && !record.keeps_suffix) {
            wal_extents_deinit(&self->extents);
        }
    }
    return chain;
}

void wal_reader_drop_before(wal_reader_t *self, uint64_t sequence)
{
    wal_extents_drop_before(&self->extents, sequence);
    bytes_unref(&self->data);
}

uint64_t wal_reader_segment_of(const wal_reader_t *self, uint64_t index)
{
    uint64_t last_index = 0;
    const wal_extent_t *extent = wal_extents_find(&self->extents, index, &last_index);
    return extent ? extent->sequence : 0;
}

static int corrupt(const wal_reader_t *self, const wal_extent_t *extent, char **error)
{
    char *path = wal_segment_path(self->dir, extent->sequence);
    wal_fault_t fault = {.offset = extent->offset,
                         .reason = "the segment has changed since it was written"};
    int rc = wal_segment_corrupt(path, fault, error);
    free(path);
    return rc;
}

static int load(wal_reader_t *self, const wal_extent_t *extent, char **error)
{
    if (self->data && self->loaded.sequence == extent->sequence &&
        self->loaded.offset == extent->offset && self->loaded.len == extent->len) {
        return 0;
    }
    bytes_unref(&self->data);
    uint8_t *data = NULL;
    self->data = bytes_alloc(extent->len, &data);
    self->loaded = *extent;
    char *path = wal_segment_path(self->dir, extent->sequence);
    io_file_t *file = NULL;
    size_t len = 0;
    int rc = io_open(self->io, path, 0, &file);
    rc = rc ? rc : io_read(self->io, file, data, extent->len, extent->offset, &len);
    int closed = io_close(self->io, &file);
    if (rc < 0 || closed < 0) {
        rc = io_error(error, rc ? rc : closed, "reading %s", path);
    } else if (len < extent->len || !wal_batches_are_intact(slice(data, len), extent->chain)) {
        rc = corrupt(self, extent, error);
    }
    free(path);
    return rc;
}

/* Copies entries from the loaded extent and advances *next. Returns false if the extent does not hold them. */
static bool copy_entries(slice_t batches, const wal_extent_t *extent, uint64_t *next, uint64_t last,
                         size_t bytes_max, entries_t *entries)
{
    uint64_t skipped = extent->ordinal + (*next - extent->first_index);
    slice_t records = {0};
    uint32_t chain = 0;
    const char *reason = NULL;
    while (*next <= last && entries->bytes < bytes_max) {
        wal_record_t record;
        int rc = wal_record_next(&records, &record, &reason);
        bool is_entry = rc == 0 && record.type == WAL_RECORD_ENTRY;
        if (rc == WAL_END && batches.len > 0) {
            records = wal_batches_next(&batches, &chain);
        } else if (is_entry && skipped > 0) {
            skipped--;
        } else if (is_entry && record.index == *next) {
            entry_t entry = wal_record_to_entry(&record);
            entries_append(entries, &entry);
            bytes_unref(&entry.payload);
            ++*next;
        } else if (is_entry || rc != 0) {
            return false;
        }
    }
    return true;
}

int wal_reader_read_bytes(wal_reader_t *self, uint64_t first, uint64_t last, size_t bytes_max,
                          entries_t *entries, char **error)
{
    int rc = 0;
    for (uint64_t next = first; rc == 0 && next <= last && entries->bytes < bytes_max;) {
        uint64_t end = 0;
        const wal_extent_t *extent = wal_extents_find(&self->extents, next, &end);
        assert(extent);
        rc = load(self, extent, error);
        if (rc == 0 && !copy_entries(bytes_slice(self->data), extent, &next,
                                     end < last ? end : last, bytes_max, entries)) {
            rc = corrupt(self, extent, error);
        }
        if (rc != 0 || next > end) {
            bytes_unref(&self->data);
        }
    }
    return rc;
}

int wal_reader_read(wal_reader_t *self, uint64_t first, uint64_t last, entries_t *entries,
                    char **error)
{
    uint64_t span_last = first + LIMIT_SPAN_ENTRIES - 1;
    return wal_reader_read_bytes(self, first, last < span_last ? last : span_last, LIMIT_SPAN_BYTES,
                                 entries, error);
}
