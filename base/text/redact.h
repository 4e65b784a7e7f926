/* redact: decides which part of a program's input a message may repeat. Pure.
 *
 * Errors end up in logs, and platforms offer secrets as variables, so a secret easily lands where a path or an address
 * belongs. Ordinary paths and addresses stay visible, because the user must find the typo. A password on its own looks
 * like any word, so never repeat the value of an unknown flag or variable.
 *
 * _redact.py in the Python client has the same rules. The caller frees every result. */
#pragma once

#include <stdbool.h>

#define REDACTED    "(not shown: it may be a secret)"
#define REDACT_MASK "***"

/* Returns whether the text looks like a key, a token or a file's content, whether plain or encoded. This is a guess, so
 * try a path before you refuse it. */
bool redact_is_content(const char *text);
/* Returns REDACTED for content. Otherwise, returns the text with *** for the user information and query of its URLs. */
char *redact(const char *text);
/* Returns whether redact would hide anything. */
bool redact_applies(const char *text);
/* Like redact, for a word that is not a known flag, command or name. Also hides what may be its value. */
char *redact_unknown(const char *word);
/* Takes a message, and returns it with each copy of `input` redacted, whether quoted or not. `place` says where the
 * input came from, and may be NULL. */
char *redact_in(char *message, const char *input, const char *place);
/* Takes a message, and returns it with redact_unknown applied to each copy of the word. */
char *redact_unknown_in(char *message, const char *word);
/* Returns NULL, or why a list of addresses is invalid. Call it before you split the list, because a piece of a secret
 * cannot be recognized. The result is static. */
const char *redact_check_addresses(const char *list);
