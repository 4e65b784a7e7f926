#include "messages/yaml/yaml_json.h"

#include <ctype.h>

#include "base/text/digit.h"
#include "base/text/go_quote.h"
#include "base/text/utf8.h"
#include "messages/json/json_scan.h"
#include "messages/yaml/yaml_events.h"

enum { ESCAPE_BYTES = 6, PAIR_BYTES = 12 };

/* Checks only the tokens. That rules out YAML's comments and other scalars, in which a backslash is not an escape. */
static bool is_json(slice_t text)
{
    json_scan_t scan = {0};
    slice_t token = json_next_token(&scan, text);
    bool is_valid = token.len && (token.data[0] == '{' || token.data[0] == '[');
    for (uint8_t last = 0; is_valid && token.len; token = json_next_token(&scan, text)) {
        is_valid = token.data[0] != '"' || strchr("{[:,", last);
        for (size_t i = 0; is_valid && token.data[0] != '"' && i < token.len; i++) {
            is_valid = isalnum(token.data[i]) || strchr("{}[]:,+-.", token.data[i]);
        }
        last = token.data[0];
    }
    return is_valid;
}

/* Returns the ten bits of an escaped surrogate in the block that begins at `first`, or a negative number. */
static long surrogate(slice_t text, long first)
{
    bool is_escape = text.len >= ESCAPE_BYTES && slice_starts_with(text, slice_str("\\u"));
    long bits = is_escape ? digits_value(text.data + 2, 4, 16) - first : -1;
    return bits < 0x400 ? bits : -1;
}

/* YAML has no surrogate pairs, and needs escapes for characters such as U+2028 that JSON allows in a string. */
static void convert_token(slice_t rest, buf_t *out)
{
    for (size_t len = 0; rest.len > 0; rest = slice_skip(rest, len)) {
        long high = surrogate(rest, 0xd800);
        long low = high < 0 ? -1 : surrogate(slice_skip(rest, ESCAPE_BYTES), 0xdc00);
        uint32_t code = utf8_code(rest);
        if (low >= 0) {
            len = PAIR_BYTES;
            buf_printf(out, "\\U%08x", (unsigned)(0x10000 + (high << 10) + low));
        } else if (code > '~' && !go_is_print(code)) {
            len = utf8_length(rest);
            buf_printf(out, "\\U%08x", code);
        } else {
            len = code == '\\' && rest.len > 1 ? 2 : 1;
            buf_append(out, rest.data, len);
        }
    }
}

void yaml_from_json(slice_t text, buf_t *out)
{
    json_scan_t scan = {0};
    buf_t converted = {0};
    size_t done = 0;
    slice_t token = is_json(text) ? json_next_token(&scan, text) : slice(NULL, 0);
    while (token.len) {
        buf_append(out, text.data + done, scan.begin - done);
        done = scan.len;
        buf_clear(&converted);
        convert_token(token, &converted);
        token = json_next_token(&scan, text);
        bool is_key = slice_equal(token, slice_str(":"));
        buf_text(out, is_key && converted.len > YAML_SHORT_KEY_BYTES ? "? " : "");
        buf_append(out, converted.data, converted.len);
    }
    buf_append(out, slice_skip(text, done).data, text.len - done);
    buf_deinit(&converted);
}
