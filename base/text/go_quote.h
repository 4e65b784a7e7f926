/* go_quote: writes and parses quoted strings as Go does, because etcd's messages show values that way. Pure. */
#pragma once

#include "base/buf.h"

/* Like strconv.Quote or %q. The caller frees the result. */
char *go_quoted(const void *data, size_t size);
/* Like go_quoted, but appends to a buffer. */
void buf_go_quoted(buf_t *self, slice_t text);
/* Appends a comma-separated list as %q prints a slice: "a,b" becomes ["a" "b"]. */
void buf_go_quoted_list(buf_t *self, const char *list);
/* Like go_quoted, but leaves all valid non-ASCII characters unescaped, so that the user can find the text in the file
 * or command line that it came from. */
char *quoted_as_typed(const char *text);
/* Returns a copy of `text`, quoted only if printing it could forge a line or control a terminal. Free the result. */
char *quoted_if_unsafe(const char *text);
/* Parses a quoted string ("…" with escapes, or `…`) at the start of `text`. Sets *content_p, which the caller frees,
 * and sets *used_p to the number of bytes consumed. Returns false if `text` does not start with a valid quoted
 * string. */
bool go_unquote(const char *text, char **content_p, size_t *content_size_p, size_t *used_p);
/* strconv.IsPrint. */
bool go_is_print(uint32_t rune);
