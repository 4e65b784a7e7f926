/* Asking peer URLs which cluster they are: the best answer counts, one that is not good enough yet is asked for
 * again, different clusters are an error, and silence ends in time. And the peer_probe, which asks them
 * when there is no leader. The members asked are threads of the test. */
#include <arpa/inet.h>
#include <czmq.h>
#include <netinet/in.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "actors/support/peer/peer_probe_shell.h"
#include "actors/support/peer/peer_join_shell.h"
#include "actors/support/peer/peer_socket_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/peer_codec.h"
#include "messages/remedies.h"
#include "tests/support/names.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

enum { LONG_US = 120000000 }; /* a timeout that no test reaches, unless it hangs */

/* What a member says, at first and after it has been asked `later` times. */
typedef struct {
    uint64_t cluster_id;
    uint64_t index[2];
    bool is_committed[2];
    unsigned later;
    bool babbles; /* sends what is no answer, too */
} script_t;

typedef struct {
    script_t script;
    zactor_t *actor;
    char url[64];
} member_t;

static bytes_t *answer_of(const script_t *script, unsigned asked)
{
    unsigned now = script->later && asked > script->later;
    const peer_header_t header = {.cluster_id = script->cluster_id, .from = 1};
    peer_msg_t *msg = peer_msg_new(PEER_CLUSTER, 0);
    msg->u.cluster.index = script->index[now];
    msg->u.cluster.is_committed = script->is_committed[now];
    msg->u.cluster.configuration = peer_sample_members(2, false);
    msg->u.cluster.published = bytes_new("\2\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x80", 16);
    bytes_t *frame = peer_frame_encode(&header, msg);
    peer_msg_free(&msg);
    return frame;
}

static void play(zsock_t *pipe, void *argument)
{
    member_t *self = argument;
    zsock_t *router = peer_socket_new(ZMQ_ROUTER);
    peer_socket_place(router, 0); /* would be another process, whatever this one waits for */
    int port = zsock_bind(router, "tcp://127.0.0.1:*");
    (void)snprintf(self->url, sizeof self->url, "http://127.0.0.1:%d", port);
    zpoller_t *poller = zpoller_new(pipe, router, NULL);
    unsigned asked = 0;
    zsock_signal(pipe, 0);
    while (zpoller_wait(poller, -1) == router) {
        zmsg_t *parts = zmsg_recv(router);
        zframe_t *route = zmsg_pop(parts);
        zmsg_destroy(&parts);
        if (self->script.babbles) {
            zframe_send(&route, router, ZFRAME_MORE | ZFRAME_REUSE);
            zstr_send(router, "what?");
        }
        bytes_t *frame = answer_of(&self->script, ++asked);
        slice_t bytes = bytes_slice(frame);
        zframe_send(&route, router, ZFRAME_MORE);
        zmq_send(zsock_resolve(router), bytes.data, bytes.len, 0);
        bytes_unref(&frame);
    }
    zpoller_destroy(&poller);
    zsock_destroy(&router);
}

static void begin(member_t *self, script_t script)
{
    self->script = script;
    self->actor = zactor_new(play, self);
    assert_non_null(self->actor);
}

static void end(member_t *self)
{
    zactor_destroy(&self->actor);
}

/* A URL that refuses connections. Its port stays taken, so that no other test comes to listen there. */
static const char *closed_url(void)
{
    enum { URLS_MAX = 32 };
    static char urls[URLS_MAX][64];
    static size_t count;
    assert_true(count < URLS_MAX);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    (void)snprintf(urls[count], sizeof urls[count], "http://127.0.0.1:%d", ntohs(address.sin_port));
    return urls[count++];
}

static bool is_committed(const void *context, const join_answer_t *answer)
{
    (void)context;
    return answer->is_committed;
}

static bool has_answered(const void *context, const join_answer_t *answer)
{
    (void)context;
    return answer->cluster_id != 0;
}

TEST(one_that_answers_is_enough)
{
    static member_t member;
    begin(&member,
          (script_t){.cluster_id = 77, .index = {5}, .is_committed = {true}, .babbles = true});
    const char *const urls[] = {closed_url(), member.url, "https://127.0.0.1:1"};
    const join_question_t question = {
        .urls = urls, .count = 3, .timeout_us = LONG_US, .is_enough = is_committed};
    join_answer_t answer;
    uint64_t start_us = clock_monotonic_us();
    assert_null(peer_join_ask(&question, &answer));
    assert_true(clock_monotonic_us() - start_us < LONG_US / 2);
    assert_int_equal(answer.cluster_id, 77);
    assert_int_equal(answer.index, 5);
    bytes_t *members = peer_sample_members(2, false);
    assert_true(slice_equal(bytes_slice(answer.configuration), bytes_slice(members)));
    assert_true(join_answer_has_published(&answer, 2));
    assert_true(join_answer_has_published(&answer, 1ull << 63));
    assert_false(join_answer_has_published(&answer, 1));
    bytes_unref(&members);
    join_answer_deinit(&answer);
    end(&member);
}

