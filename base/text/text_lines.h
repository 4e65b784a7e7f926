/* text_lines: validates and normalizes a text file before it is parsed. Pure. */
#pragma once

#include "base/buf.h"

/* Decodes the file (base/text/text.h) and appends it with "\n" line endings, so that line numbers match an editor's.
 * Rejects control characters other than tabs. Returns NULL, or an error message that the caller frees. */
char *text_lines(slice_t content, buf_t *out) __attribute__((warn_unused_result));
/* Like text_lines, for a text that is already decoded. */
char *text_lines_utf8(slice_t text, buf_t *out) __attribute__((warn_unused_result));
