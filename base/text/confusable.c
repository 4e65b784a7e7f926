#include "base/text/confusable.h"

#include <string.h>

static const confusable_t traps[] = {
    {"\xc2\xa0", CONFUSABLE_SPACE, "a no-break space (U+00A0)"},
    {"\xc2\xad", CONFUSABLE_SPACE, "a soft hyphen (U+00AD)"},
    {"\xe2\x80\x82", CONFUSABLE_SPACE, "an en space (U+2002)"},
    {"\xe2\x80\x83", CONFUSABLE_SPACE, "an em space (U+2003)"},
    {"\xe2\x80\x87", CONFUSABLE_SPACE, "a figure space (U+2007)"},
    {"\xe2\x80\x89", CONFUSABLE_SPACE, "a thin space (U+2009)"},
    {"\xe2\x80\x8b", CONFUSABLE_SPACE, "a zero-width space (U+200B)"},
    {"\xe2\x80\x8e", CONFUSABLE_SPACE, "a left-to-right mark (U+200E)"},
    {"\xe2\x80\x8f", CONFUSABLE_SPACE, "a right-to-left mark (U+200F)"},
    {"\xe2\x80\xaf", CONFUSABLE_SPACE, "a narrow no-break space (U+202F)"},
    {"\xe2\x81\xa0", CONFUSABLE_SPACE, "a word joiner (U+2060)"},
    {"\xe3\x80\x80", CONFUSABLE_SPACE, "an ideographic space (U+3000)"},
    {"\xef\xbb\xbf", CONFUSABLE_SPACE, "a byte-order mark (U+FEFF)"},
    {"\xe2\x80\x98", CONFUSABLE_QUOTE, "a typographic quotation mark (U+2018)"},
    {"\xe2\x80\x99", CONFUSABLE_QUOTE, "a typographic quotation mark (U+2019)"},
    {"\xe2\x80\x9a", CONFUSABLE_QUOTE, "a typographic quotation mark (U+201A)"},
    {"\xe2\x80\x9c", CONFUSABLE_QUOTE, "a typographic quotation mark (U+201C)"},
    {"\xe2\x80\x9d", CONFUSABLE_QUOTE, "a typographic quotation mark (U+201D)"},
    {"\xe2\x80\x9e", CONFUSABLE_QUOTE, "a typographic quotation mark (U+201E)"},
    {"\xc2\xab", CONFUSABLE_QUOTE, "a typographic quotation mark (U+00AB)"},
    {"\xc2\xbb", CONFUSABLE_QUOTE, "a typographic quotation mark (U+00BB)"},
    {"\xe2\x80\x90", CONFUSABLE_DASH, "a typographic hyphen (U+2010)"},
    {"\xe2\x80\x91", CONFUSABLE_DASH, "a no-break hyphen (U+2011)"},
    {"\xe2\x80\x93", CONFUSABLE_DASH, "an en dash (U+2013)"},
    {"\xe2\x80\x94", CONFUSABLE_DASH, "an em dash (U+2014)"},
    {"\xe2\x88\x92", CONFUSABLE_DASH, "a minus sign (U+2212)"},
};

const confusable_t *confusable_at_start(slice_t text)
{
    for (size_t i = 0; i < sizeof traps / sizeof *traps; i++) {
        if (slice_starts_with(text, slice_str(traps[i].utf8))) {
            return &traps[i];
        }
    }
    return NULL;
}

const confusable_t *confusable_at_end(slice_t text)
{
    const confusable_t *trap = NULL;
    for (size_t len = 2; len <= 3 && len <= text.len && !trap; len++) {
        trap = confusable_at_start(slice_skip(text, text.len - len));
        trap = trap && strlen(trap->utf8) == len ? trap : NULL;
    }
    return trap;
}

const confusable_t *confusable_find(slice_t text)
{
    const confusable_t *trap = NULL;
    for (; text.len > 0 && !trap; text = slice_skip(text, 1)) {
        trap = text.data[0] < 0x80 ? NULL : confusable_at_start(text);
    }
    return trap;
}
