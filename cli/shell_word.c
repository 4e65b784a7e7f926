#include "cli/shell_word.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"

/* These need no quotes in a shell. */
#define PLAIN "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-/:,@"

/* Writes $'...', in which a shell decodes escapes. An older shell keeps them as text, since no quote is among them. */
static void append_escaped_word(buf_t *out, const char *word)
{
    buf_text(out, "$'");
    for (; *word; word++) {
        buf_printf(out, strchr(PLAIN, *word) ? "%c" : "\\%03o", (unsigned char)*word);
    }
    buf_text(out, "'");
}

void shell_word_append(buf_t *out, const char *word)
{
    char *shown = quoted_if_unsafe(word);
    const bool is_safe = strcmp(shown, word) == 0;
    free(shown);
    if (!is_safe) {
        append_escaped_word(out, word);
        return;
    }
    const char *quote = word[0] && !word[strspn(word, PLAIN)] ? "" : "'";
    buf_text(out, quote);
    for (; *word; word++) {
        buf_text(out, *word == '\'' ? "'\\''" : (char[]){*word, 0});
    }
    buf_text(out, quote);
}
