/* shell_word: quotes the words of a command that a message suggests. Pure. */
#pragma once

#include "base/buf.h"

/* Appends a word, quoted for the shell, and escaped if it could forge a line or control a terminal. */
void shell_word_append(buf_t *out, const char *word);
