/* roff: writes manual pages in roff markup. Pure. */
#pragma once

#include "base/buf.h"

/* Writes the title and the NAME section, with `summary` as the one-line description. */
void roff_begin(buf_t *out, const char *name, int section, const char *version,
                const char *summary);
/* Writes inline text, escaping everything that roff would interpret. */
void roff_words(buf_t *out, const char *text);
/* Writes paragraphs separated by empty lines. Indented lines are kept verbatim, and other lines are filled. */
void roff_text(buf_t *out, const char *text);
/* Starts a list item with `term` in bold, followed by `rest`. Later text is indented under it. */
void roff_entry(buf_t *out, const char *term, const char *rest);
