/* client_session against scripted servers, and against members that come, go, lose and refuse at random: there every
 * call must end exactly once, no write may reach a server twice, and what the caller is told of it must be true. */
#include "base/prng.h"
#include "tests/support/scale.h"
#include "tests/unit/client/native/connection/session_rig.h"

/* ---- single rules ---- */

static bool read_flag(void *arg)
{
    return *(const bool *)arg;
}

TEST(a_new_credential_loses_no_write_and_delays_no_renewal)
{
    static char *addresses[] = {"tcp://a:1", "tcp://b:1"};
    static const char *const bodies[] = {"a", "b", "c", "d"};
    const slice_t revoked = slice_str(api_error_text(API_CREDENTIAL_REFUSED));
    bool is_replaced = true;
    rig_t rig = {.client =
                     client_session_new(&(client_session_cfg_t){.endpoints = addresses,
                                                                .endpoints_n = 2,
                                                                .dial_timeout_us = DIAL_US,
                                                                .waiting_max = 100,
                                                                .has_new_credential = read_flag,
                                                                .arg = &is_replaced})};
    probe_t *writes[4];
    uint64_t ids[4];
    bring_up(&rig);
    for (size_t i = 0; i < 4; i++) {
        writes[i] = new_probe(bodies[i], false, UINT64_MAX);
        writes[i]->call.yields = true;
        writes[i]->call.on_message = NULL;
        client_session_call(rig.client, &writes[i]->call, rig.now_us);
        ids[i] = i < 3 ? expect_body(&rig, bodies[i]) : 0;
    }
    client_session_rotate(rig.client, rig.now_us);
    probe_t *renewal = call(&rig, "renewal", false);
    uint64_t renewal_id = expect_body(&rig, "renewal");
    assert_false(take(&rig));

    say(&rig, NATIVE_DONE, renewal_id, GRPC_UNAUTHENTICATED, revoked);
    assert_int_equal(renewal->call.code, GRPC_UNAVAILABLE);
    say(&rig, NATIVE_DONE, ids[2], GRPC_UNAUTHENTICATED, revoked);
    say(&rig, NATIVE_DONE, ids[1], GRPC_UNAUTHENTICATED, revoked);
    expect(&rig, NATIVE_PING); /* these errors fill a quarter of the window */
    assert_false(take(&rig));
    say(&rig, NATIVE_DONE, ids[0], GRPC_OK, slice_str("done"));
    assert_string_equal(writes[0]->answer, "done");

    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://a:1");
    for (size_t i = 1; i < 4; i++) {
        ids[i] = expect_body(&rig, bodies[i]);
    }
    is_replaced = false;
    say(&rig, NATIVE_DONE, ids[1], GRPC_UNAUTHENTICATED, revoked);
    assert_int_equal(writes[1]->call.code, GRPC_UNAUTHENTICATED);
    end(&rig);
    free_probe(&renewal);
    for (size_t i = 0; i < 4; i++) {
        free_probe(&writes[i]);
    }
}

TEST(calls_are_answered_in_any_order)
{
    rig_t rig = new_rig(1);
    probe_t *a = call(&rig, "a", false);
    probe_t *b = call(&rig, "b", true);
    bring_up(&rig);
    const client_member_t *member = client_session_member(rig.client);
    assert_int_equal(member->cluster_id, 7);
    assert_int_equal(member->progress_us, 250000);
    assert_string_equal(member->publish_url, "tcp://h:1");
    expect(&rig, NATIVE_CALL);
    uint64_t id_a = rig.got.header.call;
    assert_true(slice_equal(rig.got.body, slice_str("a")));
    assert_true(slice_equal(rig.got.method, slice_str("a.B/Write")));
    assert_int_equal(rig.got.header.argument, 10000);
    expect(&rig, NATIVE_CALL);
    uint64_t id_b = rig.got.header.call;
    assert_false(take(&rig));
    say(&rig, NATIVE_REPLY, id_b, 0, slice_str("1"));
    say(&rig, NATIVE_REPLY, id_b, 0, slice_str("2"));
    say(&rig, NATIVE_DONE, id_b, 0, slice_str("yes"));
    assert_string_equal(b->messages, "12");
    assert_string_equal(b->answer, "yes");
    say(&rig, NATIVE_DONE, id_a, GRPC_INVALID_ARGUMENT, slice_str("no"));
    assert_int_equal(a->call.code, GRPC_INVALID_ARGUMENT);
    assert_string_equal(a->text, "no");
    assert_false(a->call.may_have_happened);
    say(&rig, NATIVE_DONE, id_a, 0, slice_str("again")); /* not open any more */
    free_probe(&a);
    free_probe(&b);
    end(&rig);
}

