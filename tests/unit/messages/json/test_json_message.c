/* Messages as JSON and back. tests/integration/api/test_json_differential.py compares the
 * result with etcd's. */
#include <etcd/auth_names.pb-c.h>
#include <etcd/rpc.pb-c.h>
#include <native.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/json/json_message.h"
#include "messages/json/json_scan.h"
#include "messages/limits.h"
#include "tests/support/test.h"

#define COUNT(list) (sizeof(list) / sizeof *(list))
static const ProtobufCMessageDescriptor *const put = &etcdserverpb__put_request__descriptor;
static const ProtobufCMessageDescriptor *const txn = &etcdserverpb__txn_request__descriptor;
static const ProtobufCMessageDescriptor *const watch = &etcdserverpb__watch_request__descriptor;
static const ProtobufCMessageDescriptor *const removal =
    &etcdserverpb__member_remove_request__descriptor;

/* Parses the text and returns it encoded as JSON again, or returns the error. */
static void assert_read(const ProtobufCMessageDescriptor *type, const char *text,
                        const char *expected)
{
    buf_t wire = {0};
    buf_t output = {0};
    slice_t rest = slice_str(text);
    if (json_read_message(&rest, type, &wire, &output) == JSON_READ) {
        assert_int_equal(rest.len, 0);
        assert_true(json_write_message(&output, type, buf_slice(&wire)));
    }
    char *result = buf_take_text(&output);
    assert_string_equal(result, expected);
    free(result);
    buf_deinit(&wire);
}

TEST(requests_are_read_as_written)
{
    static const char *const texts[][2] = {
        {"{}", "{}"},
        {"{\"key\":\"Zm9v\",\"value\":\"\",\"lease\":\"0\"}", "{\"key\":\"Zm9v\"}"},
        {"{\"prevKv\":true,\"lease\":-7}", "{\"lease\":\"-7\",\"prev_kv\":true}"},
        {"{\"ignore_value\":true,\"unknown\":[{\"a\":1}],\"key\":null}", "{\"ignore_value\":true}"},
        {"{\"lease\":\"9223372036854775807\"}", "{\"lease\":\"9223372036854775807\"}"},
        {"{\"lease\":-9223372036854775808}", "{\"lease\":\"-9223372036854775808\"}"},
        {"{\"lease\":1.5e3}", "{\"lease\":\"1500\"}"},
        {"{\"lease\":\"2.0\"}", "{\"lease\":\"2\"}"},
        {"{\"lease\":1200e-2}", "{\"lease\":\"12\"}"},
        {"{\"lease\":-0.0}", "{}"},
        /* not representable as a double */
        {"{\"lease\":9007199254740993.0}", "{\"lease\":\"9007199254740993\"}"},
        {"{\"lease\":922337203685477580.7e+1}", "{\"lease\":\"9223372036854775807\"}"},
        {"{\"unknown\":1e400}", "{}"},
        {"{\"key\":\"_-8\"}", "{\"key\":\"/+8=\"}"}};
    for (size_t i = 0; i < COUNT(texts); i++) {
        assert_read(put, texts[i][0], texts[i][1]);
    }
    assert_read(removal, "{\"ID\":18446744073709551615}", "{\"ID\":\"18446744073709551615\"}");
    assert_read(removal, "{\"ID\":\"18446744073709551615\"}", "{\"ID\":\"18446744073709551615\"}");
    assert_read(watch, "{\"create_request\":{\"filters\":[\"NODELETE\",0,7,\"x\"]}}",
                "{\"create_request\":{\"filters\":[\"NODELETE\",\"NOPUT\",7]}}");
    assert_read(watch, "{\"progress_request\":{}}", "{\"progress_request\":{}}");
    assert_read(
        txn,
        "{\"success\":[{\"requestTxn\":{\"failure\":[{\"request_range\":{\"limit\":1}}]}},{}],"
        "\"compare\":[{\"target\":\"MOD\",\"mod_revision\":\"0\",\"result\":3}]}",
        "{\"compare\":[{\"result\":\"NOT_EQUAL\",\"target\":\"MOD\",\"mod_revision\":\"0\"}],"
        "\"success\":[{\"request_txn\":{\"failure\":[{\"request_range\":{\"limit\":\"1\"}}]}},"
        "{}]}");
}

