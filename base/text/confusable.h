/* confusable: detects Unicode characters that look like ASCII, which word processors, web pages and chat programs
 * substitute in pasted text. Pure. */
#pragma once

#include "base/bytes.h"

typedef enum {
    CONFUSABLE_SPACE, /* looks like a space, or is invisible */
    CONFUSABLE_QUOTE,
    CONFUSABLE_DASH
} confusable_kind_t;

typedef struct {
    const char *utf8;
    confusable_kind_t kind;
    const char *name; /* "a no-break space (U+00A0)" */
} confusable_t;

/* These return the confusable character at the start of `text`, at its end, and the first one anywhere in it,
 * respectively. They return NULL if there is none. */
const confusable_t *confusable_at_start(slice_t text);
const confusable_t *confusable_at_end(slice_t text);
const confusable_t *confusable_find(slice_t text);
