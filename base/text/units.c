#include "base/text/units.h"

#include <string.h>

#include "base/text/go_value.h"

#define DIGITS "0123456789"

/* Returns 0 for an unknown unit. */
static uint64_t bytes_in(const char *unit)
{
    static const char prefixes[] = "KMGT";
    const char *prefix = *unit ? strchr(prefixes, strcmp(unit, "kB") == 0 ? 'K' : *unit) : NULL;
    if (!prefix) {
        return strcmp(unit, "B") == 0;
    }
    bool is_binary = strcmp(unit + 1, "iB") == 0 || strcmp(unit + 1, "i") == 0;
    uint64_t bytes = is_binary || strcmp(unit + 1, "B") == 0;
    for (const char *power = prefixes; power <= prefix; power++) {
        bytes *= is_binary ? 1024 : 1000;
    }
    return bytes;
}

bool units_parse_size(const char *text, int64_t *value)
{
    enum { DECIMALS_MAX = 6 }; /* so that the fraction of a TiB cannot overflow */
    size_t whole = strspn(text, DIGITS);
    size_t decimals = text[whole] == '.' ? strspn(text + whole + 1, DIGITS) : 0;
    const char *rest = text + whole + (decimals ? 1 + decimals : 0);
    uint64_t unit = bytes_in(rest + (*rest == ' '));
    if (whole == 0 || decimals > DECIMALS_MAX || unit == 0) {
        return false;
    }
    int64_t bytes = 0;
    for (size_t i = 0; i < whole; i++) {
        if (__builtin_mul_overflow(bytes, 10, &bytes) ||
            __builtin_add_overflow(bytes, (int64_t)unit * (text[i] - '0'), &bytes)) {
            return false;
        }
    }
    uint64_t fraction = 0;
    uint64_t scale = 1;
    for (size_t i = 1; i <= decimals; i++) {
        fraction = fraction * 10 + unit * (uint64_t)(text[whole + i] - '0');
        scale *= 10;
    }
    /* Rounding up keeps a small size from becoming 0, which selects the default of most settings. */
    if (__builtin_add_overflow(bytes, (int64_t)((fraction + scale - 1) / scale), &bytes)) {
        return false;
    }
    *value = bytes;
    return true;
}

bool units_parse_duration(const char *text, int64_t unit_ns, int64_t *value)
{
    int64_t nanoseconds = 0;
    if (!strpbrk(text, "dhms") || !go_parse_duration(text, &nanoseconds, NULL) || nanoseconds < 0 ||
        nanoseconds % unit_ns != 0) {
        return false;
    }
    *value = nanoseconds / unit_ns;
    return true;
}
