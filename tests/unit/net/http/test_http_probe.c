/* http_probe: the targets, requests and verdicts of HTTP health checks. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/limits.h"
#include "net/http/http_probe.h"
#include "tests/support/test.h"

static void describe(const http_probe_target_t *target, char text[256])
{
    snprintf(text, 256, "%s %s %u %s %s", target->is_tls ? "tls" : "plain", target->host, target->port,
             target->authority, target->path);
}

static void check_target(bool is_url, const char *given, const char *expected)
{
    http_probe_target_t target;
    char text[256];
    const char *error = is_url ? http_probe_parse_url(given, &target) : http_probe_parse_address(given, &target);
    if (!error) {
        describe(&target, text);
    }
    assert_string_equal(error ? error : text, expected);
    http_probe_target_deinit(&target);
}

TEST(urls_are_parsed_or_rejected_with_a_reason)
{
    static const char *const cases[][2] = {
        {"http://a", "plain a 80 a /"},
        {"HTTPS://a.b?x=1#f", "tls a.b 443 a.b /?x=1"},
        {"http://[::1]:8080/ok", "plain ::1 8080 [::1]:8080 /ok"},
        {"http://[fe80::1%25eth0]:1/", "plain fe80::1%eth0 1 [fe80::1]:1 /"},
        {"http://a/b c\r\nX: \xff", "plain a 80 a /b%20c%0D%0AX:%20%FF"},
        {"a:80/ok", "it must begin with http:// or https://"},
        {"", "it must begin with http:// or https://"},
        {"http://u:p@a/", "a user name or password is not supported"},
        {"http:///ok", "the host is missing"},
        {"http://:80/", "the host is missing"},
        {"http://a\r\nb/", "the host is not a name or an IP address"},
        {"http://[::1/", "the host is not a name or an IP address"},
        {"http://[a]/", "the host is not a name or an IP address"},
        {"http://[::1]x/", "the host is not a name or an IP address"},
        {"http://a:0/", "the port is not a number from 1 to 65535"},
        {"http://a:65536/", "the port is not a number from 1 to 65535"},
        {"http://fd00::1:80/", "an IPv6 address needs brackets"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        check_target(true, cases[i][0], cases[i][1]);
    }
}

TEST(addresses_need_a_host_and_a_port)
{
    check_target(false, "a:1", "plain a 1 a:1 ");
    check_target(false, "tcp://[::1]:65535", "plain ::1 65535 [::1]:65535 ");
    check_target(false, "a", "the port is missing");
    check_target(false, "::1:80", "an IPv6 address needs brackets");
    check_target(false, "http://a:1", "it must have the form HOST:PORT");
}

static void begin(http_probe_t *probe, buf_t *request)
{
    http_probe_target_t target;
    assert_null(http_probe_parse_url("http://a:81/x/y?q", &target));
    http_probe_init(probe, &target);
    http_probe_target_deinit(&target);
    http_probe_request(probe, request);
}

/* Delivers a response in random pieces, and describes the outcome. With `closes`, the server then disconnects. */
static void outcome_of(slice_t response, bool closes, prng_t *prng, char text[256])
{
    http_probe_t probe;
    buf_t request = {0};
    begin(&probe, &request);
    http_probe_result_t result = HTTP_PROBE_MORE;
    while (response.len && result == HTTP_PROBE_MORE) {
        size_t len = 1 + prng_below(prng, prng_below(prng, 4) ? 1 + response.len / 16 : response.len);
        result = http_probe_receive(&probe, slice(response.data, len));
        response = slice_skip(response, len);
    }
    result = result == HTTP_PROBE_MORE && closes ? http_probe_closed(&probe) : result;
    snprintf(text, 256, "%s",
             result == HTTP_PROBE_MORE ? "more" : result == HTTP_PROBE_PASSED ? "passed" : probe.failure);
    if (result == HTTP_PROBE_REDIRECTED) {
        describe(&probe.target, text);
    }
    buf_deinit(&request);
    http_probe_deinit(&probe);
}

static void check_response(const char *response, bool closes, const char *expected)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        char text[256];
        outcome_of(slice_str(response), closes, &(prng_t){seed}, text);
        assert_string_equal(text, expected);
    }
}

#define OK      "HTTP/1.1 200 OK\r\n"
#define CHUNKED "Transfer-Encoding: chunked\r\n\r\n"
#define HINT    "HTTP/1.1 103 Early Hints\r\n\r\n"

TEST(the_request_names_the_host_and_asks_to_close)
{
    http_probe_t probe;
    buf_t request = {0};
    begin(&probe, &request);
    char *text = buf_take_text(&request);
    assert_string_equal(text, "GET /x/y?q HTTP/1.1\r\nHost: a:81\r\nUser-Agent: quoralctl\r\nAccept: */*\r\n"
                              "Connection: close\r\n\r\n");
    free(text);
    http_probe_deinit(&probe);
}

