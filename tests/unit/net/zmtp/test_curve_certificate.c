/* Certificate files as CZMQ and pyzmq write them are read, what is written is read back, and whatever is wrong has a
 * reason. */
#include <stdlib.h>

#include "base/text/text.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/zmtp/curve_certificate.h"
#include "tests/support/test.h"

/* The first test vector of ZeroMQ's Z85 (rfc.zeromq.org/spec/32), four times. */
static const uint8_t bytes[CURVE_KEY_BYTES] = {
    0x86, 0x4f, 0xd2, 0x6f, 0xb5, 0x59, 0xf7, 0x5b, 0x86, 0x4f, 0xd2, 0x6f, 0xb5, 0x59, 0xf7, 0x5b,
    0x86, 0x4f, 0xd2, 0x6f, 0xb5, 0x59, 0xf7, 0x5b, 0x86, 0x4f, 0xd2, 0x6f, 0xb5, 0x59, 0xf7, 0x5b,
};
#define TEXT  "HelloWorldHelloWorldHelloWorldHelloWorld"
#define OTHER "0000000000000000000000000000000000000#=>" /* '#' begins no comment in quotes */

static const char by_czmq[] = "#   ****  Generated on 2026-11-28 22:18:41 by CZMQ  ****\n"
                              "#   ZeroMQ CURVE **Secret** Certificate\n"
                              "\n"
                              "metadata\n"
                              "    name = \"a b\"\n"
                              "    peer-urls = 'http://10.0.0.1:2380,http://10.0.0.2:2380'\n"
                              "    colour = \"red\"\n"
                              "curve\n"
                              "    public-key = \"" TEXT "\"\n"
                              "    secret-key = \"" OTHER "\"\n";

TEST(what_czmq_writes_is_read)
{
    curve_certificate_t it;
    char text[CURVE_KEY_TEXT + 1];
    assert_null(curve_certificate_parse(slice_str(by_czmq), &it));
    assert_memory_equal(it.public_key, bytes, sizeof bytes);
    assert_true(it.has_secret);
    curve_key_encode(it.secret_key, text);
    assert_string_equal(text, OTHER);
    assert_string_equal(it.name, "a b");
    assert_string_equal(it.peer_urls, "http://10.0.0.1:2380,http://10.0.0.2:2380");
    curve_certificate_deinit(&it);
}

TEST(ends_of_lines_quotes_and_comments_do_not_matter)
{
    static const char *const files[] = {
        "curve\n    public-key = \"" TEXT "\"\n",
        "curve\r\n    public-key = '" TEXT "'\r\n",
        "curve\n    public-key=" TEXT "  # it is public\n",
        "metadata\ncurve # the key\n    public-key = \"" TEXT "\"# so\n    unknown = x\n",
        "other\n    public-key = \"wrong\"\ncurve\n    public-key = \"" TEXT
        "\"\n        deeper = 1",
        "curve\n    public-key = \"" TEXT "\"",
        "\xef\xbb\xbf"
        "curve\r\n    public-key = \"" TEXT "\"\r\n",
        "# old\rcurve\r    public-key = \"" TEXT "\"\r",
        "curve\n\tpublic-key\t=\t\"" TEXT "\"\t\n",
        "curve\n  \tpublic-key = " TEXT "\t# a tab goes to the next level\n",
        "metadata\n    town = \u00abWien\u00bb\n    said = \u201cso\ncurve\n    public-key = " TEXT
        "\n",
    };
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        curve_certificate_t it;
        char *error = curve_certificate_parse(slice_str(files[i]), &it);
        assert_null(error);
        assert_memory_equal(it.public_key, bytes, sizeof bytes);
        assert_false(it.has_secret);
        assert_string_equal(it.name, "");
        curve_certificate_deinit(&it);
    }
}