TEST(invalid_input_gets_a_specific_error)
{
    static const char *const texts[][2] = {
        {"[]", "proto: syntax error: unexpected token ["},
        {"7", "proto: syntax error: unexpected token 7"},
        {"{\"key\":7}", "proto: invalid value for bytes field key: 7"},
        {"{\"key\":\"?\"}", "proto: invalid value for bytes field key: \"?\""},
        {"{\"key\":[\"Zg==\"]}", "proto: invalid value for bytes field key: ["},
        {"{\"lease\":\"x\"}", "proto: invalid value for int64 field lease: \"x\""},
        {"{\"lease\":\" 1\"}", "proto: invalid value for int64 field lease: \" 1\""},
        {"{\"lease\":\"01\"}", "proto: invalid value for int64 field lease: \"01\""},
        {"{\"lease\":1.5}", "proto: invalid value for int64 field lease: 1.5"},
        {"{\"lease\":12345678901234567.5}",
         "proto: invalid value for int64 field lease: 12345678901234567.5"},
        {"{\"lease\":10e-2}", "proto: invalid value for int64 field lease: 10e-2"},
        {"{\"lease\":1e400}", "proto: invalid value for int64 field lease: 1e400"},
        {"{\"lease\":1.}", "invalid JSON, line 1, column 11: invalid token"},
        {"{7:1}", "invalid JSON, line 1, column 2: string or '}' expected"},
        {"{\"lease\":9223372036854775808}",
         "proto: invalid value for int64 field lease: 9223372036854775808"},
        {"{\"prev_kv\":1}", "proto: invalid value for bool field prevKv: 1"},
        {"{\"prev_kv\":true,\"prevKv\":true}", "proto: duplicate field \"prevKv\""},
        {"{\"key\":", "unexpected EOF"},
        {"{\"key\"", "unexpected EOF"}};
    for (size_t i = 0; i < COUNT(texts); i++) {
        assert_read(put, texts[i][0], texts[i][1]);
    }
    assert_read(watch, "{\"cancel_request\":{},\"create_request\":{}}",
                "proto: error parsing \"create_request\", its oneof is already set");
    assert_read(&etcdserverpb__authenticate_request__descriptor,
                "{\"name\":18446744073709551615,\"password\":\"\"}",
                "proto: invalid value for string field name: 18446744073709551615");
    assert_read(txn, "{\"success\":{}}", "proto: syntax error: unexpected token {");
}

#define TEN  "0123456789"
#define LONG TEN TEN TEN TEN TEN TEN TEN TEN

/* Long strings are replaced with placeholders before jansson parses the text. */
TEST(long_strings_mean_what_short_ones_do)
{
    const ProtobufCMessageDescriptor *user = &etcdserverpb__auth_user_get_request__descriptor;
    assert_read(put, "{\"value\":\"" LONG "\",\"key\" : \"" LONG "\" , \"lease\":18}",
                "{\"key\":\"" LONG "\",\"value\":\"" LONG "\",\"lease\":\"18\"}");
    assert_read(put, "{\"" LONG "\" :7,\"key\":\"Zg==\"}", "{\"key\":\"Zg==\"}");
    assert_read(put, "{\"key\":\"" LONG "?\"}",
                "proto: invalid value for bytes field key: \"" LONG "?\"");
    assert_read(put, "{\"lease\":\"1.0" TEN TEN TEN TEN TEN TEN TEN "e0\"}",
                "proto: invalid value for int64 field lease: \"1.0" TEN TEN TEN TEN TEN TEN TEN
                "e0\"");
    assert_read(user, "{\"name\":\"" LONG "\\\\\\\"a\"}", "{\"name\":\"" LONG "\\\\\\\"a\"}");
    assert_read(user, "{\"name\":\"" LONG "\xc3\xa9\"}", "{\"name\":\"" LONG "\xc3\xa9\"}");
    assert_read(user, "{\"name\":\"" LONG, "unexpected EOF");
    assert_read(user, "{\"name\":\"" LONG "\"", "unexpected EOF");
}

/* A client's string must not be mistaken for a placeholder. */
TEST(control_characters_are_text)
{
    const ProtobufCMessageDescriptor *user = &etcdserverpb__auth_user_get_request__descriptor;
    static const char *const names[] = {"\\u00017",        "\\u00029", "\\u0003",
                                        "\\u0001\\u00019", "\\u0001",  "\\u0001" TEN TEN TEN TEN};
    for (size_t i = 0; i < COUNT(names); i++) {
        buf_t text = {0};
        buf_printf(&text, "{\"name\":\"%s\"}", names[i]);
        char *user_text = buf_take_text(&text);
        assert_read(user, user_text, user_text);
        free(user_text);
    }
    assert_read(user, "\"\\u00019999999999\":", /* not a member name, although a colon follows */
                "proto: syntax error: unexpected token \"\\u00019999999999\"");
    assert_read(user, "{\"\\u00011\":1,\"name\":\"a\"}", "{\"name\":\"a\"}");
}

