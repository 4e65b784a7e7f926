/* bridge_path: a caller's targets and the program's URLs. */
#include <arpa/inet.h>
#include <stdlib.h>

#include "base/prng.h"
#include "cli/service/bridge/bridge_path.h"
#include "tests/support/test.h"

static void assert_takes(buf_t *out, const char *expected)
{
    char *text = buf_take_text(out);
    assert_string_equal(text, expected);
    free(text);
}

TEST(a_target_is_appended_to_the_proxied_path)
{
    static const char *const cases[][3] = {
        {"http://a", "", "/"},
        {"http://a", "/a%2Fb//c?d=../e", "/a%2Fb//c?d=../e"},
        {"http://a/api", "?a", "/api?a"},
        {"http://a/api", "/", "/api/"},
        {"http://a/api/", "", "/api/"},
        {"http://a/api/", "/a..b/.../.c/100%", "/api/a..b/.../.c/100%"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        http_probe_target_t program;
        buf_t out = {0};
        assert_null(http_probe_parse_url(cases[i][0], &program));
        assert_null(bridge_path_check(slice_str(cases[i][1])));
        bridge_path_join(&out, &program, slice_str(cases[i][1]));
        assert_takes(&out, cases[i][2]);
        http_probe_target_deinit(&program);
    }
}

TEST(a_malformed_or_escaping_target_is_refused)
{
    static const char *const cases[] = {
        "-admin", "http://a/", "/a b",      "/a\r\nB:c", "/a#",     "/..",    "/..?a",
        "/..%00", "/.%09./",   "/%u002e./", "/%c0%ae./", "/..\xa0", "/..\x85"};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_non_null(bridge_path_check(slice_str(cases[i])));
    }
}

TEST(only_a_parent_segment_is_refused_however_often_it_is_encoded)
{
    for (uint64_t seed = 0; seed < 2000; seed++) {
        prng_t prng = {seed};
        buf_t path = {0};
        buf_printf(&path, "/x%c.%c", "/\\"[prng_below(&prng, 2)], seed % 2 ? '.' : 'z');
        buf_byte(&path, (uint8_t) "/\\;"[prng_below(&prng, 3)]);
        for (uint64_t rounds = prng_below(&prng, 4); rounds > 0; rounds--) {
            buf_t encoded = {0};
            for (size_t i = 0; i < path.len; i++) {
                if (i > 0 && prng_below(&prng, 2)) {
                    buf_printf(&encoded, prng_below(&prng, 2) ? "%%%02x" : "%%%02X", path.data[i]);
                } else {
                    buf_byte(&encoded, path.data[i]);
                }
            }
            buf_deinit(&path);
            path = encoded;
        }
        assert_int_equal(bridge_path_check(buf_slice(&path)) != NULL, seed % 2);
        buf_deinit(&path);
    }
}

TEST(a_redirect_to_the_program_leads_through_the_callers_url)
{
    static const char *const cases[][2] = {
        {"http://127.0.0.1:8080/api/x/?y#z", "URL/x/?y#z"},
        {"HTTP://LocalHost:8080/api", "URL"},
        {"//[::1]:8080/api?y", "URL?y"},
        {"/api//host/x", "URL/host/x"},
        {"x", "URL/a/x"},
        {".", "URL/a/"},
        {"../x", "URL/x"},
        {"?y", "URL/a/b?y"},
        {"#z", "URL/a/b?c#z"},
        {"../../x/y", "URL/..%2Fx%2Fy"},
        {"/apis", "URL/..%2Fapis"},
        {"http://localhost:8080", "URL/..%2F"},
        {"/api/%2e%2e/other", "URL/..%2F%2e%2e%2Fother"},
        {"http://127.0.0.1:80800/api", "http://127.0.0.1:80800/api"},
        {"//example.com:8080/api", "//example.com:8080/api"},
        {"app:/done", "app:/done"},
    };
    http_probe_target_t program;
    assert_null(http_probe_parse_url("http://127.0.0.1:8080/api", &program));
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t sent = {0};
        buf_t out = {0};
        bridge_path_export_location(&sent, &program, slice_str("/a/b?c"), slice_str(cases[i][0]));
        bridge_path_import_location(&out, slice_str("URL"), buf_slice(&sent));
        assert_takes(&out, cases[i][1]);
        buf_deinit(&sent);
    }
    http_probe_target_deinit(&program);
}

