/* What client_session does with writes that a member refuses, for example because it is behind. */
#include "tests/unit/client/native/connection/session_rig.h"

static probe_t *unary_write_within(rig_t *rig, const char *body, uint64_t timeout_us)
{
    probe_t *probe = new_probe(body, false, rig->now_us + timeout_us);
    probe->call.on_message = NULL;
    probe->call.yields = true;
    client_session_call(rig->client, &probe->call, rig->now_us);
    return probe;
}

static probe_t *unary_write(rig_t *rig, const char *body)
{
    return unary_write_within(rig, body, 5000000);
}

TEST(a_member_that_is_behind_is_left_at_once_and_only_refused_writes_are_resent)
{
    rig_t rig = new_rig(2);
    slice_t no_leader = slice_str(api_error_text(API_NO_LEADER));
    bring_up(&rig);
    probe_t *begun = unary_write(&rig, "1");
    probe_t *refused = unary_write(&rig, "2");
    uint64_t begun_id = expect_body(&rig, "1");
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_UNAVAILABLE, no_leader);
    probe_t *later = unary_write(&rig, "3");
    assert_false(take(&rig));
    say(&rig, NATIVE_DONE, begun_id, GRPC_UNAVAILABLE, slice_str(api_error_text(API_TIMEOUT)));
    assert_true(begun->call.may_have_happened);

    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://b:1");
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_OK, slice_str("ok"));
    assert_string_equal(refused->answer, "ok");

    /* Another refusal so soon does not start another failover. */
    say(&rig, NATIVE_DONE, expect_body(&rig, "3"), GRPC_UNAVAILABLE, no_leader);
    assert_false(take(&rig));
    rig.now_us += 250000;
    say(&rig, NATIVE_DONE, expect_body(&rig, "3"), GRPC_OK, slice_str("ok"));
    assert_string_equal(later->answer, "ok");
    free_probe(&begun);
    free_probe(&refused);
    free_probe(&later);
    end(&rig);
}

TEST(a_sole_endpoint_gets_refused_writes_again_in_order_and_is_redialed)
{
    rig_t rig = new_rig(1);
    slice_t no_leader = slice_str(api_error_text(API_NO_LEADER));
    bring_up(&rig);
    probe_t *first = unary_write(&rig, "1");
    probe_t *second = unary_write(&rig, "2");
    for (int round = 0; round < 2; round++) {
        uint64_t first_id = expect_body(&rig, "1");
        uint64_t second_id = expect_body(&rig, "2");
        say(&rig, NATIVE_DONE, first_id, GRPC_UNAVAILABLE, no_leader);
        rig.now_us += 400000;
        assert_false(take(&rig)); /* the second may still succeed */
        say(&rig, NATIVE_DONE, second_id, GRPC_UNAVAILABLE, no_leader);
        rig.now_us += 400000;
    }
    bring_up(&rig);
    say(&rig, NATIVE_DONE, expect_body(&rig, "1"), GRPC_OK, slice_str("ok"));
    assert_string_equal(first->answer, "ok");
    second->call.deadline_us = rig.now_us + 1000;
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_UNAVAILABLE, no_leader);
    assert_string_equal(second->text, api_error_text(API_NO_LEADER));
    assert_false(second->call.may_have_happened);
    free_probe(&first);
    free_probe(&second);
    end(&rig);
}

TEST(a_sole_endpoint_is_not_redialed_at_the_cost_of_a_login)
{
    rig_t rig = new_rig(1);
    bring_up(&rig);
    client_session_login(rig.client, slice_str("login"), LOGIN_ACCEPTED);
    probe_t *write = unary_write(&rig, "1");
    for (int round = 0; round < 4; round++) {
        say(&rig, NATIVE_DONE, expect_body(&rig, "1"), GRPC_UNAVAILABLE,
            slice_str(api_error_text(API_NO_LEADER)));
        assert_false(client_session_is_leaving(rig.client));
        rig.now_us += 400000;
    }
    say(&rig, NATIVE_DONE, expect_body(&rig, "1"), GRPC_OK, slice_str("ok"));
    free_probe(&write);
    end(&rig);
}