static void expect_call(rig_t *rig, const char *method)
{
    expect(rig, NATIVE_CALL);
    assert_true(slice_equal(rig->got.method, slice_str(method)));
}

/* Before anything else in a session, and once more for a call that is refused for want of it. */
TEST(a_user_logs_in)
{
    static const char login[] = "etcdserverpb.Auth/Authenticate";
    const slice_t refusal = slice_str(api_error_text(API_INVALID_AUTH_TOKEN));
    rig_t rig = new_rig(1);
    client_session_login(rig.client, slice_str("user"), LOGIN_PENDING);
    probe_t *write = call(&rig, "w", false);
    bring_up(&rig);
    expect_call(&rig, login);
    assert_true(slice_equal(rig.got.body, slice_str("user")));
    assert_false(take(&rig));
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str("token"));
    expect_call(&rig, "a.B/Write");
    say(&rig, NATIVE_DONE, rig.got.header.call, GRPC_UNAUTHENTICATED, refusal);
    expect_call(&rig, login);
    assert_false(take(&rig));
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str("token"));
    expect_call(&rig, "a.B/Write");
    assert_true(slice_equal(rig.got.body, slice_str("w")));
    say(&rig, NATIVE_DONE, rig.got.header.call, GRPC_UNAUTHENTICATED, refusal);
    assert_false(take(&rig));
    assert_string_equal(write->text, api_error_text(API_INVALID_AUTH_TOKEN));
    free_probe(&write);
    end(&rig);
}

TEST(after_a_wrong_password_the_earlier_login_holds)
{
    rig_t rig = new_rig(1);
    client_session_login(rig.client, slice_str("right"), LOGIN_PENDING);
    client_session_login(rig.client, slice_str("right"), LOGIN_ACCEPTED);
    client_session_login(rig.client, slice_str("wrong"), LOGIN_PENDING);
    client_session_login(rig.client, slice_str("wrong"), LOGIN_REJECTED);
    bring_up(&rig);
    expect_call(&rig, "etcdserverpb.Auth/Authenticate");
    assert_true(slice_equal(rig.got.body, slice_str("right")));
    end(&rig);
}

TEST(a_write_that_was_sent_before_the_login_is_resent_with_its_body)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *write = call(&rig, "w", false);
    uint64_t id = expect_body(&rig, "w");
    client_session_login(rig.client, slice_str("user"), LOGIN_PENDING);
    say(&rig, NATIVE_DONE, id, GRPC_INVALID_ARGUMENT, slice_str(api_error_text(API_USER_EMPTY)));
    say(&rig, NATIVE_DONE, expect_body(&rig, "user"), GRPC_OK, slice_str(""));
    say(&rig, NATIVE_DONE, expect_body(&rig, "w"), GRPC_OK, slice_str("ok"));
    assert_string_equal(write->answer, "ok");
    free_probe(&write);
    end(&rig);
}