TEST(what_is_not_enough_is_asked_for_again)
{
    static member_t member;
    begin(&member,
          (script_t){.cluster_id = 77, .index = {5, 6}, .is_committed = {false, true}, .later = 3});
    const char *const urls[] = {member.url};
    const join_question_t question = {
        .urls = urls, .count = 1, .timeout_us = LONG_US, .is_enough = is_committed};
    join_answer_t answer;
    assert_null(peer_join_ask(&question, &answer));
    assert_true(answer.is_committed);
    assert_int_equal(answer.index, 6);
    join_answer_deinit(&answer);
    end(&member);
}

TEST(when_the_time_is_up_the_newest_answer_counts)
{
    static member_t members[3];
    const script_t scripts[] = {{.cluster_id = 7, .index = {9}, .is_committed = {false}},
                                {.cluster_id = 7, .index = {4}, .is_committed = {true}},
                                {.cluster_id = 7, .index = {6}, .is_committed = {true}}};
    for (size_t i = 0; i < 3; i++) {
        begin(&members[i], scripts[i]);
    }
    const char *const urls[] = {members[0].url, members[1].url, members[2].url};
    const join_question_t question = {.urls = urls, .count = 3, .timeout_us = LONG_US};
    join_answer_t answer;
    assert_null(peer_join_ask(&question, &answer));
    assert_true(answer.is_committed);
    assert_int_equal(answer.index, 6);
    join_answer_deinit(&answer);
    for (size_t i = 0; i < 3; i++) {
        end(&members[i]);
    }
}

/* Ends the round, without a timeout, once both members have been heard. */
static bool is_second_round(const void *context, const join_answer_t *answer)
{
    uint64_t *seen = (uint64_t *)(uintptr_t)context;
    bool had_both = *seen == (1u << 4 | 1u << 9);
    *seen |= UINT64_C(1) << answer->index;
    return had_both;
}

TEST(a_joining_member_prefers_a_newer_configuration_to_a_committed_one)
{
    static member_t members[2];
    begin(&members[0], (script_t){.cluster_id = 7, .index = {4}, .is_committed = {true}});
    begin(&members[1], (script_t){.cluster_id = 7, .index = {9}, .is_committed = {false}});
    const char *const urls[] = {members[0].url, members[1].url};
    uint64_t seen = 0;
    const join_question_t question = {.urls = urls,
                                      .count = 2,
                                      .timeout_us = LONG_US,
                                      .is_enough = is_second_round,
                                      .context = &seen};
    join_answer_t answer;
    assert_null(peer_join_ask(&question, &answer));
    assert_int_equal(answer.index, 9);
    join_answer_deinit(&answer);
    end(&members[0]);
    end(&members[1]);
}

TEST(different_clusters_are_an_error)
{
    static member_t members[2];
    begin(&members[0], (script_t){.cluster_id = 0xa, .index = {5}});
    begin(&members[1], (script_t){.cluster_id = 0xb, .index = {5}});
    const char *const urls[] = {members[0].url, members[1].url};
    const join_question_t question = {.urls = urls, .count = 2, .timeout_us = LONG_US};
    join_answer_t answer;
    char *error = peer_join_ask(&question, &answer);
    char *expected = xasprintf("the peer URLs belong to different clusters: %s to a, %s to b",
                               members[0].url, members[1].url);
    assert_string_equal(error, expected);
    free(expected);
    free(error);
    join_answer_deinit(&answer);
    end(&members[0]);
    end(&members[1]);
}

static void assert_nobody(const join_question_t *question)
{
    join_answer_t answer;
    char *error = peer_join_ask(question, &answer);
    static const char text[] = "could not retrieve cluster information from the given URLs";
    assert_int_equal(strncmp(error, text, strlen(text)), 0);
    bool explains = question->count > 0 && !question->is_hasty;
    assert_int_equal(strlen(error) > strlen(text), explains);
    free(error);
    join_answer_deinit(&answer);
}

