/* dns: queries against a directory with a few services. Responses are compared in dig's text format. */
#include "actors/gateway/discovery/dns.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/dns_budget.h"
#include "actors/gateway/discovery/dns_filter.h"
#include "base/prng.h"
#include "messages/limits.h"
#include "tests/support/test.h"

enum { NOW_MS = 1000000, TTL_S = 5 };

typedef struct {
    directory_t *directory;
    dns_t *dns;
    metrics_t metrics;
    int64_t revision;
    buf_t answer;
    ldns_pkt *packet;
    char text[65536];
} rig_t;

static int begin(void **state)
{
    rig_t *rig = calloc(1, sizeof *rig);
    dns_cfg_t cfg = {.zone = "Quoral.", .ttl_s = TTL_S, .seed = 1, .metrics = &rig->metrics};
    rig->directory = directory_new(LIMIT_DIRECTORY_BYTES);
    rig->dns = dns_new(&cfg);
    *state = rig;
    return 0;
}

static int end(void **state)
{
    rig_t *rig = *state;
    directory_destroy(&rig->directory);
    dns_destroy(&rig->dns);
    buf_deinit(&rig->answer);
    ldns_pkt_free(rig->packet);
    free(rig);
    return 0;
}

FIXTURE(begin, end)

static void put(rig_t *rig, const char *key, const char *address, const char *more)
{
    char path[600];
    char value[4096];
    snprintf(path, sizeof path, "/services/%s", key);
    snprintf(value, sizeof value, "{\"address\":\"%s\"%s}", address, more);
    rig->revision++;
    native_kv_t kv = {.key = slice_str(path),
                      .value = slice_str(value),
                      .create_revision = rig->revision,
                      .mod_revision = rig->revision};
    directory_put(rig->directory, NULL, &kv, NOW_MS);
    directory_update(rig->directory, NOW_MS);
}

static void expire(rig_t *rig, const char *key)
{
    char path[600];
    snprintf(path, sizeof path, "/services/%s", key);
    native_kv_t kv = {.key = slice_str(path), .mod_revision = ++rig->revision};
    removal_t removal = {.cause = REMOVAL_EXPIRED, .ttl_s = 10};
    directory_delete(rig->directory, NULL, &kv, removal, NOW_MS);
    directory_update(rig->directory, NOW_MS);
}

/* Returns the response's sections as text, one record per line, or "" if there is no response. */
static const char *deliver(rig_t *rig, dns_request_t ask)
{
    ldns_pkt_free(rig->packet);
    rig->packet = NULL;
    rig->text[0] = '\0';
    buf_clear(&rig->answer);
    ask.directory = ask.directory ? ask.directory : rig->directory;
    dns_answer(rig->dns, &ask, &rig->answer);
    if (rig->answer.len == 0) {
        return rig->text;
    }
    assert_int_equal(ldns_wire2pkt(&rig->packet, rig->answer.data, rig->answer.len), 0);
    ldns_rr_list *all = ldns_pkt_all_noquestion(rig->packet);
    char *text = ldns_rr_list2str(all);
    snprintf(rig->text, sizeof rig->text, "%s", text);
    free(text);
    ldns_rr_list_deep_free(all);
    return rig->text;
}

typedef struct {
    const char *name;
    ldns_rr_type type;
    ldns_rr_class class;
    uint16_t edns_bytes;
    dns_transport_t transport;
    bool is_refused, must_truncate;
    size_t budget_bytes;
    uint8_t client[4];
} question_t;

static const char *ask(rig_t *rig, question_t question)
{
    uint8_t *wire = NULL;
    size_t len = 0;
    ldns_pkt *query =
        ldns_pkt_query_new(ldns_dname_new_frm_str(question.name), question.type,
                           question.class ? question.class : LDNS_RR_CLASS_IN, LDNS_RD);
    ldns_pkt_set_edns_udp_size(query, question.edns_bytes);
    ldns_pkt_set_id(query, 4711);
    assert_int_equal(ldns_pkt2wire(&wire, query, &len), 0);
    const char *text =
        deliver(rig, (dns_request_t){.message = slice(wire, len),
                                     .client = slice(question.client, sizeof question.client),
                                     .transport = question.transport,
                                     .is_refused = question.is_refused,
                                     .must_truncate = question.must_truncate,
                                     .budget_bytes = question.budget_bytes});
    assert_int_equal(ldns_pkt_id(rig->packet), 4711);
    assert_true(ldns_pkt_qr(rig->packet));
    free(wire);
    ldns_pkt_free(query);
    return text;
}

#define ASK(of, ...) ask(rig, (question_t){.name = of, .type = __VA_ARGS__})
#define SOA          "quoral.\t5\tIN\tSOA\tquoral. quoral. 1 3600 600 86400 5\n"

static void assert_code(const rig_t *rig, ldns_pkt_rcode code)
{
    assert_int_equal(ldns_pkt_get_rcode(rig->packet), code);
}

