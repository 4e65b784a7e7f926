/* address: the host and port of an instance. fuzz_instance_address covers it with arbitrary input. */
#include <stdio.h>

#include "base/prng.h"
#include "messages/services/address.h"
#include "tests/support/test.h"

static void assert_address(const char *text, instance_address_kind_t kind, const char *host, uint16_t port)
{
    address_t address = address_read(text);
    char found[300];
    snprintf(found, sizeof found, "%.*s", (int)address.host.len, (const char *)address.host.data);
    assert_int_equal(address.kind, kind);
    if (kind != ADDRESS_UNUSABLE) {
        assert_string_equal(found, host);
        assert_int_equal(address.port, port);
    }
}

TEST(an_address_is_read_in_all_its_spellings)
{
    assert_address("tcp://10.0.0.7:5555", ADDRESS_IPV4, "10.0.0.7", 5555);
    assert_address("10.0.0.7:80", ADDRESS_IPV4, "10.0.0.7", 80);
    assert_address("10.0.0.7", ADDRESS_IPV4, "10.0.0.7", 0);
    assert_address("http://web1.example.com/a?b=:1", ADDRESS_NAME, "web1.example.com", 80);
    assert_address("HTTPS://user:secret@web1:8443", ADDRESS_NAME, "web1", 8443);
    assert_address("[::1]:5", ADDRESS_IPV6, "::1", 5);
    assert_address("https://[::1]/", ADDRESS_IPV6, "::1", 443);
    assert_address("::1", ADDRESS_IPV6, "::1", 0);
    assert_address("host:70000", ADDRESS_NAME, "host", 0);
    assert_address("web1.example.com.:80", ADDRESS_NAME, "web1.example.com.", 80);
    static const char *const nowhere[] = {
        "",       "ipc:///run/x", "unix:///run/x", "tcp://*:5555", "0.0.0.0:1",
        "[::]:1", "[::1",         "a..b:1",        ".a",           "a b:1",
        "a..:1",  "inproc://",    "fe80::1%eth0",  "ipc://x",      "[::1]80"};
    for (size_t i = 0; i < sizeof nowhere / sizeof *nowhere; i++) {
        assert_address(nowhere[i], ADDRESS_UNUSABLE, "", 0);
    }
}

#define PICK(prng, items) (items)[prng_below(prng, sizeof(items) / sizeof *(items))]

TEST(the_other_parts_of_a_url_do_not_change_its_host_and_port)
{
    static const struct {
        const char *written, *host;
        instance_address_kind_t kind;
    } hosts[] = {{"10.0.0.7", "10.0.0.7", ADDRESS_IPV4},
                 {"[fd00::7]", "fd00::7", ADDRESS_IPV6},
                 {"w_1", "w_1", ADDRESS_NAME},
                 {"a.b.", "a.b.", ADDRESS_NAME}};
    static const struct {
        const char *text;
        uint16_t port;
    } schemes[] = {{"", 0}, {"tcp://", 0}, {"http://", 80}, {"WSS://", 443}};
    static const char *const users[] = {"", "u@", "u:1@"};
    static const char *const paths[] = {"", "/", "/a:1", "?b=[:2", "#c@d"};
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        prng_t prng = {seed};
        size_t host = prng_below(&prng, sizeof hosts / sizeof *hosts);
        size_t scheme = prng_below(&prng, sizeof schemes / sizeof *schemes);
        const char *user = PICK(&prng, users);
        const char *path = PICK(&prng, paths);
        uint16_t port = seed % 2 ? (uint16_t)(1 + prng_below(&prng, UINT16_MAX)) : 0;
        char text[100];
        snprintf(text, sizeof text, "%s%s%s%s%.0d%s", schemes[scheme].text, user,
                 hosts[host].written, port ? ":" : "", port, path);
        assert_address(text, hosts[host].kind, hosts[host].host, port ? port : schemes[scheme].port);
    }
}
