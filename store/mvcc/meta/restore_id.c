#include "store/mvcc/meta/restore_id.h"

#include <assert.h>

#include "base/big_endian.h"

#define META_RESTORE_ID "restore_id"

int restore_id_read(const kv_reader_t *reader, uint32_t *id)
{
    *id = 0;
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_RESTORE_ID, &value);
    if (rc == 0 && value.len == sizeof *id) {
        *id = (uint32_t)read_be(value.data, sizeof *id);
    } else if (rc == 0) {
        rc = KV_ECORRUPT;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int restore_id_write(mvcc_t *mvcc, uint32_t id)
{
    assert(id != 0);
    uint8_t bytes[sizeof id];
    write_be(bytes, id, sizeof bytes);
    return mvcc_meta_put(mvcc, META_RESTORE_ID, slice(bytes, sizeof bytes));
}