TEST(a_service_resolves_to_its_ready_instances)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "tcp://10.0.0.7:5555", "");
    put(rig, "resize/b", "[2001:db8::1]:5555", "");
    put(rig, "resize/c", "10.0.0.8", ",\"state\":\"draining\"");
    put(rig, "resize/d", "10.0.0.9", ",\"weight\":0");
    put(rig, "resize/e", "ipc:///run/resize", "");
    put(rig, "resize/f", "tcp://0.0.0.0:1", "");
    assert_string_equal(ASK("resize.service.quoral.", LDNS_RR_TYPE_A),
                        "resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    assert_code(rig, LDNS_RCODE_NOERROR);
    assert_true(ldns_pkt_aa(rig->packet) && ldns_pkt_rd(rig->packet) && !ldns_pkt_ra(rig->packet));
    assert_string_equal(ASK("resize.service.quoral.", LDNS_RR_TYPE_AAAA),
                        "resize.service.quoral.\t5\tIN\tAAAA\t2001:db8::1\n");
}

TEST(the_question_comes_back_as_it_was_written)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "10.0.0.7:80", "");
    assert_string_equal(ASK("ReSiZe.SErvice.quoRAL.", LDNS_RR_TYPE_A),
                        "ReSiZe.SErvice.quoRAL.\t5\tIN\tA\t10.0.0.7\n");
    put(rig, "RESIZE/a", "10.0.0.8:80", ""); /* the lower-case service wins */
    assert_string_equal(ASK("RESIZE.service.quoral.", LDNS_RR_TYPE_A),
                        "RESIZE.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
}

TEST(srv_has_ports_weights_and_names_that_lead_to_addresses)
{
    rig_t *rig = *state;
    put(rig, "resize/web-1", "http://10.0.0.7/", ",\"weight\":3");
    assert_string_equal(ASK("resize.service.quoral.", LDNS_RR_TYPE_SRV),
                        "resize.service.quoral.\t5\tIN\tSRV\t0 3 80 web-1.resize.service.quoral.\n"
                        "web-1.resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    assert_string_equal(
        ASK("_resize._tcp.service.quoral.", LDNS_RR_TYPE_SRV),
        "_resize._tcp.service.quoral.\t5\tIN\tSRV\t0 3 80 web-1.resize.service.quoral.\n"
        "web-1.resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    assert_string_equal(ASK("web-1.resize.service.quoral.", LDNS_RR_TYPE_A),
                        "web-1.resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    assert_string_equal(ASK("_resize._tcp.service.quoral.", LDNS_RR_TYPE_A), SOA);
    assert_code(rig, LDNS_RCODE_NOERROR);
}

TEST(an_instance_without_a_valid_dns_name_is_named_by_its_address)
{
    rig_t *rig = *state;
    put(rig, "resize/10.0.0.7:5555", "10.0.0.7:5555", "");
    assert_string_equal(
        ASK("resize.service.quoral.", LDNS_RR_TYPE_SRV),
        "resize.service.quoral.\t5\tIN\tSRV\t0 1 5555 10-0-0-7.resize.service.quoral.\n"
        "10-0-0-7.resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    assert_string_equal(ASK("10-0-0-7.resize.service.quoral.", LDNS_RR_TYPE_A),
                        "10-0-0-7.resize.service.quoral.\t5\tIN\tA\t10.0.0.7\n");
    put(rig, "six/Web", "tcp://[2001:db8::1]:1", "");
    assert_non_null(strstr(ASK("six.service.quoral.", LDNS_RR_TYPE_SRV),
                           "20010db8000000000000000000000001.six.service.quoral."));
    assert_non_null(strstr(ASK("web.six.service.quoral.", LDNS_RR_TYPE_AAAA), "2001:db8::1"));
}

TEST(names_with_dots_are_found_and_never_mixed_up)
{
    rig_t *rig = *state;
    put(rig, "api/v1", "10.0.0.1:1", "");
    assert_non_null(strstr(ASK("v1.api.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.1"));
    put(rig, "v1.api/x.example", "10.0.0.2:1", "");
    assert_non_null(strstr(ASK("v1.api.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.2"));
    assert_non_null(strstr(ASK("v1\\.api.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.2"));
    /* The instance "v1" of "api" can still be reached through the target of its SRV record. */
    assert_non_null(strstr(ASK("api.service.quoral.", LDNS_RR_TYPE_SRV), "10-0-0-1.api.service"));
    assert_non_null(strstr(ASK("10-0-0-1.api.service.quoral.", LDNS_RR_TYPE_A), "\t10.0.0.1\n"));
    assert_non_null(strstr(ASK("_v1.api._tcp.service.quoral.", LDNS_RR_TYPE_SRV),
                           " x.example.v1.api.service.quoral."));
    assert_non_null(strstr(ASK("x.example.v1.api.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.2"));
}

TEST(an_empty_non_terminal_exists)
{
    rig_t *rig = *state;
    put(rig, "v1.api/x.example", "10.0.0.2:1", "");
    static const char *const between[] = {"quoral.", "service.quoral.", "_tcp.service.quoral.",
                                          "api.service.quoral.", "example.v1.api.service.quoral."};
    for (size_t i = 0; i < sizeof between / sizeof *between; i++) {
        assert_string_equal(ASK(between[i], LDNS_RR_TYPE_A), SOA);
        assert_code(rig, LDNS_RCODE_NOERROR);
    }
    static const char *const missing[] = {"pi.service.quoral.",
                                          "a.quoral.",
                                          "_tcp.quoral.",
                                          "b.v1.api.service.quoral.",
                                          "_x._tcp.service.quoral.",
                                          "v1.api._tcp.service.quoral."};
    for (size_t i = 0; i < sizeof missing / sizeof *missing; i++) {
        assert_string_equal(ASK(missing[i], LDNS_RR_TYPE_A), SOA);
        assert_code(rig, LDNS_RCODE_NXDOMAIN);
    }
}

TEST(unresolved_hosts_are_aliases_and_targets)
{
    rig_t *rig = *state;
    put(rig, "web/a", "https://web1.example.com/x", "");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_A),
                        "web.service.quoral.\t0\tIN\tCNAME\tweb1.example.com.\n");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_SRV),
                        "web.service.quoral.\t5\tIN\tSRV\t0 1 443 web1.example.com.\n");
    assert_string_equal(ASK("a.web.service.quoral.", LDNS_RR_TYPE_AAAA),
                        "a.web.service.quoral.\t5\tIN\tCNAME\tweb1.example.com.\n");
    put(rig, "web/b", "10.0.0.1:443", "");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_A),
                        "web.service.quoral.\t5\tIN\tA\t10.0.0.1\n");
}