TEST(a_refused_write_is_not_resent_after_a_later_one_has_succeeded)
{
    static const char *const bodies[] = {"1", "2", "3"};
    slice_t no_leader = slice_str(api_error_text(API_NO_LEADER));
    for (size_t first = 0; first <= 2; first += 2) {
        rig_t rig = new_rig(2);
        probe_t *writes[3];
        uint64_t ids[3];
        bring_up(&rig);
        for (size_t i = 0; i < 3; i++) {
            writes[i] = unary_write(&rig, bodies[i]);
            ids[i] = expect_body(&rig, bodies[i]);
        }
        say(&rig, NATIVE_DONE, ids[first], GRPC_UNAVAILABLE, no_leader);
        say(&rig, NATIVE_DONE, ids[1], GRPC_OK, slice_str("ok"));
        say(&rig, NATIVE_DONE, ids[2 - first], GRPC_UNAVAILABLE, no_leader);
        bring_up(&rig);
        assert_true(writes[0]->call.code == GRPC_UNAVAILABLE && !writes[0]->call.may_have_happened);
        say(&rig, NATIVE_DONE, expect_body(&rig, "3"), GRPC_OK, slice_str("ok"));
        for (size_t i = 0; i < 3; i++) {
            free_probe(&writes[i]);
        }
        end(&rig);
    }
}

/* Write 1 is refused, and write 2 ends with an unknown outcome. A refusal for an old token also causes a login. */
TEST(a_refused_write_is_not_resent_after_a_later_one_may_have_been_applied)
{
    enum { BREAKS, IS_CANCELED, EXPIRES, TIMES_OUT_AT_MEMBER, ENDS };
    static const api_error_t refusals[] = {API_NO_LEADER, API_INVALID_AUTH_TOKEN};
    for (size_t i = 0; i < 2 * ENDS; i++) {
        api_error_t refusal = refusals[i / ENDS];
        rig_t rig = new_rig(1);
        bring_up(&rig);
        client_session_login(rig.client, slice_str("login"), LOGIN_ACCEPTED);
        probe_t *first = unary_write(&rig, "1");
        probe_t *second = unary_write_within(&rig, "2", 500000);
        uint64_t first_id = expect_body(&rig, "1");
        uint64_t second_id = expect_body(&rig, "2");
        say(&rig, NATIVE_DONE, first_id, api_error_code(refusal),
            slice_str(api_error_text(refusal)));
        if (refusal == API_INVALID_AUTH_TOKEN) {
            say(&rig, NATIVE_DONE, expect_body(&rig, "login"), GRPC_OK, slice_str(""));
        }
        assert_false(take(&rig));
        if (i % ENDS == BREAKS) {
            client_session_broken(rig.client, client_session_link(rig.client).number, "closed",
                                  rig.now_us);
        } else if (i % ENDS == IS_CANCELED) {
            client_session_cancel(rig.client, &second->call, rig.now_us);
        } else if (i % ENDS == TIMES_OUT_AT_MEMBER) {
            say(&rig, NATIVE_DONE, second_id, GRPC_UNAVAILABLE,
                slice_str(api_error_text(API_TIMEOUT)));
        }
        rig.now_us += 500000;
        while (take(&rig)) {
            assert_int_not_equal(rig.got.header.command, NATIVE_CALL);
        }
        assert_true(second->call.may_have_happened);
        assert_true(first->call.code == GRPC_UNAVAILABLE && !first->call.may_have_happened);
        free_probe(&first);
        free_probe(&second);
        end(&rig);
    }
}

TEST(writes_that_are_refused_for_an_old_token_are_resent_in_order)
{
    slice_t refusal = slice_str(api_error_text(API_INVALID_AUTH_TOKEN));
    rig_t rig = new_rig(1);
    bring_up(&rig);
    client_session_login(rig.client, slice_str("login"), LOGIN_ACCEPTED);
    probe_t *writes[3] = {unary_write(&rig, "1"), unary_write(&rig, "2")};
    uint64_t first_id = expect_body(&rig, "1");
    uint64_t second_id = expect_body(&rig, "2");
    say(&rig, NATIVE_DONE, first_id, GRPC_UNAUTHENTICATED, refusal);
    writes[2] = unary_write(&rig, "3");
    say(&rig, NATIVE_DONE, expect_body(&rig, "login"), GRPC_OK, slice_str(""));
    assert_false(take(&rig)); /* the second may still succeed */
    say(&rig, NATIVE_DONE, second_id, GRPC_UNAUTHENTICATED, refusal);
    say(&rig, NATIVE_DONE, expect_body(&rig, "login"), GRPC_OK, slice_str(""));
    for (size_t i = 0; i < 3; i++) {
        say(&rig, NATIVE_DONE, expect_body(&rig, (const char[]){(char)('1' + i), 0}), GRPC_OK,
            slice_str("ok"));
        free_probe(&writes[i]);
    }
    end(&rig);
}