TEST(a_lost_link_repeats_reads_and_owns_up_to_writes)
{
    rig_t rig = new_rig(2);
    bring_up(&rig);
    probe_t *read = call(&rig, "r", true);
    probe_t *sent = call(&rig, "w", false);
    expect(&rig, NATIVE_CALL);
    expect(&rig, NATIVE_CALL);
    probe_t *waits = call(&rig, "x", false);
    client_session_broken(rig.client, client_session_link(rig.client).number + 1, "old",
                          rig.now_us);
    assert_int_equal(sent->done, 0);
    client_session_broken(rig.client, client_session_link(rig.client).number, "reset", rig.now_us);
    assert_int_equal(sent->done, 1);
    assert_int_equal(sent->call.code, GRPC_UNAVAILABLE);
    assert_true(sent->call.may_have_happened);
    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://b:1");
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("r")));
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str(""));
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("x")));
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str(""));
    assert_int_equal(read->done + waits->done, 2);
    assert_int_equal(client_session_counts(rig.client)->unknown, 1);
    free_probe(&read);
    free_probe(&sent);
    free_probe(&waits);
    end(&rig);
}

TEST(a_deadline_says_whether_it_may_have_happened)
{
    rig_t rig = new_rig(1);
    probe_t *never_sent = call(&rig, "a", false);
    expect(&rig, NATIVE_HELLO);
    client_session_broken(rig.client, client_session_link(rig.client).number, "refused",
                          rig.now_us);
    rig.now_us += 10000000;
    client_session_step(rig.client, rig.now_us);
    assert_int_equal(never_sent->call.code, GRPC_DEADLINE_EXCEEDED);
    assert_false(never_sent->call.may_have_happened);
    assert_non_null(strstr(never_sent->text, "refused"));
    bring_up(&rig);
    probe_t *sent = call(&rig, "b", false);
    expect(&rig, NATIVE_CALL);
    uint64_t id = rig.got.header.call;
    for (int i = 0; i < 10; i++) {
        rig.now_us += 1000000;
        say(&rig, NATIVE_PONG, 0, 0, slice(NULL, 0));
    }
    client_session_step(rig.client, rig.now_us);
    assert_int_equal(sent->call.code, GRPC_DEADLINE_EXCEEDED);
    assert_true(sent->call.may_have_happened);
    assert_string_equal(sent->text, "quoral: no answer in time from tcp://a:1");
    expect(&rig, NATIVE_CANCEL);
    assert_int_equal(rig.got.header.call, id);
    free_probe(&never_sent);
    free_probe(&sent);
    end(&rig);
}

TEST(a_deadline_that_moves_is_not_told_and_may_be_put_off)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *probe = new_probe("a", false, rig.now_us + 500000);
    probe->call.moves_deadline = true;
    client_session_call(rig.client, &probe->call, rig.now_us);
    expect(&rig, NATIVE_CALL);
    assert_int_equal(rig.got.header.argument, 0);
    probe->call.deadline_us += 400000;
    rig.now_us += 500000;
    client_session_step(rig.client, rig.now_us);
    assert_int_equal(probe->done, 0);
    rig.now_us += 400000;
    client_session_step(rig.client, rig.now_us);
    assert_int_equal(probe->call.code, GRPC_DEADLINE_EXCEEDED);
    end(&rig);
    free_probe(&probe);
}

TEST(what_is_received_is_acknowledged)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *probe = call(&rig, "a", true);
    expect(&rig, NATIVE_CALL);
    uint64_t id = rig.got.header.call;
    for (int i = 0; i < 8; i++) { /* 29 octets each; a quarter of the window is 250 */
        say(&rig, NATIVE_REPLY, id, 0, slice_str("x"));
        assert_false(take(&rig));
    }
    say(&rig, NATIVE_REPLY, id, 0, slice_str("x"));
    expect(&rig, NATIVE_PING);
    assert_int_equal(rig.got.header.octets, 9 * 29);
    assert_false(take(&rig));
    end(&rig);
    free_probe(&probe);
}

TEST(a_server_that_sent_more_than_arrived_is_left)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    uint64_t link = client_session_link(rig.client).number;
    uint64_t generation = client_session_generation(rig.client);
    rig.sent += 100;
    say(&rig, NATIVE_PING, 0, 0, slice(NULL, 0));
    assert_null(client_session_member(rig.client));
    bring_up(&rig);
    assert_true(client_session_link(rig.client).number > link);
    assert_true(client_session_generation(rig.client) > generation);
    end(&rig);
}

