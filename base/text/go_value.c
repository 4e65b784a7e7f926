#include "base/text/go_value.h"

#include <stddef.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/digit.h"

const char go_invalid_syntax[] = "invalid syntax";
const char go_out_of_range[] = "value out of range";

const char *go_parse_bool(const char *text, bool *value)
{
    static const char *const yes[] = {"1", "t", "T", "TRUE", "true", "True"};
    static const char *const no[] = {"0", "f", "F", "FALSE", "false", "False"};
    for (size_t i = 0; i < sizeof yes / sizeof *yes; i++) {
        if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
            *value = strcmp(text, yes[i]) == 0;
            return NULL;
        }
    }
    return go_invalid_syntax;
}

/* ---- integers ---- */

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* Sets *base from the number's prefix and returns the digits after the prefix. */
static const char *take_base(const char *text, int *base)
{
    *base = text[0] == '0' ? 8 : 10;
    if (*base == 10 || text[1] == '\0' || text[2] == '\0') {
        return text;
    }
    char mark = (char)(text[1] | 0x20);
    *base = mark == 'x' ? 16 : mark == 'b' ? 2 : 8;
    return *base != 8 || mark == 'o' ? text + 2 : text;
}

/* An underscore must be between two digits, or between the base prefix and a digit. */
static bool has_valid_underscores(const char *text)
{
    return text[0] != '_' && !strstr(text, "__") && text[strlen(text) - 1] != '_';
}

const char *go_parse_uint(const char *text, int base, uint64_t max, uint64_t *value)
{
    bool may_separate = base == 0;
    const char *digits = may_separate ? take_base(text, &base) : text;
    uint64_t number = 0;
    if (*text == '\0') {
        return go_invalid_syntax;
    }
    for (const char *c = digits; *c; c++) {
        if (*c == '_' && may_separate) {
            continue;
        }
        int digit = digit_value(*c);
        if (digit >= base) {
            return go_invalid_syntax;
        }
        /* As in Go, overflow is reported even if a later character is invalid. */
        if (number > (max - (uint64_t)digit) / (uint64_t)base) {
            return go_out_of_range;
        }
        number = number * (uint64_t)base + (uint64_t)digit;
    }
    if (may_separate && !has_valid_underscores(text)) {
        return go_invalid_syntax;
    }
    *value = number;
    return NULL;
}

const char *go_parse_int(const char *text, int base, int64_t *value)
{
    bool is_negative = text[0] == '-';
    bool has_sign = is_negative || text[0] == '+';
    uint64_t number = 0;
    const char *reason = go_parse_uint(text + has_sign, base, UINT64_MAX, &number);
    if (reason) {
        return reason;
    }
    if (number > (uint64_t)INT64_MAX + is_negative) {
        return go_out_of_range;
    }
    *value = (int64_t)(is_negative ? 0 - number : number);
    return NULL;
}

/* ---- durations ---- */

static const uint64_t duration_max = (uint64_t)1 << 63; /* the magnitude of INT64_MIN */

static uint64_t unit_of(slice_t name)
{
    static const struct {
        const char *name;
        uint64_t nanoseconds;
    } units[] = {
        {"ns", 1},
        {"us", 1000},
        {"\xc2\xb5s", 1000},
        {"\xce\xbcs", 1000},
        {"ms", 1000000},
        {"s", 1000000000},
        {"m", 60000000000ULL},
        {"h", 3600000000000ULL},
        {"d", 86400000000000ULL}, /* not in Go */
    };
    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (slice_equal(name, slice_str(units[i].name))) {
            return units[i].nanoseconds;
        }
    }
    return 0;
}

/* Consumes the digits at *text. Returns false if the number is too large for any duration. */
static bool take_integer(const char **text, uint64_t *whole)
{
    for (; is_digit(**text); (*text)++) {
        if (*whole > duration_max / 10) {
            return false;
        }
        *whole = *whole * 10 + (uint64_t)(**text - '0');
        if (*whole > duration_max) {
            return false;
        }
    }
    return true;
}

/* Consumes the decimals at *text, whose value is *fraction / *scale. Digits that would overflow are ignored. */
static void take_fraction(const char **text, uint64_t *fraction, double *scale)
{
    bool is_full = false;
    for (; is_digit(**text); (*text)++) {
        uint64_t digit = (uint64_t)(**text - '0');
        is_full =
            is_full || *fraction > (duration_max - 1) / 10 || *fraction * 10 + digit > duration_max;
        if (!is_full) {
            *fraction = *fraction * 10 + digit;
            *scale *= 10;
        }
    }
}

/* Quotes as Go's time package does, which escapes every non-ASCII byte. */
static void append_quoted(buf_t *out, slice_t text)
{
    static const char hex[] = "0123456789abcdef";
    buf_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];
        if (byte < ' ' || byte >= 0x80) {
            buf_text(out, "\\x");
            buf_byte(out, (uint8_t)hex[byte >> 4]);
            byte = (uint8_t)hex[byte & 15];
        } else if (byte == '"' || byte == '\\') {
            buf_byte(out, '\\');
        }
        buf_byte(out, byte);
    }
    buf_byte(out, '"');
}

