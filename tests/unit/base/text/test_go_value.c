/* go_value: what Go 1.27 says to these texts stands in the tables. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/text/go_value.h"
#include "tests/support/test.h"

#define COUNT(array)  (sizeof(array) / sizeof(array)[0])
#define SYNTAX        "invalid syntax"
#define RANGE         "value out of range"
#define INVALID(text) "time: invalid duration \"" text "\""

static void expect(const char *text, const char *error, const char *expected)
{
    if (!error != !expected || (error && strcmp(error, expected) != 0)) {
        fail_msg("\"%s\": %s, not %s", text, error ? error : "fine", expected ? expected : "fine");
    }
}

TEST(booleans)
{
    static const struct {
        const char *text;
        const char *error;
        bool value;
    } cases[] = {
        {"1", NULL, true},  {"t", NULL, true},      {"T", NULL, true},     {"true", NULL, true},
        {"0", NULL, false}, {"f", NULL, false},     {"F", NULL, false},    {"False", NULL, false},
        {"", SYNTAX, true}, {"tRUE", SYNTAX, true}, {"yes", SYNTAX, true}, {"1 ", SYNTAX, true},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        bool value = true;
        expect(cases[i].text, go_parse_bool(cases[i].text, &value), cases[i].error);
        assert_int_equal(value, cases[i].value);
    }
}

TEST(whole_numbers_without_sign)
{
    static const struct {
        const char *text;
        int base;
        const char *error;
        uint64_t value;
    } cases[] = {
        {"0", 0, NULL, 0},
        {"100", 0, NULL, 100},
        {"0x10", 0, NULL, 16},
        {"0X1f", 0, NULL, 31},
        {"0b11", 0, NULL, 3},
        {"0o17", 0, NULL, 15},
        {"017", 0, NULL, 15},
        {"1_000", 0, NULL, 1000},
        {"0x_1f", 0, NULL, 31},
        {"0_7", 0, NULL, 7},
        {"18446744073709551615", 0, NULL, UINT64_MAX},
        {"18446744073709551616", 0, RANGE, 0},
        {"", 0, SYNTAX, 0},
        {"-1", 0, SYNTAX, 0},
        {"+1", 0, SYNTAX, 0},
        {"1 ", 0, SYNTAX, 0},
        {"08", 0, SYNTAX, 0},
        {"0x", 0, SYNTAX, 0},
        {"0_", 0, SYNTAX, 0},
        {"_1", 0, SYNTAX, 0},
        {"1_", 0, SYNTAX, 0},
        {"1__0", 0, SYNTAX, 0},
        {"1e3", 0, SYNTAX, 0},
        /* Reading ends where the number is too large, and underscores are looked at in the end. */
        {"99999999999999999999x", 0, RANGE, 0},
        {"1__99999999999999999999", 0, RANGE, 0},
        {"017", 10, NULL, 17},
        {"1_000", 10, SYNTAX, 0},
        {"8e9e05c52164694d", 16, NULL, 0x8e9e05c52164694dULL},
        {"FFFFFFFFFFFFFFFF", 16, NULL, UINT64_MAX},
        {"1ffffffffffffffff", 16, RANGE, 0},
        {"0x1", 16, SYNTAX, 0},
        {"xyz", 16, SYNTAX, 0},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        uint64_t value = 0;
        expect(cases[i].text, go_parse_uint(cases[i].text, cases[i].base, UINT64_MAX, &value),
               cases[i].error);
        assert_true(value == cases[i].value);
    }
    uint64_t value = 7;
    assert_null(go_parse_uint("4294967295", 0, UINT32_MAX, &value));
    assert_int_equal(value, UINT32_MAX);
    expect("4294967296x", go_parse_uint("4294967296x", 0, UINT32_MAX, &value), RANGE);
    assert_int_equal(value, UINT32_MAX);
}

TEST(whole_numbers_with_sign)
{
    static const struct {
        const char *text;
        int base;
        const char *error;
        int64_t value;
    } cases[] = {
        {"-12", 0, NULL, -12},
        {"+7", 10, NULL, 7},
        {"-0x1F", 0, NULL, -31},
        {"9223372036854775807", 10, NULL, INT64_MAX},
        {"-9223372036854775808", 10, NULL, INT64_MIN},
        {"9223372036854775808", 10, RANGE, 0},
        {"-9223372036854775809", 10, RANGE, 0},
        {"8000000000000000", 16, RANGE, 0},
        {"9223372036854775808x", 10, SYNTAX, 0},
        {"99999999999999999999x", 10, RANGE, 0},
        {"", 10, SYNTAX, 0},
        {"-", 10, SYNTAX, 0},
        {"--5", 10, SYNTAX, 0},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        int64_t value = 0;
        expect(cases[i].text, go_parse_int(cases[i].text, cases[i].base, &value), cases[i].error);
        assert_int_equal(value, cases[i].value);
    }
}