TEST(heartbeats_go_both_ways)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    say(&rig, NATIVE_PING, 0, 0, slice(NULL, 0));
    expect(&rig, NATIVE_PONG);
    for (int i = 0; i < 3; i++) {
        assert_false(take(&rig));
        rig.now_us = client_session_deadline(rig.client);
        expect(&rig, NATIVE_PING);
    }
    rig.now_us = client_session_deadline(rig.client);
    client_session_step(rig.client, rig.now_us);
    assert_null(client_session_member(rig.client));
    assert_string_equal(client_session_reason(rig.client),
                        "tcp://a:1: the server has been silent for three heartbeats");
    end(&rig);
}

TEST(hello_first_means_a_new_session_with_the_same_member)
{
    rig_t rig = new_rig(3);
    bring_up(&rig);
    probe_t *probe = call(&rig, "a", false);
    expect(&rig, NATIVE_CALL);
    rig.sent = 0;
    say(&rig, NATIVE_ERROR, rig.got.header.call, NATIVE_HELLO_FIRST, slice_str("hello first"));
    assert_true(probe->call.may_have_happened);
    assert_string_equal(client_session_reason(rig.client),
                        "tcp://a:1: the server has dropped this client's session, for example "
                        "after a long silence");
    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://a:1");
    free_probe(&probe);
    end(&rig);
}

TEST(only_a_recent_stall_is_blamed_for_a_dropped_session)
{
    for (unsigned later_s = 0; later_s <= 4; later_s += 4) {
        rig_t rig = new_rig(1);
        bring_up(&rig);
        for (unsigned s = 0; s <= later_s; s++) {
            rig.now_us += s == 0 ? 20000000 : 1000000;
            say(&rig, NATIVE_PONG, 0, 0, slice(NULL, 0));
            client_session_step(rig.client, rig.now_us);
        }
        say(&rig, NATIVE_ERROR, 0, NATIVE_HELLO_FIRST, slice_str("hello first"));
        assert_non_null(strstr(client_session_reason(rig.client), later_s ? "silence" : "stalled for 20.0 s"));
        end(&rig);
    }
}

TEST(not_more_calls_are_sent_than_the_server_takes)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *probes[CALLS_MAX + 2];
    uint64_t first = 0;
    for (int i = 0; i < CALLS_MAX + 2; i++) {
        probes[i] = call(&rig, "a", true);
        bool sent = take(&rig);
        assert_int_equal(sent, i < CALLS_MAX);
        first = i == 0 ? rig.got.header.call : first;
    }
    say(&rig, NATIVE_DONE, first, 0, slice_str(""));
    expect(&rig, NATIVE_CALL);
    assert_false(take(&rig));
    end(&rig);
    for (int i = 0; i < CALLS_MAX + 2; i++) {
        assert_int_equal(probes[i]->done, 1);
        free_probe(&probes[i]);
    }
}

/* As the program makes them. */
static probe_t *yielding_call(rig_t *rig, const char *body)
{
    probe_t *probe = new_probe(body, false, rig->now_us + 10000000);
    probe->call.yields = true;
    client_session_call(rig->client, &probe->call, rig->now_us);
    return probe;
}

TEST(calls_that_wait_are_bounded_and_the_library_goes_first)
{
    rig_t rig = new_rig(1);
    probe_t *probes[102];
    for (int i = 0; i < 101; i++) {
        probes[i] = yielding_call(&rig, "a");
        assert_int_equal(probes[i]->done, i == 100);
    }
    assert_int_equal(probes[100]->call.code, GRPC_RESOURCE_EXHAUSTED);
    assert_false(probes[100]->call.may_have_happened);
    probes[101] = call(&rig, "lease", false);
    bring_up(&rig);
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("lease")));
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("a")));
    end(&rig);
    for (int i = 0; i < 102; i++) {
        assert_int_equal(probes[i]->done, 1);
        free_probe(&probes[i]);
    }
}

