/* roff: texts as pages of `man` have them. Pure. */
#pragma once

#include "base/buf.h"

/* The page's first lines. `name` is what the page is about, `summary` one line about it. */
void roff_begin(buf_t *out, const char *name, int section, const char *version,
                const char *summary);
/* Words within a line: nothing in them is a command of roff. */
void roff_words(buf_t *out, const char *text);
/* Lines. What is indented stays as it is; other lines are filled, and an empty one ends a paragraph. */
void roff_text(buf_t *out, const char *text);
/* An entry of a list: `term` in bold and `rest` behind it; what follows is indented. */
void roff_entry(buf_t *out, const char *term, const char *rest);
