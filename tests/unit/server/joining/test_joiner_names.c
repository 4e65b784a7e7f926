/* One open joiner whose --join has the names a, b and c. The last character of a URL's host says who answers there:
 * `a` is this process, `b` and `c` are members, `d` is chosen by the test, and `f` is silent. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "server/joining/joiner.h"
#include "tests/support/test.h"

/* A silent address gets 6 polls to answer, and 48 if it accepts connections. */
enum { CLUSTER = 0x77, FEW_POLLS = 3, MANY_POLLS = 20 };

static struct {
    joiner_t *joiner;
    joiner_cfg_t cfg;
    urls_t own, founders;
    uint64_t now_us;
    uint64_t clusters['f' + 1]; /* by host; 0 = the process is empty */
    bool is_d_silent, has_applied;
    bytes_t *evidence;
    char *text;
} t;

static void start(void)
{
    joiner_destroy(&t.joiner);
    t.cfg.seed++;
    t.cfg.evidence = bytes_slice(t.evidence);
    t.joiner = joiner_new(&t.cfg, t.now_us);
}

static int set_up(void **state)
{
    (void)state;
    memset(&t, 0, sizeof t);
    assert_null(urls_parse(&t.own, "http://a:1"));
    assert_null(urls_parse(&t.founders, "http://a:1,http://b:1,http://c:1"));
    t.cfg = (joiner_cfg_t){.name = "a",
                           .peer_urls = &t.own,
                           .founders = &t.founders,
                           .is_founder = true,
                           .is_open = true,
                           .incarnation = 1,
                           .election_timeout_us = 1000000};
    t.clusters['b'] = t.clusters['c'] = CLUSTER;
    start();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    joiner_destroy(&t.joiner);
    urls_deinit(&t.own);
    urls_deinit(&t.founders);
    bytes_unref(&t.evidence);
    free(t.text);
    return 0;
}

FIXTURE(set_up, tear_down)

static bytes_t *encode_reply(unsigned char host, uint64_t round)
{
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = 'b';
    member.peer_urls = &t.founders.items[1].text;
    member.n_peer_urls = 1;
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = (Quoral__ConfigurationMember *[]){&member};
    configuration.n_members = 1;
    bytes_t *members = join_message_encode(&configuration.base);
    Quoral__JoinReply reply = QUORAL__JOIN_REPLY__INIT;
    reply.round = round;
    reply.member_id = host;
    reply.cluster_id = t.clusters[host];
    reply.state = reply.cluster_id ? QUORAL__JOIN_REPLY__STATE__MEMBER : QUORAL__JOIN_REPLY__STATE__EMPTY;
    reply.configuration.data = (uint8_t *)(uintptr_t)bytes_slice(members).data;
    reply.configuration.len = bytes_len(members);
    bytes_t *encoded = join_message_encode(&reply.base);
    bytes_unref(&members);
    return encoded;
}

static void answer(const joiner_action_t *send)
{
    Quoral__JoinRequest *request = join_request_decode(bytes_slice(send->bytes));
    assert_non_null(request);
    t.has_applied |= request->application != NULL;
    const char *end = strchr(send->url, ']') ? strchr(send->url, ']') : strrchr(send->url, ':');
    unsigned char host = (unsigned char)end[-1];
    if (host != 'f' && !(host == 'd' && t.is_d_silent)) {
        bytes_t *reply = host == 'a' ? joiner_answer(t.joiner, bytes_slice(send->bytes))
                                     : encode_reply(host, request->round);
        joiner_on_reply(t.joiner, send->url, bytes_slice(reply));
        bytes_unref(&reply);
    }
    quoral__join_request__free_unpacked(request, NULL);
}

/* Runs this many polls, and returns whether any had an application. */
static bool applies(unsigned polls)
{
    t.has_applied = false;
    for (; polls > 0; polls--) {
        joiner_action_t action;
        while (joiner_next(t.joiner, t.now_us, &action)) {
            if (action.kind == JOINER_SEND) {
                answer(&action);
            } else if (action.kind == JOINER_SAVE_EVIDENCE) {
                bytes_unref(&t.evidence);
                t.evidence = bytes_ref(action.bytes);
            } else {
                assert_int_equal(action.kind, JOINER_WAITING);
                free(t.text);
                t.text = xstrdup(action.text);
            }
        }
        t.now_us = joiner_deadline(t.joiner);
    }
    return t.has_applied;
}