TEST(calls_in_flight_leave_room_for_the_library)
{
    rig_t rig = new_rig(1);
    expect(&rig, NATIVE_HELLO);
    say_welcome(&rig, rig.got.header.call, 32);
    probe_t *probes[33];
    for (int i = 0; i < 32; i++) {
        probes[i] = yielding_call(&rig, "a");
        assert_int_equal(take(&rig), i < 30); /* a sixteenth is kept */
    }
    probes[32] = call(&rig, "lease", false);
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("lease")));
    assert_false(take(&rig));
    end(&rig);
    for (int i = 0; i < 33; i++) {
        assert_int_equal(probes[i]->done, 1);
        free_probe(&probes[i]);
    }
}

TEST(reads_that_are_refused_are_repeated_and_then_another_member_is_asked)
{
    rig_t rig = new_rig(2);
    bring_up(&rig);
    probe_t *write = call(&rig, "w", false);
    expect(&rig, NATIVE_CALL);
    uint64_t id_write = rig.got.header.call;
    probe_t *read = call(&rig, "r", true);
    for (int i = 0; i < 3; i++) {
        expect(&rig, NATIVE_CALL);
        say(&rig, NATIVE_DONE, rig.got.header.call, GRPC_UNAVAILABLE,
            slice_str("etcdserver: no leader"));
        assert_int_equal(read->done, 0);
        assert_false(take(&rig));
        rig.now_us = client_session_deadline(rig.client);
    }
    /* The write is waited for. */
    assert_non_null(client_session_member(rig.client));
    say(&rig, NATIVE_DONE, id_write, GRPC_UNAVAILABLE, slice_str("etcdserver: no leader"));
    assert_false(write->call.may_have_happened);
    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://b:1");
    rig.now_us += 500000;
    expect(&rig, NATIVE_CALL);
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str("ok"));
    assert_string_equal(read->answer, "ok");
    free_probe(&write);
    free_probe(&read);
    end(&rig);
}

/* The next call has this body, and its answer is that of a learner. */
static void refuse_as_learner(rig_t *rig, const char *body)
{
    expect(rig, NATIVE_CALL);
    assert_true(slice_equal(rig->got.body, slice_str(body)));
    say(rig, NATIVE_DONE, rig->got.header.call, GRPC_FAILED_PRECONDITION,
        slice_str(api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)));
}

TEST(what_a_learner_refuses_another_member_gets_in_the_same_order)
{
    rig_t rig = new_rig(2);
    bring_up(&rig);
    probe_t *probes[] = {call(&rig, "1", false), call(&rig, "2", true), call(&rig, "3", false)};
    expect(&rig, NATIVE_CALL);
    uint64_t first = rig.got.header.call;
    refuse_as_learner(&rig, "2");
    say(&rig, NATIVE_DONE, first, GRPC_FAILED_PRECONDITION,
        slice_str(api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)));
    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://b:1");
    for (int i = 0; i < 3; i++) {
        assert_int_equal(probes[i]->done, 0);
        expect(&rig, NATIVE_CALL);
        assert_true(slice_equal(rig.got.body, buf_slice(&probes[i]->call.body)));
        say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str("ok"));
        assert_string_equal(probes[i]->answer, "ok");
        free_probe(&probes[i]);
    }
    end(&rig);
}

TEST(learners_alone_are_asked_with_pauses_and_named)
{
    rig_t rig = new_rig(2);
    probe_t *write = call(&rig, "w", false);
    uint64_t until_us = rig.now_us + 4000000;
    unsigned sessions = 0;
    for (; rig.now_us < until_us; sessions++) {
        bring_up(&rig);
        refuse_as_learner(&rig, "w");
        client_session_step(rig.client, rig.now_us);
        if (client_session_link(rig.client).number == 0) {
            rig.now_us = client_session_deadline(rig.client);
        }
    }
    assert_true(sessions < 20);
    rig.now_us = write->call.deadline_us;
    client_session_step(rig.client, rig.now_us);
    assert_non_null(strstr(write->text, "it is a learner"));
    assert_false(write->call.may_have_happened);
    free_probe(&write);
    end(&rig);
}

