#include "store/mvcc/read/mvcc_rest.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/mvcc/format/mvcc_compression.h"

enum { SPLIT_ABOVE_BYTES = 4096 };

static void set_stored(mvcc_rest_t *self, slice_t wire, slice_t compressed)
{
    self->is_compressed = compressed.len > 0;
    self->stored = self->is_compressed ? compressed : wire;
}

void mvcc_rest_begin(mvcc_rest_t *self, buf_t *out, uint32_t field, slice_t key,
                     const mvcc_record_t *record, bool may_split, size_t *bytes_left)
{
    slice_t wire = record->wire;
    size_t before = out->len;
    if (!may_split || wire.len <= SPLIT_ABOVE_BYTES || wire.len <= *bytes_left) {
        mvcc_kv_field(out, field, key, wire);
    } else {
        buf_field_header(out, field, mvcc_kv_size(key, wire));
        buf_field_bytes(out, PB_KEY_VALUE_KEY, key);
        size_t room = *bytes_left;
        mvcc_spend(&room, out->len - before);
        buf_append(out, wire.data, room);
        *self = (mvcc_rest_t){.len = wire.len - room, .at = mvcc_record_position(record)};
        set_stored(self, wire, record->compressed);
    }
    mvcc_spend(bytes_left, out->len - before);
}

/* An LZ4 block can only be read from its start, so each piece decompresses everything up to its end. */
static int append_decompressed(const mvcc_rest_t *self, buf_t *out, size_t len)
{
    size_t size = mvcc_decompressed_size(self->stored);
    if (size < self->len) {
        return KV_ECORRUPT;
    }
    size_t start = size - self->len;
    uint8_t *plain = xmalloc(start + len);
    int rc = mvcc_decompress(self->stored, plain, start + len);
    buf_append(out, plain + start, rc ? 0 : len);
    free(plain);
    return rc;
}

int mvcc_rest_append(mvcc_rest_t *self, buf_t *out, size_t *bytes_left)
{
    size_t len = self->len < *bytes_left ? self->len : *bytes_left;
    if (len > 0 && self->is_compressed) {
        int rc = append_decompressed(self, out, len);
        if (rc) {
            return rc;
        }
    } else if (len > 0) {
        buf_append(out, self->stored.data + self->stored.len - self->len, len);
    }
    self->len -= len;
    *bytes_left -= len;
    return self->len ? MVCC_MORE_WORK : 0;
}

bool mvcc_rest_move(mvcc_rest_t *self, const kv_reader_t *reader)
{
    mvcc_log_row_t row;
    if (self->len == 0) {
        return true;
    }
    /* Views of one store share their mappings. Verifying a large row again would make each move as slow as a read. */
    if (mvcc_log_row_peek(reader, (kv_place_t){0}, self->at, &row) == 0 &&
        (self->is_compressed ? row.compressed : row.wire).data == self->stored.data) {
        return true;
    }
    if (mvcc_log_row_get(reader, self->at, &row) || row.wire.len < self->len) {
        return false;
    }
    set_stored(self, row.wire, row.compressed);
    return true;
}