TEST(depth_is_limited)
{
    buf_t text = {0};
    for (int i = 0; i < LIMIT_JSON_DEPTH; i++) {
        buf_text(&text, "{\"success\":[{\"request_txn\":");
    }
    buf_text(&text, "{}");
    for (int i = 0; i < LIMIT_JSON_DEPTH; i++) {
        buf_text(&text, "}]}");
    }
    char *deep = buf_take_text(&text);
    assert_read(txn, deep, "proto: exceeded max recursion depth");
    free(deep);
}

TEST(the_number_of_values_is_limited)
{
    buf_t text = {0};
    buf_text(&text, "{\"x\":[0");
    for (int i = 0; i < LIMIT_JSON_VALUES; i++) {
        buf_text(&text, ",0");
    }
    buf_text(&text, "]}");
    char *wide = buf_take_text(&text);
    assert_read(txn, wide, "the request has too many values");
    free(wide);
}

TEST(values_follow_each_other)
{
    static const char text[] =
        " {\"ID\":1}\n{\"ID\":18446744073709551615,\"x\":\"}\\\"\"}{\"ID\":\"3\"} {\"I";
    static const uint64_t ids[] = {1, UINT64_MAX, 3};
    slice_t rest = slice_str(text);
    buf_t error = {0};
    for (size_t i = 0; i < COUNT(ids); i++) {
        buf_t wire = {0};
        buf_t expected = {0};
        assert_int_equal(json_read_message(&rest, removal, &wire, &error), JSON_READ);
        buf_field_u64(&expected, 1, ids[i]);
        assert_true(slice_equal(buf_slice(&wire), buf_slice(&expected)));
        buf_deinit(&wire);
        buf_deinit(&expected);
    }
    buf_t wire = {0};
    assert_int_equal(json_read_message(&rest, removal, &wire, &error), JSON_READ_MORE);
    rest = slice_str(" \r\n\t");
    assert_int_equal(json_read_message(&rest, removal, &wire, &error), JSON_READ_END);
    buf_deinit(&wire);
    buf_deinit(&error);
}

TEST(the_scanner_finds_the_end_of_a_value)
{
    static const char text[] = " {\"a\":[\"}\\\"]\",{}]} {}x";
    json_scan_t scan = {0};
    for (size_t len = 0; len < 18; len++) {
        assert_false(json_scan(&scan, slice(text, len)));
    }
    assert_true(json_scan(&scan, slice_str(text)));
    assert_int_equal(scan.len, 18);
    assert_int_equal(text[17], '}');
    scan = (json_scan_t){0};
    assert_true(json_scan(&scan, slice_str(text + 18)));
    assert_int_equal(scan.len, 3);
    scan = (json_scan_t){0};
    assert_true(json_scan(&scan, slice_str("]")));
    scan = (json_scan_t){0};
    assert_false(json_scan(&scan, slice_str(" \n")));
}

/* Fields in another order, or several times, mean the same. */
TEST(order_on_the_wire_does_not_matter)
{
    buf_t wire = {0};
    buf_t out = {0};
    buf_field_bytes(&wire, 2, slice_str("old"));
    buf_field_bytes(&wire, 1, slice_str("k"));
    buf_field_bytes(&wire, 2, slice_str("v"));
    buf_field_u64(&wire, 99, 1);
    assert_true(json_write_message(&out, put, buf_slice(&wire)));
    assert_true(slice_equal(buf_slice(&out), slice_str("{\"key\":\"aw==\",\"value\":\"dg==\"}")));
    buf_clear(&wire);
    buf_clear(&out);
    buf_field_bytes(&wire, 1, slice_str("cut"));
    wire.len--;
    assert_false(json_write_message(&out, put, buf_slice(&wire)));
    assert_int_equal(out.len, 0);
    buf_clear(&wire);
    buf_field_bytes(&wire, 3, slice_str("\1\2")); /* only lists are packed, and this is the lease */
    assert_true(json_write_message(&out, put, buf_slice(&wire)));
    assert_true(slice_equal(buf_slice(&out), slice_str("{}")));
    buf_deinit(&wire);
    buf_deinit(&out);
}

