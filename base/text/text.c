#include "base/text/text.h"

#include <string.h>

#include "base/text/utf8.h"

typedef enum { UTF_8, UTF_16_LE, UTF_16_BE, UTF_32 } text_encoding_t;

static bool begins(slice_t content, const char *mark, size_t len)
{
    return slice_starts_with(content, slice(mark, len));
}

/* Detects the encoding from the byte-order mark and sets *mark_p to the mark's length. Without a mark, UTF-16 is
 * recognized by the zero byte in an initial ASCII character. */
static text_encoding_t encoding_of(slice_t content, size_t *mark_p)
{
    *mark_p = 0;
    if (begins(content, "\xff\xfe\0\0", 4) || begins(content, "\0\0\xfe\xff", 4)) {
        return UTF_32;
    }
    if (begins(content, "\xef\xbb\xbf", 3)) {
        *mark_p = 3;
        return UTF_8;
    }
    if (begins(content, "\xff\xfe", 2) || begins(content, "\xfe\xff", 2)) {
        *mark_p = 2;
        return content.data[0] == 0xff ? UTF_16_LE : UTF_16_BE;
    }
    bool is_wide = content.len >= 2 && !content.data[0] != !content.data[1];
    return !is_wide ? UTF_8 : content.data[0] ? UTF_16_LE : UTF_16_BE;
}

static void put(buf_t *out, uint32_t code)
{
    uint8_t character[4];
    buf_append(out, character, utf8_write(character, code));
}

static const char *decode_utf16(slice_t text, bool is_little, buf_t *out)
{
    uint32_t high = 0; /* the pending high surrogate */
    for (size_t i = 0; i + 1 < text.len; i += 2) {
        uint32_t unit = (uint32_t)text.data[i + is_little] << 8 | text.data[i + !is_little];
        bool is_low = unit >= 0xdc00 && unit < 0xe000;
        if (is_low != (high != 0)) {
            return "the file contains invalid UTF-16";
        }
        if (unit >= 0xd800 && unit < 0xdc00) {
            high = unit;
            continue;
        }
        put(out, high ? 0x10000 + ((high - 0xd800) << 10) + (unit - 0xdc00) : unit);
        high = 0;
    }
    return high || text.len % 2 ? "the file is UTF-16 and ends in the middle of a character" : NULL;
}

const char *text_decode(slice_t content, buf_t *out)
{
    size_t mark = 0;
    text_encoding_t encoding = encoding_of(content, &mark);
    slice_t text = slice_skip(content, mark);
    const char *error = NULL;
    buf_reserve(out, text.len + (encoding == UTF_8 ? 0 : text.len / 2) + 1);
    if (encoding == UTF_32) {
        return "the file is UTF-32; save it as UTF-8";
    }
    if (encoding == UTF_8) {
        buf_append(out, text.data, text.len);
    } else {
        error = decode_utf16(text, encoding == UTF_16_LE, out);
    }
    if (!error && out->len > 0 && memchr(out->data, '\0', out->len)) {
        error = "the file is not text";
    }
    return error;
}
