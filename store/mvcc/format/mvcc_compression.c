#include "store/mvcc/format/mvcc_compression.h"

#include <assert.h>
#include <lz4.h>

#include "base/wire.h"
#include "messages/limits.h"
#include "store/kv/kv.h"

/* A record also has five tags, four numbers and the length of its value. */
enum { PLAIN_BYTES_MAX = LIMIT_COMPRESSED_VALUE_BYTES + 64 };

bool mvcc_compress(buf_t *out, slice_t plain)
{
    assert(plain.len > 0 && plain.len <= PLAIN_BYTES_MAX);
    size_t capacity = plain.len - plain.len / 8;
    uint8_t *start = buf_reserve(out, varint_size(plain.len) + capacity);
    size_t header = varint_write(start, plain.len);
    /* LZ4 returns 0 as soon as the block exceeds the capacity. */
    int block = LZ4_compress_default((const char *)plain.data, (char *)start + header,
                                     (int)plain.len, (int)capacity);
    buf_advance(out, block > 0 ? header + (size_t)block : 0);
    return block > 0;
}

static size_t take_size(slice_t *compressed)
{
    uint64_t size = 0;
    bool is_valid =
        wire_varint(compressed, &size) == 0 && size <= PLAIN_BYTES_MAX && compressed->len <= size;
    return is_valid ? (size_t)size : 0;
}

size_t mvcc_decompressed_size(slice_t compressed)
{
    return take_size(&compressed);
}

int mvcc_decompress(slice_t compressed, uint8_t *out, size_t len)
{
    size_t size = take_size(&compressed);
    if (len == 0 || len > size) {
        return KV_ECORRUPT;
    }
    const char *block = (const char *)compressed.data;
    int block_len = (int)compressed.len;
    /* Only the full decoder checks that the block ends where it should. */
    int written = len == size ? LZ4_decompress_safe(block, (char *)out, block_len, (int)len)
                              : LZ4_decompress_safe_partial(block, (char *)out, block_len, (int)len,
                                                            (int)len);
    return written == (int)len ? 0 : KV_ECORRUPT;
}
