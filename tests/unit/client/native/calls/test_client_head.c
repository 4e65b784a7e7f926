/* Tests the heads of the pool protocol against docs/reference/pool_protocol.md. */
#include <stdlib.h>

#include "base/prng.h"
#include "client/native/calls/client_head.h"
#include "tests/support/test.h"

#define BYTES(text) slice(text, sizeof(text) - 1)

/* Checks that the writer and the reader agree on a request, and returns whether it is valid. */
static bool round_trip(const quoral_head_t *sent)
{
    buf_t expected = {0};
    buf_printf(&expected, "HEAD%s%c%s%c", sent->method, 0, sent->path, 0);
    for (size_t i = 0; i < sent->headers_n; i++) {
        buf_printf(&expected, "%s%c%s%c", sent->headers[i].name, 0, sent->headers[i].value, 0);
    }
    assert_null(client_head_read_request(buf_slice(&expected)));
    buf_byte(&expected, 0);
    buf_t out = {0};
    bool is_valid = !client_head_write_request(&out, sent);
    assert_true(!is_valid || slice_equal(buf_slice(&out), buf_slice(&expected)));
    buf_text(&expected, "ignored");
    client_head_t *got = client_head_read_request(buf_slice(&expected));
    buf_deinit(&expected);
    buf_deinit(&out);
    assert_int_equal(got != NULL, is_valid);
    if (got) {
        assert_string_equal(got->fields.method, sent->method);
        assert_string_equal(got->fields.path, sent->path);
        assert_int_equal(got->fields.headers_n, sent->headers_n);
    }
    for (size_t i = 0; got && i < sent->headers_n; i++) {
        assert_string_equal(got->headers[i].name, sent->headers[i].name);
        assert_string_equal(got->headers[i].value, sent->headers[i].value);
    }
    free(got);
    return is_valid;
}

TEST(a_request_head_is_read_back_exactly_if_its_syntax_is_valid)
{
    /* The last three of each list are invalid. */
    static const char *const tokens[] = {"GET", "a", "X_y-1", "~!", "z.Z", "a b", "a:", "\xe9"};
    static const char *const paths[] = {"", "/", "?a", "/%20?b=/", "/\xe9", "a", "/a b", "/\r"};
    static const char *const values[] = {"", "a", "a\tb c", "\xff", ":", "a\n", "\rb", "\1"};
    prng_t prng = {1};
    for (int i = 0; i < 5000; i++) {
        size_t n = prng_below(&prng, 4);
        size_t picks[8] = {0};
        bool is_valid = true;
        for (size_t j = 0; j < 2 + 2 * n; j++) {
            picks[j] = prng_below(&prng, prng_below(&prng, 3) ? 5 : 8);
            is_valid &= picks[j] < 5;
        }
        quoral_header_t headers[3];
        for (size_t j = 0; j < 3; j++) {
            headers[j] = (quoral_header_t){tokens[picks[2 + 2 * j]], values[picks[3 + 2 * j]]};
        }
        quoral_head_t head = {tokens[picks[0]], paths[picks[1]], headers, n};
        assert_int_equal(round_trip(&head), is_valid);
    }
}

TEST(a_head_may_reach_its_limits_but_not_exceed_them)
{
    quoral_header_t headers[CLIENT_HEAD_HEADERS_MAX + 1];
    for (size_t i = 0; i <= CLIENT_HEAD_HEADERS_MAX; i++) {
        headers[i] = (quoral_header_t){"a", ""};
    }
    assert_true(round_trip(&(quoral_head_t){"GET", "", headers, CLIENT_HEAD_HEADERS_MAX}));
    assert_false(round_trip(&(quoral_head_t){"GET", "", headers, CLIENT_HEAD_HEADERS_MAX + 1}));
    static char path[CLIENT_HEAD_BYTES_MAX];
    memset(path, '/', sizeof path - sizeof "HEADGET\0");
    assert_true(round_trip(&(quoral_head_t){.method = "GET", .path = path + 1}));
    assert_false(round_trip(&(quoral_head_t){.method = "GET", .path = path}));
}

TEST(a_response_head_needs_a_final_status_and_named_headers)
{
    client_head_t *head = client_head_read_response(BYTES("HEAD404\0ETag\0a\0etag\0b\0\0"));
    assert_int_equal(head->status, 404);
    assert_string_equal(client_head_find(head, "etaG"), "a");
    assert_null(client_head_find(head, "eta"));
    free(head);
    assert_null(client_head_read_response(BYTES("HEAD101\0\0")));
    assert_null(client_head_read_response(BYTES("HEAD2000\0\0")));
    buf_t out = {0};
    assert_non_null(client_head_write_response(&out, 199, NULL, 0));
    assert_non_null(client_head_write_response(&out, 200, NULL, 1));
    assert_non_null(client_head_write_response(&out, 200, &(quoral_header_t){"", "a"}, 1));
    buf_deinit(&out);
}
