/* go_quote: the tables hold the results of Go's strconv. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/text/go_quote.h"
#include "tests/support/test.h"

typedef struct {
    const char *in;
    const char *out;
} text_case_t;

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

TEST(strings_are_quoted)
{
    static const text_case_t cases[] = {
        {"", "\"\""},
        {"plain", "\"plain\""},
        {"\a\b\f\n\r\t\v\\\"'", "\"\\a\\b\\f\\n\\r\\t\\v\\\\\\\"'\""},
        {"\x01\x1f\x7f", "\"\\x01\\x1f\\x7f\""},
        {"\xff\xc0\x80", "\"\\xff\\xc0\\x80\""},
        {"\xC3\xA9\xE4\xB8\x96", "\"\xC3\xA9\xE4\xB8\x96\""},
        {"\xC2\xA0\xC2\xAD", "\"\\u00a0\\u00ad\""},              /* spaces and format characters */
        {"\xE2\x80\x8B\xEF\xBF\xBD", "\"\\u200b\xEF\xBF\xBD\""}, /* a real U+FFFD stays */
        {"\xF0\x9F\x98\x80\xF4\x8F\xBF\xBF", "\"\xF0\x9F\x98\x80\\U0010ffff\""},
        {"\xE2\x83\x81", "\"\xE2\x83\x81\""},    /* new in Unicode 17 */
        {"\xED\xA0\x80", "\"\\xed\\xa0\\x80\""}, /* a surrogate is not UTF-8 */
        {"cut \xE4\xB8", "\"cut \\xe4\\xb8\""},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        char *out = go_quoted(cases[i].in, strlen(cases[i].in));
        assert_string_equal(out, cases[i].out);
        free(out);
    }
}

TEST(texts_are_quoted_as_typed)
{
    char *text = quoted_as_typed("a\"b\\c\n\x01\x7f\xff\xc2\xa0\xc3\xa4");
    assert_string_equal(text, "\"a\\\"b\\\\c\\n\\x01\\x7f\\xff\xc2\xa0\xc3\xa4\"");
    free(text);
}

TEST(quoted_strings_are_read)
{
    static const text_case_t cases[] = {
        {"\"a b\" rest", "a b"},
        {"\"\\x41\\101\\u00e9\\t\\\"\"", "AA\xC3\xA9\t\""},
        {"`raw\\n`", "raw\\n"},
        {"\"\\U0001F600\"", "\xF0\x9F\x98\x80"},
        {"\"\"", ""},
    };
    static const char *const wrong[] = {"a",       "\"open",    "\"\\q\"",     "\"\\x4\"",
                                        "\"\\'\"", "\"\\400\"", "\"\\ud800\"", "\"two\nlines\"",
                                        "`open",   "",          "\"\\"};
    for (size_t i = 0; i < COUNT(cases); i++) {
        char *content = NULL;
        size_t size = 0;
        size_t used = 0;
        assert_true(go_unquote(cases[i].in, &content, &size, &used));
        assert_string_equal(content, cases[i].out);
        assert_int_equal(size, strlen(cases[i].out));
        assert_true(used >= 2);
        free(content);
    }
    for (size_t i = 0; i < COUNT(wrong); i++) {
        char *content = NULL;
        size_t size = 0;
        size_t used = 0;
        assert_false(go_unquote(wrong[i], &content, &size, &used));
    }
}

TEST(what_is_quoted_is_read_again)
{
    prng_t random = {1};
    for (int i = 0; i < 20000; i++) {
        uint8_t data[24];
        size_t size = prng_below(&random, sizeof data);
        uint64_t kind = prng_below(&random, 3);
        for (size_t k = 0; k < size; k++) {
            uint64_t byte = prng_next(&random);
            /* Random bytes, control characters, or mostly UTF-8 lead and continuation bytes. */
            data[k] = (uint8_t)(kind == 0 ? byte : kind == 1 ? byte & 0x3f : byte | 0x80);
        }
        char *quoted = go_quoted(data, size);
        char *content = NULL;
        size_t content_size = 0;
        size_t used = 0;
        assert_true(go_unquote(quoted, &content, &content_size, &used));
        assert_int_equal(used, strlen(quoted));
        assert_int_equal(content_size, size);
        assert_memory_equal(content, data, size);
        free(content);
        free(quoted);
    }
}
