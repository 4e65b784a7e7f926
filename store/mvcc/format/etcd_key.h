/* etcd_key: the row keys of etcd's "key" bucket, which holds its history. mvcc needs them to compute the same hash as
 * etcd's HashKV, and store/etcd to read and write etcd's files. Pure. */
#pragma once

#include "base/big_endian.h"
#include "base/slice.h"

#define ETCD_KEY "key"

/* The decoded key of a row in the bucket "key". */
typedef struct {
    int64_t main, sub;
    bool is_delete;
} etcd_revision_t;

enum { ETCD_REVISION_BYTES = 17, ETCD_TOMBSTONE_BYTES = 18 /* with the tombstone marker */ };

/* Returns the encoded length. */
static inline size_t etcd_revision_write(uint8_t out[ETCD_TOMBSTONE_BYTES],
                                         const etcd_revision_t *place)
{
    write_be(out, (uint64_t)place->main, 8);
    out[8] = '_';
    write_be(out + 9, (uint64_t)place->sub, 8);
    out[ETCD_REVISION_BYTES] = 't';
    return place->is_delete ? ETCD_TOMBSTONE_BYTES : ETCD_REVISION_BYTES;
}

static inline bool etcd_revision_parse(slice_t key, etcd_revision_t *place)
{
    bool is_delete = key.len == ETCD_TOMBSTONE_BYTES && key.data[ETCD_REVISION_BYTES] == 't';
    if ((key.len != ETCD_REVISION_BYTES && !is_delete) || key.data[8] != '_') {
        return false;
    }
    *place = (etcd_revision_t){.main = (int64_t)read_be(key.data, 8),
                               .sub = (int64_t)read_be(key.data + 9, 8),
                               .is_delete = is_delete};
    return place->main >= 0 && place->sub >= 0;
}
