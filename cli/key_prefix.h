/* key_prefix: the prefixes of Quoral's own commands (docs/reference/quoralctl.md#prefixes). Pure.
 *
 * /app also matches /app-staging/, which is rarely intended, so a command that grants or deletes needs /app*. The star
 * is never part of the prefix, and is required after a letter, a digit or another star. It is refused anywhere else at
 * the end, so that an unset variable in "$NAME*" selects nothing. */
#pragma once

#include <stdbool.h>

/* Returns the prefix that `typed` stands for. The caller frees it. */
char *key_prefix_of(const char *typed);
/* Returns whether `typed` ends in a letter or digit. */
bool key_prefix_is_bare(const char *typed);
/* Returns NULL, or an error about the flag's value, which the caller frees. */
char *key_prefix_check(const char *flag, const char *typed) __attribute__((warn_unused_result));
