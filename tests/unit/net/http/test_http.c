/* Parsing of HTTP heads, chunks, fields and targets. The result does not depend on how the bytes are split. */
#include <stdlib.h>

#include "net/http/http1_chunks.h"
#include "net/http/http1_parse.h"
#include "net/http/http_target.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "tests/support/redirect_check.h"
#include "tests/support/test.h"

TEST(test_heads)
{
    static const struct {
        const char *text;
        int outcome;
        bool keep_alive;
        uint64_t body;
    } cases[] = {
        {"GET / HTTP/1.1\r\nHost: x\r\n\r\n", 0, true, 0},
        {"GET / HTTP/1.1\nHost: x\n\n", 0, true, 0},
        {"\r\nGET / HTTP/1.1\r\nHost: x\r\n\r\n", 0, true, 0},
        {"GET / HTTP/1.1\r\nHost:\r\n\r\n", 0, true, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, CLOSE\r\n\r\n", 0, false, 0},
        {"GET / HTTP/1.0\r\n\r\n", 0, false, 0},
        {"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", 0, true, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 12\r\n\r\n", 0, true, 12},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\n", 0, true, 1},
        {"GET / HTTP/1.1\r\nHost: x\r\n", HTTP1_MORE, 0, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\n\r", HTTP1_MORE, 0, 0},
        {"GET", HTTP1_MORE, 0, 0},
        {"", HTTP1_MORE, 0, 0},
        {"\x16\x03\x01", 400, 0, 0},    /* TLS */
        {"\xff\x01", HTTP1_MORE, 0, 0}, /* ZeroMQ */
        {"\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET  / HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET /\r\n\r\n", 400, 0, 0},
        {"G\x01T / HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET /\x7f HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET / FTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/2.0\r\nHost: x\r\n\r\n", 505, 0, 0},
        {"GET / HTTP/1.1x\r\nHost: x\r\n\r\n", 505, 0, 0},
        {"GET http://x/ HTTP/1.1\r\n\r\n", 400, 0, 0},
        {"GET http:///a HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET http://:80/ HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET http://localhost@x/ HTTP/1.1\r\nHost: x\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\nHost : x\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\n folded\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\nno colon\r\n\r\n", 400, 0, 0},
        {"GET / HTTP/1.1\r\nHost: x\r\nA: \x01\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1, 1\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999999999999999\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
         400, 0, 0},
        {"PUT / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400, 0, 0},
        {"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", 501, 0, 0},
    };
    http_fields_t fields = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        http1_request_t request;
        size_t used = 0;
        assert_int_equal(http1_parse(slice_str(cases[i].text), &request, &fields, &used),
                         cases[i].outcome);
        if (cases[i].outcome == 0) {
            assert_int_equal(used, strlen(cases[i].text));
            assert_int_equal(request.keep_alive, cases[i].keep_alive);
            assert_int_equal(request.body_bytes, cases[i].body);
        }
    }
    http_fields_deinit(&fields);
}

TEST(test_head_limits)
{
    buf_t text = {0};
    http_fields_t fields = {0};
    http1_request_t request;
    size_t used = 0;
    const char start[] = "GET / HTTP/1.1\r\nHost: x\r\n";
    buf_append(&text, start, strlen(start));
    for (unsigned i = 1; i < LIMIT_HEADERS; i++) {
        buf_append(&text, "a: b\r\n", 6);
    }
    size_t len = text.len;
    buf_append(&text, "\r\n", 2);
    assert_int_equal(http1_parse(buf_slice(&text), &request, &fields, &used), 0);
    text.len = len;
    buf_append(&text, "a: b\r\n\r\n", 8);
    assert_int_equal(http1_parse(buf_slice(&text), &request, &fields, &used), 431);
    text.len = strlen(start);
    buf_append(&text, "a: ", 3);
    while (text.len <= LIMIT_HEADER_LIST_BYTES) {
        assert_int_equal(http1_parse(buf_slice(&text), &request, &fields, &used), HTTP1_MORE);
        buf_append(&text, "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", 48);
    }
    assert_int_equal(http1_parse(buf_slice(&text), &request, &fields, &used), 431);
    buf_deinit(&text);
    http_fields_deinit(&fields);
}

/* Appends some header lines, with random whitespace before the colons if `is_spaced`. Returns whether it added any. */
static bool write_random_fields(prng_t prng, bool is_spaced, buf_t *out)
{
    static const char *const fields[][2] = {{"Content-Length", "7"}, {"Transfer-Encoding", "chunked"},
                                            {"Connection", "close"}, {"X-Name", "a : b"}};
    static const char *const spaces[] = {"", " ", "\t", " \t "};
    bool has_space = false;
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        const char *space = spaces[prng_below(&prng, sizeof spaces / sizeof *spaces)];
        if (prng_below(&prng, 2)) {
            buf_printf(out, "%s%s: %s\r\n", fields[i][0], is_spaced ? space : "", fields[i][1]);
            has_space |= is_spaced && space[0];
        }
    }
    buf_text(out, "\r\n");
    return has_space;
}

TEST(whitespace_before_a_colon_is_removed_from_a_response_and_refused_in_a_request)
{
    http_fields_t fields[2] = {0};
    buf_t text = {0};
    size_t used = 0;
    http1_response_t heads[2];
    for (uint64_t seed = 0; seed < 1000; seed++) {
        for (int is_spaced = 0; is_spaced <= 1; is_spaced++) {
            buf_clear(&text);
            buf_text(&text, "HTTP/1.1 200 OK\r\n");
            write_random_fields((prng_t){seed}, is_spaced, &text);
            assert_int_equal(http1_parse_response(buf_slice(&text), &heads[is_spaced], &fields[is_spaced], &used), 0);
            assert_int_equal(used, text.len);
        }
        assert_true(slice_equal(buf_slice(&fields[0].text), buf_slice(&fields[1].text)));
        assert_int_equal(heads[0].chunked, heads[1].chunked);
        assert_int_equal(heads[0].has_length, heads[1].has_length);
        assert_int_equal(heads[0].body_bytes, heads[1].body_bytes);
        assert_int_equal(heads[0].keep_alive, heads[1].keep_alive);

        buf_clear(&text);
        buf_text(&text, "POST / HTTP/1.1\r\nHost: x\r\n");
        if (write_random_fields((prng_t){seed}, true, &text)) {
            assert_int_equal(http1_parse(buf_slice(&text), &(http1_request_t){0}, fields, &used), 400);
        }
    }
    static const char *const malformed[] = {" A: b", "\tA : b", "A B: c", " : b", "A\v: b"};
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        buf_clear(&text);
        buf_printf(&text, "HTTP/1.1 200 OK\r\nX: y\r\n%s\r\n\r\n", malformed[i]);
        assert_int_equal(http1_parse_response(buf_slice(&text), heads, fields, &used), 400);
    }
    buf_deinit(&text);
    http_fields_deinit(&fields[0]);
    http_fields_deinit(&fields[1]);
}

