/* One joiner, with scripted replies from the founders http://b:1 and http://c:1. tests/sim runs whole clusters. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "messages/raft_log/configuration.h"
#include "messages/version.h"
#include "server/joining/joiner.h"
#include "tests/support/test.h"

#define STATE(name)   QUORAL__JOIN_REPLY__STATE__##name
#define VERDICT(name) QUORAL__JOIN_REPLY__VERDICT__##name

enum { TIMEOUT_US = 1000000, CLUSTER = 0x77, OLD_A = 0xa, B = 0xb, C = 0xc, D = 0xd };
/* More than a founder needs to listen for survivors, and for old replies to expire. */
enum { MANY_POLLS = 20 };

static char url_a[] = "http://a:1", url_b[] = "http://b:1", url_c[] = "http://c:1";
static char url_d[] = "http://d:1";
static char name_a[] = "a", name_b[] = "b", name_c[] = "c", no_name[] = "";
static char *all_urls[] = {url_a, url_b, url_c, url_d};

static struct {
    joiner_t *joiner;
    joiner_cfg_t cfg;
    urls_t own, founders;
    uint64_t now_us;
    Quoral__JoinReply replies[4]; /* by position in all_urls; member_id 0 = silent */
    Quoral__ConfigurationMember members[4];
    Quoral__ConfigurationMember *list[4];
    Quoral__Configuration configuration; /* that MEMBER replies show */
    Quoral__JoinRequest *request;        /* the latest one */
    bytes_t *promise, *evidence, *result;
    joiner_action_t last; /* the action that ended the joiner */
    bool is_done, answers_ipv6;
    char *text;
    unsigned logs, sends_to_d;
} t;

static int set_up(void **state)
{
    (void)state;
    memset(&t, 0, sizeof t);
    assert_null(urls_parse(&t.own, url_a));
    assert_null(urls_parse(&t.founders, "http://a:1,http://b:1,http://c:1"));
    t.cfg = (joiner_cfg_t){.name = name_a,
                           .peer_urls = &t.own,
                           .founders = &t.founders,
                           .is_founder = true,
                           .incarnation = 1,
                           .election_timeout_us = TIMEOUT_US};
    char *names[] = {name_a, name_b, name_c, no_name};
    quoral__configuration__init(&t.configuration);
    for (size_t i = 0; i < 4; i++) {
        quoral__join_reply__init(&t.replies[i]);
        t.replies[i].member_id = i == 1 || i == 2 ? OLD_A + i : 0;
        t.replies[i].founders = all_urls;
        t.replies[i].n_founders = 3;
        quoral__configuration_member__init(&t.members[i]);
        t.members[i].id = OLD_A + i;
        t.members[i].name = t.replies[i].name = names[i];
        t.members[i].peer_urls = t.replies[i].peer_urls = &all_urls[i];
        t.members[i].n_peer_urls = t.replies[i].n_peer_urls = 1;
        t.list[i] = &t.members[i];
    }
    t.configuration.members = t.list;
    t.configuration.n_members = 3;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    joiner_destroy(&t.joiner);
    urls_deinit(&t.own);
    urls_deinit(&t.founders);
    quoral__join_request__free_unpacked(t.request, NULL);
    bytes_unref(&t.promise);
    bytes_unref(&t.evidence);
    bytes_unref(&t.result);
    free(t.text);
    return 0;
}

FIXTURE(set_up, tear_down)

static void start(void)
{
    joiner_destroy(&t.joiner);
    t.cfg.seed++;
    t.cfg.promise = bytes_slice(t.promise);
    t.cfg.evidence = bytes_slice(t.evidence);
    t.joiner = joiner_new(&t.cfg, t.now_us);
    t.is_done = false;
}

static bytes_t *encode_reply(size_t at, uint64_t round)
{
    bytes_t *configuration = join_message_encode(&t.configuration.base);
    Quoral__JoinReply reply = t.replies[at];
    reply.round = round;
    reply.configuration.data = (uint8_t *)(uintptr_t)bytes_slice(configuration).data;
    reply.configuration.len = bytes_len(configuration);
    bytes_t *encoded = join_message_encode(&reply.base);
    bytes_unref(&configuration);
    return encoded;
}

static void reply_from(size_t at, uint64_t round)
{
    bytes_t *encoded = encode_reply(at, round);
    joiner_on_reply(t.joiner, all_urls[at], bytes_slice(encoded));
    bytes_unref(&encoded);
}

