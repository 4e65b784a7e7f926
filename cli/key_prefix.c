#include "cli/key_prefix.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/shell_word.h"

/* Everything outside ASCII counts as a letter, so that the rule depends on neither the locale nor the encoding. */
static bool is_letter_or_digit(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           c > INT8_MAX;
}

static bool is_explicit(const char *typed)
{
    const size_t len = strlen(typed);
    return len > 1 && typed[len - 1] == '*' &&
           (typed[len - 2] == '*' || is_letter_or_digit((uint8_t)typed[len - 2]));
}

char *key_prefix_of(const char *typed)
{
    return xstrndup(typed, strlen(typed) - is_explicit(typed));
}

bool key_prefix_is_bare(const char *typed)
{
    return typed[0] && is_letter_or_digit((uint8_t)typed[strlen(typed) - 1]);
}

/* Appends `before`, and then the first `len` bytes of `typed` and `ending` as one word. */
static void append_variant(buf_t *out, const char *before, const char *typed, size_t len,
                           const char *ending)
{
    char *word = xasprintf("%.*s%s", (int)len, typed, ending);
    buf_text(out, before);
    shell_word_append(out, word);
    free(word);
}

char *key_prefix_check(const char *flag, const char *typed)
{
    const size_t len = strlen(typed);
    const bool is_bare = key_prefix_is_bare(typed);
    if (!is_bare && (len == 0 || typed[len - 1] != '*' || is_explicit(typed))) {
        return NULL;
    }
    buf_t error = {0};
    buf_printf(&error, "--%s ", flag);
    shell_word_append(&error, typed);
    if (is_bare) {
        append_variant(&error, " would also match keys such as ", typed, len, "-staging/");
        append_variant(&error, ": write ", typed, len, "/");
        append_variant(&error, ", or ", typed, len, "*");
        buf_text(&error, " for any continuation");
    } else {
        append_variant(&error, " needs no *: write ", typed, len - 1, "");
        append_variant(&error, ", or ", typed, len, "*");
        buf_text(&error, " if the keys themselves have a * there");
    }
    return buf_take_text(&error);
}
