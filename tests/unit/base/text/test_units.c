/* Sizes and durations with units. */
#include <inttypes.h>
#include <stdio.h>

#include "base/prng.h"
#include "base/text/units.h"
#include "tests/support/test.h"

static int64_t size_of(const char *text)
{
    int64_t value = -1;
    bool is_valid = units_parse_size(text, &value);
    assert_int_equal(is_valid, value >= 0);
    return value;
}

TEST(a_size_is_exact_unless_it_overflows)
{
    static const struct {
        const char *name;
        int64_t bytes;
    } units[] = {{"B", 1},         {"kB", 1000},          {"KB", 1000},
                 {" MB", 1000000}, {"TB", 1000000000000}, {"KiB", 1024},
                 {"Mi", 1 << 20},  {"GiB", 1 << 30},      {"TiB", INT64_C(1) << 40}};
    prng_t prng = {.state = 1};
    for (int i = 0; i < 5000; i++) {
        size_t unit = prng_below(&prng, sizeof units / sizeof *units);
        uint64_t count = prng_next(&prng);
        count >>= prng_below(&prng, 64);
        char text[32];
        snprintf(text, sizeof text, "%" PRIu64 "%s", count, units[unit].name);
        bool fits = count <= (uint64_t)(INT64_MAX / units[unit].bytes);
        assert_int_equal(size_of(text), fits ? (int64_t)count * units[unit].bytes : -1);
    }
    assert_int_equal(size_of("1.5MiB"), 1572864);
    assert_int_equal(size_of("0.0001KiB"), 1);
    assert_int_equal(size_of("9223372036854775807.5B"), -1);
}

TEST(ambiguous_and_malformed_sizes_are_rejected)
{
    static const char *const texts[] = {"",      "8",     "GiB",    "8G",    "8gb", "8Gb",
                                        "-1GiB", "1.GiB", "1,5GiB", "8GiBs", "8 ",  "0x1B"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_int_equal(size_of(texts[i]), -1);
    }
}

TEST(a_duration_is_never_rounded)
{
    int64_t value = 0;
    assert_true(units_parse_duration("1m1.5s", 1000000, &value));
    assert_false(units_parse_duration("1.5s", 1000000000, &value));
    assert_false(units_parse_duration("-1s", 1000000, &value));
    assert_false(units_parse_duration("0", 1000000, &value));
    assert_int_equal(value, 61500);
}