static void on_send(const joiner_action_t *action)
{
    quoral__join_request__free_unpacked(t.request, NULL);
    t.request = join_request_decode(bytes_slice(action->bytes));
    assert_non_null(t.request);
    size_t at = (size_t)(action->url[strlen("http://")] - 'a');
    if (action->url[strlen("http://")] == '[' && t.answers_ipv6) {
        size_t host = (size_t)(action->url[strlen("http://[::")] - 'a');
        bytes_t *reply = host ? encode_reply(host, t.request->round)
                              : joiner_answer(t.joiner, bytes_slice(action->bytes));
        joiner_on_reply(t.joiner, action->url, bytes_slice(reply));
        bytes_unref(&reply);
    }
    t.sends_to_d += at == 3;
    if (at < 4 && t.replies[at].member_id) {
        reply_from(at, t.request->round);
    }
}

static void poll(unsigned times)
{
    for (; times > 0 && !t.is_done; times--) {
        joiner_action_t action;
        while (joiner_next(t.joiner, t.now_us, &action)) {
            if (action.text) {
                free(t.text);
                t.text = xstrdup(action.text);
                t.logs++;
            }
            if (action.kind == JOINER_SEND) {
                on_send(&action);
            } else if (action.kind == JOINER_SAVE_PROMISE || action.kind == JOINER_DROP_PROMISE) {
                bytes_unref(&t.promise);
                t.promise = bytes_ref(action.bytes);
            } else if (action.kind == JOINER_SAVE_EVIDENCE) {
                bytes_unref(&t.evidence);
                t.evidence = bytes_ref(action.bytes);
            } else if (action.kind != JOINER_WAITING) {
                bytes_unref(&t.result);
                t.result = bytes_ref(action.bytes);
                t.last = action;
                t.is_done = true;
            }
        }
        assert_int_equal(joiner_deadline(t.joiner) == DEADLINE_NONE, t.is_done);
        t.now_us = t.is_done ? t.now_us : joiner_deadline(t.joiner);
    }
}

/* What the joiner tells others; only the numbers are valid. */
static Quoral__JoinReply own_state(void)
{
    bytes_t *encoded = joiner_answer(t.joiner, (slice_t){0});
    Quoral__JoinReply *reply = join_reply_decode(bytes_slice(encoded));
    assert_non_null(reply);
    Quoral__JoinReply copy = *reply;
    quoral__join_reply__free_unpacked(reply, NULL);
    bytes_unref(&encoded);
    return copy;
}

static void set_state(size_t at, Quoral__JoinReply__State state, uint64_t cluster_id)
{
    t.replies[at].member_id = OLD_A + at;
    t.replies[at].state = state;
    t.replies[at].cluster_id = cluster_id;
    t.replies[at].is_committed = true;
}

static void run_cluster(void)
{
    set_state(1, STATE(MEMBER), CLUSTER);
    set_state(2, STATE(MEMBER), CLUSTER);
}

static uint64_t reach_promise(void)
{
    start();
    poll(MANY_POLLS);
    assert_non_null(t.promise);
    assert_int_equal(own_state().state, STATE(PROMISED));
    return own_state().cluster_id;
}

static void expect_waiting(const char *text)
{
    poll(MANY_POLLS);
    assert_false(t.is_done);
    assert_non_null(t.text);
    assert_non_null(strstr(t.text, text));
}

static void expect_end(joiner_action_kind_t kind)
{
    poll(MANY_POLLS);
    assert_true(t.is_done);
    assert_int_equal(t.last.kind, kind);
}

/* ---- founding ---- */

TEST(a_founder_listens_before_it_promises_and_founds_when_all_have_promised)
{
    start();
    poll(5);
    assert_null(t.promise);
    poll(2);
    Quoral__JoinReply own = own_state();
    assert_int_equal(own.state, STATE(PROMISED));
    set_state(1, STATE(PROMISED), own.cluster_id);
    expect_waiting("agreeing");
    set_state(2, STATE(PROMISED), own.cluster_id);
    expect_end(JOINER_FOUND);
    assert_int_equal(t.last.cluster_id, own.cluster_id);
    assert_int_equal(t.last.member_id, own.member_id);
    Quoral__Configuration *founded = join_configuration_decode(bytes_slice(t.result));
    assert_int_equal(founded->voters, 3);
    assert_int_equal(founded->members[0]->id, own.member_id);
    assert_true(founded->members[2]->is_managed && founded->members[2]->is_founder);
    quoral__configuration__free_unpacked(founded, NULL);
}

