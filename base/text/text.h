/* text: converts text files to UTF-8 from the encodings that editors use, and compares strings. Pure.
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

static inline bool text_starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the rest of the text, or NULL if it does not start with `prefix`. */
static inline const char *text_after(const char *text, const char *prefix)
{
    return text_starts_with(text, prefix) ? text + strlen(prefix) : NULL;
}

static inline bool text_ends_with(const char *text, const char *suffix)
{
    return slice_ends_with(slice_str(text), slice_str(suffix));
}
