/* The flags of --join, and the addresses that a member derives from them on a simulated machine. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/joining/own_address.h"
#include "tests/support/test.h"

#define OPEN "--allow-open-join "
#define PEER_TLS                                                                                   \
    "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca "                              \
    "--peer-cert-allowed-cn=member "
#define CURVE "--peer-curve-secret-key=s --peer-curve-allowed-keys=d "
#define PODS  "--join=q-0.q,q-1.q,q-2.q "

static const char *config_text;

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    buf_text(content, config_text);
    return NULL;
}

/* `line` contains flags separated by spaces. Returns NULL, or the borrowed fields of the error's log line. */
static const char *parse(const char *line, const char *variable, options_t *options)
{
    enum { FLAGS_MAX = 12 };
    char *argv[FLAGS_MAX + 1] = {(char[]){"quorald"}};
    char *environment[] = {variable ? xstrdup(variable) : NULL, NULL};
    char *message = NULL;
    char *copy = xstrdup(line);
    int argc = 1;
    for (char *rest = copy, *flag; (flag = strsep(&rest, " ")) != NULL && *flag;) {
        assert_true(argc < FLAGS_MAX);
        argv[argc++] = flag;
    }
    *options = (options_t){.host_name = "box"};
    int code = options_parse(argc, argv, environment, read_file, options, &message);
    assert_null(message);
    free(environment[0]);
    free(copy);
    return code ? options->notes[options->note_count - 1].fields : NULL;
}

/* ---- flags ---- */

TEST(conflicting_flags_are_refused)
{
    static const char *const cases[][2] = {
        {"--replica", "--replica requires --join"},
        {OPEN, "--allow-open-join requires --join"},
        {"--bootstrap-expect=3", "--bootstrap-expect requires --join"},
        {OPEN "--join=a --bootstrap-expect=4294967297", "at most 64"},
        {OPEN "--join=a,b --bootstrap-expect=3", "but --join lists 2"},
        {OPEN "--join=10.0.0.1 --bootstrap-expect=3", "but --join lists 1"},
        {OPEN "--join=a,a", "listed twice"},
        {OPEN "--join=a:2379,b:2379", "2379 is the client port"},
        {OPEN "--join=a,box --replica", "lists this member as a founder"},
        {"--join=a", "they must be authenticated"},
        {"--join=a --peer-auto-tls", "--join and --peer-auto-tls"},
        {"--join=a --peer-cert-file=c --peer-key-file=k", "requires --peer-trusted-ca-file"},
        {"--join=a " PEER_TLS "--peer-cert-allowed-cn=", "requires --peer-cert-allowed-hostname"},
        {"--join=a " PEER_TLS "--listen-peer-urls=https://[::]:1,http://[::]:2", "http://[::]:2"},
        {"--join=a " PEER_TLS "--listen-peer-urls=https://[::]:1,unix://s", "through unix://s"},
        {"--join=a " PEER_TLS "--listen-peer-urls=http://[::]:1", "they must be authenticated"},
        {"--join=http://a " PEER_TLS, "peer port uses TLS"},
        {OPEN "--join=https://a", "peer port does not use TLS"},
        {OPEN "--join=a --listen-peer-urls=unix://s", "a fixed TCP port"},
        {OPEN "--join=a --name=\xff", "valid UTF-8"},
        {OPEN "--join=a " PEER_TLS, "and --peer-cert-file are"},
        {OPEN "--join=a " CURVE, "and --peer-curve-secret-key are"},
        {OPEN "--join=a --auto-tls", "and --auto-tls are"},
        {OPEN "--join=a --cert-file=c --key-file=k", "and --cert-file are"},
        {OPEN "--join=a --native-curve-secret-key=s --native-curve-allowed-keys=d", "and --native"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options_t options;
        const char *error = parse(cases[i][0], NULL, &options);
        assert_string_equal(error && strstr(error, cases[i][1]) ? cases[i][0] : error, cases[i][0]);
        options_deinit(&options);
    }
}

TEST(bootstrap_flags_stop_only_a_member_without_data)
{
    static const char *const flags[] = {"--initial-cluster=a=http://a:2380",
                                        "--discovery-srv=x",
                                        "--initial-cluster-state=new",
                                        "--initial-cluster-token=t",
                                        "--force-new-cluster",
                                        "--join=a:2380",
                                        "--join=? --join=b",
                                        "--join= --allow-open-join=false"};
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        options_t options;
        char *line = xasprintf(OPEN "--join=a %s", flags[i]);
        assert_null(parse(line, NULL, &options));
        assert_non_null(options.refuses_new);
        options_deinit(&options);
        free(line);
    }
}

