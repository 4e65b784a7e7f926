/* Plain scalars as YAML 1.1 reads them; whole numbers in every spelling are the same number. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/yaml/yaml_value.h"
#include "tests/support/test.h"

static void expect(const char *text, const char *digits)
{
    char *got = yaml_integer(text);
    if (!digits) {
        assert_null(got);
    } else {
        assert_non_null(got);
        assert_string_equal(got, digits);
    }
    free(got);
}

TEST(test_numbers)
{
    static const struct {
        const char *text, *digits; /* NULL = no whole number */
    } cases[] = {
        {"0", "0"},
        {"-0", "0"},
        {"0.0", "0"},
        {"0e5", "0"},
        {"1.048576e+07", "10485760"},
        {"100.0", "100"},
        {"100.", "100"},
        {"1000e-1", "100"},
        {"+5000", "5000"},
        {"-5.0", "-5"},
        {"10_000", "10000"},
        {"0x10", "16"},
        {"-0x10", "-16"},
        {"010", "8"},
        {"08", "8"},
        {"18446744073709551615", "18446744073709551615"},
        {"1.8446744073709551615e19", "18446744073709551615"},
        {"100.5", NULL},
        {"1e-1", NULL},
        {"", NULL},
        {".", NULL},
        {"+", NULL},
        {"e5", NULL},
        {"1e", NULL},
        {"1e+", NULL},
        {"1 000", NULL},
        {"1,000", NULL},
        {"1.000.000", NULL},
        {"--1", NULL},
        {"100ms", NULL},
        {"_1", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        expect(cases[i].text, cases[i].digits);
    }
    /* Huge exponents stay out of range, and are not expanded. */
    char *huge = yaml_integer("1e999999999999999999999");
    assert_true(strlen(huge) > 20 && strlen(huge) < 30);
    free(huge);
}

/* Moves the decimal point to a random place, and compensates with the exponent. */
static char *with_exponent(uint64_t value, size_t places)
{
    char digits[24];
    size_t len = (size_t)snprintf(digits, sizeof digits, "%" PRIu64, value);
    places = places % len;
    return xasprintf("%.*s.%se+%02zu", (int)(len - places), digits, digits + len - places, places);
}

TEST(test_spellings_agree)
{
    prng_t prng = {.state = 7};
    for (int i = 0; i < 2000; i++) {
        uint64_t value = prng_below(&prng, UINT64_MAX) >> prng_below(&prng, 64);
        char *digits = xasprintf("%" PRIu64, value);
        char *spellings[] = {
            xstrdup(digits),
            xasprintf("+%" PRIu64 ".000", value),
            xasprintf("0x%" PRIx64, value),
            xasprintf("%" PRIu64 "_", value),
            with_exponent(value, (size_t)prng_below(&prng, 20)),
        };
        for (size_t k = 0; k < sizeof spellings / sizeof *spellings; k++) {
            expect(spellings[k], digits);
            free(spellings[k]);
        }
        free(digits);
    }
}

TEST(test_words)
{
    assert_true(yaml_is_null("") && yaml_is_null("~") && yaml_is_null("Null"));
    assert_false(yaml_is_null("nULL"));
    assert_string_equal(yaml_bool("On"), "true");
    assert_string_equal(yaml_bool("NO"), "false");
    assert_null(yaml_bool("tRUE"));
    assert_null(yaml_bool("1"));
}
