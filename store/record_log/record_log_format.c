#include "store/record_log/record_log_format.h"

#include "base/encoding/crc32c.h"

/* Frames and trailers end with different markers, so no value can make an unfinished file look finished. */
#define FILE_MAGIC   0x5344524f43455251ull /* "QRECORDS" */
#define FRAME_MARK   0xa7d3b5c9u
#define FRAME_END    0x8fb3d6e5u
#define TRAILER_MARK 0xd5e9a3b7u

enum { UNIT = 8 };

/* The CRC of the fields after `check`. */
#define CHECK_AFTER(self)                                                                          \
    crc32c(0, &(self)->check + 1,                                                                  \
           sizeof *(self)-offsetof(__typeof__(*(self)), check) - sizeof(self)->check)
/* The CRC of the fields before `check`. */
#define CHECK_BEFORE(self) crc32c(0, (self), offsetof(__typeof__(*(self)), check))

void record_file_header_seal(record_file_header_t *self, uint64_t first_frame)
{
    *self = (record_file_header_t){
        .magic = FILE_MAGIC, .version = RECORD_LOG_VERSION, .first_frame = first_frame};
    self->check = CHECK_AFTER(self);
}

const char *record_file_header_check(slice_t file)
{
    const record_file_header_t *self = (const void *)file.data;
    if (file.len < sizeof *self) {
        return "it is too short to be a record log file";
    }
    if (self->magic != FILE_MAGIC) {
        return "it is not a record log file";
    }
    if (self->version != RECORD_LOG_VERSION) {
        return "it was written in a format that this version does not support";
    }
    return self->check == CHECK_AFTER(self) ? NULL : "its header's checksum is wrong";
}

/* ---- rows ---- */

static uint32_t row_check(const record_row_t *row)
{
    return crc32c(0, &row->len, RECORD_ROW_HEADER - sizeof row->check + row->len);
}

uint32_t record_row_write(uint8_t *out, record_position_t at, slice_t value)
{
    record_row_t *row = (void *)out;
    row->len = (uint32_t)value.len;
    row->main = at.main;
    row->sub = at.sub;
    if (value.len) {
        memcpy(row->value, value.data, value.len);
    }
    size_t used = RECORD_ROW_HEADER + value.len;
    memset(out + used, 0, (size_t)record_row_bytes(value.len) - used);
    row->check = row_check(row);
    return row->check;
}

bool record_row_read(const uint8_t *file, uint64_t offset, uint64_t end, record_position_t *at,
                     slice_t *value)
{
    if (offset > end || end - offset < RECORD_ROW_HEADER) {
        return false;
    }
    const record_row_t *row = (const void *)(file + offset);
    if (row->len > end - offset - RECORD_ROW_HEADER || row->check != row_check(row)) {
        return false;
    }
    *at = (record_position_t){row->main, row->sub};
    *value = slice(row->value, row->len);
    return true;
}

void record_deletion_write(uint8_t *out, record_position_t at)
{
    memcpy(out, &at.main, sizeof at.main);
    memcpy(out + sizeof at.main, &at.sub, sizeof at.sub);
}

record_position_t record_deletion_read(const uint8_t *in)
{
    record_position_t at;
    memcpy(&at.main, in, sizeof at.main);
    memcpy(&at.sub, in + sizeof at.main, sizeof at.sub);
    return at;
}

/* ---- frames ---- */

static uint32_t deletions_check(const uint8_t *list, uint64_t count)
{
    return crc32c(0, list + sizeof(uint32_t), count * RECORD_DELETION_BYTES);
}