TEST(join_changes_the_defaults)
{
    static const struct {
        const char *flags, *name, *data_dir, *peer_url, *client_url;
    } cases[] = {
        {(OPEN "--join=a,b"), "box", "default.etcd", "http://0.0.0.0:2380", "http://0.0.0.0:2379"},
        {(OPEN "--join=a:1,b:2 --name=b"), "b", "b.etcd", "http://0.0.0.0:2",
         "http://0.0.0.0:2379"},
        {(CURVE "--join=a:7,b:7"), "box", "default.etcd", "http://0.0.0.0:7",
         "http://localhost:2379"},
        {(PEER_TLS "--join=a --auto-tls --data-dir=d"), "box", "d", "https://0.0.0.0:2380",
         "https://0.0.0.0:2379"},
        {"--join=", "default", "default.etcd", "http://localhost:2380", "http://localhost:2379"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options_t options;
        assert_null(parse(cases[i].flags, "QUORAL_JOIN=", &options));
        assert_null(options.refuses_new);
        assert_string_equal(options.name, cases[i].name);
        assert_string_equal(options.data_dir, cases[i].data_dir);
        assert_string_equal(options.listen_peer.items[0].text, cases[i].peer_url);
        assert_string_equal(options.listen_client.items[0].text, cases[i].client_url);
        options_deinit(&options);
    }
}

TEST(the_founders_can_be_in_a_variable_or_a_file)
{
    static const char *const files[] = {
        "join: a,b\nallow-open-join: true\nreplica: true\n",
        "join: [a, b]\nallow-open-join: true\nreplica: true\n",
        "join: a\nallow-open-join: true\nreplica: true\nJoin: [b]\n",
        "<<: {join: c}\njoin: a\njoin: b\nallow-open-join: true\nreplica: true\n", NULL};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        options_t options;
        config_text = files[i];
        assert_null(files[i] ? parse("--config-file=f", NULL, &options)
                             : parse(OPEN "--replica", "QUORAL_JOIN=a,b", &options));
        assert_int_equal(options.join.founders.count, 2);
        assert_true(options.join.never_votes && !options.join.advertise_client_is_given);
        options_deinit(&options);
    }
}

TEST(repeated_lists_add_up_to_their_union)
{
    static const char *const lists[] = {"", "a", "ab", "ab,a", "b", "a,b", "b,ab", "b,a,ab"};
    for (unsigned first = 0; first < 8; first++) {
        for (unsigned second = 1; second < 8; second++) {
            options_t options;
            char *line = xasprintf(OPEN "--join=%s --join=%s", lists[first], lists[second]);
            assert_null(parse(line, NULL, &options));
            assert_null(options.refuses_new);
            assert_int_equal(options.join.founders.count, __builtin_popcount(first | second));
            options_deinit(&options);
            free(line);
        }
    }
}

TEST(founders_that_are_not_read_stop_a_member_without_data)
{
    static const char *const files[] = {"name: a\n---\njoin: b\n", "name: a\nretry_join: [a, b]\n"};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        options_t options;
        config_text = files[i];
        assert_null(parse("--config-file=f", NULL, &options));
        assert_non_null(options.refuses_new);
        options_deinit(&options);
    }
}

/* ---- addresses ---- */