TEST(who_knows_no_other_member_hears_that_it_is_a_learner)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *write = call(&rig, "w", false);
    expect(&rig, NATIVE_CALL);
    say(&rig, NATIVE_DONE, rig.got.header.call, GRPC_FAILED_PRECONDITION,
        slice_str(api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)));
    assert_string_equal(write->text, api_error_text(API_NOT_SUPPORTED_FOR_LEARNER));
    char refusal[CLIENT_REFUSAL_BYTES];
    client_call_refusal(&write->call, refusal);
    assert_string_equal(refusal, api_error_text(API_NOT_SUPPORTED_FOR_LEARNER));
    free_probe(&write);
    end(&rig);
}

/* Else its thread would look for that time again and again, and never at the answers that make room. */
TEST(a_read_whose_pause_is_over_waits_for_room_and_not_for_a_time)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    probe_t *read = call(&rig, "r", true);
    expect(&rig, NATIVE_CALL);
    say(&rig, NATIVE_DONE, rig.got.header.call, GRPC_UNAVAILABLE,
        slice_str("etcdserver: no leader"));
    probe_t *writes[CALLS_MAX];
    for (int i = 0; i < CALLS_MAX; i++) {
        writes[i] = call(&rig, "w", false);
        expect(&rig, NATIVE_CALL);
    }
    rig.now_us = client_session_deadline(rig.client);
    assert_false(take(&rig));
    assert_true(client_session_deadline(rig.client) > rig.now_us);
    say(&rig, NATIVE_DONE, rig.got.header.call, 0, slice_str(""));
    expect(&rig, NATIVE_CALL);
    assert_true(slice_equal(rig.got.body, slice_str("r")));
    end(&rig);
    free_probe(&read);
    for (int i = 0; i < CALLS_MAX; i++) {
        free_probe(&writes[i]);
    }
}

TEST(endpoints_are_tried_in_turn_with_pauses_between_rounds)
{
    rig_t rig = new_rig(2);
    uint64_t pause_us = 0;
    for (int round = 0; round < 8; round++) {
        for (size_t endpoint = 0; endpoint < 2; endpoint++) {
            expect(&rig, NATIVE_HELLO);
            assert_string_equal(client_session_endpoint(rig.client),
                                endpoint ? "tcp://b:1" : "tcp://a:1");
            rig.now_us += DIAL_US;
            client_session_step(rig.client, rig.now_us);
        }
        assert_int_equal(client_session_link(rig.client).number, 0);
        uint64_t next_us = client_session_deadline(rig.client);
        assert_true(next_us - rig.now_us >= pause_us && next_us - rig.now_us <= 2000000);
        pause_us = next_us - rig.now_us;
        rig.now_us = next_us;
    }
    end(&rig);
}

/* What a call says that nobody has answered by its deadline. */
static void expect_unreached(rig_t *rig, probe_t *probe, const char *reason)
{
    char text[256];
    rig->now_us = probe->call.deadline_us;
    client_session_step(rig->client, rig->now_us);
    snprintf(text, sizeof text, "quoral: no member could be reached in time (%s)", reason);
    assert_string_equal(probe->text, text);
    free_probe(&probe);
}

TEST(who_reaches_no_member_hears_what_was_seen_and_where)
{
    rig_t rig = new_rig(2);
    probe_t *early = new_probe("1", true, rig.now_us + 1);
    probe_t *late = new_probe("2", true, rig.now_us + DIAL_US + 1);
    probe_t *last = new_probe("3", true, rig.now_us + 3 * DIAL_US);
    probe_t *const probes[] = {early, late, last};
    for (size_t i = 0; i < 3; i++) {
        client_session_call(rig.client, &probes[i]->call, rig.now_us);
    }
    expect(&rig, NATIVE_HELLO);
    uint64_t link = client_session_link(rig.client).number;
    client_session_seen(rig.client, link, "seen");
    client_session_seen(rig.client, link + 1, "of another link");
    expect_unreached(&rig, early, "tcp://a:1: seen");
    expect_unreached(&rig, late, "tcp://a:1: seen");
    expect(&rig, NATIVE_HELLO);
    rig.now_us += DIAL_US;
    client_session_step(rig.client, rig.now_us);
    expect_unreached(&rig, last, "tcp://b:1: no answer to hello");
    end(&rig);
}

