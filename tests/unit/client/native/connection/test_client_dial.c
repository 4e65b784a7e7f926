#include "client/native/connection/client_dial.h"

#include <string.h>

#include "tests/support/test.h"

enum { ROUTES = 5, SHUFFLED = 3, SEEDS = 50 };

/* Shuffles hosts such as "a1", whose letter is their network, and returns them in the same notation. */
static const char *shuffled(const char *hosts, uint16_t port, client_dial_order_t order)
{
    static char text[2 * ROUTES + 1];
    client_dial_route_t routes[ROUTES] = {0};
    size_t n = strlen(hosts) / 2;
    for (size_t i = 0; i < n; i++) {
        memcpy(routes[i].address.sin6_addr.s6_addr, hosts + 2 * i, 2);
        routes[i].address.sin6_port = port;
        routes[i].source.sin6_addr.s6_addr[0] = (uint8_t)hosts[2 * i];
        routes[i].source.sin6_port = (uint16_t)i;
    }
    client_dial_shuffle(routes, n, order);
    for (size_t i = 0; i < n; i++) {
        memcpy(text + 2 * i, routes[i].address.sin6_addr.s6_addr, 2);
    }
    text[2 * n] = '\0';
    return text;
}

TEST(addresses_are_shuffled_alike_for_every_port_however_the_name_server_sorts_them)
{
    unsigned firsts = 0;
    for (client_dial_order_t order = {0}; order.seed < SEEDS; order.seed++) {
        char expected[2 * ROUTES + 1];
        memcpy(expected, shuffled("a1a2a3", 1, order), sizeof expected);
        assert_string_equal(shuffled("a3a2a1", 2, order), expected);
        firsts |= 1U << (expected[1] - '1');
    }
    assert_int_equal(firsts, (1U << SHUFFLED) - 1);
}

TEST(addresses_on_other_networks_come_last_in_the_resolvers_order)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        unsigned firsts = 0;
        for (uint64_t first = 0; first < SHUFFLED; first++) {
            const char *hosts = shuffled("a1c1a2b1a3", 1, (client_dial_order_t){seed, first});
            assert_true(strstr(hosts, "a1") && strstr(hosts, "a2") && strstr(hosts, "a3"));
            assert_string_equal(hosts + strlen("a1a2a3"), "c1b1");
            firsts |= 1U << (hosts[1] - '1');
        }
        assert_int_equal(firsts, (1U << SHUFFLED) - 1);
    }
}