TEST(silence_ends_in_time)
{
    const char *const urls[] = {closed_url(), "http://nobody..test:1"};
    assert_nobody(&(join_question_t){.urls = urls, .count = 2, .timeout_us = 300000});
    assert_nobody(&(join_question_t){.urls = urls, .count = 0, .timeout_us = LONG_US});
    const char *const bad[] = {"https://127.0.0.1:1", "http://", "nonsense"};
    uint64_t start_us = clock_monotonic_us();
    assert_nobody(&(join_question_t){.urls = bad, .count = 3, .timeout_us = LONG_US});
    /* In a hurry, a refused connection is an answer, too. */
    assert_nobody(
        &(join_question_t){.urls = urls, .count = 1, .timeout_us = LONG_US, .is_hasty = true});
    assert_true(clock_monotonic_us() - start_us < LONG_US / 2);
}

/* A socket that is connected to and says nothing: any server that is no member. */
static int open_mute(char *url, size_t size)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(fd, 8), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    (void)snprintf(url, size, "http://127.0.0.1:%d", ntohs(address.sin_port));
    return fd;
}

/* Whether all is as expected. What a busy machine has not done in the time is said otherwise. */
static bool finds(const char *const *urls, size_t count, const char *const *expected,
                  uint64_t timeout_us)
{
    join_found_t found[LIMIT_JOIN_URLS];
    bool is_expected = true;
    peer_join_look(&(join_question_t){.urls = urls, .count = count, .timeout_us = timeout_us},
                   found);
    for (size_t i = 0; i < count; i++) {
        const char *why = found[i].why ? found[i].why : "";
        if (found[i].cluster_id != (i ? 0 : 77) ||
            strncmp(why, expected[i], strlen(expected[i])) != 0 || !*why != !*expected[i]) {
            print_message("%s: %s\n", urls[i], why);
            is_expected = false;
        }
        free(found[i].why);
    }
    return is_expected;
}

TEST(it_says_who_is_there_and_why_others_are_not)
{
    static member_t member;
    char mute_url[64];
    int mute = open_mute(mute_url, sizeof mute_url);
    begin(&member, (script_t){.cluster_id = 77, .index = {5}});
    /* A name with an empty label fails to resolve without a query to a name server. */
    const char *const urls[] = {member.url, closed_url(), "http://nobody..test:1",
                                mute_url,   "unixs:///x", "unix:///nobody/there"};
    static const char *const expected[] = {"",
                                           "Connection refused",
                                           "nobody..test cannot be resolved: ",
                                           "connected, but got no response",
                                           "only http, https and unix URLs are supported",
                                           "No such file or directory"};
    enum { COUNT = sizeof urls / sizeof *urls };
    /* The mute port uses up the whole timeout, so it is only as long as this machine needs. */
    for (uint64_t timeout_us = 250000; !finds(urls, COUNT, expected, timeout_us); timeout_us *= 4) {
        assert_true(timeout_us < LONG_US / 2);
    }
    close(mute);
    end(&member);
}

/* ---- without a leader ---- */

enum { LOOKING = 9, TIMEOUT_US = 1000000, FIRST_US = 5 * TIMEOUT_US, LAST_US = 4 * FIRST_US };

typedef struct {
    metrics_t election;
    char *fields; /* of the last line */
} told_t;

static void take_line(void *context, log_level_t level, actor_id_t actor, const char *text,
                      const log_field_t *fields)
{
    told_t *told = context;
    assert_int_equal(level, LEVEL_WARN);
    assert_int_equal(actor, ACTOR_PEER);
    assert_string_equal(text, "found no leader");
    free(told->fields);
    buf_t members = {0};
    log_fields_append(&members, fields);
    told->fields = buf_take_text(&members);
}

/* Member 9 of cluster 77, which others look for at this URL. */
static peer_probe_t *look_out(told_t *told, const char *own_url)
{
    bytes_t *urls = bytes_new(own_url, strlen(own_url));
    bytes_t *configuration = peer_sample_members(2, false);
    peer_cfg_t core = {.cluster_id = 77,
                       .member_id = LOOKING,
                       .configuration = configuration,
                       .urls = urls,
                       .election_timeout_us = TIMEOUT_US};
    peer_probe_t *peer_probe = peer_probe_new(&(peer_probe_cfg_t){
        .election = &told->election, .core = &core, .log = take_line, .log_context = told});
    bytes_unref(&urls);
    bytes_unref(&configuration);
    return peer_probe;
}

static void look_at(peer_probe_t *peer_probe, uint64_t id, const char *url)
{
    bytes_t *urls = bytes_new(url, strlen(url));
    peer_probe_add_member(peer_probe, id, urls);
    bytes_unref(&urls);
}

