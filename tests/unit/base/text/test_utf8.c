/* utf8: exhaustive tests against RFC 3629. */
#include "base/text/utf8.h"
#include "tests/support/test.h"

TEST(each_character_is_read_as_written)
{
    for (uint32_t code = 0; code <= 0x10ffff; code++) {
        uint8_t text[5] = {0};
        bool is_surrogate = code >= 0xd800 && code <= 0xdfff;
        size_t len = utf8_write(text, code);
        text[len] = 'x';
        assert_int_equal(utf8_length(slice(text, len + 1)), is_surrogate ? 0 : len);
        assert_int_equal(utf8_length(slice(text, len - 1)), 0);
        assert_int_equal(utf8_code(slice(text, len + 1)), is_surrogate ? 0 : code);
    }
}

/* A three-byte sequence is valid exactly if it starts with the encoding of some character. */
TEST(nothing_else_is_valid)
{
    size_t counts[5] = {0};
    for (uint32_t i = 0; i < 1 << 24; i++) {
        uint8_t text[] = {(uint8_t)(i >> 16), (uint8_t)(i >> 8), (uint8_t)i};
        counts[utf8_length(slice(text, sizeof text))]++;
    }
    assert_int_equal(counts[1], 0x80 << 16);
    assert_int_equal(counts[2], (0x800 - 0x80) << 8);
    assert_int_equal(counts[3], 0x10000 - 0x800 - 0x800);
    assert_int_equal(counts[4], 0);
}

TEST(texts_are_valid_as_a_whole)
{
    static const struct {
        const char *text;
        bool is_valid;
    } cases[] = {
        {"", true},
        {"a\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80", true},
        {"a\xff", false},
        {"\xc0\x80", false},         /* overlong 0 */
        {"\xf0\x8f\xbf\xbf", false}, /* overlong U+FFFF */
        {"\xf4\x90\x80\x80", false}, /* above U+10FFFF */
        {"cut \xe2\x82", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(utf8_is_valid(slice_str(cases[i].text)), cases[i].is_valid);
    }
}
