#include "store/record_log/record_log_scan.h"

#include "base/min_max.h"

enum {
    READ_BYTES = 256 << 10,  /* stays in the CPU's cache until its rows have been used */
    ROW_BYTES_MAX = 2 << 20, /* a larger row is not worth a buffer of its size */
    AHEAD_BYTES = 4 << 20,   /* keeps a fast disk busy, whatever the device's read-ahead setting */
};

void record_scan_deinit(record_scan_t *self)
{
    buf_deinit(&self->bytes);
    *self = (record_scan_t){0};
}

/* Linux shortens a single request to the device's read-ahead size, so this asks in small steps. */
static void read_ahead(record_scan_t *self, uint64_t end)
{
    enum { STEP_BYTES = 128 << 10 };
    const record_file_t *file = self->file;
    uint64_t at = self->requested > self->offset ? self->requested : self->offset;
    if (at > self->offset + AHEAD_BYTES / 2) {
        return;
    }
    self->requested = smaller(self->offset + AHEAD_BYTES, end);
    for (; at < self->requested; at += STEP_BYTES) {
        io_read_ahead(file->io, slice(file->data + at, smaller(STEP_BYTES, self->requested - at)));
    }
}

/* The file is opened for each read, so that a slow scan holds no descriptor. */
static void refill(record_scan_t *self, uint64_t offset, uint64_t span)
{
    const record_file_t *file = self->file;
    uint64_t end = record_file_rows_end(file);
    size_t len = (size_t)smaller(span > READ_BYTES ? span : READ_BYTES, end - offset);
    self->offset = offset;
    read_ahead(self, end);
    buf_clear(&self->bytes);
    int rc = io_read_file(file->io, file->path, buf_reserve(&self->bytes, len), len, offset, &len);
    buf_advance(&self->bytes, rc ? 0 : len);
    self->is_unreadable = self->bytes.len < span;
}

static bool holds(const record_scan_t *self, uint64_t offset, uint64_t span)
{
    return offset >= self->offset && offset + span <= self->offset + self->bytes.len;
}

int record_scan_row(record_scan_t *self, const record_file_t *file, record_extent_t extent,
                    record_slot_t slot, record_position_t *at, slice_t *value)
{
    if (file != self->file) {
        *self = (record_scan_t){.file = file, .bytes = self->bytes};
        buf_clear(&self->bytes);
    }
    uint64_t offset = record_file_row_offset(file, slot);
    uint64_t span = record_file_row_span(file, extent, slot);
    /* A damaged index entry can yield any offset and span. */
    bool fits = span > 0 && span <= ROW_BYTES_MAX && offset < record_file_rows_end(file);
    if (fits && !self->is_unreadable && !holds(self, offset, span)) {
        refill(self, offset, span);
    }
    if (fits && holds(self, offset, span) &&
        record_row_read(self->bytes.data, offset - self->offset, self->bytes.len, at, value) &&
        record_position_compare(*at, record_file_position(file, slot)) == 0) {
        return 0;
    }
    return record_file_row(file, slot, at, value); /* only the mapping decides what is damage */
}
