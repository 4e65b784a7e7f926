/* Peer URLs are compared through DNS, at bootstrap and when a member joins. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/joining/join.h"
#include "tests/support/test.h"

static unsigned lookups;

static host_addresses_t lookup(void *context, const char *host)
{
    static const struct {
        const char *host, *addresses[2];
    } zone[] = {
        {"a", {"10.0.0.1"}},
        {"a.example", {"10.0.0.1"}},
        {"b", {"10.0.0.2"}},
        {"dual", {"fd00::3", "10.0.0.3"}},
        {"all", {"10.0.0.1", "10.0.0.2"}},
        {"localhost", {"127.0.0.1"}},
    };
    static struct in6_addr parsed[sizeof zone / sizeof *zone][2];
    (void)context;
    lookups++;
    host_addresses_t found = {0};
    for (size_t i = 0; i < sizeof zone / sizeof *zone; i++) {
        for (size_t k = 0; k < 2 && zone[i].addresses[k] && strcmp(zone[i].host, host) == 0; k++) {
            assert_true(host_parse_address(zone[i].addresses[k], &parsed[i][k]));
            found = (host_addresses_t){.items = parsed[i], .count = k + 1};
        }
    }
    return found;
}

static const host_lookup_t names = {.lookup = lookup};

TEST(a_mismatch_is_explained_without_looking_up_other_names)
{
    urls_t list = {0};
    urls_t one = {0};
    assert_null(urls_parse(&list, "http://dual:1,http://b:2,http://10.0.0.9:1,http://localhost:1"));
    assert_null(urls_parse(&one, "http://a:1"));
    buf_t text = {0};
    lookups = 0;
    urls_explain_mismatch(&text, &list, &one.items[0], &names);
    char *got = buf_take_text(&text);
    assert_string_equal(got, " (dual resolves to fd00::3, 10.0.0.3) (a resolves to 10.0.0.1)");
    assert_int_equal(lookups, 2);
    free(got);
    urls_deinit(&list);
    urls_deinit(&one);
}

TEST(urls_match_if_their_hosts_share_an_address)
{
    static const struct {
        const char *a, *b;
        bool matches, needs_dns;
    } cases[] = {
        {"http://unknown:1", "http://unknown:1", true, false},
        {"http://a:1,http://unknown:1", "http://unknown:1,http://a:1", true, false},
        {"http://[fd00::3]:1", "http://[FD00:0::0003]:1", true, false},
        {"http://[::ffff:10.0.0.1]:1", "http://10.0.0.1:1", true, false},
        {"http://a:1", "http://10.0.0.1:1", true, true},
        {"http://a:1", "http://a.example:1", true, true},
        {"http://dual:1", "http://10.0.0.3:1", true, true},
        {"http://dual:1", "http://[fd00::3]:1", true, true},
        {"http://a:1,http://b:1", "http://10.0.0.2:1,http://a.example:1", true, true},
        {"http://a:1", "http://b:1", false, true},
        {"http://a:1", "http://unknown:1", false, true},
        {"http://a:1", "http://10.0.0.1:2", false, false},
        {"http://a:1", "https://10.0.0.1:1", false, false},
        {"http://a:1", "http://a:1,http://b:1", false, false},
        {"http://localhost:1", "http://127.0.0.1:1", false, false},
        {"unix://a:1", "unix://10.0.0.1:1", false, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        urls_t a = {0};
        urls_t b = {0};
        assert_null(urls_parse(&a, cases[i].a));
        assert_null(urls_parse(&b, cases[i].b));
        lookups = 0;
        assert_int_equal(urls_match(&a, &b, &names), cases[i].matches);
        assert_int_equal(urls_match(&b, &a, &names), cases[i].matches);
        assert_int_equal(lookups > 0, cases[i].needs_dns);
        assert_int_equal(urls_match(&a, &b, NULL), cases[i].matches && !cases[i].needs_dns);
        urls_deinit(&a);
        urls_deinit(&b);
    }
}

/* The process is the member "me". Without `advertised` it joins. */
static bootstrap_t read_cluster(const char *cluster, const char *advertised)
{
    urls_t urls = {0};
    assert_null(advertised ? urls_parse(&urls, advertised) : NULL);
    const bootstrap_cfg_t cfg = {.name = "me",
                                 .cluster = cluster,
                                 .token = "etcd-cluster",
                                 .peer_urls = &urls,
                                 .is_joining = !advertised,
                                 .names = &names};
    bootstrap_t bootstrap;
    assert_null(bootstrap_read(&cfg, &bootstrap));
    urls_deinit(&urls);
    return bootstrap;
}

TEST(ids_come_from_the_urls_in_the_initial_cluster)
{
    bootstrap_t by_text = read_cluster("me=http://a:1,x=http://b:1", "http://a:1");
    bootstrap_t by_dns = read_cluster("me=http://a:1,x=http://b:1", "http://10.0.0.1:1");
    assert_true(by_dns.own->id == by_text.own->id);
    assert_true(by_dns.cluster_id == by_text.cluster_id);
    bootstrap_deinit(&by_text);
    bootstrap_deinit(&by_dns);
}

TEST(a_joining_member_needs_a_unique_match_for_every_member)
{
    static const struct {
        const char *existing, *listed;
        bool joins; /* as the member "me" of the existing cluster */
    } cases[] = {
        {"me=http://10.0.0.1:1,x=http://b:1", "me=http://a:1,y=http://10.0.0.2:1", true},
        {"me=http://a:1,x=http://a.example:1", "me=http://a:1,y=http://a.example:1", true},
        {"me=http://a:1,x=http://b:1", "me=http://all:1,y=http://b:1", true},
        {"me=http://a:1,x=http://b:1", "me=http://all:1,y=http://10.0.0.2:1", false},
        {"me=http://a:1,x=http://b:1", "me=http://10.0.0.1:1,y=http://a.example:1", false},
        {"me=http://a:1,x=http://b:1", "me=http://unknown:1,y=http://b:1", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        bootstrap_t existing = read_cluster(cases[i].existing, NULL);
        bootstrap_t listed = read_cluster(cases[i].listed, NULL);
        bytes_t *configuration = bootstrap_configuration(&existing);
        uint64_t id = 0;
        char *error = join_match(&listed, &names, bytes_slice(configuration), &id);
        assert_int_equal(error == NULL, cases[i].joins);
        assert_true(id == (cases[i].joins ? existing.own->id : 0));
        free(error);
        bytes_unref(&configuration);
        bootstrap_deinit(&listed);
        bootstrap_deinit(&existing);
    }
}
