/* mvcc_compression: LZ4 compression of the record in a log row. Pure.
 *
 *     compressed = varint length of the plain bytes | LZ4 block
 *
 * This folder encodes the store's rows (docs/internals/data_directory.md); mvcc_internal.h declares most of it. From
 * feature level 2 on, a value is stored once, in a log row (mvcc_log.c), and other columns refer to it. Records keep
 * protobuf's wire format, so that responses can copy them. Older layouts must remain readable. */
#pragma once

#include "base/buf.h"

/* Appends the compressed form of `plain` and returns true, if that saves at least an eighth. Otherwise appends nothing.
 * `plain` must be a record whose value is within LIMIT_COMPRESSED_VALUE_BYTES. */
bool mvcc_compress(buf_t *out, slice_t plain);
/* Returns the length of the plain bytes, or 0 if it is missing or above what mvcc_compress accepts. */
size_t mvcc_decompressed_size(slice_t compressed);
/* Writes the first `len` plain bytes to `out`. Returns KV_ECORRUPT if there are fewer, or the block is malformed. */
int mvcc_decompress(slice_t compressed, uint8_t *out, size_t len)
    __attribute__((warn_unused_result));
