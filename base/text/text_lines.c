#include "base/text/text_lines.h"

#include "base/text/text.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"

/* Returns the name of the character at the start of `text` if it is forbidden, else NULL. Forbidden are line breaks on
 * which YAML and editors disagree, a byte-order mark inside the text, and noncharacters. */
static const char *forbidden_character(slice_t text)
{
    static const struct {
        const char *utf8, *name;
    } list[] = {
        {"\xc2\x85", "a next-line character (U+0085)"},
        {"\xe2\x80\xa8", "a line separator (U+2028)"},
        {"\xe2\x80\xa9", "a paragraph separator (U+2029)"},
        {"\xef\xbb\xbf", "a byte-order mark (U+FEFF) after the start of the file"},
        {"\xef\xbf\xbe", "a Unicode noncharacter (U+FFFE)"},
        {"\xef\xbf\xbf", "a Unicode noncharacter (U+FFFF)"},
    };
    for (size_t i = 0; i < sizeof list / sizeof *list; i++) {
        if (slice_starts_with(text, slice_str(list[i].utf8))) {
            return list[i].name;
        }
    }
    return NULL;
}

static bool is_control(slice_t text)
{
    uint8_t byte = text.data[0];
    bool c1 = byte == 0xc2 && text.len > 1 && text.data[1] < 0xa0;
    return (byte < 0x20 && byte != '\t' && byte != '\n' && byte != '\r') || byte == 0x7f || c1;
}

char *text_lines_utf8(slice_t text, buf_t *out)
{
    unsigned long line = 1;
    while (text.len > 0) {
        uint8_t byte = text.data[0];
        size_t len = utf8_length(text);
        if (len == 0) {
            return xasprintf("line %lu: the byte 0x%02X is not UTF-8: save the file as UTF-8", line,
                             byte);
        }
        const char *name = forbidden_character(text);
        if (name) {
            return xasprintf("line %lu: there is %s", line, name);
        }
        if (is_control(text)) {
            return xasprintf("line %lu: there is a control character (U+%04X)", line,
                             byte == 0xc2 ? text.data[1] : byte);
        }
        if (byte == '\r') {
            len = text.len > 1 && text.data[1] == '\n' ? 2 : 1;
        }
        if (byte == '\r' || byte == '\n') {
            buf_byte(out, '\n');
            line++;
        } else {
            buf_append(out, text.data, len);
        }
        text = slice_skip(text, len);
    }
    return NULL;
}

char *text_lines(slice_t content, buf_t *out)
{
    buf_t text = {0};
    const char *reason = text_decode(content, &text);
    char *error = reason ? xstrdup(reason) : text_lines_utf8(buf_slice(&text), out);
    buf_deinit(&text);
    return error;
}
