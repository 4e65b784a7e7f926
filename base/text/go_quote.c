#include "base/text/go_quote.h"

#include <string.h>

#include "base/text/digit.h"
#include "base/text/go_print_ranges.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"

bool go_is_print(uint32_t rune)
{
    if (rune < 0x80) {
        return rune >= 0x20 && rune != 0x7F;
    }
    size_t low = 0;
    size_t high = go_print_ranges_n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (rune > go_print_ranges[middle].last) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < go_print_ranges_n && rune >= go_print_ranges[low].first;
}

static const char escape_letters[] = "abfnrtv\\\"";
static const char escape_bytes[] = "\a\b\f\n\r\t\v\\\"";

static void escape_rune(buf_t *out, uint32_t rune)
{
    const char *letter = rune != 0 && rune < 0x80 ? strchr(escape_bytes, (int)rune) : NULL;
    if (letter) {
        buf_printf(out, "\\%c", escape_letters[letter - escape_bytes]);
    } else if (rune < 0x80) {
        buf_printf(out, "\\x%02x", rune);
    } else {
        buf_printf(out, rune < 0x10000 ? "\\u%04x" : "\\U%08x", rune);
    }
}

static bool is_plain(uint32_t rune, bool escapes_unicode)
{
    bool is_print = go_is_print(rune) || (rune >= 0x80 && !escapes_unicode);
    return is_print && rune != '"' && rune != '\\';
}

static void append_quoted(buf_t *out, slice_t rest, bool escapes_unicode)
{
    buf_byte(out, '"');
    while (rest.len > 0) {
        size_t len = utf8_length(rest);
        uint32_t rune = utf8_code(rest);
        if (len == 0) {
            buf_printf(out, "\\x%02x", rest.data[0]);
            len = 1;
        } else if (is_plain(rune, escapes_unicode)) {
            buf_append(out, rest.data, len);
        } else {
            escape_rune(out, rune);
        }
        rest = slice_skip(rest, len);
    }
    buf_byte(out, '"');
}

void buf_go_quoted(buf_t *self, slice_t text)
{
    append_quoted(self, text, true);
}

void buf_go_quoted_list(buf_t *self, const char *list)
{
    buf_byte(self, '[');
    for (const char *rest = list; *rest;) {
        size_t len = strcspn(rest, ",");
        buf_text(self, rest == list ? "" : " ");
        buf_go_quoted(self, slice(rest, len));
        rest += len + (rest[len] == ',');
    }
    buf_byte(self, ']');
}

char *go_quoted(const void *data, size_t size)
{
    buf_t out = {0};
    append_quoted(&out, slice(data, size), true);
    return buf_take_text(&out);
}

char *quoted_as_typed(const char *text)
{
    buf_t out = {0};
    append_quoted(&out, slice_str(text), false);
    return buf_take_text(&out);
}

/* Decodes the escape sequence at `text`, which points after the backslash. Returns its length, or 0 if it is
 * invalid. */
static size_t unescape(const char *text, buf_t *out)
{
    const char *letter = text[0] != 0 ? strchr(escape_letters, text[0]) : NULL;
    if (letter != NULL) {
        buf_byte(out, (uint8_t)escape_bytes[letter - escape_letters]);
        return 1;
    }
    if (text[0] >= '0' && text[0] <= '7') {
        long value = digits_value(text, 3, 8);
        if (value < 0 || value > 255) {
            return 0;
        }
        buf_byte(out, (uint8_t)value);
        return 3;
    }
    size_t digits = text[0] == 'x' ? 2 : text[0] == 'u' ? 4 : text[0] == 'U' ? 8 : 0;
    long value = digits > 0 ? digits_value(text + 1, digits, 16) : -1;
    if (value < 0 || value > 0x10FFFF || (digits > 2 && value >= 0xD800 && value <= 0xDFFF)) {
        return 0;
    }
    if (digits == 2) {
        buf_byte(out, (uint8_t)value);
    } else {
        uint8_t character[4];
        buf_append(out, character, utf8_write(character, (uint32_t)value));
    }
    return digits + 1;
}

bool go_unquote(const char *text, char **content_p, size_t *content_size_p, size_t *used_p)
{
    char quote = text[0];
    if (quote != '"' && quote != '`') {
        return false;
    }
    buf_t out = {0};
    size_t i = 1;
    bool good = true;
    while (good && text[i] != quote) {
        if (text[i] == 0 || (quote == '"' && text[i] == '\n')) {
            good = false;
        } else if (quote == '"' && text[i] == '\\') {
            size_t used = unescape(text + i + 1, &out);
            good = used > 0;
            i += 1 + used;
        } else {
            buf_byte(&out, (uint8_t)text[i]);
            i++;
        }
    }
    if (!good) {
        buf_deinit(&out);
        return false;
    }
    *used_p = i + 1;
    *content_size_p = out.len;
    *content_p = buf_take_text(&out);
    return true;
}

/* Returns false for invalid UTF-8, and for characters that break a line, control a terminal or reorder its text. Other
 * invisible characters are part of ordinary text, such as Persian words and emoji. */
static bool is_safe_to_print(slice_t text)
{
    for (size_t len = 0; text.len > 0; text = slice_skip(text, len)) {
        len = utf8_length(text);
        uint32_t code = utf8_code(text);
        bool is_control = code < ' ' || (code >= 0x7f && code <= 0x9f);
        bool is_layout = (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
        if (len == 0 || is_control || is_layout) {
            return false;
        }
    }
    return true;
}

char *quoted_if_unsafe(const char *text)
{
    return is_safe_to_print(slice_str(text)) ? xstrdup(text) : go_quoted(text, strlen(text));
}