/* Whether the last line contains this text. With `must`, the test fails if it does not. */
static bool is_told(const told_t *told, bool must, const char *before, const char *url,
                    const char *after)
{
    char *expected = xasprintf("%s%s%s", before, url, after);
    bool is_there = told->fields && strstr(told->fields, expected);
    if (must && !is_there) {
        fail_msg("%s is not in: %s", expected, told->fields);
    }
    free(expected);
    return is_there;
}

TEST(who_finds_no_leader_is_told_whom_it_does_not_reach)
{
    static member_t member;
    static member_t stranger;
    static told_t told;
    begin(&member, (script_t){.cluster_id = 77, .index = {5}});
    begin(&stranger, (script_t){.cluster_id = 78, .index = {5}});
    const char *own_url = closed_url();
    const char *dead_url = closed_url();
    /* The peer_probe waits only a second for answers, so on a busy machine it may need several attempts. */
    uint64_t end_us = clock_monotonic_us() + LONG_US / 2;
    for (bool has_all = false; !has_all;) {
        peer_probe_t *peer_probe = look_out(&told, own_url);
        peer_probe_add_listener(peer_probe, "http://10.0.0.1:1");
        peer_probe_add_listener(peer_probe, "http://10.0.0.2:1");
        assert_false(peer_probe_is_due(peer_probe, 1));
        assert_false(peer_probe_is_due(peer_probe, FIRST_US));
        assert_true(peer_probe_is_due(peer_probe, 1 + FIRST_US));
        look_at(peer_probe, 1, member.url);
        look_at(peer_probe, 2, dead_url);
        look_at(peer_probe, 3, stranger.url);
        look_at(peer_probe, 4, member.url);
        peer_probe_begin(peer_probe, 1 + FIRST_US);
        peer_probe_destroy(&peer_probe);
        bool must = clock_monotonic_us() >= end_us;
        has_all =
            is_told(&told, must, "\"for\":\"5s\",\"reached\":\"", member.url, "\",") &&
            is_told(&told, must, "\"not-reached\":\"", dead_url, ": Connection refused; ") &&
            is_told(&told, must, "; ", stranger.url,
                    ": this URL belongs to a member of a different cluster "
                    "(4e); " OTHER_CLUSTER_REMEDY) &&
            is_told(&told, must, "; ", member.url,
                    ": this URL belongs to a different member (1)\"") &&
            is_told(&told, must, "\"own-peer-url\":\"", own_url,
                    ": Connection refused; other members connect to that URL, and this one listens "
                    "on http://10.0.0.1:1, http://10.0.0.2:1\"");
    }
    free(told.fields);
    end(&member);
    end(&stranger);
}

TEST(it_is_told_less_and_less_often_and_not_while_there_is_a_leader)
{
    static told_t told;
    peer_probe_t *peer_probe = look_out(&told, closed_url());
    uint64_t now_us = 1;
    assert_false(peer_probe_is_due(peer_probe, now_us));
    for (uint64_t pause_us = FIRST_US; pause_us <= LAST_US; pause_us *= 2) {
        assert_false(peer_probe_is_due(peer_probe, now_us + pause_us - 1));
        now_us += pause_us;
        while (!peer_probe_is_due(peer_probe, now_us)) {
            sched_yield(); /* the look before is not over */
        }
        peer_probe_begin(peer_probe, now_us);
    }
    metrics_set(&told.election, METRIC_HAS_LEADER, 1);
    now_us += 100ull * LONG_US;
    assert_false(peer_probe_is_due(peer_probe, now_us));
    metrics_set(&told.election, METRIC_HAS_LEADER, 0);
    assert_false(peer_probe_is_due(peer_probe, now_us));
    assert_false(peer_probe_is_due(peer_probe, now_us + FIRST_US - 1));
    peer_probe_destroy(&peer_probe);
    free(told.fields);
}

/* ZeroMQ tells of the end of an attempt on the thread that makes all others: nothing may keep it there. */
TEST(whoever_stops_asking_leaves_nothing_behind)
{
    enum { ROUNDS = 30, URLS = 8 };
    const char *urls[URLS];
    for (size_t i = 0; i < URLS; i++) {
        urls[i] = closed_url();
    }
    for (uint64_t round = 0; round < ROUNDS;
         round++) { /* attempts end before, while and after it asks */
        assert_nobody(&(join_question_t){
            .urls = urls, .count = URLS, .timeout_us = round * 100, .is_hasty = round % 2 == 0});
    }
    static member_t members[LIMIT_PEER_IO_THREADS];
    const char *there[LIMIT_PEER_IO_THREADS];
    for (size_t i = 0; i < LIMIT_PEER_IO_THREADS; i++) {
        begin(&members[i], (script_t){.cluster_id = 77, .index = {5}});
        there[i] = members[i].url;
    }
    const join_question_t question = {
        .urls = there, .count = LIMIT_PEER_IO_THREADS, .timeout_us = LONG_US};
    join_answer_t answer;
    uint64_t start_us = clock_monotonic_us();
    assert_null(peer_join_ask(&question, &answer)); /* it waits for all */
    assert_true(clock_monotonic_us() - start_us < LONG_US / 2);
    join_answer_deinit(&answer);
    for (size_t i = 0; i < LIMIT_PEER_IO_THREADS; i++) {
        end(&members[i]);
    }
}

