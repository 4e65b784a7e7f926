/* dns_hosts: when host names are looked up, and when queries wait for them. */
#include "actors/gateway/discovery/dns_hosts.h"

#include <stdio.h>

#include "base/time/time_units.h"
#include "tests/support/test.h"

static const dns_addresses_t one = {.items = {{.kind = ADDRESS_IPV4}}, .count = 1};
static const dns_addresses_t none = {.count = 0};
enum { WAITS = -1 };

static int begin(void **state)
{
    *state = dns_hosts_new();
    return 0;
}

static int end(void **state)
{
    dns_hosts_t *hosts = *state;
    dns_hosts_destroy(&hosts);
    return 0;
}

FIXTURE(begin, end)

/* Returns the number of addresses, or WAITS. */
static int find(dns_hosts_t *hosts, const char *name, uint64_t now_s)
{
    dns_addresses_t found;
    return dns_hosts_find(hosts, slice_str(name), now_s * US_PER_S, &found) ? (int)found.count
                                                                            : WAITS;
}

static void finish(dns_hosts_t *hosts, const dns_addresses_t *found, uint64_t now_s)
{
    const char *name = dns_hosts_next_lookup(hosts);
    assert_non_null(name);
    dns_hosts_finish(hosts, name, found, now_s * US_PER_S);
}

TEST(only_a_new_or_long_unused_name_is_waited_for)
{
    assert_int_equal(find(*state, "a", 0), WAITS);
    finish(*state, &one, 0);
    assert_int_equal(find(*state, "a", 1), 1);
    assert_null(dns_hosts_next_lookup(*state));
    assert_int_equal(find(*state, "a", 5), 1);
    finish(*state, &one, 5);
    assert_int_equal(find(*state, "a", 60), WAITS);
}

TEST(a_lookup_that_hangs_is_neither_repeated_nor_waited_for)
{
    assert_int_equal(find(*state, "a", 0), WAITS);
    assert_string_equal(dns_hosts_next_lookup(*state), "a");
    assert_int_equal(find(*state, "a", 1), WAITS);
    assert_int_equal(find(*state, "a", 60), 0);
    assert_null(dns_hosts_next_lookup(*state));
}

TEST(addresses_outlast_a_failed_lookup_but_not_their_name)
{
    find(*state, "a", 0);
    finish(*state, &one, 0);
    find(*state, "a", 5);
    finish(*state, NULL, 5);
    assert_int_equal(find(*state, "a", 10), 1);
    finish(*state, &none, 10);
    assert_int_equal(find(*state, "a", 10), 0);
}

TEST(a_full_cache_evicts_the_oldest_finished_lookup)
{
    for (int i = 0; i < LIMIT_DNS_HOSTS; i++) {
        char name[16];
        snprintf(name, sizeof name, "h%d", i);
        assert_int_equal(find(*state, name, 0), WAITS);
    }
    assert_int_equal(find(*state, "new", 0), 0);
    finish(*state, &one, 0);
    finish(*state, &one, 0);
    assert_int_equal(find(*state, "new", 0), WAITS);
    assert_int_equal(find(*state, "h1", 0), 1);
    assert_int_equal(find(*state, "h0", 0), WAITS);
}