TEST(durations)
{
    static const struct {
        const char *text;
        int64_t value;
        const char *written;
    } cases[] = {
        {"0", 0, "0s"},
        {"-0", 0, "0s"},
        {"5s", 5000000000, "5s"},
        {"5.s", 5000000000, "5s"},
        {".5s", 500000000, "500ms"},
        {"+.5h", 1800000000000, "30m0s"},
        {"1h15m30.918s", 4530918000000, "1h15m30.918s"},
        {"-90s", -90000000000, "-1m30s"},
        {"7d12h", 648000000000000, "180h0m0s"},
        {"1s1s", 2000000000, "2s"},
        {"100us", 100000, "100\xc2\xb5s"},
        {"3\xc2\xb5s", 3000, "3\xc2\xb5s"},
        {"3.25\xce\xbcs", 3250, "3.25\xc2\xb5s"},
        {"1.5ns", 1, "1ns"}, /* what is below a nanosecond is cut off */
        {"0.9999999999s", 999999999, "999.999999ms"},
        {"0.3h", 1080000000000, "18m0s"},
        {"1.00000000000000000000000000001h", 3600000000000, "1h0m0s"},
        {"9223372036854775807ns", INT64_MAX, "2562047h47m16.854775807s"},
        {"-2562047h47m16.854775808s", INT64_MIN, "-2562047h47m16.854775808s"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        int64_t value = 1;
        char *error = NULL;
        char text[GO_DURATION_BYTES];
        assert_true(go_parse_duration(cases[i].text, &value, &error));
        assert_null(error);
        assert_int_equal(value, cases[i].value);
        go_format_duration(value, text);
        assert_string_equal(text, cases[i].written);
    }
}

TEST(what_is_no_duration)
{
    static const struct {
        const char *text;
        const char *error;
    } cases[] = {
        {"", INVALID("")},
        {"-", INVALID("-")},
        {"x", INVALID("x")},
        {".s", INVALID(".s")},
        {"--1s", INVALID("--1s")},
        {"9223372036854775808ns", INVALID("9223372036854775808ns")},
        {"2562048h", INVALID("2562048h")},
        {"99999999999999999999s", INVALID("99999999999999999999s")},
        {"5", "time: missing unit in duration \"5\""},
        {"1.2.3s", "time: missing unit in duration \"1.2.3s\""},
        {"1s5", "time: missing unit in duration \"1s5\""},
        {"5q", "time: unknown unit \"q\" in duration \"5q\""},
        {"1s ", "time: unknown unit \"s \" in duration \"1s \""},
        {"1\xc2\xa0\"", "time: unknown unit \"\\xc2\\xa0\\\"\" in duration \"1\\xc2\\xa0\\\"\""},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        int64_t value = 7;
        char *error = NULL;
        assert_false(go_parse_duration(cases[i].text, &value, &error));
        assert_string_equal(error, cases[i].error);
        free(error);
        assert_false(go_parse_duration(cases[i].text, &value, NULL));
        assert_int_equal(value, 7);
    }
}

TEST(what_is_written_is_read_again)
{
    prng_t random = {1};
    for (int i = 0; i < 20000; i++) {
        int64_t number = (int64_t)prng_next(&random) >> prng_below(&random, 64);
        int64_t read = 0;
        char text[GO_DURATION_BYTES];
        go_format_duration(number, text);
        assert_true(go_parse_duration(text, &read, NULL));
        assert_int_equal(read, number);
        snprintf(text, sizeof text, "%lld", (long long)number);
        assert_null(go_parse_int(text, 0, &read));
        assert_int_equal(read, number);
    }
}

/* Whatever is read is one of few outcomes, and a duration that is taken can be written. */
TEST(anything_may_come)
{
    static const char characters[] = "0123456789._-+xbonumsh \xc2\xb5\xff\"";
    prng_t random = {2};
    for (int i = 0; i < 50000; i++) {
        char text[24] = "";
        for (size_t k = prng_below(&random, sizeof text); k > 0; k--) {
            text[k - 1] = characters[prng_below(&random, sizeof characters - 1)];
        }
        int64_t duration = 0;
        int64_t number = 0;
        char *error = NULL;
        char written[GO_DURATION_BYTES];
        bool is_taken = go_parse_duration(text, &duration, &error);
        assert_int_equal(is_taken, error == NULL);
        go_format_duration(duration, written);
        free(error);
        const char *reason = go_parse_int(text, 0, &number);
        assert_true(!reason || reason == go_invalid_syntax || reason == go_out_of_range);
    }
}
