/* bridge_address: the local addresses of --proxy and --upstream. */
#include <stdio.h>
#include <string.h>

#include "base/prng.h"
#include "cli/service/bridge/bridge_address.h"
#include "tests/support/test.h"

TEST(wildcards_and_other_transports_are_refused)
{
    static const char *const texts[] = {
        "", "127.0.0.1:1", "tcp://*:1", "tcp://127.0.0.1:*", "tcp://127.0.0.1", "tcp://127.0.0.1:0", "tcp://[::]:1",
        "tcp://lo:1", "tcp://127.0.0.1:1/", "tcp://127.0.0.1:1;127.0.0.1:2", "inproc://a", "ipc://", "ipc://*",
        "ipc://@"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_non_null(bridge_address_parse(&(bridge_address_t){0}, texts[i]));
    }
}

TEST(exactly_the_loopback_addresses_and_the_paths_that_fit_are_accepted)
{
    prng_t random = {1};
    for (int i = 0; i < 2000; i++) {
        bridge_address_t address;
        char text[200];
        unsigned net = 126 + (unsigned)prng_below(&random, 3);
        unsigned host = (unsigned)prng_below(&random, 300);
        unsigned port = 1 + (unsigned)prng_below(&random, 80000);
        (void)snprintf(text, sizeof text, "tcp://%u.0.0.%u:%u", net, host, port);
        bool is_valid = !bridge_address_parse(&address, text);
        assert_int_equal(is_valid, net == 127 && host <= UINT8_MAX && port <= UINT16_MAX);
        assert_true(!is_valid || (address.port == port && strstr(text, address.host) && !address.path[0]));

        int len = 1 + (int)prng_below(&random, 120);
        (void)snprintf(text, sizeof text, "ipc://%0*d", len, 7);
        is_valid = !bridge_address_parse(&address, text);
        assert_int_equal(is_valid, len <= 107);
        assert_string_equal(address.path, is_valid ? text + strlen("ipc://") : "");
    }
}
