/* Fuzzes the JSON gateway's codec with arbitrary text as requests and arbitrary protobuf bytes as responses. A request
 * that parses must survive a round trip, and the encoder's output must always be valid JSON. */
#include <assert.h>
#include <jansson.h>
#include <stdint.h>

#include "actors/gateway/web/json_methods.h"
#include "messages/json/json_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* JSON tokens for generated requests. Field names come from the message descriptor. */
static const char *const words[] = {
    "{",
    "}",
    "[",
    "]",
    ":",
    ",",
    "\"",
    "null",
    "true",
    "0",
    "-1",
    "1.5e1",
    "1e99",
    "\"Zg==\"",
    "\"-_8\"",
    "\"7\"",
    "\"\"",
    "{}",
    "[{}]",
    "\"\\n\"",
    " ",
    "18446744073709551615",
    "\"18446744073709551615\"",
    "\"READ\"",
    "\\u0001",
    "\"\\u00001\"",
    "\"\xc3\xa9\"",
    "\"\\u00011\"",
    "\"\\u000199999999\"",
    "\"\\u0001\\u00011\"",
    "\"0123456789012345678901234567890123456789012345678901234567890123\""};
enum { WORDS = sizeof words / sizeof *words, IS_WIRE = 1, HAS_WORDS = 2, IS_BARE = 4 };

static void add_word(buf_t *text, const ProtobufCMessageDescriptor *type, uint8_t number)
{
    if (number < WORDS) {
        buf_text(text, words[number]);
    } else if (type->n_fields > 0) {
        buf_printf(text, "\"%s\":", type->fields[number % type->n_fields].name);
    }
}

static void check_requests(const ProtobufCMessageDescriptor *type, slice_t text)
{
    buf_t error = {0};
    json_read_t rc = JSON_READ;
    while (rc == JSON_READ) {
        size_t before = text.len;
        buf_t wire = {0};
        buf_t json = {0};
        buf_t again = {0};
        rc = json_read_message(&text, type, &wire, &error);
        assert(rc != JSON_READ || text.len < before);
        if (rc == JSON_READ) {
            bool is_written = json_write_message(&json, type, buf_slice(&wire));
            assert(is_written);
            slice_t rest = buf_slice(&json);
            buf_clear(&wire);
            json_read_t second = json_read_message(&rest, type, &wire, &error);
            assert(second == JSON_READ && rest.len == 0);
            is_written = json_write_message(&again, type, buf_slice(&wire));
            assert(is_written && slice_equal(buf_slice(&json), buf_slice(&again)));
            (void)is_written;
            (void)second;
        }
        buf_deinit(&wire);
        buf_deinit(&json);
        buf_deinit(&again);
    }
    buf_deinit(&error);
}

/* Checks that encoding one value at a time produces the same text as `whole`. */
static void check_pieces(const ProtobufCMessageDescriptor *type, slice_t wire, slice_t whole)
{
    buf_t json = {0};
    json_encoder_t writer;
    bool is_fine = json_encoder_begin(&writer, &json, type, wire);
    while (is_fine && !json_encoder_is_done(&writer)) {
        is_fine = json_encoder_continue(&writer, &json, 1);
    }
    json_encoder_deinit(&writer);
    assert(is_fine && slice_equal(buf_slice(&json), whole));
    buf_deinit(&json);
}

/* Feeds the encoder parts of `part_bytes`. It may reject fields that are out of order, but must never write a different
 * text, accept a malformed message, or ask for more than the message has. */
static void check_parts(const ProtobufCMessageDescriptor *type, slice_t wire, size_t part_bytes,
                        slice_t whole)
{
    buf_t json = {0};
    json_encoder_t writer;
    bool is_fine = true;
    json_encoder_begin_parts(&writer, &json, type, wire.len);
    while (is_fine && !json_encoder_is_done(&writer)) {
        if (json_encoder_needs_part(&writer)) {
            assert(wire.len > 0);
            slice_t part = slice(wire.data, wire.len < part_bytes ? wire.len : part_bytes);
            json_encoder_add_part(&writer, part);
            wire = slice_skip(wire, part.len);
        }
        is_fine = json_encoder_continue(&writer, &json, 1);
    }
    json_encoder_deinit(&writer);
    assert(!is_fine || slice_equal(buf_slice(&json), whole));
    buf_deinit(&json);
}

static void check_answer(const ProtobufCMessageDescriptor *type, slice_t wire)
{
    buf_t json = {0};
    if (json_write_message(&json, type, wire)) {
        check_pieces(type, wire, buf_slice(&json));
        json_t *value = json_loadb((const char *)json.data, json.len,
                                   JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, NULL);
        assert(value);
        json_decref(value);
    } else {
        assert(json.len == 0);
    }
    check_parts(type, wire, 1, buf_slice(&json));
    check_parts(type, wire, 1 + wire.len / 3, buf_slice(&json));
    buf_deinit(&json);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    size_t count = 0;
    while (json_method_at(count)) {
        count++;
    }
    assert(count > 0);
    if (len < 2) {
        return 0;
    }
    const json_method_t *method = json_method_at(data[0] % count);
    slice_t input = slice(data + 2, len - 2);
    if (data[1] & IS_WIRE) {
        check_answer(method->response, input);
    } else if (data[1] & HAS_WORDS) {
        buf_t text = {0};
        buf_text(&text, data[1] & IS_BARE ? "" : "{");
        for (size_t i = 0; i < input.len; i++) {
            add_word(&text, method->request, input.data[i]);
        }
        check_requests(method->request, buf_slice(&text));
        buf_deinit(&text);
    } else {
        check_requests(method->request, input);
    }
    return 0;
}