static void finish_lookup(rig_t *rig, const char *name, const char *first, const char *second)
{
    dns_addresses_t found = {.items = {address_read(first), address_read(second)}, .count = 2};
    assert_string_equal(dns_hosts_next_lookup(dns_host_cache(rig->dns)), name);
    dns_hosts_finish(dns_host_cache(rig->dns), name, &found, 0);
}

TEST(a_resolved_host_is_listed_with_its_addresses)
{
    rig_t *rig = *state;
    put(rig, "web/a", "web1.lan:80", "");
    ASK("web.service.quoral.", LDNS_RR_TYPE_A);
    finish_lookup(rig, "web1.lan", "10.0.0.1", "fd00::1");
    assert_string_equal(ASK("a.web.service.quoral.", LDNS_RR_TYPE_AAAA),
                        "a.web.service.quoral.\t5\tIN\tAAAA\tfd00::1\n");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_SRV),
                        "web.service.quoral.\t5\tIN\tSRV\t0 1 80 web1.lan.\n"
                        "web1.lan.\t5\tIN\tA\t10.0.0.1\nweb1.lan.\t5\tIN\tAAAA\tfd00::1\n");
    put(rig, "web/same", "web1.lan:81", "");
    put(rig, "web/unresolved", "web2.lan:80", "");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_A),
                        "web.service.quoral.\t5\tIN\tA\t10.0.0.1\n");
}

TEST(only_local_clients_get_the_loopback_address_of_a_host)
{
    rig_t *rig = *state;
    put(rig, "web/a", "db1:80", "");
    ASK("web.service.quoral.", LDNS_RR_TYPE_A);
    finish_lookup(rig, "db1", "127.0.1.1", "::1");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_A, .client = {127, 0, 0, 1}),
                        "web.service.quoral.\t5\tIN\tA\t127.0.1.1\n");
    assert_string_equal(ASK("web.service.quoral.", LDNS_RR_TYPE_A, .client = {10, 0, 0, 9}),
                        "web.service.quoral.\t0\tIN\tCNAME\tdb1.\n");
}

TEST(txt_records_hold_the_metadata)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "10.0.0.7:80", ",\"metadata\":{\"zone\":\"a \\\"b\\\"\"}");
    assert_string_equal(ASK("resize.service.quoral.", LDNS_RR_TYPE_TXT),
                        "resize.service.quoral.\t5\tIN\tTXT\t\"instance=a\" "
                        "\"address=10.0.0.7:80\" \"zone=a \\\"b\\\"\"\n");
}

TEST(suspects_come_second)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "10.0.0.1:1", "");
    put(rig, "resize/b", "10.0.0.2:1", "");
    put(rig, "resize/c", "10.0.0.3:1", "");
    expire(rig, "resize/a");
    expire(rig, "resize/c");
    expire(rig, "resize/b"); /* all were removed at the same time */
    assert_non_null(strstr(ASK("resize.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.1"));
    assert_non_null(strstr(ASK("resize.service.quoral.", LDNS_RR_TYPE_SRV), "SRV\t1 1 1 a."));
    put(rig, "resize/b", "10.0.0.2:1", "");
    assert_string_equal(ASK("resize.service.quoral.", LDNS_RR_TYPE_A),
                        "resize.service.quoral.\t5\tIN\tA\t10.0.0.2\n");
    const char *both = ASK("resize.service.quoral.", LDNS_RR_TYPE_SRV);
    assert_non_null(strstr(both, "SRV\t0 1 1 b."));
    assert_non_null(strstr(both, "SRV\t1 1 1 a."));
}

