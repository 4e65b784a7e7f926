#include "base/prng.h"
#include "net/http/websocket.h"
#include "tests/support/test.h"

static void assert_text(slice_t text, const char *expected)
{
    assert_true(slice_equal(text, slice_str(expected)));
}

/* The example of RFC 6455 section 1.3. */
TEST(the_handshake_follows_the_rfc)
{
    http_fields_t request = {0};
    http_fields_t answer = {0};
    slice_t value;
    http_fields_add(&request, slice_str("connection"), slice_str("keep-alive, Upgrade"));
    http_fields_add(&request, slice_str("upgrade"), slice_str("WebSocket"));
    assert_true(websocket_is_upgrade(&request));
    assert_false(websocket_accept(&request, &answer));
    http_fields_add(&request, slice_str("sec-websocket-version"), slice_str("13"));
    http_fields_add(&request, slice_str("sec-websocket-key"),
                    slice_str("dGhlIHNhbXBsZSBub25jZQ=="));
    assert_true(websocket_accept(&request, &answer));
    assert_true(http_fields_find(&answer, &(size_t){0}, "sec-websocket-accept", &value));
    assert_text(value, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    assert_false(http_fields_find(&answer, &(size_t){0}, "sec-websocket-protocol", &value));
    assert_text(websocket_token(&request), "");
    http_fields_add(&request, slice_str("sec-websocket-protocol"), slice_str("Bearer,t.7"));
    assert_text(websocket_token(&request), "t.7");
    assert_true(websocket_accept(&request, &answer));
    assert_true(http_fields_find(&answer, &(size_t){0}, "sec-websocket-protocol", &value));
    http_fields_deinit(&request);
    http_fields_deinit(&answer);
}

typedef struct {
    websocket_event_t event;
    const char *text;
} expected_t;

/* Feeds the input both at once and byte by byte. */
static void assert_read(slice_t in, const expected_t *expected)
{
    for (size_t piece = in.len; piece > 0; piece = piece > 1 ? 1 : 0) {
        websocket_reader_t reader = {.frame_bytes_max = 2};
        slice_t rest = slice(in.data, 0);
        const expected_t *next = expected;
        buf_t text = {0};
        while (next->text) {
            slice_t part = {0};
            websocket_event_t event = websocket_read(&reader, &rest, &part);
            if (event == WEBSOCKET_MORE) {
                assert_true(rest.data + rest.len < in.data + in.len);
                rest.len += piece;
                continue;
            }
            if (event == WEBSOCKET_TEXT) {
                buf_append(&text, part.data, part.len);
                continue;
            }
            assert_int_equal(event, next->event);
            assert_text(event == WEBSOCKET_PING ? part : buf_slice(&text), next->text);
            next += 1;
            text.len = event == WEBSOCKET_PING ? text.len : 0;
        }
        websocket_reader_deinit(&reader);
        buf_deinit(&text);
    }
}

#define ASSERT_READ(bytes, ...)                                                                    \
    assert_read(slice(bytes, sizeof(bytes) - 1), (const expected_t[]){__VA_ARGS__, {0}})

TEST(messages_come_in_frames)
{
    ASSERT_READ("\x81\x82\x01\x02\x03\x04hk", {WEBSOCKET_END, "ii"});
    ASSERT_READ("\x82\x80\0\0\0\0\x81\x81\0\0\0\0a", {WEBSOCKET_END, ""}, {WEBSOCKET_END, "a"});
    ASSERT_READ("\x01\x81\0\0\0\0a\x89\x81\0\0\0\0p\x8a\x80\0\0\0\0\0\x80\0\0\0\0\x80\x81\0\0\0\0b",
                {WEBSOCKET_PING, "p"}, {WEBSOCKET_END, "ab"});
    ASSERT_READ(
        "\x81\xfe\0\x01\0\0\0\0a\x81\xff\0\0\0\0\0\0\0\x01\0\0\0\0b\x88\x82\0\0\0\0\x03\xe8",
        {WEBSOCKET_END, "a"}, {WEBSOCKET_END, "b"}, {WEBSOCKET_CLOSE, ""});
}

TEST(invalid_frames_are_rejected)
{
    ASSERT_READ("\x81\x01", {WEBSOCKET_INVALID, ""});         /* not masked */
    ASSERT_READ("\xc1\x80\0\0\0\0", {WEBSOCKET_INVALID, ""}); /* compressed */
    ASSERT_READ("\x83\x80\0\0\0\0", {WEBSOCKET_INVALID, ""}); /* unknown opcode */
    ASSERT_READ("\x80\x80\0\0\0\0", {WEBSOCKET_INVALID, ""}); /* a continuation without a message */
    /* a new message inside another */
    ASSERT_READ("\x01\x80\0\0\0\0\x01\x80\0\0\0\0", {WEBSOCKET_INVALID, ""});
    ASSERT_READ("\x09\x80\0\0\0\0", {WEBSOCKET_INVALID, ""});                 /* a fragmented ping */
    ASSERT_READ("\x89\xfe\0\x7e\0\0\0\0", {WEBSOCKET_INVALID, ""}); /* an oversized ping */
}

TEST(the_header_of_a_data_frame_decides_whether_it_is_oversized)
{
    ASSERT_READ("\x81\x83\0\0\0\0", {WEBSOCKET_OVERSIZED, ""});
    ASSERT_READ("\x01\x80\0\0\0\0\x80\x83\0\0\0\0", {WEBSOCKET_OVERSIZED, ""});
    ASSERT_READ("\x89\x83\0\0\0\0png", {WEBSOCKET_PING, "png"});
    for (uint64_t seed = 0; seed < 1000; seed++) {
        prng_t prng = {seed};
        uint64_t max = 1 + (prng_next(&prng) >> (1 + prng_below(&prng, 63)));
        uint64_t bytes = seed % 2 ? max + prng_below(&prng, 2) : prng_next(&prng) | 1;
        uint8_t head[14] = {0x82, 0xff};
        for (int i = 0; i < 8; i++) {
            head[9 - i] = (uint8_t)(bytes >> 8 * i);
        }
        websocket_reader_t reader = {.frame_bytes_max = max};
        slice_t in = slice(head, sizeof head);
        assert_int_equal(websocket_read(&reader, &in, &(slice_t){0}),
                         bytes > max ? WEBSOCKET_OVERSIZED : WEBSOCKET_MORE);
        websocket_reader_deinit(&reader);
    }
}

TEST(frame_lengths_are_encoded)
{
    static const struct {
        size_t len;
        const char *head;
        size_t head_len;
    } cases[] = {{0, "\x81\0", 2},
                 {125, "\x81\x7d", 2},
                 {126, "\x81\x7e\0\x7e", 4},
                 {65535, "\x81\x7e\xff\xff", 4},
                 {65536, "\x81\x7f\0\0\0\0\0\x01\0\0", 10}};
    static const uint8_t text[65536];
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        websocket_write(&out, slice(text, cases[i].len), true, true);
        assert_int_equal(out.len, cases[i].head_len + cases[i].len);
        assert_memory_equal(out.data, cases[i].head, cases[i].head_len);
        buf_deinit(&out);
    }
    buf_t out = {0};
    websocket_write(&out, slice_str("a"), true, false);
    websocket_write(&out, slice_str("b"), false, true);
    websocket_pong(&out, slice_str("p"));
    websocket_close(&out, WEBSOCKET_NORMAL, "");
    assert_true(slice_equal(buf_slice(&out), slice("\x01\x01"
                                                   "a\x80\x01"
                                                   "b\x8a\x01p\x88\x02\x03\xe8",
                                                   13)));
    buf_deinit(&out);
}

TEST(a_close_is_answered_with_the_clients_status_if_that_is_valid)
{
    static const struct {
        const char *payload;
        uint16_t status;
    } cases[] = {{"", 1000},
                 {"\x03\xe8", 1000},
                 {"\x03\xe9why", 1001},
                 {"\x03\xf5", 1013},
                 {"\x0b\xb8", 3000},
                 {"\x13\x87", 4999},
                 {"\x03", 1002},
                 {"\x03\xe7", 1002},
                 {"\x03\xed", 1002},
                 {"\x03\xee", 1002},
                 {"\x03\xf7", 1002},
                 {"\x13\x88", 1002},
                 {"\x03\xe8\xff", 1002}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(websocket_close_reply(slice_str(cases[i].payload)), cases[i].status);
    }
}