TEST(nonsense_is_no_member)
{
    rig_t rig = new_rig(1);
    expect(&rig, NATIVE_HELLO);
    slice_t junk[2] = {slice_str("HTTP/1.1 400"), slice_str("x")};
    client_session_message(rig.client, client_session_link(rig.client).number, junk, 2, rig.now_us);
    assert_int_equal(client_session_link(rig.client).number, 0);
    rig.now_us += 3000000;
    expect(&rig, NATIVE_HELLO);
    rig.sent = 0;
    say(&rig, NATIVE_WELCOME, rig.got.header.call, 0, slice_str("\xff\xff")); /* no protobuf */
    assert_null(client_session_member(rig.client));
    rig.now_us += 3000000;
    expect(&rig, NATIVE_HELLO);
    say_welcome(&rig, rig.got.header.call - 1, CALLS_MAX); /* of an earlier HELLO */
    assert_null(client_session_member(rig.client));
    end(&rig);
}

/* ---- everything at once ---- */

enum { SEEDS = SCALED(300), STEPS = 3000, NUMBERS = 4096 };

typedef struct {
    rig_t rig;
    prng_t prng;
    probe_t *open[64];
    size_t open_n;
    unsigned written[NUMBERS]; /* how often a server carried the write out */
    unsigned number;           /* of calls made */
    uint64_t ids[64];          /* calls at the server */
    char bodies[64][16];
    bool is_write[64];
    size_t ids_n;
    uint64_t link;
    unsigned outcomes[4]; /* done, failed, maybe, maybe and written */
} chaos_t;

static void serve(chaos_t *c)
{
    while (take(&c->rig)) {
        const native_message_t *got = &c->rig.got;
        if (got->header.command == NATIVE_HELLO) {
            if (prng_below(&c->prng, 4)) {
                c->ids_n = 0;
                say_welcome(&c->rig, got->header.call, 20);
            }
        } else if (got->header.command == NATIVE_CALL) {
            size_t at = c->ids_n++;
            assert_true(at < 64);
            c->ids[at] = got->header.call;
            c->is_write[at] = slice_equal(got->method, slice_str("a.B/Write"));
            snprintf(c->bodies[at], sizeof c->bodies[at], "%.*s", (int)got->body.len,
                     (const char *)got->body.data);
        } else if (got->header.command == NATIVE_PING && prng_below(&c->prng, 10)) {
            say(&c->rig, NATIVE_PONG, 0, 0, slice(NULL, 0));
        }
    }
}

/* One call at the server: carried out or not, and answered truly. */
static void answer_one(chaos_t *c)
{
    if (c->ids_n == 0 || !client_session_member(c->rig.client)) {
        return;
    }
    size_t at = prng_below(&c->prng, c->ids_n);
    uint64_t id = c->ids[at];
    unsigned number = (unsigned)strtoul(c->bodies[at], NULL, 10);
    bool is_write = c->is_write[at];
    c->ids_n--;
    c->ids[at] = c->ids[c->ids_n];
    c->is_write[at] = c->is_write[c->ids_n];
    memcpy(c->bodies[at], c->bodies[c->ids_n], sizeof c->bodies[at]);
    uint64_t dice = prng_below(&c->prng, 11);
    if (dice == 10) {
        say(&c->rig, NATIVE_DONE, id, GRPC_FAILED_PRECONDITION,
            slice_str(api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)));
    } else if (dice < 6) {
        c->written[number] += is_write;
        say(&c->rig, NATIVE_DONE, id, 0, slice_str("ok"));
    } else if (dice < 8) {
        say(&c->rig, NATIVE_DONE, id, GRPC_UNAVAILABLE, slice_str("etcdserver: no leader"));
    } else {
        c->written[number] += is_write && dice == 8;
        say(&c->rig, NATIVE_DONE, id, GRPC_UNAVAILABLE, slice_str("etcdserver: request timed out"));
    }
}