TEST(the_first_address_is_drawn_by_weight)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "10.0.0.1:1", ",\"weight\":3");
    put(rig, "resize/b", "10.0.0.2:1", ",\"weight\":1");
    size_t first = 0;
    for (int i = 0; i < 4000; i++) {
        const char *text = ASK("resize.service.quoral.", LDNS_RR_TYPE_A);
        first += strstr(text, "10.0.0.1") < strstr(text, "10.0.0.2");
    }
    assert_in_range(first, 2850, 3150);
}

TEST(a_truncated_answer_is_complete_over_tcp)
{
    rig_t *rig = *state;
    for (int i = 0; i < 200; i++) {
        char key[32];
        char address[32];
        snprintf(key, sizeof key, "big/i%d", i);
        snprintf(address, sizeof address, "10.0.1.%d:80", i);
        put(rig, key, address, ",\"weight\":1000000");
    }
    static const ldns_rr_type types[] = {LDNS_RR_TYPE_A, LDNS_RR_TYPE_SRV, LDNS_RR_TYPE_TXT};
    for (size_t i = 0; i < 3; i++) {
        ASK("big.service.quoral.", types[i]);
        assert_true(ldns_pkt_tc(rig->packet));
        assert_in_range(rig->answer.len, 400, 512);
        ASK("big.service.quoral.", types[i], .edns_bytes = 1232);
        assert_true(ldns_pkt_tc(rig->packet));
        assert_in_range(rig->answer.len, 1100, 1232);
        ASK("big.service.quoral.", types[i], .transport = DNS_TCP);
        assert_false(ldns_pkt_tc(rig->packet));
        assert_int_equal(ldns_pkt_ancount(rig->packet), 200);
    }
    assert_non_null(strstr(ASK("big.service.quoral.", LDNS_RR_TYPE_SRV), "SRV\t0 65535 80 i"));
    assert_string_equal(ASK("big.service.quoral.", LDNS_RR_TYPE_A, .must_truncate = true), "");
    assert_true(ldns_pkt_tc(rig->packet));
    assert_int_equal(rig->metrics.values[METRIC_DNS_TRUNCATED], 8);
}

/* ---- subsets ---- */

static const ldns_rr_type subset_types[] = {LDNS_RR_TYPE_A, LDNS_RR_TYPE_AAAA, LDNS_RR_TYPE_SRV,
                                            LDNS_RR_TYPE_TXT};

/* Registers instances of the service "big", with IPv4 and IPv6 addresses and names of different lengths. */
static void put_many(rig_t *rig, int from, int to)
{
    for (int i = from; i < to; i++) {
        char key[64];
        char address[32];
        snprintf(key, sizeof key, "big/%0*d", 1 + i % 9, 9999 - i);
        snprintf(address, sizeof address, i % 2 ? "[fd00::%d:%d]:80" : "10.0.%d.%d:80", i / 250,
                 i % 250);
        put(rig, key, address, i % 3 ? "" : ",\"weight\":7");
    }
}

/* Returns the sorted records of all sections of the answer. The caller frees the list. */
static ldns_rr_list *ask_sorted(rig_t *rig, question_t question)
{
    question.name = "big.service.quoral.";
    ask(rig, question);
    ldns_rr_list *records = ldns_pkt_all_noquestion(rig->packet);
    ldns_rr_list_sort(records);
    return records;
}

static void assert_same_subset(rig_t *rig, question_t question, const ldns_rr_list *expected)
{
    ldns_rr_list *records = ask_sorted(rig, question);
    assert_int_equal(ldns_rr_list_compare(records, expected), 0);
    ldns_rr_list_deep_free(records);
}

TEST(an_answer_is_as_large_as_the_client_allows)
{
    rig_t *rig = *state;
    put_many(rig, 0, 100);
    ASK("big.service.quoral.", LDNS_RR_TYPE_SRV, .edns_bytes = 8192);
    assert_false(ldns_pkt_tc(rig->packet));
    assert_int_equal(ldns_pkt_ancount(rig->packet), 100);
    assert_int_equal(ldns_pkt_arcount(rig->packet), 100);
    for (uint16_t size = 500; size < 600; size++) {
        ASK("big.service.quoral.", LDNS_RR_TYPE_A, .edns_bytes = size);
        size_t room = size < 512 ? 512 : size;
        assert_true(ldns_pkt_tc(rig->packet));
        assert_in_range(rig->answer.len, room - 15, room); /* an A record has 16 bytes */
    }
}

TEST(an_answer_above_the_budget_has_no_records_rather_than_fewer)
{
    rig_t *rig = *state;
    put_many(rig, 0, 100);
    ASK("big.service.quoral.", LDNS_RR_TYPE_A, .edns_bytes = 8192);
    size_t size = rig->answer.len;
    ASK("big.service.quoral.", LDNS_RR_TYPE_A, .edns_bytes = 8192, .budget_bytes = size);
    assert_int_equal(ldns_pkt_ancount(rig->packet), 50);
    assert_string_equal(
        ASK("big.service.quoral.", LDNS_RR_TYPE_A, .edns_bytes = 8192, .budget_bytes = size - 1),
        "");
    assert_true(ldns_pkt_tc(rig->packet));
    assert_code(rig, LDNS_RCODE_NOERROR);
}

