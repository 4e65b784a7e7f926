#include "net/http/gzip.h"

#include <stdlib.h>

#include <zlib.h>

#include "base/xalloc.h"

/* The fastest level: the gateway's thread serves requests as well, and on metrics, which repeat
 * themselves, it saves nine tenths already. An 8 KiB window spans dozens of their lines, and takes
 * 64 KiB of memory instead of 256. */
enum { GZIP_WINDOW_BITS = 13, GZIP_HEADER = 16, GZIP_MEMORY = 6 };

bool gzip_text(buf_t *out, slice_t text)
{
    z_stream stream = {0};
    if (text.len > UINT32_MAX ||
        deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW_BITS + GZIP_HEADER, GZIP_MEMORY,
                     Z_DEFAULT_STRATEGY) != Z_OK) {
        return false;
    }
    uLong most = deflateBound(&stream, (uLong)text.len);
    uint8_t *room = xmalloc(most);
    stream.next_in = (z_const Bytef *)(uintptr_t)text.data;
    stream.avail_in = (uInt)text.len;
    stream.next_out = room;
    stream.avail_out = (uInt)most;
    bool done = deflate(&stream, Z_FINISH) == Z_STREAM_END;
    if (done) {
        buf_append(out, room, stream.total_out);
    }
    (void)deflateEnd(&stream);
    free(room);
    return done;
}

static gunzip_error_t read_header(z_stream *stream, gz_header *header)
{
    enum { FIXED_HEADER_BYTES = 10 };
    uint8_t unused = 0;
    if (stream->avail_in < FIXED_HEADER_BYTES) {
        return GUNZIP_TRUNCATED;
    }
    (void)inflateGetHeader(stream, header);
    stream->next_out = &unused;
    stream->avail_out = 0;
    int result = inflate(stream, Z_BLOCK); /* stops after the header */
    stream->next_out = NULL;
    if (result == Z_DATA_ERROR) {
        return GUNZIP_BAD_HEADER;
    }
    return header->done == 1 ? GUNZIP_OK : GUNZIP_TRUNCATED;
}

/* Reads a member's data and trailer. `out` may grow to len_max. */
static gunzip_error_t read_data(z_stream *stream, buf_t *out, size_t len_max)
{
    enum { PIECE_BYTES_MIN = 1024, PIECE_BYTES_MAX = 65536 };
    int result = Z_OK;
    while (result == Z_OK && out->len <= len_max) {
        size_t piece = out->len < PIECE_BYTES_MIN ? PIECE_BYTES_MIN : PIECE_BYTES_MAX;
        piece = len_max - out->len < piece ? len_max - out->len + 1 : piece;
        stream->next_out = buf_reserve(out, piece);
        stream->avail_out = (uInt)piece;
        result = inflate(stream, Z_NO_FLUSH);
        buf_advance(out, piece - stream->avail_out);
    }
    if (out->len > len_max) {
        return GUNZIP_TOO_LARGE;
    }
    if (result == Z_DATA_ERROR) { /* zlib: "incorrect data check", "incorrect length check" */
        return stream->msg && strstr(stream->msg, " check") ? GUNZIP_BAD_CHECKSUM : GUNZIP_BAD_DATA;
    }
    return result == Z_STREAM_END ? GUNZIP_OK : GUNZIP_TRUNCATED;
}

size_t gunzip_declared_bytes(slice_t packed)
{
    size_t bytes = 0;
    for (size_t i = 1; i <= 4 && packed.len >= 4; i++) {
        bytes = bytes << 8 | packed.data[packed.len - i];
    }
    return bytes;
}

gunzip_result_t gunzip(buf_t *out, slice_t packed, size_t bytes_max)
{
    gunzip_result_t result = {0};
    gz_header header = {0};
    z_stream stream = {0};
    if (packed.len == 0 || packed.len > UINT32_MAX) {
        return (gunzip_result_t){.error = packed.len ? GUNZIP_TOO_LARGE : GUNZIP_EMPTY};
    }
    if (inflateInit2(&stream, MAX_WBITS + GZIP_HEADER) != Z_OK) {
        abort(); /* out of memory, as xmalloc */
    }
    size_t len_max = out->len + bytes_max;
    stream.next_in = (z_const Bytef *)(uintptr_t)packed.data;
    stream.avail_in = (uInt)packed.len;
    while (stream.avail_in > 0 && result.error == GUNZIP_OK) {
        (void)inflateReset(&stream);
        result.error = read_header(&stream, &header);
        if (result.error == GUNZIP_OK) {
            uLong header_bytes = stream.total_in;
            result.has_header = true;
            result.error = read_data(&stream, out, len_max);
            result.offset = stream.total_in - header_bytes;
        }
    }
    (void)inflateEnd(&stream);
    return result;
}

bool gunzip_text(buf_t *out, slice_t packed)
{
    return gunzip(out, packed, INT32_MAX).error == GUNZIP_OK;
}
