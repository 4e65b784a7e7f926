#include "base/encoding/base64.h"
#include "tests/support/test.h"

/* RFC 4648 section 10, and bytes for which every bit matters. */
TEST(base64_round_trips)
{
    static const struct {
        const char *bytes, *text;
    } samples[] = {{"", ""},
                   {"f", "Zg=="},
                   {"fo", "Zm8="},
                   {"foo", "Zm9v"},
                   {"foob", "Zm9vYg=="},
                   {"fooba", "Zm9vYmE="},
                   {"foobar", "Zm9vYmFy"},
                   {"\xff\xfe\xfb\xf0", "//778A=="}};
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        buf_t text = {0};
        buf_t bytes = {0};
        base64_encode(slice_str(samples[i].bytes), &text);
        assert_true(slice_equal(buf_slice(&text), slice_str(samples[i].text)));
        assert_int_equal(base64_decode(buf_slice(&text), &bytes), 0);
        assert_true(slice_equal(buf_slice(&bytes), slice_str(samples[i].bytes)));
        buf_deinit(&text);
        buf_deinit(&bytes);
    }
}

TEST(other_texts_are_refused)
{
    static const char *const texts[] = {
        "Z", "Zg", "Zg=", "Zm9vY", "Z===", "====", "Zg==Zg==", "Zm9-", "Zm 9", "Z=9v", "=m9v"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        buf_t bytes = {0};
        assert_int_equal(base64_decode(slice_str(texts[i]), &bytes), -1);
        buf_deinit(&bytes);
    }
}

TEST(decode_any_accepts_the_variants_that_go_accepts)
{
    static const struct {
        const char *text, *bytes; /* NULL = refused */
    } samples[] = {{"Zm9v", "foo"},        {"Zg", "f"},
                   {"Zm8", "fo"},          {"Zg==", "f"},
                   {"Zm8=\n", NULL},       {"Zm9v\nYmFy", "foobar"},
                   {"Zm9v\r\nYg", NULL}, {"__79-w", "\xff\xfe\xfd\xfb"},
                   {"_+79", NULL},         {"Z", NULL},
                   {"Zg=", NULL},          {"", ""},
                   {"Z m9v", NULL},        {"Zm9vY===", NULL}};
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        buf_t bytes = {0};
        int rc = base64_decode_any(slice_str(samples[i].text), &bytes);
        assert_int_equal(rc, samples[i].bytes ? 0 : -1);
        if (samples[i].bytes) {
            assert_true(slice_equal(buf_slice(&bytes), slice_str(samples[i].bytes)));
        }
        buf_deinit(&bytes);
    }
}

TEST(base64url_round_trips_every_length_without_padding)
{
    static const char *const texts[] = {"", "_w", "__4", "__77", "__778A", "__778Pg", "__778Pg-"};
    for (size_t len = 0; len < sizeof texts / sizeof *texts; len++) {
        slice_t bytes = slice("\xff\xfe\xfb\xf0\xf8\x3e", len);
        buf_t out = {0};
        buf_text(&out, "+="); /* earlier contents must stay unchanged */
        base64url_encode(bytes, &out);
        assert_memory_equal(out.data, "+=", 2);
        assert_true(slice_equal(slice_skip(buf_slice(&out), 2), slice_str(texts[len])));
        buf_clear(&out);
        assert_int_equal(base64url_decode(slice_str(texts[len]), &out), 0);
        assert_true(slice_equal(buf_slice(&out), bytes));
        buf_deinit(&out);
    }
}

TEST(base64url_rejects_padding_line_breaks_and_the_standard_alphabet)
{
    static const char *const texts[] = {"Z", "Zm9vY", "Zg==", "Zm9+", "Zm9/", "Zm9v\nZg", "Zm.v"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        buf_t bytes = {0};
        assert_int_equal(base64url_decode(slice_str(texts[i]), &bytes), -1);
        buf_deinit(&bytes);
    }
}