TEST(an_absolute_target_stands_for_its_origin_form_and_host)
{
    static const char *const hosts[] = {"a", "a:80", "[::1]:1", "127.0.0.1"};
    static const char *const pieces[] = {"/", "?", "a", "@", ":", "%2F", "http://b"};
    http_fields_t fields = {0};
    for (uint64_t seed = 0; seed < 1000; seed++) {
        prng_t prng = {seed};
        const char *host = hosts[prng_below(&prng, sizeof hosts / sizeof *hosts)];
        buf_t rest = {0};
        for (uint64_t i = 0, n = prng_below(&prng, 6); i < n; i++) {
            buf_text(&rest, pieces[prng_below(&prng, i ? sizeof pieces / sizeof *pieces : 2)]);
        }
        char *tail = buf_take_text(&rest);
        char *expected = xasprintf("%s%s", tail[0] == '/' ? "" : "/", tail);
        char *text = xasprintf("GET %s://%s%s %s\r\n\r\n", seed % 3 ? "http" : "HTTP", host, tail,
                               seed % 2 ? "HTTP/1.0" : "HTTP/1.1\r\nHost: other");
        http1_request_t request;
        slice_t value;
        size_t at = 0;
        assert_int_equal(http1_parse(slice_str(text), &request, &fields, &(size_t){0}), 0);
        assert_true(http_fields_find(&fields, &at, "host", &value));
        assert_true(slice_equal(value, slice_str(host)));
        assert_false(http_fields_find(&fields, &at, "host", &value));
        http_target_origin_form(request.target, &rest);
        assert_true(slice_equal(buf_slice(&rest), slice_str(expected)));
        buf_deinit(&rest);
        free(text);
        free(expected);
        free(tail);
    }
    http_fields_deinit(&fields);
}