/* The machine has the addresses 10.0.0.9 and 192.*. Lists of hosts have a space before and after each. */
typedef struct {
    const char *flags;
    const char *here, *elsewhere; /* names that resolve to this machine, and to another one */
    const char *second;           /* another address of the names in `here` */
    const char *certified;
    const char *key_url, *last_url, *nat_url;
    bool was_founder;
    const char *expected; /* part of the description or the error */
} address_case_t;

static struct in6_addr own_ip = {.s6_addr = {[10] = 0xff, 0xff, 10, 0, 0, 9}};
static struct in6_addr other_ip = {.s6_addr = {[10] = 0xff, 0xff, 10, 0, 0, 1}};

static bool lists(const char *list, const char *host)
{
    char *word = xasprintf(" %s ", host);
    bool is_listed = list && strstr(list, word);
    free(word);
    return is_listed;
}

static host_addresses_t look_up(void *context, const char *host)
{
    const address_case_t *machine = context;
    bool is_here = lists(machine->here, host);
    static struct in6_addr pair[2];
    if (is_here && machine->second) {
        assert_true(host_parse_address(machine->second, &pair[0]));
        pair[1] = own_ip;
        return (host_addresses_t){.items = pair, .count = 2};
    }
    return (host_addresses_t){.items = is_here ? &own_ip : &other_ip,
                              .count = is_here || lists(machine->elsewhere, host)};
}

static bool is_local(void *context, const struct in6_addr *address)
{
    (void)context;
    return IN6_ARE_ADDR_EQUAL(address, &own_ip) || address->s6_addr[12] == 192;
}

static bool is_on_link(void *context, const struct in6_addr *address)
{
    (void)context;
    return address->s6_addr[12] == 10;
}

static bool find_source(void *context, const struct in6_addr *target, struct in6_addr *source)
{
    (void)context;
    (void)target;
    *source = own_ip;
    return true;
}

static bool is_certified(void *context, const char *path, const char *host)
{
    const address_case_t *machine = context;
    (void)path;
    return lists(machine->certified, host);
}

static bool is_reachable(void *context, const char *url, const char *address)
{
    (void)context;
    (void)url;
    return strcmp(address, "10.0.0.1") == 0;
}

static void check_case(address_case_t machine)
{
    static const char *const certainties[] = {"", " may have a name", " may be a founder",
                                              " unknown"};
    options_t options;
    assert_null(parse(machine.flags, NULL, &options));
    own_facts_t facts = {.names = &(host_lookup_t){.lookup = look_up, .context = &machine},
                         .is_local = is_local,
                         .is_on_link = is_on_link,
                         .nat_url = machine.nat_url,
                         .find_source = find_source,
                         .is_certified = is_certified,
                         .is_reachable = is_reachable,
                         .context = &machine,
                         .was_founder = machine.was_founder};
    assert_null(machine.key_url ? urls_parse(&facts.key_urls, machine.key_url) : NULL);
    assert_null(machine.last_url ? urls_parse(&facts.last_urls, machine.last_url) : NULL);
    own_address_t own;
    char *text = own_address_find(&options, &facts, &own);
    text = text ? text : own_address_check_unique(&options, &facts);
    if (!text) {
        char *peer = urls_text(&own.peer_urls);
        char *client = urls_text(&own.client_urls);
        char *nat = urls_text(&own.nat_urls);
        text = xasprintf("%s %s%s; %s; NAT [%s]", own.is_founder ? "founder" : "other", peer,
                         certainties[own.certainty], client, nat);
        free(nat);
        free(client);
        free(peer);
    }
    assert_string_equal(strstr(text, machine.expected) ? machine.expected : text, machine.expected);
    free(text);
    own_address_deinit(&own);
    urls_deinit(&facts.key_urls);
    urls_deinit(&facts.last_urls);
    options_deinit(&options);
}

#define CHECK(...) check_case((address_case_t){__VA_ARGS__})

