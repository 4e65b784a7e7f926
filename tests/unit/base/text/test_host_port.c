/* host_port. fuzz_instance_address covers it with arbitrary input. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/text/host_port.h"
#include "tests/support/test.h"

TEST(the_port_follows_the_last_colon)
{
    static const struct {
        const char *text, *host, *port;
        bool has_brackets;
        uint16_t number;
    } cases[] = {
        {"a:1", "a", "1", false, 1},          {"[::1]:65535", "::1", "65535", true, 65535},
        {"::1:00080", "::1", "00080", false, 80}, {"[]:1", "", "1", true, 1},
        {"[:1", "[", "1", false, 1},          {":", "", "", false, 0},
        {"a:*", "a", "*", false, 0},          {"a:65537", "a", "65537", false, 0},
        {"a:000080", "a", "000080", false, 0}, {"a:+1", "a", "+1", false, 0},
    };
    host_port_t parts;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_true(host_port_split(slice_str(cases[i].text), &parts));
        assert_true(slice_equal(parts.host, slice_str(cases[i].host)));
        assert_true(slice_equal(parts.port, slice_str(cases[i].port)));
        assert_int_equal(parts.has_brackets, cases[i].has_brackets);
        assert_int_equal(parts.port_number, cases[i].number);
    }
    assert_false(host_port_split(slice_str("a"), &parts));
    assert_false(host_port_split(slice(NULL, 0), &parts));
}

TEST(an_ipv6_address_needs_brackets_to_have_a_port)
{
    static const struct {
        const char *text, *host, *port;
    } cases[] = {
        {"a", "a", NULL},           {"a:1", "a", "1"},           {"a:", "a", ""},
        {":1", "", "1"},            {"::1", "::1", NULL},        {"fd00::7:80", "fd00::7:80", NULL},
        {"[::1]", "::1", NULL},     {"[::1]:80", "::1", "80"},   {"[]", "", NULL},
        {"[", "[", NULL},           {"[::1", "[::1", NULL},      {"[a:1", "[a:1", NULL},
        {"[::1]x", "[::1]x", NULL}, {"[::1]:1:2", "[::1]:1:2", NULL}, {"", "", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        host_port_t parts = host_port_parse(slice_str(cases[i].text));
        assert_true(slice_equal(parts.host, slice_str(cases[i].host)));
        assert_int_equal(parts.has_port, cases[i].port != NULL);
        assert_true(slice_equal(parts.port, slice_str(cases[i].port ? cases[i].port : "")));
    }
    assert_int_equal(host_port_parse(slice(NULL, 0)).host.len, 0);
}

TEST(a_scheme_comes_before_the_brackets)
{
    char *named = host_port_join("tcp", "a", "*");
    char *numeric = host_port_join_number("https", "::1", 2379);
    assert_string_equal(named, "tcp://a:*");
    assert_string_equal(numeric, "https://[::1]:2379");
    free(named);
    free(numeric);
}

TEST(what_is_joined_splits_into_the_same_parts)
{
    static const char alphabet[] = "af09.:-%";
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        prng_t prng = {seed};
        char host[12] = "";
        for (size_t i = prng_below(&prng, sizeof host); i > 0; i--) {
            host[i - 1] = alphabet[prng_below(&prng, strlen(alphabet))];
        }
        unsigned port = 1 + (unsigned)prng_below(&prng, UINT16_MAX);
        char *text = host_port_join_number(NULL, host, port);
        buf_t appended = {0};
        host_port_append(&appended, slice_str(host), port);
        assert_true(slice_equal(buf_slice(&appended), slice_str(text)));
        host_port_t parts[2] = {host_port_parse(slice_str(text))};
        assert_true(host_port_split(slice_str(text), &parts[1]));
        for (size_t i = 0; i < 2; i++) {
            assert_true(slice_equal(parts[i].host, slice_str(host)));
            assert_int_equal(parts[i].port_number, port);
            assert_int_equal(parts[i].has_brackets, strchr(host, ':') != NULL);
        }
        buf_deinit(&appended);
        free(text);
    }
}
