/* client_address: the address that a worker registers, and the addresses that a followed socket rejects. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/native/sockets/client_address.h"
#include "tests/support/test.h"

TEST(a_worker_registers_an_address_that_others_can_use)
{
    static const struct {
        const char *bound, *given, *host, *registered;
    } cases[] = {
        {"tcp://0.0.0.0:41000", NULL, "10.0.0.7", "tcp://10.0.0.7:41000"},
        {"tcp://[::]:41000", NULL, "fd00::7", "tcp://[fd00::7]:41000"},
        {"tcp://[::]:41000", NULL, "10.0.0.7", "tcp://10.0.0.7:41000"},
        {"tcp://192.168.1.2:5555", NULL, "10.0.0.7", "tcp://192.168.1.2:5555"},
        {"tcp://0.0.0.0:41000", "tcp://gateway:5555", NULL, "tcp://gateway:5555"},
        {"tcp://0.0.0.0:41000", "tcp://[fd00::1]:*", NULL, "tcp://[fd00::1]:41000"},
        {"ipc://run/worker", NULL, NULL, "ipc:///srv/run/worker"},
        {"ipc:///run/worker", NULL, NULL, "ipc:///run/worker"},
        {"ipc://@worker", NULL, NULL, "ipc://@worker"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *got = client_address_registered(cases[i].bound, cases[i].given, cases[i].host, "/srv");
        assert_string_equal(got, cases[i].registered);
        assert_null(client_address_problem(got));
        free(got);
    }
}

TEST(addresses_that_reach_no_other_process_are_rejected)
{
    static const char *const unusable[] = {
        "", "10.0.0.7:5555", "http://10.0.0.7:80", "inproc://a", "udp://10.0.0.7:5555", "ipc://",
        "tcp://", "tcp://host", "tcp://host:", "tcp://host:0", "tcp://host:*", "tcp://host:65536", "tcp://host:80x",
        "tcp://:80", "tcp://*:80", "tcp://0.0.0.0:80", "tcp://[::]:80", "tcp://10.0.0.1:81;10.0.0.7:80"};
    for (size_t i = 0; i < sizeof unusable / sizeof *unusable; i++) {
        assert_non_null(client_address_problem(unusable[i]));
    }
}

TEST(the_host_survives_a_round_trip)
{
    unsigned seed = 1;
    for (int i = 0; i < 1000; i++) {
        char host[64];
        char bound[64];
        bool is_ipv6 = rand_r(&seed) % 2;
        int part = rand_r(&seed) % 256;
        snprintf(host, sizeof host, is_ipv6 ? "fd00::%x" : "10.0.%d.0", part);
        snprintf(bound, sizeof bound, "tcp://[::]:%d", 1 + rand_r(&seed) % 65535);
        char *address = client_address_registered(bound, NULL, host, "");
        char *back = client_address_host(address);
        assert_string_equal(back, host);
        assert_int_equal(client_address_is_ipv6(address), is_ipv6);
        assert_null(client_address_problem(address));
        free(back);
        free(address);
    }
}
