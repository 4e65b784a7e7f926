/* screen_text: makes untrusted bytes safe to print, and measures and shortens the result in terminal columns. Pure: the
 * caller supplies the locale, which decides whether characters outside ASCII are printed or escaped. */
#pragma once

#include <locale.h>

#include "base/buf.h"

/* Returns the user's locale if its encoding is UTF-8, or else (locale_t)0, which stands for ASCII in the functions
 * below. This reads the environment. The caller frees a locale with freelocale. */
locale_t screen_locale_new(void);

/* Appends `text`, with \xNN for each byte of a character that is not printable or is listed in `also_escaped`. */
void screen_escape(buf_t *out, slice_t text, const char *also_escaped, locale_t locale);

/* The functions below take text that screen_escape has produced. */

size_t screen_width(slice_t text, locale_t locale);
/* Returns the longest prefix that fits in `columns`. */
slice_t screen_clip(slice_t text, size_t columns, locale_t locale);
/* Appends exactly `columns` columns: the text and spaces, or both ends of the text with "..." between them. */
void screen_fit(buf_t *out, slice_t text, size_t columns, locale_t locale);