TEST(a_single_founder_needs_no_reply)
{
    assert_null(urls_parse(&t.founders, url_a));
    start();
    expect_end(JOINER_FOUND);
    assert_null(t.request);
}

TEST(a_silent_founder_is_logged_once)
{
    t.replies[2].member_id = 0;
    start();
    expect_waiting("no answer from http://c:1;");
    assert_int_equal(t.logs, 1);
    assert_null(t.promise);
}

TEST(a_different_list_is_reported_even_if_a_founder_is_silent)
{
    t.replies[2].member_id = 0;
    t.replies[1].n_founders = 2;
    start();
    expect_waiting("http://b:1 has a different --join (http://a:1,http://b:1) from this member "
                   "(http://a:1,http://b:1,http://c:1);");
}

TEST(founders_that_do_not_fit_together_are_reported)
{
    start();
    t.replies[2].n_founders = 2;
    expect_waiting("http://c:1 has a different --join");
    t.replies[2].n_founders = 3;
    t.replies[2].name = name_b;
    expect_waiting("have the same name");
    t.replies[2].member_id = B;
    expect_waiting("are the same process");
    t.replies[2].member_id = C;
    t.replies[2].peer_urls = &all_urls[1];
    t.replies[2].name = name_c;
    expect_waiting("the same peer URL");
    char *invalid[] = {name_c};
    t.replies[2].peer_urls = invalid;
    expect_waiting("invalid name or peer URL");
    assert_null(t.promise);
}

TEST(a_member_that_is_not_listed_never_promises)
{
    assert_null(urls_parse(&t.own, "http://z:1"));
    t.cfg.name = "z";
    t.cfg.is_founder = false;
    set_state(0, STATE(EMPTY), 0);
    start();
    expect_waiting("waiting for the founders");
    assert_null(t.promise);
}

TEST(a_promise_survives_a_restart_and_any_damage_to_it_is_noticed)
{
    reach_promise();
    Quoral__JoinReply before = own_state();
    start();
    assert_int_equal(own_state().member_id, before.member_id);
    assert_int_equal(own_state().cluster_id, before.cluster_id);
    bytes_t *intact = bytes_take(&t.promise);
    prng_t prng = {.state = 1};
    for (size_t at = 0; at < 2 * bytes_len(intact); at++) {
        size_t len = at < bytes_len(intact) ? bytes_len(intact) : at - bytes_len(intact);
        uint8_t *data = NULL;
        t.promise = bytes_alloc(len, &data);
        memcpy(data, bytes_slice(intact).data, len);
        if (at < len) {
            data[at] ^= (uint8_t)(1 + prng_below(&prng, 255));
        }
        start();
        poll(1);
        assert_true(len == 0 || !t.promise);
        assert_int_equal(own_state().state, STATE(EMPTY));
        assert_int_not_equal(own_state().member_id, before.member_id);
        bytes_unref(&t.promise);
    }
    bytes_unref(&intact);
}

TEST(a_promise_is_kept_until_no_founder_can_complete_it)
{
    uint64_t cluster_id = reach_promise();
    uint64_t member_id = own_state().member_id;
    set_state(1, STATE(PROMISED), cluster_id);
    t.replies[2].member_id = 0xcc; /* its disk was wiped */
    poll(MANY_POLLS);
    assert_int_equal(own_state().state, STATE(WITHDRAWN));
    assert_non_null(t.promise);
    set_state(1, STATE(WITHDRAWN), cluster_id);
    poll(MANY_POLLS);
    assert_null(t.promise);
    assert_int_not_equal(own_state().member_id, member_id);
}

TEST(a_withdrawn_founder_completes_a_cluster_that_another_has_founded)
{
    uint64_t cluster_id = reach_promise();
    set_state(1, STATE(PROMISED), cluster_id);
    t.replies[2].member_id = 0xcc;
    poll(MANY_POLLS);
    set_state(1, STATE(MEMBER), cluster_id);
    expect_end(JOINER_FOUND);
}

