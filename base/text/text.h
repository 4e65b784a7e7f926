/* text: converts text files to UTF-8 from the encodings that editors use, and splits text. Pure.
 *
 * This folder handles text that people write or read. A file is converted here and normalized by text_lines.h, so that
 * its parser sees one form. Values follow Go's syntax (go_value.h), so that etcd's settings mean the same here. Output
 * is escaped by json_writer.h and log_field.h, so that input cannot forge a field or a line. */
#pragma once

#include "base/buf.h"

/* Appends `content` as UTF-8 without a byte-order mark. Accepts UTF-8 and UTF-16, with or without a mark. The buffer is
 * sized up front, so that reallocation leaves no copies of secrets in freed memory. Returns NULL, or a static error
 * message. */
const char *text_decode(slice_t content, buf_t *out) __attribute__((warn_unused_result));

/* Returns the part of *rest before the first separator, or all of it, and advances *rest past the separator. */
static inline slice_t text_cut(slice_t *rest, char separator)
{
    const uint8_t *end = rest->len ? memchr(rest->data, separator, rest->len) : NULL;
    slice_t part = slice(rest->data, end ? (size_t)(end - rest->data) : rest->len);
    *rest = slice_skip(*rest, part.len + (end != NULL));
    return part;
}

static inline bool text_ends_with(const char *text, const char *end)
{
    size_t len = strlen(text);
    size_t end_len = strlen(end);
    return len >= end_len && strcmp(text + len - end_len, end) == 0;
}