TEST(every_member_returns_the_same_subset)
{
    rig_t *rig = *state;
    static const question_t sizes[] = {
        {0}, {.edns_bytes = 1232}, {.edns_bytes = 4096}, {.transport = DNS_TCP}};
    put_many(rig, 0, 2 * LIMIT_DNS_INSTANCES + 100);
    for (size_t i = 0; i < 16; i++) {
        question_t question = sizes[i % 4];
        question.type = subset_types[i / 4];
        ldns_rr_list *first = ask_sorted(rig, question);
        assert_true(ldns_pkt_ancount(rig->packet) > 1);
        dns_destroy(&rig->dns);
        rig->dns = dns_new(&(dns_cfg_t){
            .zone = "quoral", .ttl_s = TTL_S, .seed = 2 + i, .metrics = &rig->metrics});
        assert_same_subset(rig, question, first);
        ldns_rr_list_deep_free(first);
    }
}

TEST(clients_get_different_subsets_that_cover_all_instances_evenly)
{
    enum { CLIENTS = 1000, INSTANCES = 100 };
    rig_t *rig = *state;
    size_t times[2 * INSTANCES] = {0};
    put_many(rig, 0, 2 * INSTANCES);
    for (int i = 0; i < CLIENTS; i++) {
        ASK("big.service.quoral.", LDNS_RR_TYPE_A,
            .client = {10, 1, (uint8_t)(i >> 8), (uint8_t)i});
        for (size_t k = 0; k < ldns_pkt_ancount(rig->packet); k++) {
            ldns_rr *record = ldns_rr_list_rr(ldns_pkt_answer(rig->packet), k);
            times[ldns_rdf_data(ldns_rr_rdf(record, 0))[3]]++;
        }
    }
    size_t mean = (size_t)CLIENTS * ldns_pkt_ancount(rig->packet) / INSTANCES;
    for (size_t i = 0; i < 2 * INSTANCES; i += 2) { /* those with IPv4 addresses */
        assert_in_range(times[i], mean * 3 / 4, mean * 5 / 4);
    }
}

TEST(the_same_targets_get_additional_records_if_only_some_fit)
{
    rig_t *rig = *state;
    const question_t question = {.type = LDNS_RR_TYPE_SRV, .edns_bytes = 1232};
    put_many(rig, 0, 20);
    ldns_rr_list *first = ask_sorted(rig, question);
    assert_false(ldns_pkt_tc(rig->packet));
    assert_in_range(ldns_pkt_arcount(rig->packet), 1, 19);
    for (int i = 0; i < 10; i++) {
        assert_same_subset(rig, question, first);
    }
    ldns_rr_list_deep_free(first);
}

TEST(an_instance_that_comes_or_goes_changes_at_most_one_record)
{
    rig_t *rig = *state;
    const question_t question = {.type = LDNS_RR_TYPE_A};
    size_t changes = 0;
    put_many(rig, 0, 100);
    ldns_rr_list *before = ask_sorted(rig, question);
    for (int i = 0; i < 20; i++) {
        char key[32];
        snprintf(key, sizeof key, "big/new%d", i);
        put(rig, key, "10.9.9.9:80", "");
        ldns_rr_list *after = ask_sorted(rig, question);
        size_t lost = 0;
        for (size_t k = 0; k < ldns_rr_list_rr_count(before); k++) {
            lost += !ldns_rr_list_contains_rr(after, ldns_rr_list_rr(before, k));
        }
        assert_int_equal(lost, strstr(rig->text, "\t10.9.9.9\n") != NULL);
        changes += lost;
        ldns_rr_list_deep_free(after);
        expire(rig, key);
        assert_same_subset(rig, question, before);
    }
    assert_true(changes > 0);
    ldns_rr_list_deep_free(before);
}

TEST(a_subset_is_still_shuffled)
{
    rig_t *rig = *state;
    bool was_first[256] = {false};
    size_t distinct = 0;
    put_many(rig, 0, 100);
    for (int i = 0; i < 2000; i++) {
        ASK("big.service.quoral.", LDNS_RR_TYPE_A);
        ldns_rr *first = ldns_rr_list_rr(ldns_pkt_answer(rig->packet), 0);
        uint8_t host = ldns_rdf_data(ldns_rr_rdf(first, 0))[3];
        distinct += !was_first[host];
        was_first[host] = true;
    }
    assert_int_equal(distinct, ldns_pkt_ancount(rig->packet));
}

TEST(a_record_that_can_never_fit_does_not_hide_the_others)
{
    rig_t *rig = *state;
    char metadata[600];
    snprintf(metadata, sizeof metadata, ",\"metadata\":{\"a\":\"%0240d\",\"b\":\"%0240d\"}", 0, 0);
    put(rig, "big/large", "10.0.0.1:80", metadata);
    put(rig, "big/small", "10.0.0.2:80", "");
    assert_non_null(strstr(ASK("big.service.quoral.", LDNS_RR_TYPE_TXT), "instance=small"));
    assert_true(ldns_pkt_tc(rig->packet));
}