TEST(test_accepted_codings)
{
    static const struct {
        const char *fields;
        bool gzip;
    } cases[] = {
        {"", false},
        {"Accept-Encoding: gzip\r\n", true},
        {"accept-encoding:GZip\r\n", true},
        {"Accept-Encoding: deflate, gzip, br\r\n", true},
        {"Accept-Encoding: deflate\r\nAccept-Encoding: gzip\r\n", true},
        {"Accept-Encoding: gzipped\r\n", false},
        {"Accept-Encoding: gzip;q=0\r\n", false},
        {"Accept-Encoding: gzip;q=0.000\r\n", false},
        {"Accept-Encoding: gzip ; Q=0.001\r\n", true},
        {"Accept-Encoding: gzip; q=0.001\r\n", true},
        {"Accept-Encoding: gzip;q=1.000\r\n", true},
        {"Accept-Encoding: gzip;q=1.001\r\n", false},
        {"Accept-Encoding: gzip;q=2\r\n", false},
        {"Accept-Encoding: gzip;q=\r\n", false},
        {"Accept-Encoding: gzip;q=x\r\n", false},
        {"Accept-Encoding: gzip;q=0.5x\r\n", false},
        {"Accept-Encoding: gzip;q=0.12345678\r\n", false},
        {"Accept-Encoding: gzip;q=0.12345678901234567890\r\n", false},
        {"Accept-Encoding: gzip;level=9\r\n", false},
        {"Accept-Encoding: gzip, identity\r\n", false}, /* identity then ranks as high as gzip */
        {"Accept-Encoding: gzip;q=0.5, identity;q=0.4\r\n", true},
        {"Accept-Encoding: gzip;q=0.5, identity;q=0.6\r\n", false},
        {"Accept-Encoding: *\r\n", false},
        {"Accept-Encoding: *;q=0.1, gzip\r\n", true},
        {"Accept-Encoding: ;;;,,\r\n", false},
        {"Accept-Encoding:\r\n", false},
    };
    http_fields_t fields = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        http1_request_t request;
        size_t used = 0;
        char *text = xasprintf("GET / HTTP/1.1\r\nHost: x\r\n%s\r\n", cases[i].fields);
        assert_int_equal(http1_parse(slice_str(text), &request, &fields, &used), 0);
        if (http_accepts_gzip(&fields) != cases[i].gzip) {
            fail_msg("%s", cases[i].fields);
        }
        free(text);
    }
    http_fields_deinit(&fields);
}

TEST(test_targets)
{
    static const struct {
        const char *target, *path, *query; /* path NULL = malformed */
    } cases[] = {
        {"/", "/", ""},
        {"/a/b?c=d?e", "/a/b", "c=d?e"},
        {"/%68ealth", "/health", ""},
        {"http://host:1/x?y", "/x", "y"},
        {"http://host", "/", ""},
        {"HTTP://host?a/b", "/", "a/b"},
        {"*", "*", ""},
        {"/%6", NULL, NULL},
        {"/%zz", NULL, NULL},
        {"health", NULL, NULL},
        {"?x", NULL, NULL},
    };
    buf_t path = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        slice_t query;
        assert_int_equal(http_target(slice_str(cases[i].target), &path, &query),
                         cases[i].path != NULL);
        if (cases[i].path) {
            assert_true(slice_equal(buf_slice(&path), slice_str(cases[i].path)));
            assert_true(slice_equal(query, slice_str(cases[i].query)));
        }
    }
    buf_deinit(&path);
}

TEST(test_query)
{
    slice_t rest = slice_str("a=1&&b&c%3D=x+y%26&bad=%f&also;bad=1&=z&d=");
    static const char *const expected[] = {"a", "1", "b", "", "c=", "x y&", "", "z", "d", ""};
    buf_t key = {0};
    buf_t value = {0};
    size_t i = 0;
    while (http_query_next(&rest, &key, &value)) {
        assert_true(i < sizeof expected / sizeof *expected);
        assert_true(slice_equal(buf_slice(&key), slice_str(expected[i++])));
        assert_true(slice_equal(buf_slice(&value), slice_str(expected[i++])));
    }
    assert_int_equal(i, sizeof expected / sizeof *expected);
    buf_deinit(&key);
    buf_deinit(&value);
}

TEST(test_fields)
{
    http_fields_t fields = {0};
    slice_t value;
    size_t at = 0;
    http_fields_add(&fields, slice_str("A"), slice_str("1"));
    http_fields_add(&fields, slice_str("b"), slice_str(""));
    http_fields_add(&fields, slice_str("a"), slice_str("2\r\nX: 3\x7f"));
    assert_true(http_fields_find(&fields, &at, "a", &value));
    assert_true(slice_equal(value, slice_str("1")));
    assert_true(http_fields_find(&fields, &at, "a", &value));
    assert_true(slice_equal(value, slice_str("2  X: 3 "))); /* no header can be injected */
    assert_false(http_fields_find(&fields, &at, "a", &value));
    assert_int_equal(value.len, 0);
    http_fields_deinit(&fields);
}