TEST(a_cookie_returns_only_to_its_own_service_and_path)
{
    static const char *const cases[][3] = {
        {"/x", "a=1; Path=/; HttpOnly", "a=1; HttpOnly; Path=/t/s"},
        {"/x", "a=1;pATH = /api/ ;Domain=example.com", "a=1; Path=/t/s"},
        {"/x", "path=/1; Path=/; Path=/api/me/", "path=/1; Path=/t/s/me/"},
        {"/x", "a=1; Path=/apis", "a=1; Path=/t/s/..%2Fapis"},
        {"/x", "a=1; Path=/ap", "a=1; Path=/t/s/..%2Fap"},
        {"/x", "a=1; Path=me", "a=1"},
        {"?x", "a=1", "a=1; Path=/t/s"},
        {"/x", "", ""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t sent = {0};
        buf_t out = {0};
        bridge_path_export_cookie(&sent, &(http_probe_target_t){.path = (char[]){"/api"}},
                                  slice_str(cases[i][1]));
        bridge_path_import_cookie(&out, slice_str("http://own/t/s"), slice_str(cases[i][0]),
                                  buf_slice(&sent));
        assert_takes(&out, cases[i][2]);
        buf_deinit(&sent);
    }
}

TEST(no_attributes_take_a_cookie_out_of_its_service)
{
    static const char *const pieces[] = {";", "; Path=", ";path", "=", "/", " ", "x"};
    for (uint64_t seed = 0; seed < 1000; seed++) {
        prng_t prng = {seed};
        buf_t cookie = {0};
        buf_t out = {0};
        for (uint64_t n = prng_below(&prng, 10); n > 0; n--) {
            buf_text(&cookie, pieces[prng_below(&prng, sizeof pieces / sizeof *pieces)]);
        }
        bridge_path_import_cookie(&out, slice_str("/t/s"), slice_str(""), buf_slice(&cookie));
        buf_text(&out, "/");
        char *text = buf_take_text(&out);
        assert_ptr_equal(strcasestr(text, "; path="), strrchr(text, ';'));
        assert_non_null(strstr(text, "; Path=/t/s/"));
        free(text);
        buf_deinit(&cookie);
    }
}

TEST(only_plain_spellings_of_loopback_are_loopback_hosts)
{
    static const char *const good[] = {"localhost", "LOCALHOST:1", "127.255.255.255:65535", "[::1]", "[::1]:80"};
    static const char *const bad[] = {"", ":", "0.0.0.0:80", "[::ffff:7f00:1]", "127.0.0.1.test", "localhost.test",
                                      "127.0.0.1:", "127.0.0.1:65536", "127.0.0.1:1@a", "127.0.0.1/a", "127.1",
                                      "127.0.0.1:0000000000080"};
    for (size_t i = 0; i < sizeof good / sizeof *good; i++) {
        assert_true(bridge_path_is_loopback(slice_str(good[i])));
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(bridge_path_is_loopback(slice_str(bad[i])));
    }
}

TEST(a_numeric_host_is_loopback_exactly_if_libc_agrees)
{
    static const char characters[] = "01279..a-+ ";
    for (uint64_t seed = 0; seed < 20000; seed++) {
        prng_t prng = {seed};
        char host[] = "127.10.0.201";
        for (uint64_t edits = prng_below(&prng, 4); edits > 0; edits--) {
            size_t at = prng_below(&prng, sizeof host - 1);
            host[at] = characters[prng_below(&prng, sizeof characters)];
        }
        uint8_t address[4];
        assert_int_equal(bridge_path_is_loopback(slice_str(host)),
                         inet_pton(AF_INET, host, address) == 1 && address[0] == 127);
    }
}
