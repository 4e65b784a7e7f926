/* Text files in a recognizable encoding are decoded. Others are rejected with a reason. */
#include <stdlib.h>
#include <string.h>

#include "base/text/text_lines.h"
#include "base/text/confusable.h"
#include "tests/support/test.h"

#define BYTES(text) slice((const uint8_t *)(text), sizeof(text) - 1)

TEST(recognizable_encodings_are_decoded)
{
    const struct {
        slice_t content, text;
    } cases[] = {
        {BYTES(""), BYTES("")},
        {BYTES("a\tb"), BYTES("a\tb")},
        {BYTES("\xef\xbb\xbf"), BYTES("")},
        {BYTES("\xef\xbb\xbf"
               "a\n"),
         BYTES("a\n")},
        {BYTES("a\r\nb\rc\n\r\r\n"), BYTES("a\nb\nc\n\n\n")},
        {BYTES("\xff\xfe"), BYTES("")},
        {BYTES("\0a\0\r"), BYTES("a\n")}, /* recognized by its zero bytes */
        {BYTES("\xff\xfe"
               "a\0\r\0\n\0\x3d\xd8\x00\xde"),
         BYTES("a\n\xf0\x9f\x98\x80")},
        {BYTES("\xfe\xff\0a\x20\xac"), BYTES("a\xe2\x82\xac")},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        assert_null(text_lines(cases[i].content, &out));
        assert_true(slice_equal(buf_slice(&out), cases[i].text));
        buf_deinit(&out);
    }
}

TEST(test_everything_else_is_refused)
{
    const struct {
        slice_t content;
        const char *error;
    } cases[] = {
        {BYTES("\xff\xfe\0\0a\0\0\0"), "the file is UTF-32; save it as UTF-8"},
        {BYTES("\0\0\xfe\xff\0\0\0a"), "the file is UTF-32; save it as UTF-8"},
        {BYTES("\xff\xfe"
               "a"),
         "the file is UTF-16 and ends in the middle of a character"},
        {BYTES("\xff\xfe\x3d\xd8"
               "a\0"),
         "the file contains invalid UTF-16"},
        {BYTES("\xff\xfe\x3d\xd8"), "the file is UTF-16 and ends in the middle of a character"},
        {BYTES("a\r\n\xe4"), "line 2: the byte 0xE4 is not UTF-8: save the file as UTF-8"},
        {BYTES("ab\0"), "the file is not text"},
        {BYTES("a\n\n\x7f"), "line 3: there is a control character (U+007F)"},
        {BYTES("a\xc2\x9f"), "line 1: there is a control character (U+009F)"},
        {BYTES("a\xe2\x80\xa8"), "line 1: there is a line separator (U+2028)"},
        {BYTES("a\n\xef\xbf\xbf"), "line 2: there is a Unicode noncharacter (U+FFFF)"},
        {BYTES("a\n\xef\xbb\xbf"
               "b"),
         "line 2: there is a byte-order mark (U+FEFF) after the start of the file"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        char *error = text_lines(cases[i].content, &out);
        assert_non_null(error);
        assert_string_equal(error, cases[i].error);
        free(error);
        buf_deinit(&out);
    }
}

TEST(confusable_characters_are_found)
{
    slice_t text = slice_str("\xe2\x80\x9c"
                             "a\xe2\x80\x93"
                             "b\xc2\xa0");
    assert_int_equal(confusable_at_start(text)->kind, CONFUSABLE_QUOTE);
    assert_int_equal(confusable_at_end(text)->kind, CONFUSABLE_SPACE);
    assert_int_equal(confusable_find(slice_str("a\xe2\x80\x93"))->kind, CONFUSABLE_DASH);
    assert_null(confusable_find(slice_str("na\xc3\xafve \xe2\x82\xac")));
    assert_null(confusable_at_end(slice_str("")));
    assert_null(confusable_at_end(slice_str("\xa0")));
}