TEST(a_ping_from_the_promised_cluster_completes_it)
{
    uint64_t cluster_id = reach_promise();
    joiner_on_ping(t.joiner, cluster_id, slice_str(url_b), (slice_t){0});
    expect_end(JOINER_FOUND);
    assert_int_equal(t.last.cluster_id, cluster_id);
    assert_null(t.evidence);
}

TEST(replies_to_an_earlier_round_do_not_count)
{
    uint64_t cluster_id = reach_promise();
    uint64_t round = t.request->round;
    t.replies[1].member_id = t.replies[2].member_id = 0;
    poll(1);
    set_state(1, STATE(PROMISED), cluster_id);
    set_state(2, STATE(PROMISED), cluster_id);
    reply_from(1, round);
    reply_from(2, round);
    reply_from(1, round + 100);
    reply_from(2, round + 100);
    t.replies[1].member_id = t.replies[2].member_id = 0;
    expect_waiting("no answer");
}

TEST(a_survivor_among_the_founders_prevents_founding)
{
    set_state(2, STATE(SURVIVOR), 0);
    start();
    expect_waiting("the founder http://c:1 does not found");
    set_state(2, STATE(EMPTY), 0);
    t.cfg.has_set_aside = true;
    start();
    expect_waiting("set aside");
    assert_int_equal(own_state().state, STATE(SURVIVOR));
    assert_null(t.promise);
}

TEST(a_founder_whose_data_would_be_lost_only_joins)
{
    t.cfg.is_ephemeral = true;
    start();
    expect_waiting("without a named volume");
    assert_null(t.promise);
    set_state(1, STATE(MEMBER), CLUSTER);
    set_state(2, STATE(MEMBER), CLUSTER);
    poll(2);
    assert_non_null(t.request->application);
}

TEST(a_cluster_that_was_seen_prevents_founding_after_it_has_gone)
{
    set_state(2, STATE(MEMBER), CLUSTER);
    start();
    poll(1);
    set_state(2, STATE(EMPTY), 0);
    expect_waiting("a member of cluster 77");
    assert_null(t.promise);
}

TEST(a_ping_prevents_founding_and_its_sender_is_asked)
{
    start();
    joiner_on_ping(t.joiner, CLUSTER, slice("no url\0http://d:1", 17), (slice_t){0});
    expect_waiting("a member of cluster 77");
    assert_null(t.promise);
    set_state(3, STATE(MEMBER), CLUSTER);
    poll(2);
    assert_non_null(t.request->application);
    assert_int_equal(t.request->application->replaces, OLD_A);
}

TEST(a_ping_from_an_unrelated_cluster_is_ignored)
{
    t.configuration.members = &t.list[3];
    t.configuration.n_members = 1;
    t.members[3].name = name_a;
    set_state(3, STATE(MEMBER), CLUSTER);
    start();
    joiner_on_ping(t.joiner, CLUSTER, slice_str(url_d), (slice_t){0});
    poll(MANY_POLLS);
    assert_null(t.request->application);
    assert_non_null(t.promise);
}

TEST(a_namesake_that_never_asks_for_its_founder_only_delays_founding)
{
    t.configuration.members = &t.list[3];
    t.configuration.n_members = 1;
    set_state(3, STATE(MEMBER), CLUSTER);
    t.replies[3].level = LEVEL_HISTORY;
    t.replies[3].founders_hash = joiner_founders_hash(&t.founders);
    start();
    joiner_on_ping(t.joiner, CLUSTER, slice_str(url_d), (slice_t){0});
    poll(MANY_POLLS);
    assert_null(t.promise);
    poll(2 * MANY_POLLS);
    assert_null(t.request->application);
    assert_null(t.evidence);
    assert_non_null(t.promise);
}

TEST(an_application_from_a_namesake_does_not_make_it_this_members_cluster)
{
    t.configuration.members = &t.list[3];
    t.configuration.n_members = 1;
    set_state(3, STATE(MEMBER), CLUSTER);
    t.replies[3].level = LEVEL_HISTORY;
    t.replies[3].founders_hash = joiner_founders_hash(&t.founders);
    start();
    t.members[3].name = name_b;
    Quoral__JoinApplication application = QUORAL__JOIN_APPLICATION__INIT;
    application.cluster_id = CLUSTER;
    application.member = t.list[3];
    application.has_log = true;
    application.founders_hash = t.replies[3].founders_hash;
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.application = &application;
    bytes_t *encoded = join_message_encode(&request.base);
    bytes_t *answer = joiner_answer(t.joiner, bytes_slice(encoded));
    assert_non_null(answer);
    bytes_unref(&answer);
    bytes_unref(&encoded);
    poll(MANY_POLLS);
    assert_non_null(t.evidence);
    assert_null(t.request->application);
}

