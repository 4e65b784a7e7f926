#include "base/text/roff.h"

#include <ctype.h>
#include <stdbool.h>
#include <string.h>

static void put_words(buf_t *out, const char *text, size_t len)
{
    /* At the start of a line, these two characters begin a roff request. */
    if (len > 0 && (*text == '.' || *text == '\'')) {
        buf_text(out, "\\&");
    }
    for (size_t i = 0; i < len; i++) {
        switch (text[i]) {
        case '\\': buf_text(out, "\\e"); break;
        /* a bare '-' renders as a hyphen, which breaks copy and paste */
        case '-': buf_text(out, "\\-"); break;
        case '\'': buf_text(out, "\\(aq"); break;
        case '`': buf_text(out, "\\(ga"); break;
        case '^': buf_text(out, "\\(ha"); break;
        case '~': buf_text(out, "\\(ti"); break;
        case '"': buf_text(out, "\\(dq"); break;
        default: buf_byte(out, (uint8_t)text[i]);
        }
    }
}

void roff_words(buf_t *out, const char *text)
{
    put_words(out, text, strlen(text));
}

void roff_begin(buf_t *out, const char *name, int section, const char *version, const char *summary)
{
    buf_text(out, ".TH \"");
    for (const char *c = name; *c; c++) {
        buf_byte(out, (uint8_t)toupper((unsigned char)*c));
    }
    buf_printf(out, "\" %d \"\" \"Quoral %s\"\n.SH NAME\n", section, version);
    roff_words(out, name);
    buf_text(out, " \\- ");
    roff_words(out, summary);
    buf_text(out, "\n.nh\n.ad l\n"); /* no hyphenation, which would split flag names */
}

void roff_text(buf_t *out, const char *text)
{
    bool is_kept = false;
    while (*text) {
        size_t len = strcspn(text, "\n");
        bool keep = len > 0 && *text == ' ';
        if (len > 0 && keep != is_kept) {
            buf_text(out, keep ? ".nf\n" : ".fi\n");
            is_kept = keep;
        }
        if (len == 0) {
            buf_text(out, ".sp\n");
        } else {
            put_words(out, text, len);
            buf_byte(out, '\n');
        }
        text += len + (text[len] == '\n');
    }
    if (is_kept) {
        buf_text(out, ".fi\n");
    }
}

void roff_entry(buf_t *out, const char *term, const char *rest)
{
    buf_text(out, ".TP\n\\fB");
    roff_words(out, term);
    buf_text(out, "\\fR");
    roff_words(out, rest);
    buf_byte(out, '\n');
}
