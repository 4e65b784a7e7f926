#include "cli/print/screen_text.h"

#include <langinfo.h>
#include <wchar.h>

#include "base/text/go_quote.h"
#include "base/text/utf8.h"

locale_t screen_locale_new(void)
{
    locale_t locale = newlocale(LC_CTYPE_MASK, "", (locale_t)0);
    if (locale && strcmp(nl_langinfo_l(CODESET, locale), "UTF-8") != 0) {
        freelocale(locale);
        return (locale_t)0;
    }
    return locale;
}

/* Returns the width of the first character, or -1 if it must be escaped. */
static int first_width(slice_t text, locale_t locale)
{
    uint32_t code = utf8_code(text);
    if (!go_is_print(code)) {
        return -1;
    }
    if (code < 0x80 || !locale) {
        return code < 0x80 ? 1 : -1;
    }
    locale_t before = uselocale(locale);
    int width = wcwidth((wchar_t)code);
    uselocale(before);
    return width;
}

static size_t first_len(slice_t text)
{
    size_t len = utf8_length(text);
    return len ? len : 1;
}

void screen_escape(buf_t *out, slice_t text, const char *also_escaped, locale_t locale)
{
    for (size_t len = 0; text.len > 0; text = slice_skip(text, len)) {
        len = first_len(text);
        if (first_width(text, locale) >= 0 && !strchr(also_escaped, text.data[0])) {
            buf_append(out, text.data, len);
            continue;
        }
        for (size_t i = 0; i < len; i++) {
            buf_printf(out, "\\x%02x", text.data[i]);
        }
    }
}

size_t screen_width(slice_t text, locale_t locale)
{
    size_t width = 0;
    for (; text.len > 0; text = slice_skip(text, first_len(text))) {
        width += (size_t)first_width(text, locale);
    }
    return width;
}

slice_t screen_clip(slice_t text, size_t columns, locale_t locale)
{
    slice_t rest = text;
    while (rest.len > 0 && (size_t)first_width(rest, locale) <= columns) {
        columns -= (size_t)first_width(rest, locale);
        rest = slice_skip(rest, first_len(rest));
    }
    return slice(text.data, text.len - rest.len);
}

void screen_fit(buf_t *out, slice_t text, size_t columns, locale_t locale)
{
    static const char gap[] = "...";
    const size_t gap_width = sizeof gap - 1;
    size_t width = screen_width(text, locale);
    size_t used = 0;
    if (width > columns && columns > gap_width) {
        /* Keys and addresses often differ only at the end, so both ends are kept. */
        slice_t head = screen_clip(text, (columns - gap_width) / 2, locale);
        buf_append(out, head.data, head.len);
        buf_text(out, gap);
        used = screen_width(head, locale) + gap_width;
        for (; used + width > columns; text = slice_skip(text, first_len(text))) {
            width -= (size_t)first_width(text, locale);
        }
    }
    text = screen_clip(text, columns - used, locale);
    buf_append(out, text.data, text.len);
    buf_printf(out, "%*s", (int)(columns - used - screen_width(text, locale)), "");
}