/* ---- chunks ---- */

/* Feeds the input in pieces of a fixed size. Returns the final result, with the body in `out`. */
static http1_chunks_result_t unchunk(slice_t text, size_t piece, buf_t *out, size_t *used)
{
    http1_chunks_t chunks = {0};
    http1_chunks_result_t result = CHUNKS_MORE;
    *used = 0;
    buf_clear(out);
    while (*used < text.len && (result == CHUNKS_MORE || result == CHUNKS_DATA)) {
        size_t len = text.len - *used < piece ? text.len - *used : piece;
        slice_t in = slice(text.data + *used, len);
        slice_t data;
        while ((result = http1_chunks_next(&chunks, &in, &data)) == CHUNKS_DATA) {
            buf_append(out, data.data, data.len);
        }
        *used += len - in.len;
    }
    return result;
}

TEST(test_chunks_in_pieces_of_any_size)
{
    static const struct {
        const char *text, *body; /* body NULL = malformed; otherwise "next" must remain */
    } cases[] = {
        {"0\r\n\r\nnext", ""},
        {"5\r\nhello\r\n0\r\n\r\nnext", "hello"},
        {"00005;a=b\r\nhello\r\nA \r\n0123456789\r\n0\r\n\r\nnext", "hello0123456789"},
        {"1\r\nx\r\n0\r\nTrailer: y\r\nAnother: z\r\n\r\nnext", "x"},
        {"\r\n", NULL},
        /* another parser could disagree about where this line ends */
        {"5\nhello\r\n0\r\n\r\n", NULL},
        {"5;a\nb\r\nhello\r\n0\r\n\r\n", NULL},
        {"5\r\nhelloo\r\n", NULL},
        {"5\r\nhello\n0\r\n\r\n", NULL},
        {"5\rxhello", NULL},
        {"-5\r\nhello", NULL},
        {"0x5\r\nhello", NULL},
        {"1000000000000000\r\nx", NULL},
        {"0\r\nTrailer\n\r\n", NULL},
        {"0\r\n\n", NULL},
    };
    buf_t body = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        slice_t text = slice_str(cases[i].text);
        for (size_t piece = 1; piece <= text.len; piece++) {
            size_t used = 0;
            http1_chunks_result_t result = unchunk(text, piece, &body, &used);
            assert_int_equal(result, cases[i].body ? CHUNKS_END : CHUNKS_MALFORMED);
            if (cases[i].body) {
                assert_true(slice_equal(buf_slice(&body), slice_str(cases[i].body)));
                assert_string_equal(cases[i].text + used, "next");
            }
        }
    }
    buf_deinit(&body);
}

TEST(test_endless_trailers)
{
    http1_chunks_t chunks = {0};
    slice_t data;
    slice_t in = slice_str("0\r\n");
    assert_int_equal(http1_chunks_next(&chunks, &in, &data), CHUNKS_MORE);
    size_t sent = 0;
    http1_chunks_result_t result = CHUNKS_MORE;
    for (; result == CHUNKS_MORE; sent += 8) {
        in = slice_str("a: bcd\r\n");
        result = http1_chunks_next(&chunks, &in, &data);
        assert_true(sent < 2 * LIMIT_HEADER_LIST_BYTES);
    }
    assert_int_equal(result, CHUNKS_MALFORMED);
}

TEST(no_target_is_redirected_to_another_host)
{
    static const char *const parts[] = {"/",  "/",   "/",    ".",       "..", "a",
                                        "\\", "%2f", "%2e",  "?",       "#",  "\r\n",
                                        "\t", " ",   "\xff", "http://", "%"};
    prng_t prng = {1};
    buf_t target = {0};
    for (int round = 0; round < 20000; round++) {
        buf_clear(&target);
        for (uint64_t left = prng_below(&prng, 10); left > 0; left--) {
            buf_text(&target, parts[prng_below(&prng, sizeof parts / sizeof *parts)]);
        }
        if (!redirect_is_safe(buf_slice(&target))) {
            fail_msg("%.*s", (int)target.len, (const char *)target.data);
        }
    }
    buf_deinit(&target);
}
