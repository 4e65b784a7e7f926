/* digit: converts ASCII digits to numbers. Pure. */
#pragma once

#include <stddef.h>

enum { DIGIT_NONE = 99 };

/* Returns the value of a digit in any base up to 36, in either case, or DIGIT_NONE. */
static inline int digit_value(char c)
{
    char lower = (char)(c | 0x20);
    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    return lower >= 'a' && lower <= 'z' ? lower - 'a' + 10 : DIGIT_NONE;
}

/* Parses the first `count` characters as a number. Returns -1 at the first one that is not a digit in `base`, so it
 * never reads past a NUL terminator. */
static inline long digits_value(const void *text, size_t count, int base)
{
    long value = 0;
    for (const char *c = text; count > 0; count--, c++) {
        int digit = digit_value(*c);
        if (digit >= base) {
            return -1;
        }
        value = value * base + digit;
    }
    return value;
}
