#include "messages/yaml/json_comments.h"

#include "messages/json/json_scan.h"

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte && strchr(set, byte);
}

/* Returns 0 unless the text begins with a complete comment. */
static size_t comment_length(slice_t text)
{
    size_t len = 2;
    if (slice_starts_with(text, slice_str("//"))) {
        while (len < text.len && !is_one_of(text.data[len], "\r\n")) {
            len++;
        }
        return len;
    }
    if (slice_starts_with(text, slice_str("/*"))) {
        for (; len < text.len; len++) {
            if (slice_starts_with(slice_skip(text, len), slice_str("*/"))) {
                return len + 2;
            }
        }
    }
    return 0;
}

/* Returns 0 unless the text begins with a string, a literal, punctuation or a character of a number. */
static size_t token_length(slice_t text)
{
    static const char *const words[] = {"true", "false", "null"};
    if (text.data[0] == '"') {
        return json_next_token(&(json_scan_t){0}, text).len;
    }
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (slice_starts_with(text, slice_str(words[i]))) {
            return strlen(words[i]);
        }
    }
    return is_one_of(text.data[0], "{}[]:,0123456789+-.eE");
}

bool json_comments_erase(buf_t *text)
{
    bool has_comment = false;
    bool has_bracket = false;
    for (size_t at = 0, len = 0; at < text->len; at += len) {
        slice_t rest = slice_skip(buf_slice(text), at);
        len = comment_length(rest);
        has_comment |= len > 0;
        /* Tabs become spaces too, because YAML rejects one that indents a comment outside the brackets. */
        len = len ? len : is_one_of(rest.data[0], " \t\r\n");
        for (size_t i = at; i < at + len; i++) {
            text->data[i] = is_one_of(text->data[i], "\r\n") ? text->data[i] : ' ';
        }
        if (len == 0) {
            has_bracket |= is_one_of(rest.data[0], "{[");
            len = token_length(rest);
            if (len == 0 || !has_bracket) {
                return false;
            }
        }
    }
    return has_comment && has_bracket;
}
