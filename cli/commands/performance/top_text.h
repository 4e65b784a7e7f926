/* top_text: lays out a TopResponse as text, for a pipe or for a terminal of a given size. Pure. Everything in the
 * response is untrusted, and is escaped. */
#pragma once

#include <locale.h>

#include "cli/commands/performance/top_tables.h"

typedef struct {
    top_sort_t sort;
    size_t limit;    /* rows per table */
    bool is_hex;     /* keys and prefixes are printed as hexadecimal bytes */
    locale_t locale; /* from screen_locale_new */

    /* The rest is for a terminal, and is zero otherwise. */
    size_t columns, lines;
    bool is_zoomed; /* only `section` is shown */
    top_section_t section;
    slice_t trouble; /* lines that say why the response is out of date */
} top_layout_t;

/* Appends lines that each end with a newline. `top` must be sorted by layout->sort. */
void top_text(buf_t *out, const Quoral__TopResponse *top, const top_layout_t *layout);
