/* Tests the parser of a worker's address. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_pool_address.h"
#include "tests/support/test.h"

TEST(an_address_is_accepted_exactly_if_its_parts_are_valid)
{
    /* In each list, the valid parts come first. */
    static const char *const schemes[] = {"", "tcp://", "http://", "inproc://", "tcp:/"};
    static const char *const hosts[] = {"a-b_c.d", "10.0.0.1", "[::1]", "[fe80::1%eth0]", "",     "*",
                                        "::1",     "[]",       "[::1",  "eth0;10.0.0.1",  "a b", "a/b"};
    static const char *const ports[] = {":1", ":65535", "", ":", ":0", ":65536", ":*", ":-1", ":1/", ":000001"};
    prng_t prng = {1};
    client_pool_address_t address;
    for (int i = 0; i < 5000; i++) {
        size_t scheme = prng_below(&prng, sizeof schemes / sizeof *schemes);
        size_t host = prng_below(&prng, sizeof hosts / sizeof *hosts);
        size_t port = prng_below(&prng, sizeof ports / sizeof *ports);
        char *text = xasprintf("%s%s%s", schemes[scheme], hosts[host], ports[port]);
        bool is_valid = scheme < 2 && host < 4 && port < 2;
        assert_int_equal(client_pool_address_parse(text, &address), is_valid);
        if (is_valid) {
            assert_int_equal(strlen(address.host), strlen(hosts[host]) - (host < 2 ? 0 : 2));
            assert_non_null(strstr(hosts[host], address.host));
            assert_string_equal(address.port, ports[port] + 1);
        }
        free(text);
    }
    assert_true(client_pool_address_parse("ipc://@a", &address) && address.is_ipc);
    assert_false(client_pool_address_parse("ipc://", &address));
}