TEST(the_verdict_does_not_depend_on_how_the_response_is_split)
{
    check_response("HTTP/1.0 200\n\nbody", true, "passed");
    check_response("HTTP/1.0 200\n\nbody", false, "more");
    check_response("HTTP/1.1 204 No Content\r\nContent-Length: 9\r\n\r\n", false, "passed");
    check_response(HINT HINT OK "Content-Length: 0\r\n\r\n", false, "passed");
    check_response(HINT HINT HINT HINT HINT HINT, false, "status 103");
    check_response(OK "Content-Length: 99\r\n" CHUNKED "1\r\na\r\n0\r\n\r\n", false, "passed");
    check_response(OK CHUNKED "x", false, "the response has a malformed chunk");
    check_response("", true, "the server closed the connection without a response");
    check_response("\xff", false, "the response is not valid HTTP/1");
    check_response("HTTP/1.1 2000\r\n", false, "the response is not valid HTTP/1");
    check_response("HTTP/1.1 099\r\n", false, "the response is not valid HTTP/1");
    check_response(OK "Content-Length: x\r\n", false, "the response is not valid HTTP/1");
}

TEST(an_endless_head_fails_and_an_endless_body_passes)
{
    static const char *const cases[][2] = {{OK "X: ", "the response has too many or too long headers"},
                                           {OK "\r\n", "passed"},
                                           {OK "Content-Length: 999999\r\n\r\n", "passed"},
                                           {OK CHUNKED "fffff\r\n", "passed"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t response = {0};
        buf_printf(&response, "%s%*d", cases[i][0], LIMIT_HEADER_LIST_BYTES, 0);
        char *text = buf_take_text(&response);
        check_response(text, false, cases[i][1]);
        free(text);
    }
}

TEST(random_responses_pass_only_if_they_are_complete_and_have_a_good_status)
{
    prng_t prng = {1};
    for (int round = 0; round < 3000; round++) {
        int status = 200 + (int)prng_below(&prng, 400);
        int len = 1 + (int)prng_below(&prng, 40);
        buf_t response = {0};
        buf_printf(&response, "HTTP/1.%d %d Text\r\n", round % 2, status);
        if (status == 204 || status == 304) {
            buf_text(&response, "\r\n");
        } else if (prng_below(&prng, 2)) {
            buf_printf(&response, "content-length: %d\r\n\r\n%*d", len, len, 0);
        } else {
            buf_printf(&response, CHUNKED "%x\r\n%*d\r\n0\r\n\r\n", (unsigned)len, len, 0);
        }
        char expected[32] = "passed";
        char text[256];
        if (status >= 400) {
            snprintf(expected, sizeof expected, "status %d", status);
        }
        outcome_of(buf_slice(&response), false, &prng, text);
        assert_string_equal(text, expected);
        outcome_of(slice(response.data, 1 + prng_below(&prng, response.len - 1)), true, &prng, text);
        assert_string_equal(text, "the server closed the connection in the middle of its response");
        buf_deinit(&response);
    }
}

TEST(redirects_are_followed_only_on_the_same_host)
{
    static const char *const cases[][2] = {
        {"/z", "plain a 81 a:81 /z"},
        {"z/?r#f", "plain a 81 a:81 /x/z/?r"},
        {"../../z", "plain a 81 a:81 /z"},
        {"?r", "plain a 81 a:81 /x/y?r"},
        {"//A:82", "plain A 82 A:82 /"},
        {"https://a/z", "tls a 443 a /z"},
        {"http://b:81/z", "passed"},
        {"//b/z", "passed"},
        {"", "passed"},
        {"ftp://a/z", "invalid redirect: it must begin with http:// or https://"},
        {"http:z", "invalid redirect: the host is missing"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char response[128];
        snprintf(response, sizeof response, "HTTP/1.1 307 X\r\nLocation: %s\r\n\r\n", cases[i][0]);
        check_response(response, true, cases[i][1]);
    }
    check_response("HTTP/1.1 201 Created\r\nLocation: /z\r\n\r\n", true, "passed");
}

TEST(a_redirect_loop_fails)
{
    static const char response[] = "HTTP/1.1 302 Found\r\nLocation: y\r\nContent-Length: 1\r\n\r\n.";
    http_probe_t probe;
    buf_t request = {0};
    begin(&probe, &request);
    for (int i = 1; i < 10; i++) {
        assert_int_equal(http_probe_receive(&probe, slice_str(response)), HTTP_PROBE_REDIRECTED);
        http_probe_request(&probe, &request);
    }
    assert_int_equal(http_probe_receive(&probe, slice_str(response)), HTTP_PROBE_FAILED);
    assert_string_equal(probe.failure, "stopped after 10 redirects");
    buf_deinit(&request);
    http_probe_deinit(&probe);
}