TEST(a_founder_is_found_by_name_url_or_address)
{
    CHECK(OPEN PODS "--name=q-1", .expected = "founder http://q-1.q:2380; http://q-1.q:2379");
    CHECK(OPEN "--join=a,b --initial-advertise-peer-urls=http://b:2380",
          .expected = "founder http://b:2380;");
    CHECK(CURVE "--join=a,b", .key_url = "http://b:2380", .expected = "founder http://b:2380;");
    CHECK(OPEN "--join=10.0.0.1,10.0.0.9", .expected = "founder http://10.0.0.9:2380;");
    CHECK(OPEN "--join=a,b", .here = " b ", .expected = "founder http://b:2380;");
    CHECK(OPEN "--join=b:1,b:2 --listen-peer-urls=http://10.0.0.9:2", .here = " b ",
          .expected = "founder http://b:2;");
}

TEST(an_address_that_contradicts_the_flags_is_an_error)
{
    CHECK(OPEN "--join=a,b", .here = " a b ", .expected = "lists this member twice");
    CHECK(OPEN "--join=m=10.0.0.9", .expected = "under the name \"m\", but its --name is \"box\"");
    CHECK(OPEN "--join=10.0.0.9 --replica", .expected = "lists this member as a founder");
    CHECK(PEER_TLS "--join=10.0.0.1", .expected = "not valid for this member's address 10.0.0.9");
}

TEST(another_member_prefers_its_listener_then_its_name_then_its_source_address)
{
    CHECK(OPEN PODS "--name=q-3 --listen-peer-urls=http://10.0.0.9:1", .here = " q-3.q ",
          .expected = "other http://10.0.0.9:1;");
    CHECK(OPEN PODS "--name=q-3", .here = " q-3.q ", .expected = "other http://q-3.q:2380;");
    CHECK(OPEN "--join=a,b", .elsewhere = " a b ",
          .expected = "other http://10.0.0.9:2380; http://10.0.0.9:2379");
    CHECK(CURVE "--join=10.0.0.1", .key_url = "http://x:2380",
          .expected = "other http://x:2380; http://localhost:2379");
}

TEST(a_stale_record_does_not_make_a_pod_a_founder)
{
    CHECK(OPEN PODS "--name=q-3", .here = " q-1.q q-3.q ", .expected = "other http://q-3.q:2380;");
}

TEST(names_that_do_not_resolve_are_reported)
{
    CHECK(OPEN "--join=a,b", .expected = "other  unknown;");
    CHECK(OPEN "--join=a,b", .elsewhere = " a ", .expected = ":2380 may be a founder;");
    CHECK(OPEN "--join=a,b --replica", .elsewhere = " a ", .expected = "10.0.0.9:2380;");
    CHECK(OPEN PODS "--name=q-3", .elsewhere = " q-0.q ", .expected = ":2380 may have a name;");
}

TEST(with_tls_the_certificate_decides)
{
    CHECK(PEER_TLS PODS "--name=q-3", .here = " q-3.q ", .elsewhere = " q-0.q ",
          .certified = " 10.0.0.9 ", .expected = "other https://10.0.0.9:2380;");
    CHECK(PEER_TLS PODS "--name=q-3", .elsewhere = " q-0.q ", .certified = " q-3.q ",
          .expected = "other https://q-3.q:2380;");
    CHECK(PEER_TLS "--join=10.0.0.1 --cert-file=c --key-file=k "
                   "--listen-client-urls=https://10.0.0.9:1",
          .here = " box ", .certified = " box ", .expected = "https://box:2380; https://box:1");
}

TEST(a_member_with_data_needs_no_dns)
{
    CHECK(OPEN "--join=a,b", .last_url = "http://b:2380", .was_founder = true,
          .expected = "founder http://b:2380");
    CHECK(OPEN "--join=a,b", .last_url = "http://10.0.0.4:2380",
          .expected = "other http://10.0.0.9:2380");
    CHECK(OPEN PODS "--name=q-3", .elsewhere = " q-3.q ", .last_url = "http://q-3.q:2380",
          .expected = "other http://q-3.q:2380;");
    CHECK(OPEN "--join=10.0.0.1", .elsewhere = " old ", .last_url = "http://old:2380",
          .expected = "other http://10.0.0.9:2380;");
}