TEST(evidence_survives_a_restart_until_it_is_cleared)
{
    set_state(2, STATE(MEMBER), CLUSTER);
    start();
    poll(1);
    set_state(2, STATE(EMPTY), 0);
    start();
    expect_waiting("a member of cluster 77");
    expect_waiting("clear-conflict");
    assert_null(t.promise);
    bytes_unref(&t.evidence);
    reach_promise();
}

TEST(stored_evidence_is_dropped_only_for_a_cluster_that_proves_unrelated)
{
    t.configuration.members = &t.list[3];
    t.configuration.n_members = 1;
    start();
    joiner_on_ping(t.joiner, CLUSTER, (slice_t){0}, (slice_t){0});
    joiner_on_ping(t.joiner, CLUSTER + 1, (slice_t){0}, (slice_t){0});
    poll(1);
    start();
    set_state(3, STATE(MEMBER), CLUSTER);
    joiner_on_ping(t.joiner, CLUSTER, slice_str(url_d), (slice_t){0});
    expect_waiting("a member of cluster 78");
    set_state(3, STATE(MEMBER), CLUSTER + 1);
    t.replies[3].founders_hash = joiner_founders_hash(&t.founders);
    poll(MANY_POLLS);
    assert_non_null(t.evidence);
    t.replies[3].founders_hash++;
    poll(MANY_POLLS);
    assert_null(t.evidence);
    assert_non_null(t.promise);
}

TEST(damaged_evidence_still_prevents_founding)
{
    prng_t prng = {.state = 3};
    for (size_t len = 1; len < 100; len++) {
        uint8_t *data = NULL;
        bytes_unref(&t.evidence);
        t.evidence = bytes_alloc(len, &data);
        for (size_t i = 0; i < len; i++) {
            data[i] = len % 3 == 2 ? 0 : (uint8_t)prng_next(&prng);
        }
        start();
        poll(1);
        start();
        assert_int_equal(own_state().state, STATE(SURVIVOR));
    }
}

/* ---- one name for all founders ---- */

static void start_with_one_name(void)
{
    static char url[] = "http://z:1";
    static char *list[] = {url};
    assert_null(urls_parse(&t.founders, url));
    for (size_t i = 0; i < 4; i++) {
        t.replies[i].founders = list;
        t.replies[i].n_founders = 1;
        t.replies[i].expected = t.cfg.expected = 3;
    }
    start();
}

static void publish(const char *list)
{
    urls_t hosts = {0};
    assert_null(urls_parse(&hosts, list));
    joiner_on_hosts(t.joiner, &hosts, t.now_us);
    urls_deinit(&hosts);
}

TEST(one_name_needs_enough_founders_and_an_answer_from_every_host)
{
    start_with_one_name();
    expect_waiting("z leads to 0 of the 3");
    publish("http://a:1,http://b:1,http://c:1,http://d:1");
    expect_waiting("no answer from http://d:1;");
    publish("http://a:1,http://b:1,http://c:1");
    t.replies[2].never_votes = true;
    expect_waiting("z leads to 2 of the 3");
    set_state(2, STATE(SURVIVOR), 0);
    expect_waiting("http://c:1 does not found");
    set_state(2, STATE(EMPTY), 0);
    t.replies[2].never_votes = false;
    t.replies[2].expected = 2;
    expect_waiting("different --bootstrap-expect (2)");
    assert_null(t.promise);
    t.replies[2].expected = 3;
    poll(MANY_POLLS);
    assert_non_null(t.promise);
}

TEST(a_dual_stack_host_counts_once_and_may_listen_in_one_family)
{
    start_with_one_name();
    t.answers_ipv6 = true;
    publish("http://a:1,http://b:1,http://[::a]:1,http://[::b]:1");
    expect_waiting("z leads to 2 of the 3");
    t.answers_ipv6 = false;
    publish("http://a:1,http://b:1,http://c:1,http://[::a]:1,http://[::b]:1,http://[::c]:1");
    poll(MANY_POLLS);
    assert_non_null(t.promise);
}

