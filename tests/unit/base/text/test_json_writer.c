/* Tests base/text/json_writer.h and base/text/log_field.h. jansson is the independent parser. */
#include <jansson.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/text/json_writer.h"
#include "base/text/log_field.h"
#include "base/text/utf8.h"
#include "tests/support/test.h"

/* Compares the buffer with `expected` and frees it. */
static void assert_written(buf_t *out, const char *expected)
{
    char *text = buf_take_text(out);
    assert_string_equal(text, expected);
    free(text);
}

TEST(strings_are_escaped_as_zap_or_encoding_json_does)
{
    static const struct {
        const char *text, *plain, *html;
    } cases[] = {
        {"", "\"\"", "\"\""},
        {"<a & b>", "\"<a & b>\"", "\"\\u003ca \\u0026 b\\u003e\""},
        {"\n\r\t\"\\/", "\"\\n\\r\\t\\\"\\\\/\"", "\"\\n\\r\\t\\\"\\\\/\""},
        {"\b\f\x01", "\"\\u0008\\u000c\\u0001\"", "\"\\b\\f\\u0001\""},
        {"\xe2\x80\xa8\xe2\x80\xa9", "\"\xe2\x80\xa8\xe2\x80\xa9\"", "\"\\u2028\\u2029\""},
        {"\xc3\xa9\x7f\xef\xbf\xbd", "\"\xc3\xa9\x7f\xef\xbf\xbd\"", "\"\xc3\xa9\x7f\xef\xbf\xbd\""},
        {"\xff\xe2\x80", "\"\\ufffd\\ufffd\\ufffd\"", "\"\\ufffd\\ufffd\\ufffd\""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        json_write_text(&(json_writer_t){.out = &out}, NULL, cases[i].text);
        assert_written(&out, cases[i].plain);
        json_write_text(&(json_writer_t){.out = &out, .escapes_html = true}, NULL, cases[i].text);
        assert_written(&out, cases[i].html);
    }
}

TEST(every_type_of_value_is_written)
{
    buf_t out = {0};
    json_writer_t json = {.out = &out};
    json_write_open(&json, NULL, '[');
    json_write_i64(&json, NULL, INT64_MIN);
    json_write_u64(&json, NULL, UINT64_MAX);
    json_write_format(&json, NULL, "%d%s", 1, "\"");
    json_write_base64(&json, NULL, slice_str("fo"));
    json_write_base64(&json, NULL, slice(NULL, 0));
    buf_text(json_write_raw(&json, NULL), "1.5");
    json_write_close(&json, ']');
    assert_written(&out, "[-9223372036854775808,18446744073709551615,\"1\\\"\",\"Zm8=\",\"\",1.5]");
}

/* Fills `raw` with hostile text, and `repaired` with what a parser should read. jansson allows no NUL in names. */
static void random_text(prng_t *prng, bool allows_nul, buf_t *raw, buf_t *repaired)
{
    static const char *const pieces[] = {"\"", "\\", "\n", "\",\"a\":\"", "\\u", "<", "\xe2\x80\xa8",
                                         "\xf0\x9f\x98\x80", "\xed\xa0\x80", "\xc0\x80", "\xe2\x80", "plain"};
    for (uint64_t left = prng_below(prng, 12); left > 0; left--) {
        if (prng_below(prng, 2)) {
            buf_text(raw, pieces[prng_below(prng, sizeof pieces / sizeof *pieces)]);
        } else {
            buf_byte(raw, (uint8_t)(allows_nul ? prng_next(prng) : 1 + prng_below(prng, 255)));
        }
    }
    buf_reserve(repaired, 1); /* jansson rejects NULL */
    for (slice_t rest = buf_slice(raw); rest.len > 0;) {
        size_t len = utf8_length(rest);
        buf_append(repaired, len ? rest.data : (const uint8_t *)"\xef\xbf\xbd", len ? len : 3);
        rest = slice_skip(rest, len ? len : 1);
    }
}

/* Writes a random value and returns the same as a jansson tree. NOLINTNEXTLINE(misc-no-recursion) */
static json_t *write_random(prng_t *prng, json_writer_t *json, unsigned depth)
{
    uint64_t kind = prng_below(prng, depth < 4 ? 7 : 4), number = prng_next(prng);
    buf_t raw = {0}, repaired = {0};
    json_t *value = NULL;
    if (kind == 0) {
        json_write_null(json, NULL);
        value = json_null();
    } else if (kind == 1) {
        json_write_bool(json, NULL, number & 1);
        value = json_boolean(number & 1);
    } else if (kind == 2) {
        json_write_i64(json, NULL, (int64_t)number);
        value = json_integer((int64_t)number);
    } else if (kind == 3) {
        random_text(prng, true, &raw, &repaired);
        json_write_slice(json, NULL, buf_slice(&raw));
        value = json_stringn((char *)repaired.data, repaired.len);
    } else {
        value = kind == 4 ? json_array() : json_object();
        json_write_open(json, NULL, kind == 4 ? '[' : '{');
        for (number %= 5; number > 0; number--) {
            if (kind == 4) {
                json_array_append_new(value, write_random(prng, json, depth + 1));
                continue;
            }
            buf_clear(&raw);
            buf_clear(&repaired);
            random_text(prng, false, &raw, &repaired);
            buf_byte(&repaired, 0);
            json_write_name(json, buf_slice(&raw));
            json_object_set_new(value, (char *)repaired.data, write_random(prng, json, depth + 1));
        }
        json_write_close(json, kind == 4 ? ']' : '}');
    }
    buf_deinit(&raw);
    buf_deinit(&repaired);
    return value;
}

/* Checks that the buffer holds one line of JSON that equals `expected`, and frees both. */
static void assert_parses_as(buf_t *out, json_t *expected)
{
    json_t *parsed = json_loadb((char *)out->data, out->len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
    if (!json_equal(parsed, expected) || memchr(out->data, '\n', out->len)) {
        fail_msg("%.*s", (int)out->len, out->data);
    }
    json_decref(parsed);
    json_decref(expected);
    buf_deinit(out);
}

TEST(random_documents_are_parsed_back)
{
    for (uint64_t seed = 0; seed < 5000; seed++) {
        buf_t out = {0};
        json_writer_t json = {.out = &out, .escapes_html = seed & 1};
        assert_parses_as(&out, write_random(&(prng_t){seed}, &json, 0));
    }
}

TEST(every_type_of_log_field_is_written)
{
    char *texts[] = {(char[]){"a"}, (char[]){"\""}};
    buf_t out = {0};
    log_fields_append(&out, NULL);
    log_fields_append(&out, LOG_FIELDS(log_if(false, log_u64("no", 1)), log_list(NULL), log_bool("b", true)));
    log_fields_append(&out, LOG_FIELDS(log_list(LOG_FIELDS(log_i64("i", -1), log_hex("h", 255))),
                                       log_if(true, log_u64("u", UINT64_MAX)), log_text("t", NULL),
                                       log_texts("none", NULL, 0), log_texts("two", texts, 2),
                                       log_json(NULL, slice(NULL, 0)), log_json(NULL, slice_str("\"m\":1")),
                                       log_json("j", slice_str("{}"))));
    assert_written(&out, "\"b\":true,\"i\":-1,\"h\":\"ff\",\"u\":18446744073709551615,\"t\":\"\","
                         "\"none\":[],\"two\":[\"a\",\"\\\"\"],\"m\":1,\"j\":{}");
}

TEST(no_text_can_forge_a_log_field_or_a_line)
{
    for (uint64_t seed = 0; seed < 5000; seed++) {
        buf_t raw = {0}, repaired = {0}, members = {0}, out = {0};
        random_text(&(prng_t){seed}, true, &raw, &repaired);
        log_fields_append(&members, LOG_FIELDS(log_slice("text", buf_slice(&raw)), log_u64("last", 1)));
        buf_printf(&out, "{%.*s}", (int)members.len, members.data);
        assert_parses_as(&out, json_pack("{ss%si}", "text", repaired.data, repaired.len, "last", 1));
        buf_deinit(&raw);
        buf_deinit(&repaired);
        buf_deinit(&members);
    }
}