void record_frame_seal(uint8_t *out, uint64_t bytes, const record_frame_header_t *header,
                       uint32_t rows_check)
{
    record_frame_header_t *self = (void *)out;
    record_frame_end_t *end = (void *)(out + bytes - sizeof *end);
    *self = *header;
    self->mark = FRAME_MARK;
    self->units = (uint32_t)(bytes / UNIT);
    self->check = CHECK_AFTER(self);
    if (self->deletions) {
        uint64_t list_bytes = record_deletions_bytes(self->deletions);
        uint8_t *list = (uint8_t *)end - list_bytes;
        size_t used = sizeof(uint32_t) + (size_t)self->deletions * RECORD_DELETION_BYTES;
        memset(list + used, 0, (size_t)list_bytes - used);
        uint32_t check = deletions_check(list, self->deletions);
        memcpy(list, &check, sizeof check);
        rows_check = crc32c(rows_check, &check, sizeof check);
    }
    *end = (record_frame_end_t){.check = rows_check, .mark = FRAME_END};
}

const char *record_frame_read(slice_t file, uint64_t offset, record_frame_t *frame)
{
    const record_frame_header_t *self;
    if (offset % UNIT || offset > file.len || file.len - offset < sizeof *self) {
        return "the file ends before the frame";
    }
    self = (const void *)(file.data + offset);
    if (self->mark != FRAME_MARK || self->check != CHECK_AFTER(self)) {
        return "the frame's header is damaged";
    }
    uint64_t bytes = (uint64_t)self->units * UNIT;
    uint64_t list_bytes = record_deletions_bytes(self->deletions);
    if (bytes > file.len - offset ||
        bytes < sizeof *self + list_bytes + sizeof(record_frame_end_t)) {
        return "the frame's length is wrong";
    }
    const record_frame_end_t *end = (const void *)(file.data + offset + bytes - sizeof *end);
    const uint8_t *list = (const uint8_t *)end - list_bytes;
    if (end->mark != FRAME_END) {
        return "the frame's end is damaged";
    }
    if (self->deletions) {
        uint32_t check;
        memcpy(&check, list, sizeof check);
        if (check != deletions_check(list, self->deletions)) {
            return "the frame's deletions are damaged";
        }
    }
    *frame = (record_frame_t){
        .frame = self->frame,
        .offset = offset,
        .bytes = bytes,
        .rows = self->rows,
        .deletions = self->deletions,
        .previous = (uint64_t)self->previous * UNIT,
        .deleted = list + sizeof(uint32_t),
    };
    return NULL;
}

/* ---- index and trailer ---- */

void record_group_seal(record_group_t *self)
{
    self->check = CHECK_BEFORE(self);
}

bool record_group_is_intact(const record_group_t *self)
{
    return self->check == CHECK_BEFORE(self);
}

bool record_group_add(record_group_t *self, unsigned count, record_position_t last,
                      record_position_t at, uint64_t offset)
{
    uint64_t units = offset / UNIT - self->units;
    bool is_next_main = at.main == last.main + 1 && at.sub == 0;
    bool is_next_sub = at.main == last.main && at.sub == last.sub + 1;
    if (count == RECORD_GROUP_ROWS || units > RECORD_STEP_UNITS || !(is_next_main || is_next_sub)) {
        return false;
    }
    self->step[count - 1] = (uint16_t)(units | (is_next_main ? RECORD_STEP_MAIN : 0u));
    return true;
}

void record_trailer_seal(record_trailer_t *self)
{
    self->check = CHECK_BEFORE(self);
    self->mark = TRAILER_MARK;
}

const record_trailer_t *record_trailer_find(slice_t file)
{
    if (file.len % UNIT || file.len < sizeof(record_file_header_t) + sizeof(record_trailer_t)) {
        return NULL;
    }
    uint64_t trailer_offset = file.len - sizeof(record_trailer_t);
    const record_trailer_t *self = (const void *)(file.data + trailer_offset);
    if (self->mark != TRAILER_MARK || self->check != CHECK_BEFORE(self)) {
        return NULL;
    }
    bool fits = self->body_bytes % UNIT == 0 && self->body_bytes <= trailer_offset &&
                self->groups == (trailer_offset - self->body_bytes) / sizeof(record_group_t) &&
                (trailer_offset - self->body_bytes) % sizeof(record_group_t) == 0;
    return fits ? self : NULL;
}
