#include "base/encoding/base64.h"

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

enum { BYTES = 3, DIGITS = 4, DIGIT_MASK = 63 };

void base64_encode(slice_t bytes, buf_t *out)
{
    if (bytes.len == 0) {
        return;
    }
    uint8_t *at = buf_reserve(out, (bytes.len + BYTES - 1) / BYTES * DIGITS);
    uint8_t *start = at;
    size_t i = 0;
    for (; i + BYTES <= bytes.len; i += BYTES, at += DIGITS) {
        const uint8_t *in = bytes.data + i;
        uint32_t group = (uint32_t)in[0] << 16 | (uint32_t)in[1] << 8 | in[2];
        const char text[DIGITS] = {digits[group >> 18], digits[group >> 12 & DIGIT_MASK],
                                   digits[group >> 6 & DIGIT_MASK], digits[group & DIGIT_MASK]};
        memcpy(at, text, sizeof text);
    }
    if (i < bytes.len) {
        bool has_two = i + 2 == bytes.len;
        uint8_t first = bytes.data[i];
        uint8_t second = has_two ? bytes.data[i + 1] : 0;
        at[0] = (uint8_t)digits[first >> 2];
        at[1] = (uint8_t)digits[(first & 3) << 4 | second >> 4];
        at[2] = (uint8_t)(has_two ? digits[(second & 15) << 2] : '=');
        at[3] = '=';
        at += DIGITS;
    }
    buf_advance(out, (size_t)(at - start));
}

void base64url_encode(slice_t bytes, buf_t *out)
{
    size_t start = out->len;
    base64_encode(bytes, out);
    while (out->len > start && out->data[out->len - 1] == '=') {
        out->len--;
    }
    for (size_t i = start; i < out->len; i++) {
        uint8_t c = out->data[i];
        out->data[i] = c == '+' ? '-' : c == '/' ? '_' : c;
    }
}

/* Each digit's value plus one. All other characters map to 0. */
static const uint8_t values[256] = {
    ['A'] = 1,  ['B'] = 2,  ['C'] = 3,  ['D'] = 4,  ['E'] = 5,  ['F'] = 6,  ['G'] = 7,  ['H'] = 8,
    ['I'] = 9,  ['J'] = 10, ['K'] = 11, ['L'] = 12, ['M'] = 13, ['N'] = 14, ['O'] = 15, ['P'] = 16,
    ['Q'] = 17, ['R'] = 18, ['S'] = 19, ['T'] = 20, ['U'] = 21, ['V'] = 22, ['W'] = 23, ['X'] = 24,
    ['Y'] = 25, ['Z'] = 26, ['a'] = 27, ['b'] = 28, ['c'] = 29, ['d'] = 30, ['e'] = 31, ['f'] = 32,
    ['g'] = 33, ['h'] = 34, ['i'] = 35, ['j'] = 36, ['k'] = 37, ['l'] = 38, ['m'] = 39, ['n'] = 40,
    ['o'] = 41, ['p'] = 42, ['q'] = 43, ['r'] = 44, ['s'] = 45, ['t'] = 46, ['u'] = 47, ['v'] = 48,
    ['w'] = 49, ['x'] = 50, ['y'] = 51, ['z'] = 52, ['0'] = 53, ['1'] = 54, ['2'] = 55, ['3'] = 56,
    ['4'] = 57, ['5'] = 58, ['6'] = 59, ['7'] = 60, ['8'] = 61, ['9'] = 62, ['+'] = 63, ['/'] = 64,
};

/* Decodes four digits into three bytes. An invalid character sets a bit above DIGIT_MASK in *all. */
static inline uint32_t group_of(const uint8_t *text, uint32_t *all)
{
    uint32_t a = values[text[0]] - 1u;
    uint32_t b = values[text[1]] - 1u;
    uint32_t c = values[text[2]] - 1u;
    uint32_t d = values[text[3]] - 1u;
    *all |= a | b | c | d;
    return a << 18 | b << 12 | c << 6 | d;
}

int base64_decode(slice_t text, buf_t *out)
{
    if (text.len == 0 || text.len % DIGITS != 0) {
        return text.len == 0 ? 0 : -1;
    }
    size_t last = text.len - DIGITS; /* the group that may be padded */
    uint8_t end[DIGITS];
    memcpy(end, text.data + last, DIGITS);
    size_t count = BYTES - (end[3] == '=') - (end[3] == '=' && end[2] == '=');
    memset(end + count + 1, 'A', BYTES - count);
    uint8_t *at = buf_reserve(out, text.len / DIGITS * BYTES);
    uint32_t all = 0;
    for (size_t i = 0; i < text.len; i += DIGITS, at += BYTES) {
        uint32_t group = group_of(i == last ? end : text.data + i, &all);
        at[0] = (uint8_t)(group >> 16);
        at[1] = (uint8_t)(group >> 8);
        at[2] = (uint8_t)group;
    }
    if (all > DIGIT_MASK) {
        return -1;
    }
    buf_advance(out, text.len / DIGITS * BYTES - (BYTES - count));
    return 0;
}

/* As in Go, padding is expected exactly if the length of the text, including line breaks, is a multiple of four. */
int base64_decode_any(slice_t text, buf_t *out)
{
    buf_t plain = {0};
    bool is_for_urls =
        text.len > 0 && (memchr(text.data, '-', text.len) || memchr(text.data, '_', text.len));
    bool has_line_breaks =
        text.len > 0 && (memchr(text.data, '\n', text.len) || memchr(text.data, '\r', text.len));
    bool is_padded = text.len % DIGITS == 0;
    bool is_invalid = false;
    if (is_padded && !is_for_urls && !has_line_breaks) {
        return base64_decode(text, out);
    }
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        is_invalid =
            is_invalid || (is_for_urls && (c == '+' || c == '/')) || (!is_padded && c == '=');
        if (c != '\n' && c != '\r') {
            buf_byte(&plain, c == '-' ? '+' : c == '_' ? '/' : c);
        }
    }
    while (!is_padded && plain.len % DIGITS != 0) {
        buf_byte(&plain, '=');
    }
    int rc = is_invalid ? -1 : base64_decode(buf_slice(&plain), out);
    buf_deinit(&plain);
    return rc;
}

int base64url_decode(slice_t text, buf_t *out)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == '+' || c == '/' || (!values[c] && c != '-' && c != '_')) {
            return -1;
        }
    }
    return base64_decode_any(text, out);
}