TEST(a_promise_is_completed_by_a_host_that_has_left_dns)
{
    start_with_one_name();
    publish("http://a:1,http://b:1,http://c:1");
    poll(MANY_POLLS);
    publish("http://a:1");
    set_state(1, STATE(MEMBER), own_state().cluster_id);
    expect_end(JOINER_FOUND);
}

/* ---- applying ---- */

TEST(recovery_is_advised_only_if_a_majority_runs_without_its_data)
{
    set_state(2, STATE(MEMBER), CLUSTER);
    t.replies[1].member_id = 0;
    start();
    expect_waiting("a majority of its voters must be running");
    t.replies[1].member_id = 0xbb;
    expect_waiting("2 of 3 voters running without their data");
    expect_waiting("`quorald recover` on one member that still has data, such as http://c:1");
    set_state(1, STATE(PROMISED), CLUSTER);
    expect_waiting("a majority of its voters must be running");
}

TEST(an_empty_member_replaces_its_former_self_once_that_is_committed)
{
    run_cluster();
    t.configuration.n_members = 4;
    start();
    poll(3);
    assert_true(t.sends_to_d > 0); /* a voter that is not a founder */
    assert_int_equal(t.request->application->replaces, OLD_A);
    assert_int_equal(t.request->application->cluster_id, CLUSTER);
    t.members[0].id = t.request->application->member->id;
    t.replies[1].is_committed = t.replies[2].is_committed = false;
    expect_waiting("a majority of its voters");
    t.replies[2].is_committed = true;
    expect_end(JOINER_JOIN);
    assert_int_equal(t.last.member_id, t.members[0].id);
    configuration_t base = {0};
    assert_int_equal(configuration_decode(&base, bytes_slice(t.result)), 0);
    assert_false(configuration_is_voter(&base, t.last.member_id));
    configuration_deinit(&base);
}

TEST(the_leaders_reasons_are_passed_on)
{
    static char reason[] = "because";
    run_cluster();
    t.replies[2].verdict = VERDICT(WAIT);
    t.replies[2].reason = reason;
    start();
    expect_waiting("cannot accept this member yet: because");
    t.replies[2].verdict = VERDICT(REFUSED);
    expect_end(JOINER_FAIL);
    assert_non_null(strstr(t.text, "refuses this member: because"));
}

TEST(founders_in_different_clusters_get_no_application)
{
    run_cluster();
    t.replies[2].cluster_id++;
    start();
    expect_waiting("but http://c:1 to cluster 78");
    assert_null(t.request->application);
}

TEST(a_cluster_above_this_version_is_an_error)
{
    run_cluster();
    t.replies[1].level = t.replies[2].level = FEATURE_LEVEL + 1;
    start();
    expect_end(JOINER_FAIL);
}

TEST(an_added_id_is_taken_only_if_a_quorum_answers_and_it_has_never_run)
{
    uint64_t published[] = {OLD_A};
    t.members[0].name = no_name;
    t.configuration.n_members = 4;
    run_cluster();
    t.replies[2].member_id = 0;
    start();
    expect_waiting("too few of its voters answer");
    t.replies[2].member_id = C;
    t.replies[2].published = published;
    t.replies[2].n_published = 1;
    expect_waiting("a majority of its voters");
    assert_int_equal(t.request->application->replaces, OLD_A);
    t.replies[2].n_published = 0;
    expect_end(JOINER_JOIN);
    assert_int_equal(t.last.member_id, OLD_A);
}

TEST(a_damaged_member_joins_only_after_its_former_id_is_gone)
{
    t.cfg.mode = JOINER_DAMAGED;
    t.cfg.cluster_id = CLUSTER;
    t.cfg.member_id = OLD_A;
    t.members[0].name = no_name; /* this looks like an ID that was added and has never run */
    run_cluster();
    start();
    poll(3);
    assert_int_equal(t.request->application->replaces, OLD_A);
    t.members[3].id = t.request->application->member->id;
    t.configuration.n_members = 4;
    expect_waiting("cluster 77");
    t.configuration.members = &t.list[1];
    t.configuration.n_members = 3;
    expect_end(JOINER_JOIN);
}