/* It is for people; the product compares it with nothing. */
TEST(a_name_may_stand_in_any_quotes)
{
    curve_certificate_t it;
    assert_null(curve_certificate_parse(
        slice_str("metadata\n    name = \u00abWien\u00bb\ncurve\n    public-key = " TEXT "\n"),
        &it));
    assert_string_equal(it.name, "\u00abWien\u00bb");
    curve_certificate_deinit(&it);
}

TEST(what_is_wrong_has_a_reason)
{
    static const struct {
        const char *file, *error;
    } cases[] = {
        {"", "the file is empty"},
        {"metadata\n    name = \"x\"\n", "the file contains no public key"},
        {"curve\npublic-key = \"" TEXT "\"\n",
         "line 2: a key outside a section: put it under \"curve\", indented by four spaces"},
        {"curve\n    public-key = \u201c" TEXT "\u201d\n",
         "line 2: typographic quotes around a value; use ASCII quotes"},
        {"curve\n    secret-key = \u00ab" TEXT "\u00bb\n",
         "line 2: typographic quotes around a value; use ASCII quotes"},
        {"metadata\n    peer-urls = \u201ehttp://10.0.0.1:2380\u201c\n",
         "line 2: typographic quotes around a value; use ASCII quotes"},
        {"curve\n\"    public-key = \"\"" TEXT "\"\"\"\n",
         "line 2: the whole line is in quotes; the file may have been saved by a spreadsheet"},
        {"curve\n\u00a0\u00a0\u00a0\u00a0public-key = x\n",
         "line 2: the line begins with a non-ASCII character, perhaps a non-breaking space"},
        {"curve\n    public-key\n", "line 2: the public key is not 40 characters of Z85"},
        {"curve\n    public-key = \"short\"\n",
         "line 2: the public key is not 40 characters of Z85"},
        {"curve\n    public-key = \"~elloWorldHelloWorldHelloWorldHelloWorld\"\n",
         "line 2: the public key is not 40 characters of Z85"},
        {"curve\n    public-key = \"#####WorldHelloWorldHelloWorldHelloWorld\"\n", /* above 2^32 */
         "line 2: the public key is not 40 characters of Z85"},
        {"curve\n    public-key = \"" TEXT "\"\n    public-key = \"" TEXT "\"\n",
         "line 3: duplicate public key"},
        {"curve\n    public-key = \"" TEXT "\"\n    secret-key = \"\"\n",
         "line 3: the secret key is not 40 characters of Z85"},
        {"curve\n    public-key = \"" TEXT "\n", "line 2: missing closing quote"},
        {"curve\n    public-key = \"" TEXT "\" x\n", "line 2: unexpected text after a value"},
        {"curve\n  public-key = \"" TEXT "\"\n", "line 2: indentation must be a multiple of four spaces"},
        {"curve\n \tpublic-key x\n", "line 2: expected a section name or name = value"},
        {"-----BEGIN CERTIFICATE-----\n", "line 1: expected a section name or name = value"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        curve_certificate_t it;
        char *error = curve_certificate_parse(slice_str(cases[i].file), &it);
        assert_non_null(error);
        assert_string_equal(error, cases[i].error);
        free(error);
        curve_certificate_deinit(&it);
    }
}

/* The file in UTF-16, with a mark or without. */
static void expect_wide(bool is_little, bool has_mark)
{
    static const char file[] =
        "metadata\r\n    name = \"m\"\r\ncurve\r\n    public-key = \"" TEXT "\"\r\n";
    uint8_t wide[2 * sizeof file + 2] = {0};
    size_t len = 0;
    if (has_mark) {
        wide[len++] = is_little ? 0xff : 0xfe;
        wide[len++] = is_little ? 0xfe : 0xff;
    }
    for (size_t i = 0; i + 1 < sizeof file; i++, len += 2) {
        wide[len + !is_little] = (uint8_t)file[i];
    }
    curve_certificate_t it;
    assert_null(curve_certificate_parse(slice(wide, len), &it));
    assert_memory_equal(it.public_key, bytes, sizeof bytes);
    assert_string_equal(it.name, "m");
    curve_certificate_deinit(&it);
    char *error = curve_certificate_parse(slice(wide, len - 1), &it);
    assert_string_equal(error, "the file is UTF-16 and ends in the middle of a character");
    free(error);
    curve_certificate_deinit(&it);
}

TEST(utf16_is_read)
{
    for (int i = 0; i < 4; i++) {
        expect_wide(i & 1, i & 2);
    }
}

/* Beyond ASCII: two and three octets of UTF-8, and a pair of surrogates, which needs its other half. */
TEST(text_is_decoded)
{
    static const struct {
        const char *bytes;
        size_t len;
        const char *text, *error;
    } cases[] = {
        {"\xff\xfe"
         "\xe9\0\x16\x4e\x3d\xd8\x00\xde",
         10, "\u00e9\u4e16\U0001f600", NULL},
        {"\xef\xbb\xbf\xc3\xa9", 5, "\u00e9", NULL},
        {"\xff\xfe\x3d\xd8"
         "a\0",
         6, NULL, "the file contains invalid UTF-16"},
        {"\xff\xfe\x00\xde", 4, NULL, "the file contains invalid UTF-16"},
        {"\xff\xfe\x3d\xd8", 4, NULL, "the file is UTF-16 and ends in the middle of a character"},
        {"\xff\xfe\0\0a\0\0\0", 8, NULL, "the file is UTF-32; save it as UTF-8"},
        {"ab\0c", 4, NULL, "the file is not text"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        const char *error = text_decode(slice((const uint8_t *)cases[i].bytes, cases[i].len), &out);
        if (cases[i].error) {
            assert_string_equal(error, cases[i].error);
        } else {
            assert_null(error);
            assert_int_equal(out.len, strlen(cases[i].text));
            assert_memory_equal(out.data, cases[i].text, out.len);
        }
        buf_deinit(&out);
    }
}

TEST(bytes_that_are_no_text_are_refused)
{
    static const char zero[] = "curve\n    public-key = \"" TEXT "\"\n\0";
    char *large = xcalloc(LIMIT_CURVE_FILE_BYTES + 1, 1);
    memset(large, '#', LIMIT_CURVE_FILE_BYTES + 1);
    curve_certificate_t it;
    char *error = curve_certificate_parse(slice(zero, sizeof zero), &it);
    assert_string_equal(error, "the file is not text");
    free(error);
    curve_certificate_deinit(&it);
    error = curve_certificate_parse(slice(large, LIMIT_CURVE_FILE_BYTES + 1), &it);
    assert_string_equal(error, "larger than 16384 bytes");
    free(error);
    curve_certificate_deinit(&it);
    free(large);
}

TEST(what_is_written_is_read_back)
{
    curve_certificate_t it = {
        .has_secret = true, .name = xstrdup("m 1"), .peer_urls = xstrdup("http://a:1,http://b:2")};
    for (uint8_t i = 0; i < CURVE_KEY_BYTES; i++) {
        it.public_key[i] = (uint8_t)(i * 7);
        it.secret_key[i] = (uint8_t)(255 - i);
    }
    for (int with_secret = 0; with_secret < 2; with_secret++) {
        buf_t out = {0};
        curve_certificate_t back;
        curve_certificate_print(&it, with_secret, &out);
        assert_null(curve_certificate_parse(buf_slice(&out), &back));
        assert_memory_equal(back.public_key, it.public_key, CURVE_KEY_BYTES);
        assert_int_equal(back.has_secret, with_secret);
        if (with_secret) {
            assert_memory_equal(back.secret_key, it.secret_key, CURVE_KEY_BYTES);
        }
        assert_string_equal(back.name, it.name);
        assert_string_equal(back.peer_urls, it.peer_urls);
        curve_certificate_deinit(&back);
        buf_deinit(&out);
    }
    curve_certificate_deinit(&it);
    assert_true(curve_value_is_writable("a #b"));
    assert_false(curve_value_is_writable("a\"b"));
    assert_false(curve_value_is_writable("a'b"));
    assert_false(curve_value_is_writable("a\nb"));
}
