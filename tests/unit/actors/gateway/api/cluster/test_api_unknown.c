/* api: the errors of requests that lose their leader. */
#include <stdio.h>

#include "base/xalloc.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

#define LEADER_FAILURE "etcdserver: request timed out, possibly due to previous leader failure"

enum { SECOND_US = 1000000, TIMEOUT_US = 7 * SECOND_US };

static int setup(void **state)
{
    const rig_member_t members[] = {{.name = "m1", .peer_url = "http://a:1"},
                                    {.id = 0xb, .peer_url = "http://b:1"}};
    api_rig_t *rig = api_rig_new(&(rig_options_t){.loose_changes = true});
    api_rig_ready(rig);
    api_rig_members(rig, members, 2);
    api_rig_turn(rig);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static uint64_t add(api_rig_t *rig, const char *url, uint64_t deadline_us)
{
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.n_peerurls = 1;
    request.peerurls = (char **)(uintptr_t)&url;
    uint64_t call = ++rig->last_call;
    api_call_t info = {.method = METHOD_MEMBER_ADD, .deadline_us = deadline_us};
    api_call_begin(rig->api, call, &info, rig->core.now_us);
    api_rig_send(rig, call, &request);
    api_rig_turn(rig);
    return call;
}

static uint64_t take_proposal(api_rig_t *rig)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    uint64_t req_id = msg->u.propose.items[0].req_id;
    msg_free(&msg);
    return req_id;
}

static void lose_outcome(api_rig_t *rig)
{
    uint64_t req_id = take_proposal(rig);
    msg_t *msg = msg_new(MSG_OUTCOME_UNKNOWN);
    msg->u.refusal = (msg_refusal_t){
        .req_ids = xmemdup(&req_id, sizeof req_id), .count = 1, .error = API_TIMEOUT_LEADER_FAIL};
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
}

static void expect_advice(const api_rig_t *rig, uint64_t call, const char *start, const char *part)
{
    const rig_call_t *got = api_rig_call(rig, call);
    assert_true(got->finished);
    assert_int_equal(got->code, GRPC_UNAVAILABLE);
    assert_memory_equal(got->text, start, strlen(start));
    assert_non_null(strstr(got->text, "may already be in effect"));
    assert_non_null(strstr(got->text, part));
}

FIXTURE(setup, teardown)

TEST(an_addition_in_doubt_says_how_to_start_the_member)
{
    api_rig_t *rig = *state;
    uint64_t call = add(rig, "http://c:1", DEADLINE_NONE);
    lose_outcome(rig);
    expect_advice(rig, call, LEADER_FAILURE "; the addition of member ",
                  "--name=NAME --initial-cluster-state=existing "
                  "--initial-cluster=b=http://b:1,m1=http://a:1,NAME=http://c:1 "
                  "--initial-advertise-peer-urls=http://c:1 ");
}

TEST(an_addition_to_a_managed_cluster_is_finished_with_join)
{
    api_rig_t *rig = *state;
    rig->voters_target = 3;
    api_rig_members(rig, &(rig_member_t){.name = "m1", .peer_url = "http://a:1"}, 1);
    api_rig_turn(rig);
    uint64_t call = add(rig, "http://c:1", DEADLINE_NONE);
    lose_outcome(rig);
    expect_advice(rig, call, LEADER_FAILURE, "the same --join");
    assert_null(strstr(api_rig_call(rig, call)->text, "--initial-cluster"));
}

TEST(a_list_that_is_too_long_for_a_status_is_left_out)
{
    api_rig_t *rig = *state;
    char url[1100];
    snprintf(url, sizeof url, "http://h%01024d:1", 0);
    uint64_t call = add(rig, url, DEADLINE_NONE);
    lose_outcome(rig);
    expect_advice(rig, call, LEADER_FAILURE, "an --initial-cluster that lists all members");
}

TEST(the_other_changes_get_advice_too)
{
    static const struct {
        method_t method;
        const char *start;
    } cases[] = {{METHOD_MEMBER_REMOVE, LEADER_FAILURE "; the removal of member b "},
                 {METHOD_MEMBER_UPDATE, LEADER_FAILURE "; the update of member b "},
                 {METHOD_MEMBER_PROMOTE, LEADER_FAILURE "; the promotion of member b "}};
    api_rig_t *rig = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        uint64_t call = api_rig_begin(rig, cases[i].method);
        api_rig_send_bytes(rig, call, "\x08\x0b", 2); /* ID = 0xb */
        api_rig_turn(rig);
        lose_outcome(rig);
        expect_advice(rig, call, cases[i].start, "start any stopped members");
    }
}

TEST(the_advice_arrives_before_the_clients_deadline)
{
    api_rig_t *rig = *state;
    uint64_t call = add(rig, "http://c:1", rig->core.now_us + 5 * SECOND_US);
    take_proposal(rig);
    rig->core.now_us += 4500000;
    api_rig_turn(rig);
    expect_advice(rig, call, "etcdserver: request timed out", "member remove ");
}

TEST(a_member_that_stops_gives_the_advice)
{
    api_rig_t *rig = *state;
    uint64_t call = add(rig, "http://c:1", DEADLINE_NONE);
    take_proposal(rig);
    msg_t *msg = msg_new(MSG_STOP);
    core_test_send(&rig->core, ACTOR_NONE, &msg);
    rig->core.now_us += 2 * SECOND_US;
    api_rig_turn(rig);
    expect_advice(rig, call, "etcdserver: server stopped", "member remove ");
    actor_id_t to = ACTOR_NONE;
    while ((msg = core_test_take(&rig->core, &to))) {
        msg_free(&msg);
    }
}

TEST(a_change_that_never_left_the_member_gets_no_advice)
{
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    uint64_t call = add(rig, "http://c:1", DEADLINE_NONE);
    rig->core.now_us += TIMEOUT_US;
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_TIMEOUT_CONNECTION_LOST);
}

TEST(lease_calls_that_find_no_leader_say_so)
{
    static const method_t methods[] = {METHOD_LEASE_KEEP_ALIVE, METHOD_LEASE_TIME_TO_LIVE};
    api_rig_t *rig = *state;
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        uint64_t call = api_rig_begin(rig, methods[i]);
        api_rig_send_bytes(rig, call, "\x08\x07", 2); /* ID = 7 */
        rig->core.now_us += TIMEOUT_US - 1;
        api_rig_turn(rig);
        api_rig_expect_open(rig, call);
        rig->core.now_us += 1;
        api_rig_turn(rig);
        api_rig_expect_error(rig, call, API_NO_LEADER);
    }
}