TEST(a_rare_kind_of_address_is_found_among_more_than_an_answer_holds)
{
    rig_t *rig = *state;
    for (int i = 0; i < 2 * LIMIT_DNS_INSTANCES; i++) {
        char key[32];
        char address[32];
        snprintf(key, sizeof key, "big/i%d", i);
        snprintf(address, sizeof address, "10.0.%d.%d", i / 250, i % 250);
        put(rig, key, address, ",\"weight\":1000000");
    }
    put(rig, "big/rare", "[fd00::1]:80", "");
    assert_non_null(strstr(ASK("big.service.quoral.", LDNS_RR_TYPE_AAAA), "AAAA\tfd00::1\n"));
    assert_non_null(strstr(ASK("big.service.quoral.", LDNS_RR_TYPE_SRV), " 80 rare."));
    ASK("big.service.quoral.", LDNS_RR_TYPE_A, .transport = DNS_TCP);
    assert_int_equal(ldns_pkt_ancount(rig->packet), LIMIT_DNS_INSTANCES);
}

TEST(other_questions_are_refused)
{
    rig_t *rig = *state;
    put(rig, "resize/a", "10.0.0.7:80", "");
    static const question_t others[] = {
        {.name = "example.com.", .type = LDNS_RR_TYPE_A},
        {.name = ".", .type = LDNS_RR_TYPE_NS},
        {.name = "notquoral.", .type = LDNS_RR_TYPE_A},
        {.name = "resize.service.quoral.", .type = LDNS_RR_TYPE_AXFR},
        {.name = "version.bind.", .type = LDNS_RR_TYPE_TXT, .class = LDNS_RR_CLASS_CH},
        {.name = "resize.service.quoral.", .type = LDNS_RR_TYPE_A, .is_refused = true},
    };
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_string_equal(ask(rig, others[i]), "");
        assert_code(rig, LDNS_RCODE_REFUSED);
        assert_false(ldns_pkt_aa(rig->packet));
    }
    assert_non_null(strstr(ASK("resize.service.quoral.", LDNS_RR_TYPE_ANY), "RFC8482"));
    assert_non_null(strstr(ASK("quoral.", LDNS_RR_TYPE_SOA), SOA));
}

/* The name's last label is shorter than the zone's, so a careless comparison would read past its end. */
TEST(the_longest_name_is_not_read_past_its_end)
{
    rig_t *rig = *state;
    char name[2 * 127 + 1];
    for (size_t i = 0; i + 1 < sizeof name; i += 2) {
        memcpy(name + i, "a.", 3);
    }
    assert_string_equal(ask(rig, (question_t){.name = name, .type = LDNS_RR_TYPE_A}), "");
    assert_code(rig, LDNS_RCODE_REFUSED);
}

/* A query for resize.service.quoral, which the test modifies. */
static slice_t query_with(uint8_t out[600], size_t at, uint8_t byte, const char *more, size_t len)
{
    static const char query[] = "\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00"
                                "\x06resize\x07service\x06quoral\x00\x00\x01\x00\x01";
    memcpy(out, query, sizeof query - 1);
    memcpy(out + sizeof query - 1, more, len);
    out[at] = byte;
    return slice(out, sizeof query - 1 + len);
}

TEST(bad_queries_get_an_error_or_nothing)
{
    rig_t *rig = *state;
    uint8_t bytes[600];
    static const char edns[] = "\x00\x00\x29\x10\x00\x00\x01\x80\x00\x00\x00"; /* version 1, DO */
    put(rig, "resize/a", "10.0.0.7:80", "");
    deliver(rig, (dns_request_t){.message = query_with(bytes, 0, 0, "", 0)});
    assert_code(rig, LDNS_RCODE_NOERROR);
    deliver(rig, (dns_request_t){.message = query_with(bytes, 2, 0x80, "", 0)}); /* a response */
    assert_null(rig->packet);
    deliver(rig, (dns_request_t){.message = slice(bytes, 11)});
    assert_null(rig->packet);
    deliver(rig, (dns_request_t){.message = query_with(bytes, 2, 0x28, "", 0)}); /* an update */
    assert_code(rig, LDNS_RCODE_NOTIMPL);
    static const size_t counts[] = {5, 7, 9, 11};
    for (size_t i = 0; i < 4; i++) {
        deliver(rig, (dns_request_t){.message = query_with(bytes, counts[i], 2, "", 0)});
        assert_code(rig, LDNS_RCODE_FORMERR);
    }
    deliver(rig, (dns_request_t){.message = query_with(bytes, 11, 1, edns, sizeof edns - 1)});
    assert_code(rig, LDNS_RCODE_NOERROR); /* the lower bits of BADVERS */
    assert_int_equal(ldns_pkt_edns_extended_rcode(rig->packet), 1);
    assert_true(ldns_pkt_edns_do(rig->packet));
    assert_int_equal(ldns_pkt_ancount(rig->packet), 0);
}

