#include "messages/yaml/yaml_value.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"

bool yaml_is_null(const char *text)
{
    static const char *const words[] = {"", "~", "null", "Null", "NULL"};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcmp(text, words[i]) == 0) {
            return true;
        }
    }
    return false;
}

const char *yaml_bool(const char *text)
{
    static const char *const yes[] = {"true", "True", "TRUE", "yes", "Yes", "YES",
                                      "on",   "On",   "ON",   "y",   "Y"};
    static const char *const no[] = {"false", "False", "FALSE", "no", "No", "NO",
                                     "off",   "Off",   "OFF",   "n",  "N"};
    for (size_t i = 0; i < sizeof yes / sizeof *yes; i++) {
        if (strcmp(text, yes[i]) == 0) {
            return "true";
        }
        if (strcmp(text, no[i]) == 0) {
            return "false";
        }
    }
    return NULL;
}

enum { DIGITS_MAX = 20 }; /* of a 64-bit number */

/* Parses an optional exponent such as "e+07", and returns false if it is malformed. Huge exponents saturate, since they
 * are out of range anyway. */
static bool take_exponent(const char *text, long *exponent)
{
    if (*text == '\0') {
        *exponent = 0;
        return true;
    }
    if (*text != 'e' && *text != 'E') {
        return false;
    }
    text++;
    bool negative = *text == '-';
    text += *text == '-' || *text == '+';
    size_t len = strspn(text, "0123456789");
    if (len == 0 || text[len] != '\0') {
        return false;
    }
    *exponent = 0;
    for (; *text && *exponent < 1000000; text++) {
        *exponent = *exponent * 10 + (*text - '0');
    }
    *exponent = negative ? -*exponent : *exponent;
    return true;
}

/* Converts digits[.digits][e±digits] to plain digits without rounding. Returns NULL unless it is a whole number. */
static char *decimal(const char *text)
{
    size_t whole = strspn(text, "0123456789");
    const char *point = text + whole;
    size_t fraction = *point == '.' ? strspn(point + 1, "0123456789") : 0;
    const char *rest = *point == '.' ? point + 1 + fraction : point;
    long exponent = 0;
    if (whole + fraction == 0 || !take_exponent(rest, &exponent)) {
        return NULL;
    }
    buf_t digits = {0};
    buf_append(&digits, text, whole);
    buf_append(&digits, point + 1, fraction);
    exponent -= (long)fraction;
    while (digits.len > 0 && digits.data[digits.len - 1] == '0') {
        digits.len--;
        exponent++;
    }
    size_t zeros = 0;
    while (zeros < digits.len && digits.data[zeros] == '0') {
        zeros++;
    }
    size_t len = digits.len - zeros;
    char *out = NULL;
    if (len == 0) {
        out = xstrdup("0");
    } else if (exponent >= 0) {
        /* One digit more than DIGITS_MAX is enough to be rejected as out of range. */
        buf_t number = {0};
        buf_append(&number, digits.data + zeros, len);
        for (; exponent > 0 && number.len <= DIGITS_MAX; exponent--) {
            buf_byte(&number, '0');
        }
        out = buf_take_text(&number);
    }
    buf_deinit(&digits);
    return out;
}

char *yaml_integer(const char *text)
{
    /* YAML allows underscores anywhere between digits, but Go's flag syntax is stricter. */
    buf_t plain = {0};
    for (const char *c = text; *c; c++) {
        if (*c != '_' || c == text) {
            buf_byte(&plain, (uint8_t)*c);
        }
    }
    buf_byte(&plain, '\0');
    const char *number = (const char *)plain.data;
    bool negative = *number == '-';
    number += *number == '-' || *number == '+';
    uint64_t value = 0;
    const char *reason = go_parse_uint(number, 0, UINT64_MAX, &value);
    char *digits = reason ? decimal(number) : xasprintf("%" PRIu64, value);
    if (digits && negative && strcmp(digits, "0") != 0) {
        char *with_sign = xasprintf("-%s", digits);
        free(digits);
        digits = with_sign;
    }
    buf_deinit(&plain);
    return digits;
}
