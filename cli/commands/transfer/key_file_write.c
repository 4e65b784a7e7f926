/* Writes a key file. libyaml's emitter is not used, because it escapes emoji, and leaves `no` and `007` without quotes,
 * so that other tools would change them. */
#include <ctype.h>
#include <strings.h>

#include "base/encoding/base64.h"
#include "base/text/go_quote.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "cli/commands/transfer/key_file.h"
#include "messages/yaml/yaml_events.h"

static bool contains(slice_t text, char byte)
{
    return text.len && memchr(text.data, byte, text.len);
}

static bool is_text(slice_t bytes)
{
    return utf8_is_valid(bytes) && !contains(bytes, 0) &&
           !slice_starts_with(bytes, slice_str(KEY_FILE_BINARY));
}

static bool is_printable(slice_t text, bool is_block)
{
    for (; text.len > 0; text = slice_skip(text, utf8_length(text))) {
        uint32_t code = utf8_code(text);
        if (!go_is_print(code) && !(is_block && (code == '\n' || code == '\t'))) {
            return false;
        }
    }
    return true;
}

/* Returns whether import and every YAML parser read the text as a string without quotes. */
static bool is_plain(slice_t text)
{
    static const char *const words[] = {"y",   "n",    "yes",   "no",  "on",
                                        "off", "true", "false", "null"};
    bool is_safe = text.len && (isalpha(text.data[0]) || text.data[0] == '/') &&
                   text.data[text.len - 1] != ':' && !slice_starts_with(text, slice_str("//"));
    for (size_t i = 0; is_safe && i < text.len; i++) {
        is_safe = isalnum(text.data[i]) || strchr("/_.-:@", text.data[i]);
    }
    for (size_t i = 0; is_safe && i < sizeof words / sizeof *words; i++) {
        is_safe = strlen(words[i]) != text.len ||
                  strncasecmp(words[i], (const char *)text.data, text.len) != 0;
    }
    return is_safe;
}

/* A block must not depend on space at the end of a line or of the file, which editors remove. */
static bool fits_block(slice_t text)
{
    slice_t inner = slice_trim(text, " \t\n");
    return contains(inner, '\n') && inner.data == text.data &&
           inner.len + (text.data[text.len - 1] == '\n') == text.len && is_text(text) &&
           is_printable(text, true) && !memmem(text.data, text.len, " \n", 2) &&
           !memmem(text.data, text.len, "\t\n", 2);
}

static void write_block(buf_t *out, slice_t text)
{
    buf_text(out, text.data[text.len - 1] == '\n' ? "|" : "|-");
    while (text.len > 0) {
        slice_t line = slice_take_until(&text, '\n');
        buf_text(out, line.len ? "\n  " : "\n");
        buf_append(out, line.data, line.len);
    }
}

static void write_scalar(buf_t *out, bool is_json, slice_t bytes)
{
    if (!is_text(bytes)) {
        buf_text(out, is_json ? "\"" KEY_FILE_BINARY : KEY_FILE_BINARY);
        base64_encode(bytes, out);
        buf_text(out, is_json ? "\"" : "");
    } else if (is_json) {
        json_write_slice(&(json_writer_t){.out = out}, NULL, bytes);
    } else if (is_plain(bytes)) {
        buf_append(out, bytes.data, bytes.len);
    } else if (contains(bytes, '"') && !contains(bytes, '\'') && is_printable(bytes, false)) {
        buf_printf(out, "'%.*s'", (int)bytes.len, (const char *)bytes.data);
    } else {
        buf_go_quoted(out, bytes); /* for valid UTF-8, Go's escapes mean the same in YAML */
    }
}

void key_file_write(buf_t *out, bool is_json, slice_t key, slice_t value)
{
    buf_t name = {0};
    write_scalar(&name, is_json, key);
    bool is_explicit = !is_json && name.len > YAML_SHORT_KEY_BYTES;
    if (is_json) {
        buf_text(out, out->len ? ",\n  " : "{\n  ");
    }
    buf_text(out, is_explicit ? "? " : "");
    buf_append(out, name.data, name.len);
    buf_text(out, is_explicit ? "\n: " : ": ");
    buf_deinit(&name);
    if (!is_json && fits_block(value)) {
        write_block(out, value);
    } else {
        write_scalar(out, is_json, value);
    }
    buf_text(out, is_json ? "" : "\n");
}

void key_file_write_end(buf_t *out, bool is_json)
{
    /* Even YAML needs the braces, because import takes empty input for the output of a failed command. */
    buf_text(out, !out->len ? "{}\n" : is_json ? "\n}\n" : "");
}