/* A TCP response has up to 64 KiB. Each name length reaches that limit at a different offset. */
TEST(an_answer_that_is_full_keeps_its_question)
{
    rig_t *rig = *state;
    for (int len = 40; len < 63; len++) {
        for (int i = 0; i < LIMIT_DNS_INSTANCES; i++) {
            char key[80];
            char address[40];
            snprintf(key, sizeof key, "s%d/%0*d", len, len, i);
            snprintf(address, sizeof address, "[2001:db8::%x]:1", i + 1);
            put(rig, key, address, "");
        }
        char name[40];
        snprintf(name, sizeof name, "s%d.service.quoral.", len);
        (void)ask(rig, (question_t){.name = name, .type = LDNS_RR_TYPE_SRV, .transport = DNS_TCP});
        ldns_rr *question = ldns_rr_list_rr(ldns_pkt_question(rig->packet), 0);
        char *text = ldns_rdf2str(ldns_rr_owner(question));
        assert_string_equal(text, name);
        free(text);
        assert_int_equal(ldns_rr_get_type(question), LDNS_RR_TYPE_SRV);
        assert_int_equal(ldns_pkt_ancount(rig->packet), LIMIT_DNS_INSTANCES);
    }
}

TEST(a_network_has_a_budget_per_second)
{
    enum { SECOND = 1000000 };
    dns_budget_t budget = {.seed = 1};
    const slice_t host = slice("\x20\x01\x0d\xb8\0\0\0\1\0\0\0\0\0\0\0\1", 16);
    const slice_t beside = slice("\x20\x01\x0d\xb8\0\0\0\1\0\0\0\0\0\0\0\2", 16);
    const slice_t other = slice("\x20\x01\x0d\xb8\0\0\0\2\0\0\0\0\0\0\0\1", 16);
    const slice_t here = slice("\x7f\0\0\1", 4);
    dns_budget_spend(&budget, host, LIMIT_DNS_UDP_BYTES_PER_S - 1, SECOND);
    assert_int_equal(dns_budget_left(&budget, beside, SECOND), 1);
    dns_budget_spend(&budget, host, 1, SECOND);
    assert_int_equal(dns_budget_left(&budget, beside, 2 * SECOND - 1), 0);
    assert_int_equal(dns_budget_left(&budget, other, SECOND), LIMIT_DNS_UDP_BYTES_PER_S);
    assert_int_equal(dns_budget_left(&budget, host, 2 * SECOND), LIMIT_DNS_UDP_BYTES_PER_S);
    dns_budget_spend(&budget, here, 2 * LIMIT_DNS_UDP_BYTES_PER_S, SECOND);
    assert_int_equal(dns_budget_left(&budget, here, SECOND), LIMIT_DNS_UDP_BYTES_PER_S);
    dns_budget_spend(&budget, slice("\xc0\0\2\1", 4), LIMIT_DNS_UDP_BYTES_PER_S, SECOND);
    assert_int_equal(dns_budget_left(&budget, slice("\xc0\0\2\2", 4), SECOND), 0);
    assert_int_equal(dns_budget_left(&budget, slice("\xc0\0\3\1", 4), SECOND),
                     LIMIT_DNS_UDP_BYTES_PER_S);
}

/* ---- filters ---- */

/* Returns the last digits of the addresses in an A answer, or of the ports in an SRV answer, in order. */
static const char *selected(rig_t *rig, const char *conditions, ldns_rr_type type)
{
    static char digits[11];
    char name[300];
    snprintf(name, sizeof name, "web.service.%s.filter.quoral.", conditions);
    ASK(name, type);
    assert_code(rig, LDNS_RCODE_NOERROR);
    const ldns_rr_list *records = ldns_pkt_answer(rig->packet);
    size_t n = 0;
    for (uint8_t digit = 1; digit <= 9; digit++) {
        for (size_t i = 0; i < ldns_rr_list_rr_count(records); i++) {
            const ldns_rdf *field =
                ldns_rr_rdf(ldns_rr_list_rr(records, i), type == LDNS_RR_TYPE_SRV ? 2 : 0);
            if (ldns_rdf_data(field)[ldns_rdf_size(field) - 1] == digit) {
                digits[n++] = (char)('0' + digit);
            }
        }
    }
    digits[n] = '\0';
    return digits;
}

#define METADATA(zone, version) ",\"metadata\":{\"zone\":\"" zone "\",\"version\":\"" version "\"}"

TEST(conditions_select_instances_by_their_metadata)
{
    rig_t *rig = *state;
    put(rig, "web/a", "10.0.0.1:1", METADATA("eu-1a", "2"));
    put(rig, "web/b", "10.0.0.2:2", METADATA("eu-1b", "2"));
    put(rig, "web/c", "10.0.0.3:3", METADATA("EU_1a", "v2.1"));
    put(rig, "web/d", "10.0.0.4:4", METADATA("\xe5\x8c\x97", "20"));
    put(rig, "web/e", "10.0.0.5:5", "");
    assert_string_equal(selected(rig, "version-2", LDNS_RR_TYPE_A), "12");
    assert_string_equal(selected(rig, "Zone-EU-1a", LDNS_RR_TYPE_SRV), "13");
    assert_string_equal(selected(rig, "version-v2-1.zone-eu_1a", LDNS_RR_TYPE_A), "3");
    assert_string_equal(selected(rig, "zone-\\229\\140\\151", LDNS_RR_TYPE_A), "4");
    static const char *const nothing[] = {"version-3", "version-", "zone-eu", "zone----",
                                          "version-2.version-20"};
    for (size_t i = 0; i < sizeof nothing / sizeof *nothing; i++) {
        assert_string_equal(selected(rig, nothing[i], LDNS_RR_TYPE_A), "");
    }
    assert_string_equal(
        ASK("_web._tcp.service.version-20.filter.quoral.", LDNS_RR_TYPE_SRV),
        "_web._tcp.service.version-20.filter.quoral.\t5\tIN\tSRV\t0 1 4 d.web.service.quoral.\n"
        "d.web.service.quoral.\t5\tIN\tA\t10.0.0.4\n");
    assert_non_null(
        strstr(ASK("a.web.service.version-2.filter.quoral.", LDNS_RR_TYPE_A), "10.0.0.1"));
    assert_string_equal(ASK("d.web.service.version-2.filter.quoral.", LDNS_RR_TYPE_A), SOA);
}

