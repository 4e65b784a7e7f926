#include "store/mvcc/meta/history_use.h"

#include "base/big_endian.h"

#define META_HISTORY_USE "history_use"

enum { ROW_BYTES = 40 };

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