TEST(large_values_are_read_in_every_form_of_base64)
{
    static const char *const ends[][2] = {{"AAAA", "AAAA"}, {"AAA=", "AAA="}, {"AA==", "AA=="},
                                          {"AA", "AA=="},   {"-_8A", "+/8A"}, {"A=A=", NULL}};
    char start[2001] = {0};
    memset(start, 'B', sizeof start - 1);
    for (size_t i = 0; i < COUNT(ends); i++) {
        char text[2100];
        char expected[2100] = "proto: invalid value for bytes field value: a value of 2006 bytes";
        snprintf(text, sizeof text, "{\"value\":\"%s%s\"}", start, ends[i][0]);
        if (ends[i][1]) {
            snprintf(expected, sizeof expected, "{\"value\":\"%s%s\"}", start, ends[i][1]);
        }
        assert_read(put, text, expected);
    }
}

/* ---- messages in parts ---- */

static void add_random_message(buf_t *wire, const ProtobufCMessageDescriptor *type, prng_t *prng,
                               unsigned depth)
{
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        uint64_t count = prng_below(prng, field->label == PROTOBUF_C_LABEL_REPEATED ? 4 : 2);
        for (; count > 0; count--) {
            buf_t inner = {0};
            if (field->type == PROTOBUF_C_TYPE_MESSAGE && depth < 7) {
                add_random_message(&inner, field->descriptor, prng, depth + 1);
            } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
                for (uint64_t len = prng_below(prng, 2 * JSON_JOINED_BYTES); len > 0; len--) {
                    buf_byte(&inner, (uint8_t)prng_below(prng, 256));
                }
            } else if (field->type != PROTOBUF_C_TYPE_MESSAGE) {
                buf_field_u64(wire, field->id, prng_below(prng, 1ull << prng_below(prng, 64)));
                continue;
            }
            buf_field_bytes(wire, field->id, buf_slice(&inner));
            buf_deinit(&inner);
        }
    }
}

/* Returns the most bytes that the encoder kept between two parts, or SIZE_MAX if it rejects the message. */
static size_t encode_in_parts(buf_t *out, const ProtobufCMessageDescriptor *type, slice_t wire,
                              prng_t *prng, size_t part_bytes_max)
{
    json_encoder_t encoder;
    size_t kept_max = 0;
    json_encoder_begin_parts(&encoder, out, type, wire.len);
    while (kept_max != SIZE_MAX && !json_encoder_is_done(&encoder)) {
        if (json_encoder_needs_part(&encoder)) {
            size_t kept = byte_queue_len(&encoder.input);
            size_t len = prng_below(prng, part_bytes_max + 1);
            slice_t part = slice(wire.data, len < wire.len ? len : wire.len);
            assert_true(wire.len > 0);
            kept_max = kept > kept_max ? kept : kept_max;
            json_encoder_add_part(&encoder, part);
            wire = slice_skip(wire, part.len);
        }
        if (!json_encoder_continue(&encoder, out, 1 + prng_below(prng, 100))) {
            kept_max = SIZE_MAX;
        }
    }
    json_encoder_deinit(&encoder);
    return kept_max;
}

TEST(parts_give_the_same_text_wherever_they_end)
{
    const ProtobufCMessageDescriptor *type = &etcdserverpb__txn_response__descriptor;
    for (uint64_t seed = 0; seed < 400; seed++) {
        prng_t prng = {.state = seed};
        buf_t wire = {0};
        buf_t whole = {0};
        buf_t joined = {0};
        add_random_message(&wire, type, &prng, 0);
        assert_true(json_write_message(&whole, type, buf_slice(&wire)));
        size_t kept = encode_in_parts(&joined, type, buf_slice(&wire), &prng, 1u << seed % 14);
        assert_true(kept < JSON_JOINED_BYTES + 4);
        assert_true(slice_equal(buf_slice(&joined), buf_slice(&whole)));
        buf_deinit(&wire);
        buf_deinit(&whole);
        buf_deinit(&joined);
    }
}

TEST(malformed_or_unordered_parts_are_rejected)
{
    static const char *const wires[] = {
        "\x20\x01\x18\x01", /* count before more */
        "\x20\x01\x20\x02", /* count twice */
        "\x12\xff\x7f\x0a", /* longer than the message */
        "\x20\x81",         /* ends inside a number */
    };
    for (size_t i = 0; i < COUNT(wires); i++) {
        buf_t out = {0};
        assert_true(encode_in_parts(&out, &etcdserverpb__range_response__descriptor,
                                    slice_str(wires[i]), &(prng_t){.state = i}, 1) == SIZE_MAX);
        buf_deinit(&out);
    }
}