TEST(a_damaged_member_ignores_other_clusters_and_gives_up)
{
    t.cfg.mode = JOINER_DAMAGED;
    t.cfg.cluster_id = CLUSTER + 1;
    t.cfg.timeout_us = 2 * TIMEOUT_US;
    run_cluster();
    start();
    expect_end(JOINER_FAIL);
    assert_null(t.request->application);
    assert_non_null(strstr(t.text, "gave up after 2 s: this member's data is damaged"));
}

TEST(a_second_damage_needs_an_operator)
{
    t.cfg.mode = JOINER_DAMAGED;
    t.cfg.has_set_aside = true;
    start();
    expect_end(JOINER_FAIL);
    assert_null(t.request);
}

TEST(a_running_member_registers_with_its_own_id_and_asks_itself_too)
{
    t.cfg.mode = JOINER_REGISTERING;
    t.cfg.cluster_id = CLUSTER;
    t.cfg.member_id = OLD_A;
    run_cluster();
    start();
    expect_waiting("cluster 77");
    assert_int_equal(t.request->application->member->id, OLD_A);
    assert_int_equal(t.request->application->replaces, 0);
    set_state(0, STATE(MEMBER), CLUSTER);
    t.replies[0].verdict = VERDICT(ACCEPTED);
    expect_end(JOINER_REGISTERED);
}

/* Runs member d, which is alone in its cluster, as after --force-new-cluster. Returns its request to the founders. */
static bytes_t *register_without_founders(void)
{
    t.configuration.members = &t.list[3];
    t.configuration.n_members = 1;
    set_state(3, STATE(MEMBER), CLUSTER);
    t.replies[3].verdict = VERDICT(ACCEPTED);
    assert_null(urls_parse(&t.own, url_d));
    joiner_cfg_t founder = t.cfg;
    t.cfg.mode = JOINER_REGISTERING;
    t.cfg.cluster_id = CLUSTER;
    t.cfg.member_id = D;
    t.cfg.name = "d";
    t.cfg.is_founder = false;
    start();
    expect_waiting("no founder is a member of cluster 77");
    t.cfg = founder;
    return join_message_encode(&t.request->base);
}

static void start_founder_with_request(bytes_t **request_p)
{
    assert_null(urls_parse(&t.own, url_a));
    t.replies[3].verdict = VERDICT(NONE);
    start();
    bytes_t *reply = joiner_answer(t.joiner, bytes_slice(*request_p));
    bytes_unref(&reply);
    bytes_unref(request_p);
    poll(MANY_POLLS);
}

TEST(a_running_member_polls_the_founders_until_one_has_joined)
{
    bytes_t *request = register_without_founders();
    bytes_unref(&request);
    t.configuration.members = &t.list[2];
    t.configuration.n_members = 2;
    expect_end(JOINER_REGISTERED);
}

TEST(a_registration_warns_only_if_the_leader_has_another_list)
{
    run_cluster();
    t.replies[1].verdict = VERDICT(ACCEPTED);
    t.cfg.mode = JOINER_REGISTERING;
    t.cfg.cluster_id = CLUSTER;
    t.cfg.member_id = OLD_A;
    const uint64_t hashes[] = {0, joiner_founders_hash(&t.founders), joiner_founders_hash(&t.own)};
    for (size_t i = 0; i < 3; i++) {
        t.replies[1].founders_hash = hashes[i];
        start();
        expect_end(JOINER_REGISTERED);
        assert_int_equal(t.last.text != NULL, i == 2);
    }
}

TEST(an_empty_founder_joins_a_cluster_without_founders_that_has_the_same_list)
{
    bytes_t *request = register_without_founders();
    start_founder_with_request(&request);
    assert_null(t.promise);
    assert_int_equal(t.request->application->cluster_id, CLUSTER);
}

TEST(a_running_member_with_another_list_does_not_prevent_founding)
{
    assert_null(urls_parse(&t.founders, "http://a:1,http://b:1,http://z:1"));
    bytes_t *request = register_without_founders();
    assert_null(urls_parse(&t.founders, "http://a:1,http://b:1,http://c:1"));
    start_founder_with_request(&request);
    assert_non_null(t.promise);
    assert_null(t.request->application);
}