/* While a look waits for a name server, members whose names are known are reached. */
TEST(a_look_keeps_no_other_member_waiting)
{
    static told_t told;
    static member_t member;
    begin(&member, (script_t){.cluster_id = 77, .index = {5}});
    peer_probe_t *peer_probe = look_out(&told, closed_url());
    names_stick();
    assert_false(peer_probe_is_due(peer_probe, 1));
    assert_true(peer_probe_is_due(peer_probe, 1 + FIRST_US));
    look_at(peer_probe, 1, "http://stuck.test:1");
    look_at(peer_probe, 2, member.url);
    peer_probe_begin(peer_probe, 1 + FIRST_US);
    while (!names_asked()) {
        sched_yield();
    }
    const join_question_t question = {
        .urls = (const char *const[]){member.url}, .count = 1, .timeout_us = LONG_US};
    join_answer_t answer;
    char *error = peer_join_ask(&question, &answer);
    assert_null(error);
    join_answer_deinit(&answer);
    peer_probe_destroy(&peer_probe);
    names_release();
    is_told(&told, true, "", "http://stuck.test:1", ": the name server has not answered yet");
    free(told.fields);
    end(&member);
}

/* The thread that looks the name up waits for a name server. The members that can be reached are asked by others, now
 * and in every question that follows. */
TEST(a_name_without_an_answer_keeps_nobody_waiting)
{
    static member_t members[3];
    const char *urls[4] = {NULL};
    for (size_t i = 0; i < 3; i++) {
        begin(&members[i], (script_t){.cluster_id = 77, .index = {5}});
        urls[i == 0 ? 0 : i + 1] = members[i].url;
    }
    urls[1] = "http://stuck.test:1";
    const join_question_t question = {
        .urls = urls, .count = 3, .timeout_us = LONG_US, .is_enough = has_answered};
    const join_question_t next = {
        .urls = (const char *const[]){urls[3]}, .count = 1, .timeout_us = LONG_US};
    join_answer_t answer;
    while (!names_asked()) {
        assert_null(peer_join_ask(&question, &answer));
        join_answer_deinit(&answer);
    }
    assert_null(peer_join_ask(&next, &answer));
    join_answer_deinit(&answer);
    for (size_t i = 0; i < 3; i++) {
        end(&members[i]);
    }
    names_release();
}

TEST(in_a_hurry_it_still_hears_who_is_there)
{
    static member_t member;
    begin(&member, (script_t){.cluster_id = 77, .index = {5}});
    const char *const urls[] = {closed_url(), member.url};
    const join_question_t question = {
        .urls = urls, .count = 2, .timeout_us = LONG_US, .is_hasty = true};
    join_answer_t answer;
    uint64_t start_us = clock_monotonic_us();
    assert_null(peer_join_ask(&question, &answer));
    assert_int_equal(answer.cluster_id, 77);
    assert_true(clock_monotonic_us() - start_us < LONG_US / 2);
    join_answer_deinit(&answer);
    end(&member);
}

static void assert_answers_as(const char *name, uint64_t timeout_us, member_t *member)
{
    begin(member, (script_t){.cluster_id = 77, .index = {5}});
    char *url = xasprintf("http://%s%s", name, strrchr(member->url, ':'));
    const char *const urls[] = {closed_url(), url};
    join_answer_t answer;
    assert_null(peer_join_ask(
        &(join_question_t){.urls = urls, .count = 2, .timeout_us = timeout_us, .is_hasty = true},
        &answer));
    assert_int_equal(answer.cluster_id, 77);
    join_answer_deinit(&answer);
    free(url);
    end(member);
}

TEST(every_address_of_a_name_is_asked)
{
    static member_t member;
    assert_answers_as("many.test", LONG_US, &member);
}

TEST(a_slow_lookup_does_not_use_up_the_timeout)
{
    static member_t member;
    assert_answers_as("slow.test", NAMES_SLOW_US - 100000, &member);
}

int main(void)
{
    zsys_handler_set(NULL);
    zsys_set_io_threads(LIMIT_PEER_IO_THREADS); /* as the server */
    return test_run(NULL, NULL);
}
