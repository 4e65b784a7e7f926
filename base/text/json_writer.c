#include "base/text/json_writer.h"

#include <stdarg.h>
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"

/* Characters with a short escape. etcd's logger (zap) uses only the first five, and encoding/json all of them. */
static const char short_escaped[] = "\"\\\n\r\t\b\f";
static const char short_letters[] = "\"\\nrtbf";
enum { ZAP_SHORT_ESCAPES = 5, REPLACEMENT_CHARACTER = 0xfffd };

static inline bool needs_escape(uint32_t code, bool escapes_html)
{
    return code < 0x20 || code == '"' || code == '\\' ||
           (escapes_html &&
            (code == '<' || code == '>' || code == '&' || code == 0x2028 || code == 0x2029));
}

/* Returns the length of the longest prefix that is valid UTF-8 and needs no escapes. */
static size_t plain_prefix_len(slice_t text, bool escapes_html)
{
    size_t at = 0;
    while (at < text.len) {
        uint32_t code = text.data[at];
        size_t len = 1;
        if (code >= 0x80) {
            len = utf8_length(slice_skip(text, at));
            code = utf8_code(slice_skip(text, at));
        }
        if (len == 0 || needs_escape(code, escapes_html)) {
            break;
        }
        at += len;
    }
    return at;
}

static void append_escape(const json_writer_t *self, uint32_t code)
{
    size_t count = self->escapes_html ? sizeof short_escaped - 1 : ZAP_SHORT_ESCAPES;
    const char *at = code < 0x80 ? memchr(short_escaped, (int)code, count) : NULL;
    if (at) {
        buf_byte(self->out, '\\');
        buf_byte(self->out, (uint8_t)short_letters[at - short_escaped]);
    } else {
        buf_printf(self->out, "\\u%04x", code);
    }
}

static void append_string(const json_writer_t *self, slice_t text)
{
    buf_byte(self->out, '"');
    while (text.len > 0) {
        size_t len = plain_prefix_len(text, self->escapes_html);
        if (len > 0) {
            buf_append(self->out, text.data, len);
        } else {
            len = utf8_length(text);
            append_escape(self, len ? utf8_code(text) : REPLACEMENT_CHARACTER);
        }
        text = slice_skip(text, len ? len : 1);
    }
    buf_byte(self->out, '"');
}

void json_write_name(json_writer_t *self, slice_t name)
{
    if (self->needs_comma) {
        buf_byte(self->out, ',');
    }
    append_string(self, name);
    buf_byte(self->out, ':');
    self->needs_comma = false;
}

buf_t *json_write_raw(json_writer_t *self, const char *name)
{
    if (name) {
        json_write_name(self, slice_str(name));
    } else if (self->needs_comma) {
        buf_byte(self->out, ',');
    }
    self->needs_comma = true;
    return self->out;
}

void json_write_open(json_writer_t *self, const char *name, char bracket)
{
    buf_byte(json_write_raw(self, name), (uint8_t)bracket);
    self->needs_comma = false;
}

void json_write_close(json_writer_t *self, char bracket)
{
    buf_byte(self->out, (uint8_t)bracket);
    self->needs_comma = true;
}

void json_write_null(json_writer_t *self, const char *name)
{
    buf_text(json_write_raw(self, name), "null");
}

void json_write_bool(json_writer_t *self, const char *name, bool value)
{
    buf_text(json_write_raw(self, name), value ? "true" : "false");
}

void json_write_i64(json_writer_t *self, const char *name, int64_t value)
{
    buf_t *out = json_write_raw(self, name);
    if (value < 0) {
        buf_byte(out, '-');
    }
    buf_number(out, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
}

void json_write_u64(json_writer_t *self, const char *name, uint64_t value)
{
    buf_number(json_write_raw(self, name), value);
}

void json_write_slice(json_writer_t *self, const char *name, slice_t text)
{
    json_write_raw(self, name);
    append_string(self, text);
}

void json_write_text(json_writer_t *self, const char *name, const char *text)
{
    json_write_slice(self, name, slice_str(text));
}

void json_write_format(json_writer_t *self, const char *name, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = xvasprintf(format, args);
    va_end(args);
    json_write_text(self, name, text);
    free(text);
}

void json_write_base64(json_writer_t *self, const char *name, slice_t bytes)
{
    buf_t *out = json_write_raw(self, name);
    buf_byte(out, '"');
    base64_encode(bytes, out);
    buf_byte(out, '"');
}
