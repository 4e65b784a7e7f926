#include "store/mvcc/meta/history_use.h"

#include "base/big_endian.h"

#define META_HISTORY_USE       "history_use"
#define META_HISTORY_POSITIONS "history_positions"

enum { ROW_BYTES = 40, POSITION_BYTES = 16, END_BYTES = 32 };

int history_use_read(const kv_reader_t *reader, history_use_t *out)
{
    *out = (history_use_t){0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_HISTORY_USE, &value);
    if (rc == 0 && value.len == ROW_BYTES) {
        *out = (history_use_t){.id = read_be(value.data, 8),
                               .began_ms = read_be(value.data + 8, 8),
                               .written_in = read_be(value.data + 16, 8),
                               .written_ms = read_be(value.data + 24, 8),
                               .bound_ms = read_be(value.data + 32, 8)};
    } else if (rc == 0) {
        rc = KV_ECORRUPT;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int history_use_write(mvcc_t *mvcc, const history_use_t *self)
{
    uint8_t row[ROW_BYTES];
    write_be(row, self->id, 8);
    write_be(row + 8, self->began_ms, 8);
    write_be(row + 16, self->written_in, 8);
    write_be(row + 24, self->written_ms, 8);
    write_be(row + 32, self->bound_ms, 8);
    return mvcc_meta_put(mvcc, META_HISTORY_USE, slice(row, sizeof row));
}

static history_position_t read_position(const uint8_t *at)
{
    return (history_position_t){.index = read_be(at, 8), .term = read_be(at + 8, 8)};
}

static void write_position(uint8_t *at, history_position_t position)
{
    write_be(at, position.index, 8);
    write_be(at + 8, position.term, 8);
}

int history_positions_read(const kv_reader_t *reader, history_positions_t *out)
{
    *out = (history_positions_t){0};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_HISTORY_POSITIONS, &value);
    size_t count = value.len / END_BYTES;
    if (rc == 0 && value.len % END_BYTES == POSITION_BYTES && count <= LIMIT_HISTORY_IDS) {
        out->written = read_position(value.data);
        for (const uint8_t *at = value.data + POSITION_BYTES; out->count < count; at += END_BYTES) {
            out->ends[out->count++] = (history_end_t){.id = read_be(at, 8),
                                                      .position = read_position(at + 8),
                                                      .time_ms = read_be(at + 24, 8)};
        }
    } else if (rc == 0) {
        rc = KV_ECORRUPT;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int history_positions_write(mvcc_t *mvcc, const history_positions_t *self)
{
    uint8_t row[POSITION_BYTES + LIMIT_HISTORY_IDS * END_BYTES];
    write_position(row, self->written);
    size_t len = POSITION_BYTES;
    for (size_t i = 0; i < self->count; i++, len += END_BYTES) {
        write_be(row + len, self->ends[i].id, 8);
        write_position(row + len + 8, self->ends[i].position);
        write_be(row + len + 24, self->ends[i].time_ms, 8);
    }
    return mvcc_meta_put(mvcc, META_HISTORY_POSITIONS, slice(row, len));
}
