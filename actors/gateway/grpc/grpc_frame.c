#include "actors/gateway/grpc/grpc_frame.h"

#include "base/text/go_quote.h"
#include "base/text/utf8.h"

/* The unit's length in nanoseconds, or 0. */
static uint64_t timeout_unit_ns(uint8_t unit)
{
    switch (unit) {
    case 'H': return 3600000000000u;
    case 'M': return 60000000000u;
    case 'S': return 1000000000u;
    case 'm': return 1000000u;
    case 'u': return 1000u;
    case 'n': return 1;
    default: return 0;
    }
}

static int timeout_refused(buf_t *why, const char *text, slice_t value, const char *tail)
{
    buf_text(why, text);
    buf_go_quoted(why, value);
    buf_text(why, tail);
    return 1;
}

int grpc_timeout_parse(slice_t text, uint64_t *timeout_us, buf_t *why)
{
    if (text.len < 2) {
        return timeout_refused(why, "transport: timeout string is too short: ", text, "");
    }
    if (text.len > 9) {
        return timeout_refused(why, "transport: timeout string is too long: ", text, "");
    }
    uint64_t unit_ns = timeout_unit_ns(text.data[text.len - 1]);
    if (unit_ns == 0) {
        return timeout_refused(why, "transport: timeout unit is not recognized: ", text, "");
    }
    uint64_t count = 0;
    for (size_t i = 0; i < text.len - 1; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return timeout_refused(why, "strconv.ParseUint: parsing ",
                                   slice(text.data, text.len - 1), ": invalid syntax");
        }
        count = count * 10 + (text.data[i] - '0');
    }
    uint64_t ns_max = INT64_MAX; /* a Go duration; 8 digits of hours exceed it */
    *timeout_us = count > ns_max / unit_ns ? UINT64_MAX : (count * unit_ns + 999) / 1000;
    return 0;
}

static void append_escaped(buf_t *out, const uint8_t *data, size_t len)
{
    static const char digits[] = "0123456789ABCDEF";
    for (size_t i = 0; i < len; i++) {
        buf_byte(out, '%');
        buf_byte(out, (uint8_t)digits[data[i] >> 4]);
        buf_byte(out, (uint8_t)digits[data[i] & 15]);
    }
}

void grpc_message_encode(buf_t *out, slice_t text)
{
    static const uint8_t replacement[] = {0xef, 0xbf, 0xbd};
    while (text.len > 0) {
        uint8_t c = text.data[0];
        size_t len = utf8_length(text);
        if (len == 0) {
            append_escaped(out, replacement, sizeof replacement);
            len = 1;
        } else if (len > 1 || c < ' ' || c > '~' || c == '%') {
            append_escaped(out, text.data, len);
        } else {
            buf_byte(out, c);
        }
        text = slice(text.data + len, text.len - len);
    }
}

void grpc_gunzip_error(buf_t *out, const gunzip_result_t *result, size_t bytes_max)
{
    static const char *const causes[] = {[GUNZIP_EMPTY] = "EOF",
                                         [GUNZIP_TRUNCATED] = "unexpected EOF",
                                         [GUNZIP_BAD_HEADER] = "gzip: invalid header",
                                         [GUNZIP_BAD_CHECKSUM] = "gzip: invalid checksum",
                                         [GUNZIP_BAD_DATA] = "flate: corrupt input before offset "};
    if (result->error == GUNZIP_TOO_LARGE) {
        buf_printf(out, "grpc: received message after decompression larger than max %zu",
                   bytes_max);
        return;
    }
    buf_text(out, result->has_header ? "grpc: failed to read decompressed data: "
                                     : "grpc: failed to decompress the message: ");
    buf_text(out, causes[result->error]);
    if (result->error == GUNZIP_BAD_DATA) {
        buf_number(out, result->offset);
    }
}

bool grpc_is_content_type(slice_t value)
{
    slice_t base = slice_str("application/grpc");
    if (!slice_starts_with(value, base)) {
        return false;
    }
    return value.len == base.len || value.data[base.len] == '+' || value.data[base.len] == ';';
}