TEST(a_name_for_several_hosts_is_not_one_founder)
{
    CHECK(OPEN "--join=a,b", .here = " b ", .second = "10.0.0.2", .expected = "founder http://b:");
    CHECK(OPEN "--join=a", .here = " a ", .second = "10.0.0.2", .expected = "several hosts");
    CHECK(OPEN "--join=a,b", .here = " b ", .second = "10.0.0.1", .expected = "several hosts");
    CHECK(OPEN "--join=a", .here = " a ", .second = "fd00::9", .expected = "founder http://a:");
    CHECK(OPEN "--join=a", .here = " a ", .second = "192.0.2.9", .expected = "founder http://a:");
}

#define PUBLIC "--join=198.51.100.1,198.51.100.2 "

TEST(only_an_unexplained_entry_behind_a_router_may_lead_here_through_nat)
{
    CHECK(OPEN "--join=10.0.0.1,198.51.100.1,m=198.51.100.2,198.51.100.3:1,unresolved",
          .expected = "NAT [http://198.51.100.1:2380]");
    CHECK(PEER_TLS PUBLIC, .certified = " 10.0.0.9 198.51.100.2 ",
          .expected = "NAT [https://198.51.100.2:2380]");
    CHECK(OPEN "--join=198.51.100.1", .expected = "NAT []");
    CHECK(OPEN "--join=198.51.100.1,10.0.0.9", .expected = "NAT []");
    CHECK(OPEN PUBLIC "--replica", .expected = "NAT []");
    CHECK(OPEN PUBLIC "--initial-advertise-peer-urls=http://x:2380", .expected = "NAT []");
    CHECK(CURVE PUBLIC, .key_url = "http://x:2380", .expected = "NAT []");
    CHECK(OPEN PUBLIC, .last_url = "http://10.0.0.9:2380", .expected = "NAT []");
}

TEST(a_public_url_is_kept_only_if_it_has_led_here_and_is_still_listed)
{
    static const char url[] = "http://198.51.100.2:2380";
    CHECK(OPEN PUBLIC, .nat_url = url, .last_url = url,
          .expected = "founder http://198.51.100.2:2380; http://198.51.100.2:2379");
    CHECK(PEER_TLS PUBLIC, .nat_url = url, .certified = " 198.51.100.2 ",
          .expected = "founder https://198.51.100.2:2380");
    CHECK(OPEN PUBLIC, .last_url = url, .was_founder = true,
          .expected = "other http://10.0.0.9:2380");
    CHECK(OPEN "--join=198.51.100.1,198.51.100.3", .nat_url = url, .last_url = url,
          .expected = "other http://10.0.0.9:2380");
}

#define ONE_NAME "--join=box --bootstrap-expect=3 "

TEST(with_one_name_for_all_a_member_advertises_its_address)
{
    CHECK(OPEN ONE_NAME, .here = " box ", .second = "10.0.0.1", .last_url = "http://box:2380",
          .expected = "founder http://10.0.0.9:2380;");
    CHECK(OPEN ONE_NAME "--replica", .here = " box ", .expected = "other http://10.0.0.9:2380;");
    CHECK(OPEN ONE_NAME, .elsewhere = " box ", .expected = "may be a founder");
    CHECK(OPEN ONE_NAME "--initial-advertise-peer-urls=http://box:2380",
          .expected = "stands for all founders");
    CHECK(PEER_TLS ONE_NAME, .here = " box ", .certified = " box ",
          .expected = "certificate is not valid");
    CHECK(CURVE ONE_NAME, .here = " box ", .key_url = "http://x:2380",
          .expected = "CURVE key is not valid");
}