typedef enum {
    PART_TAKEN,
    PART_INVALID,
    PART_WITHOUT_UNIT,
    PART_OF_UNKNOWN_UNIT
} duration_status_t;

/* Consumes one component, such as "12.5ms", and adds it to *sum. Sets *unit for error messages. */
static duration_status_t take_part(const char **text, uint64_t *sum, slice_t *unit)
{
    const char *begin = *text;
    uint64_t whole = 0;
    uint64_t fraction = 0;
    double scale = 1;
    if (!take_integer(text, &whole)) {
        return PART_INVALID;
    }
    bool has_digits = *text != begin;
    if (**text == '.') {
        begin = ++*text;
        take_fraction(text, &fraction, &scale);
        has_digits = has_digits || *text != begin;
    }
    if (!has_digits) {
        return PART_INVALID;
    }
    *unit = slice(*text, strcspn(*text, ".0123456789"));
    *text += unit->len;
    uint64_t nanoseconds = unit_of(*unit);
    if (nanoseconds == 0) {
        return unit->len ? PART_OF_UNKNOWN_UNIT : PART_WITHOUT_UNIT;
    }
    if (whole > duration_max / nanoseconds) {
        return PART_INVALID;
    }
    whole = whole * nanoseconds + (uint64_t)((double)fraction * ((double)nanoseconds / scale));
    *sum += whole;
    return whole > duration_max || *sum > duration_max ? PART_INVALID : PART_TAKEN;
}

static char *duration_error(duration_status_t part, slice_t unit, const char *text)
{
    static const char *const words[] = {
        [PART_INVALID] = "time: invalid duration ",
        [PART_WITHOUT_UNIT] = "time: missing unit in duration ",
        [PART_OF_UNKNOWN_UNIT] = "time: unknown unit ",
    };
    buf_t out = {0};
    buf_text(&out, words[part]);
    if (part == PART_OF_UNKNOWN_UNIT) {
        append_quoted(&out, unit);
        buf_text(&out, " in duration ");
    }
    append_quoted(&out, slice_str(text));
    return buf_take_text(&out);
}

bool go_parse_duration(const char *text, int64_t *nanoseconds, char **error_p)
{
    bool is_negative = text[0] == '-';
    const char *rest = text + (is_negative || text[0] == '+');
    uint64_t sum = 0;
    slice_t unit = {0};
    duration_status_t part = *rest ? PART_TAKEN : PART_INVALID;
    if (strcmp(rest, "0") != 0) {
        while (*rest && part == PART_TAKEN) {
            part = take_part(&rest, &sum, &unit);
        }
    }
    if (part == PART_TAKEN && sum == duration_max && !is_negative) {
        part = PART_INVALID;
    }
    if (part == PART_TAKEN) {
        *nanoseconds = (int64_t)(is_negative ? 0 - sum : sum);
    } else if (error_p) {
        *error_p = duration_error(part, unit, text);
    }
    return part == PART_TAKEN;
}

/* Writes number / 10^decimals backwards so that it ends at `at`, without trailing zeros in the fraction. Returns the
 * start of the text. */
static char *put_number(char *at, uint64_t number, int decimals)
{
    bool has_fraction = false;
    for (; decimals > 0; decimals--, number /= 10) {
        has_fraction = has_fraction || number % 10 != 0;
        if (has_fraction) {
            *--at = (char)('0' + number % 10);
        }
    }
    if (has_fraction) {
        *--at = '.';
    }
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return at;
}

static char *put_unit(char *at, const char *unit)
{
    for (size_t i = strlen(unit); i > 0; i--) {
        *--at = unit[i - 1];
    }
    return at;
}

void go_format_duration(int64_t nanoseconds, char text[GO_DURATION_BYTES])
{
    uint64_t value = nanoseconds < 0 ? 0 - (uint64_t)nanoseconds : (uint64_t)nanoseconds;
    char *end = text + GO_DURATION_BYTES;
    char *at = end;
    *--at = '\0';
    if (value == 0) {
        at = put_number(put_unit(at, "s"), 0, 0);
    } else if (value < 1000) {
        at = put_number(put_unit(at, "ns"), value, 0);
    } else if (value < 1000000) {
        at = put_number(put_unit(at, "\xc2\xb5s"), value, 3);
    } else if (value < 1000000000) {
        at = put_number(put_unit(at, "ms"), value, 6);
    } else {
        uint64_t minutes = value / 60000000000ULL;
        at = put_number(put_unit(at, "s"), value % 60000000000ULL, 9);
        at = minutes > 0 ? put_number(put_unit(at, "m"), minutes % 60, 0) : at;
        at = minutes >= 60 ? put_number(put_unit(at, "h"), minutes / 60, 0) : at;
    }
    if (nanoseconds < 0) {
        *--at = '-';
    }
    memmove(text, at, (size_t)(end - at));
}