static void assert_selected(rig_t *rig, const char *conditions, const char *addresses,
                            const char *ports)
{
    assert_string_equal(selected(rig, conditions, LDNS_RR_TYPE_A), addresses);
    assert_string_equal(selected(rig, conditions, LDNS_RR_TYPE_SRV), ports);
}

TEST(a_preferred_zone_is_used_unless_another_has_better_instances)
{
    rig_t *rig = *state;
    put(rig, "web/a", "10.0.0.1:1", METADATA("a", "1") ",\"suspect_ms\":60000");
    put(rig, "web/b", "10.0.0.2:2", METADATA("b", "2") ",\"suspect_ms\":60000");
    put(rig, "web/c", "10.0.0.3:3", METADATA("c", "2") ",\"weight\":0");
    assert_selected(rig, "prefer-zone-a", "1", "1");
    assert_selected(rig, "prefer-zone-c", "12", "12");
    assert_selected(rig, "prefer-zone-a.version-2", "2", "2");
    put(rig, "web/c", "ipc:///run/web", METADATA("c", "2"));
    assert_selected(rig, "prefer-zone-c", "12", "12");
    put(rig, "web/c", "no instance\"", "");
    expire(rig, "web/a");
    expire(rig, "web/b");
    assert_selected(rig, "prefer-zone-a", "1", "1");
    assert_selected(rig, "prefer-zone-c", "12", "12");
    put(rig, "web/b", "10.0.0.2:2", METADATA("b", "2"));
    assert_selected(rig, "prefer-zone-a", "2", "12"); /* the suspect has priority 1 */
}

TEST(filters_have_a_branch_of_their_own_in_which_every_step_exists)
{
    rig_t *rig = *state;
    put(rig, "web/a", "10.0.0.1:1", METADATA("a", "1"));
    put(rig, "web.service.zone-a.filter/a", "10.0.0.2:2", "");
    assert_non_null(
        strstr(ASK("web.service.zone-a.filter.service.quoral.", LDNS_RR_TYPE_A), "10.0.0.2"));
    static const char *const steps[] = {
        "",
        "zone-a.",
        "prefer-zone-a.a-b.",
        "service.zone-a.",
        "_tcp.service.a-b.",
        "web.service.a-1.a-2.a-3.a-4.a-5.a-6.a-7.a-8.prefer-zone-a."};
    static const char *const missing[] = {"zone.",
                                          "web.zone-a.",
                                          "web.service.zone.",
                                          "none.service.zone-a.",
                                          "web.service.prefer-zone-a.prefer-zone-b.",
                                          "web.service.a-1.a-2.a-3.a-4.a-5.a-6.a-7.a-8.a-9."};
    for (size_t i = 0; i < 2 * (sizeof steps / sizeof *steps); i++) {
        char name[300];
        snprintf(name, sizeof name, "%sfilter.quoral.", i % 2 ? missing[i / 2] : steps[i / 2]);
        assert_string_equal(ASK(name, LDNS_RR_TYPE_A), SOA);
        assert_code(rig, i % 2 ? LDNS_RCODE_NXDOMAIN : LDNS_RCODE_NOERROR);
    }
}

/* The oracle spells each entry out as a label, which the filter never does. */
TEST(a_condition_matches_exactly_the_entries_with_its_spelling)
{
    prng_t random = {.state = 35};
    size_t matches = 0;
    for (int round = 0; round < 20000; round++) {
        char texts[3][5] = {""};
        char spelled[3][5] = {""};
        for (size_t k = 0; k < 3; k++) {
            for (size_t i = 0, len = prng_below(&random, k == 2 ? 5 : 3); i < len; i++) {
                size_t which = prng_below(&random, 6);
                texts[k][i] = "aA-._\xc3"[which];
                spelled[k][i] = "aa---\xc3"[which];
            }
        }
        char label[12];
        snprintf(label, sizeof label, "%s-%s", spelled[0], spelled[1]);
        instance_t instance = {.metadata = &(instance_metadata_t){texts[0], texts[1]},
                               .metadata_n = 1};
        dns_filter_t filter = {0};
        bool is_match =
            dns_filter_add(&filter, slice_str(texts[2])) && dns_filter_matches(&filter, &instance);
        assert_int_equal(is_match, strcmp(label, spelled[2]) == 0);
        matches += is_match;
    }
    assert_true(matches > 100);
}
