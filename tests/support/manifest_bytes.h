/* manifest_bytes: frames records as LevelDB's log writer does, for tests of store/kv/leveldb_manifest.h. */
#pragma once

#include "base/buf.h"
#include "base/encoding/crc32c.h"

enum { MANIFEST_BLOCK = 32768, MANIFEST_HEADER = 7 };

static inline void manifest_append(buf_t *file, slice_t record)
{
    enum { FULL = 1, FIRST, MIDDLE, LAST };
    for (bool is_first = true; is_first || record.len > 0; is_first = false) {
        while (MANIFEST_BLOCK - file->len % MANIFEST_BLOCK < MANIFEST_HEADER) {
            buf_byte(file, 0);
        }
        size_t space = MANIFEST_BLOCK - file->len % MANIFEST_BLOCK - MANIFEST_HEADER;
        size_t len = record.len < space ? record.len : space;
        bool is_last = len == record.len;
        uint8_t type = is_first ? (is_last ? FULL : FIRST) : (is_last ? LAST : MIDDLE);
        uint32_t crc = crc32c(crc32c(0, &type, 1), record.data, len);
        uint32_t masked = (crc >> 15 | crc << 17) + 0xa282ead8u;
        for (unsigned shift = 0; shift < 32; shift += 8) {
            buf_byte(file, (uint8_t)(masked >> shift));
        }
        buf_byte(file, (uint8_t)len);
        buf_byte(file, (uint8_t)(len >> 8));
        buf_byte(file, type);
        buf_append(file, record.data, len);
        record = slice_skip(record, len);
    }
}