TEST(a_late_renewal_leaves_a_leaderless_member_although_a_write_is_pending)
{
    rig_t rig = new_rig(2);
    bring_up(&rig);
    probe_t *write = unary_write(&rig, "1");
    expect_body(&rig, "1");
    probe_t *renewal = call(&rig, "2", true);
    renewal->call.method = "etcdserverpb.Lease/LeaseKeepAlive";
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_DEADLINE_EXCEEDED, slice_str("late"));
    say(&rig, NATIVE_DONE, expect_body(&rig, ""), GRPC_OK,
        slice_str("")); /* the status names no leader */
    bring_up(&rig);
    assert_true(write->call.may_have_happened);
    free_probe(&write);
    free_probe(&renewal);
    end(&rig);
}

static void return_write(rig_t *rig, uint64_t id)
{
    say(rig, NATIVE_DONE, id, GRPC_UNAVAILABLE, slice_str(api_error_text(API_NOT_SENT)));
}

TEST(unsent_writes_are_resent_in_order_and_leave_their_member_after_three_timeouts)
{
    rig_t rig = new_rig(2);
    rig.accepts_recall = true;
    bring_up(&rig);
    probe_t *first = unary_write(&rig, "1");
    probe_t *second = unary_write(&rig, "2");
    for (int round = 0; round < 3; round++) {
        assert_false(client_session_is_leaving(rig.client));
        uint64_t first_id = expect_body(&rig, "1");
        uint64_t second_id = expect_body(&rig, "2");
        return_write(&rig, first_id);
        expect(&rig, NATIVE_RECALL);
        return_write(&rig, second_id);
        rig.now_us += 250000;
    }
    bring_up(&rig);
    assert_string_equal(client_session_endpoint(rig.client), "tcp://b:1");
    say(&rig, NATIVE_DONE, expect_body(&rig, "1"), GRPC_OK, slice_str("ok"));
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_OK, slice_str("ok"));
    assert_true(first->call.code == GRPC_OK && first->done && second->done);
    free_probe(&first);
    free_probe(&second);
    end(&rig);
}

TEST(an_unsent_write_times_out_without_an_effect_and_starts_a_failover)
{
    rig_t rig = new_rig(2);
    rig.accepts_recall = true;
    bring_up(&rig);
    probe_t *write = unary_write_within(&rig, "1", 100000);
    return_write(&rig, expect_body(&rig, "1"));
    say(&rig, NATIVE_DONE, expect_body(&rig, ""), GRPC_OK, slice_str("")); /* no leader */
    assert_true(client_session_is_leaving(rig.client));
    rig.now_us += 100000;
    bring_up(&rig);
    assert_true(write->call.code == GRPC_DEADLINE_EXCEEDED && !write->call.may_have_happened);
    free_probe(&write);
    end(&rig);
}

/* A lease's grant is neither repeatable nor resent by the session. */
TEST(an_unsent_lease_grant_starts_a_failover_only_at_its_deadline)
{
    rig_t rig = new_rig(2);
    rig.accepts_recall = true;
    bring_up(&rig);
    probe_t *early = call(&rig, "1", false);
    return_write(&rig, expect_body(&rig, "1"));
    probe_t *late = new_probe("2", false, rig.now_us + 100000);
    client_session_call(rig.client, &late->call, rig.now_us);
    return_write(&rig, expect_body(&rig, "2"));
    assert_true(early->done && late->done && !late->call.may_have_happened);
    say(&rig, NATIVE_DONE, expect_body(&rig, ""), GRPC_OK, slice_str("")); /* no leader */
    assert_true(client_session_is_leaving(rig.client));
    free_probe(&early);
    free_probe(&late);
    end(&rig);
}

TEST(a_late_renewal_takes_an_unsent_write_to_the_next_member)
{
    rig_t rig = new_rig(2);
    rig.accepts_recall = true;
    bring_up(&rig);
    probe_t *write = unary_write(&rig, "1");
    uint64_t write_id = expect_body(&rig, "1");
    probe_t *renewal = call(&rig, "2", true);
    renewal->call.method = "etcdserverpb.Lease/LeaseKeepAlive";
    say(&rig, NATIVE_DONE, expect_body(&rig, "2"), GRPC_DEADLINE_EXCEEDED, slice_str("late"));
    expect(&rig, NATIVE_RECALL);
    uint64_t status_id = expect_body(&rig, "");
    return_write(&rig, write_id);
    say(&rig, NATIVE_DONE, status_id, GRPC_OK, slice_str(""));
    bring_up(&rig);
    rig.now_us += 250000;
    say(&rig, NATIVE_DONE, expect_body(&rig, "1"), GRPC_OK, slice_str("ok"));
    assert_string_equal(write->answer, "ok");
    free_probe(&write);
    free_probe(&renewal);
    end(&rig);
}