/* Servers may carry out what they have got, even when nobody hears of it. */
static void lose_link(chaos_t *c)
{
    for (size_t i = 0; i < c->ids_n; i++) {
        if (c->is_write[i] && prng_below(&c->prng, 2)) {
            c->written[strtoul(c->bodies[i], NULL, 10)]++;
        }
    }
    c->ids_n = 0;
}

static void reap(chaos_t *c)
{
    for (size_t i = 0; i < c->open_n;) {
        probe_t *probe = c->open[i];
        if (!probe->done) {
            i++;
            continue;
        }
        unsigned number = (unsigned)strtoul((const char *)probe->call.body.data, NULL, 10);
        unsigned written = c->written[number];
        assert_true(written <= 1);
        if (!probe->call.is_repeatable) {
            if (probe->call.code == GRPC_OK) {
                assert_int_equal(written, 1);
                c->outcomes[0]++;
            } else if (!probe->call.may_have_happened) {
                assert_int_equal(written, 0);
                c->outcomes[1]++;
            } else {
                c->outcomes[2 + written]++;
            }
        }
        free_probe(&c->open[i]);
        c->open[i] = c->open[--c->open_n];
    }
}

static void chaos_step(chaos_t *c)
{
    uint64_t dice = prng_below(&c->prng, 100);
    client_session_t *client = c->rig.client;
    if (dice < 30 && c->open_n < 60 && c->number + 1 < NUMBERS) {
        char body[16];
        snprintf(body, sizeof body, "%u ", ++c->number);
        probe_t *probe =
            new_probe(body, prng_below(&c->prng, 2), c->rig.now_us + prng_below(&c->prng, 5000000));
        probe->call.on_message = NULL;
        probe->call.yields = prng_below(&c->prng, 2);
        c->open[c->open_n++] = probe;
        client_session_call(client, &probe->call, c->rig.now_us);
    } else if (dice < 60) {
        serve(c);
    } else if (dice < 85) {
        answer_one(c);
    } else if (dice < 92) {
        c->rig.now_us += prng_below(&c->prng, 400000);
    } else if (dice < 94 && c->open_n > 0) {
        client_session_cancel(client, &c->open[prng_below(&c->prng, c->open_n)]->call,
                              c->rig.now_us);
    } else if (dice < 95) {
        client_session_broken(client, client_session_link(client).number, "broken", c->rig.now_us);
    } else if (dice < 96) {
        client_session_move(client, c->rig.now_us);
    } else if (dice < 97 && client_session_member(client)) {
        say(&c->rig, NATIVE_ERROR, 0, NATIVE_HELLO_FIRST, slice_str("hello first"));
    }
    client_session_step(client, c->rig.now_us);
    if (client_session_link(client).number != c->link) {
        lose_link(c);
        c->link = client_session_link(client).number;
    }
    reap(c);
}

TEST(nothing_is_written_twice_and_everybody_hears_the_truth)
{
    unsigned outcomes[4] = {0};
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        chaos_t *c = xcalloc(1, sizeof *c);
        c->rig = new_rig(1 + seed % 3);
        c->prng = (prng_t){seed};
        for (int i = 0; i < STEPS; i++) {
            chaos_step(c);
        }
        lose_link(c);
        client_session_close(c->rig.client, c->rig.now_us);
        reap(c);
        assert_int_equal(c->open_n, 0);
        client_session_destroy(&c->rig.client);
        for (int i = 0; i < 4; i++) {
            outcomes[i] += c->outcomes[i];
        }
        free(c);
    }
    print_message("writes done %u, not done %u, unknown %u, of which done %u\n", outcomes[0],
                  outcomes[1], outcomes[2] + outcomes[3], outcomes[3]);
    assert_true(outcomes[0] > 10 * SEEDS && outcomes[1] > SEEDS && outcomes[2] > SEEDS &&
                outcomes[3] > SEEDS);
}