TEST(a_corrupted_reply_never_creates_a_log)
{
    prng_t prng = {.state = 2};
    t.members[0].is_managed = true; /* or losing the name would make it an added ID */
    run_cluster();
    t.replies[2].member_id = 0;
    for (int i = 0; i < 3000; i++) {
        t.replies[1].member_id = 0;
        start();
        poll(1);
        t.replies[1].member_id = B;
        bytes_t *intact = encode_reply(1, t.request->round);
        uint8_t data[512];
        size_t len = bytes_len(intact);
        memcpy(data, bytes_slice(intact).data, len);
        data[prng_below(&prng, len)] = (uint8_t)prng_next(&prng);
        t.replies[1].member_id = 0;
        joiner_on_reply(t.joiner, url_b, slice(data, len));
        poll(3);
        assert_true(!t.is_done || t.last.kind == JOINER_FAIL);
        bytes_unref(&intact);
    }
}

/* ---- NAT ---- */

/* The member's own URL is http://d:1, and any of the founders' may lead to it. */
static void start_behind_router(void)
{
    assert_null(urls_parse(&t.own, url_d));
    t.cfg.is_founder = false;
    t.cfg.nat_urls = &t.founders;
    start();
}

static void reach_at(char *url)
{
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.url = url;
    bytes_t *encoded = join_message_encode(&request.base);
    bytes_t *reply = joiner_answer(t.joiner, bytes_slice(encoded));
    bytes_unref(&reply);
    bytes_unref(&encoded);
}

static void expect_application(const char *url)
{
    poll(2 * MANY_POLLS);
    assert_non_null(t.request->application);
    assert_string_equal(t.request->application->member->peer_urls[0], url);
    assert_int_equal(t.request->application->member->is_founder, url != url_d);
}

TEST(a_founder_promises_the_url_at_which_it_was_reached_and_keeps_it_after_a_restart)
{
    start_behind_router();
    poll(2 * MANY_POLLS);
    assert_null(t.promise);
    assert_string_equal(t.request->url, url_c);
    reach_at(url_a);
    poll(MANY_POLLS);
    uint64_t cluster_id = own_state().cluster_id;
    set_state(1, STATE(PROMISED), cluster_id);
    set_state(2, STATE(PROMISED), cluster_id);
    start();
    expect_end(JOINER_FOUND);
    assert_string_equal(t.last.url, url_a);
    Quoral__Configuration *founded = join_configuration_decode(bytes_slice(t.result));
    assert_string_equal(founded->members[0]->peer_urls[0], url_a);
    quoral__configuration__free_unpacked(founded, NULL);
}

TEST(a_wiped_founder_waits_for_the_pings_to_its_former_self)
{
    run_cluster();
    start_behind_router();
    poll(MANY_POLLS / 2);
    assert_null(t.request->application);
    Quoral__PeerClaim claim = QUORAL__PEER_CLAIM__INIT;
    claim.urls = (ProtobufCBinaryData){.len = strlen(url_b), .data = (uint8_t *)url_b};
    claim.to_url = (ProtobufCBinaryData){.len = strlen(url_a), .data = (uint8_t *)url_a};
    bytes_t *encoded = join_message_encode(&claim.base);
    joiner_on_ping(t.joiner, CLUSTER, slice_str(url_b), bytes_slice(encoded));
    bytes_unref(&encoded);
    expect_application(url_a);
}

TEST(a_founder_that_has_moved_does_not_take_its_former_url)
{
    run_cluster();
    start_behind_router();
    expect_application(url_d);
}

TEST(a_member_applies_at_once_if_all_founders_answer)
{
    run_cluster();
    set_state(0, STATE(MEMBER), CLUSTER);
    start_behind_router();
    poll(2);
    assert_non_null(t.request->application);
}

TEST(a_url_that_also_leads_to_another_process_is_not_taken)
{
    run_cluster();
    start_behind_router();
    reach_at(url_a);
    poll(2);
    set_state(0, STATE(MEMBER), CLUSTER);
    expect_application(url_d);
}

TEST(a_url_is_given_up_if_the_cluster_uses_the_list_only_as_a_way_in)
{
    static char other_url[] = "http://z:1";
    static char *other_urls[] = {other_url};
    t.replies[1].member_id = t.replies[2].member_id = 0;
    start_behind_router();
    reach_at(url_a);
    poll(MANY_POLLS);
    run_cluster();
    t.configuration.members = &t.list[1];
    t.configuration.n_members = 1;
    t.members[1].peer_urls = other_urls;
    expect_application(url_d);
}