static void expect_waiting(const char *text)
{
    assert_false(applies(4 * MANY_POLLS));
    assert_non_null(t.text);
    assert_non_null(strstr(t.text, text));
}

static void resolve(char name, const char *addresses)
{
    urls_t urls = {0};
    assert_null(urls_parse(&urls, addresses));
    joiner_on_addresses(t.joiner, (size_t)(name - 'a'), &urls);
    urls_deinit(&urls);
}

TEST(an_empty_process_does_not_apply_while_its_name_leads_to_another_host)
{
    resolve('a', "http://[::a]:1,http://[::b]:1");
    expect_waiting("a in --join resolves to several hosts");
    resolve('a', "http://[::a]:1");
    assert_true(applies(FEW_POLLS));
}

TEST(an_application_is_withdrawn_when_a_second_host_appears)
{
    assert_true(applies(FEW_POLLS));
    resolve('a', "http://[::a]:1,http://[::b]:1");
    expect_waiting("a in --join resolves to several hosts");
}

TEST(a_replica_does_not_apply_while_a_name_leads_to_an_empty_process_or_a_second_cluster)
{
    t.cfg.is_founder = false;
    t.cfg.never_votes = true;
    start();
    resolve('b', "http://[::b]:1,http://[::d]:1");
    expect_waiting("b in --join resolves to several hosts");
    t.clusters['d'] = CLUSTER + 1;
    expect_waiting("b in --join resolves to several hosts");
    t.is_d_silent = true;
    expect_waiting("b in --join resolves to several hosts");
}

TEST(one_name_may_lead_to_several_members_of_the_cluster)
{
    resolve('b', "http://[::b]:1,http://[::c]:1");
    assert_true(applies(FEW_POLLS));
}

TEST(a_name_may_lead_to_several_interfaces_of_one_host)
{
    resolve('a', "http://[::1a]:1,http://[::2a]:1");
    resolve('b', "http://[::1b]:1,http://[::2b]:1");
    assert_true(applies(FEW_POLLS));
}

TEST(one_address_in_each_family_is_not_checked)
{
    resolve('b', "http://b:1,http://[::f]:1");
    assert_true(applies(FEW_POLLS));
}

TEST(a_silent_address_delays_the_application_only_briefly)
{
    resolve('a', "http://[::a]:1,http://[::f]:1");
    assert_false(applies(2 * FEW_POLLS));
    assert_true(applies(FEW_POLLS));
}

TEST(a_listener_that_hangs_counts_as_another_host_only_under_the_own_name)
{
    resolve('b', "http://[::b]:1,http://[::f]:1");
    joiner_on_connection(t.joiner, "http://[::f]:1");
    assert_false(applies(2 * MANY_POLLS));
    assert_true(applies(MANY_POLLS));
    resolve('a', "http://[::a]:1,http://[::f]:1");
    joiner_on_connection(t.joiner, "http://[::f]:1");
    expect_waiting("a in --join resolves to several hosts");
}

TEST(founders_do_not_take_the_names_of_a_cluster_that_has_stopped)
{
    t.clusters['b'] = t.clusters['c'] = 0;
    t.clusters['d'] = CLUSTER;
    resolve('a', "http://[::a]:1,http://[::d]:1");
    assert_false(applies(FEW_POLLS));
    start();
    expect_waiting("has heard from a member of cluster 77");
}

TEST(names_are_checked_only_if_nothing_else_identifies_the_cluster)
{
    static const struct {
        bool is_open, is_checked;
        joiner_mode_t mode;
        uint32_t expected;
        uint64_t cluster_id;
    } cases[] = {
        {true, true, JOINER_EMPTY, 0, 0},           {true, true, JOINER_DAMAGED, 0, 0},
        {false, false, JOINER_EMPTY, 0, 0},         {true, false, JOINER_EMPTY, 3, 0},
        {true, false, JOINER_DAMAGED, 0, CLUSTER},  {true, false, JOINER_REGISTERING, 0, CLUSTER},
        {true, false, JOINER_RESTORED, 0, CLUSTER},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        t.cfg.is_open = cases[i].is_open;
        t.cfg.mode = cases[i].mode;
        t.cfg.expected = cases[i].expected;
        t.cfg.cluster_id = t.cfg.member_id = cases[i].cluster_id;
        start();
        assert_int_equal(joiner_checks_names(t.joiner), cases[i].is_checked);
    }
}
