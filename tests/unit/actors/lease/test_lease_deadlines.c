/* Fixed deadlines at the leader. The test plays the replicator, whose clocks show DAY_MS at the test's time 0. */
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/support/lease_rig.h"
#include "tests/support/test.h"

#define DAY_MS INT64_C(1700000000000)

enum { TTL_S = 100, FIXED = 7, ORDINARY = 8, OTHER = 9 };

static int64_t clock_error_ms;
static int64_t revoked; /* by the last proposal */

static void grant(core_test_t *test, int64_t id, int64_t left_s)
{
    lease_change_t change = {.type = LEASE_GRANTED, .id = id, .ttl_s = TTL_S};
    change.fixed_ms = (uint64_t)(DAY_MS + left_s * 1000) + test->now_us / 1000;
    msg_t *msg = msg_new(MSG_LEASE_APPLIED);
    msg->u.lease_applied = (msg_lease_applied_t){.items = xmemdup(&change, sizeof change), .count = 1};
    core_test_send(test, ACTOR_APPLIER, &msg);
}

static core_test_t start(int64_t left_s, int64_t error_ms)
{
    clock_error_ms = error_ms;
    revoked = 0;
    core_test_t test = lt_start();
    grant(&test, FIXED, left_s);
    lt_change(&test, LEASE_GRANTED, ORDINARY, TTL_S);
    lt_lead(&test, 1);
    return test;
}

/* Answers read indexes and notes proposals. Returns the TTL in the answer to a gateway, or INT64_MIN without one. */
static int64_t serve(core_test_t *test)
{
    int64_t ttl_s = INT64_MIN;
    actor_id_t to = ACTOR_NONE;
    core_test_flush(test);
    for (msg_t *msg = NULL; (msg = core_test_take(test, &to)); msg_free(&msg)) {
        if (msg->kind == MSG_READ) {
            msg_t *answer = msg_new(MSG_READ_AT);
            answer->u.read.read_id = msg->u.read.read_id;
            answer->u.read.time_ms = (uint64_t)(DAY_MS + clock_error_ms) + test->now_us / 1000;
            core_test_send(test, ACTOR_REPLICATOR, &answer);
            core_test_flush(test);
        } else if (msg->kind == MSG_PROPOSE) {
            slice_t request = wire_get_bytes(bytes_slice(msg->u.propose.items[0].payload), OP_LEASE_REVOKE);
            revoked = (int64_t)wire_get_u64(request, PB_LEASE_REVOKE_REQUEST_ID);
        } else {
            ttl_s = msg->u.lease_answer.ttl_s;
        }
    }
    return ttl_s;
}

static int64_t ask(core_test_t *test, lease_op_t op, int64_t id)
{
    lt_ask(test, op, id, 0);
    return serve(test);
}

static void pass(core_test_t *test, unsigned tenths)
{
    while (tenths--) {
        test->now_us += SECOND / 10;
        (void)serve(test);
    }
}

TEST(neither_an_election_nor_a_pause_nor_a_keepalive_extends_it)
{
    core_test_t test = start(30, 0);
    assert_int_equal(ask(&test, LEASE_OP_TIME_TO_LIVE, FIXED), 30);
    assert_int_equal(ask(&test, LEASE_OP_TIME_TO_LIVE, ORDINARY), TTL_S + 1);
    pass(&test, 100);
    lt_lead(&test, 2);
    assert_int_equal(ask(&test, LEASE_OP_KEEPALIVE, FIXED), 20);
    test.now_us += 10ull * SECOND;
    pass(&test, 100);
    assert_int_equal(revoked, 0);
    assert_int_equal(ask(&test, LEASE_OP_KEEPALIVE, FIXED), INT64_MIN); /* 0 would mean that it is gone */
    pass(&test, 6);
    assert_int_equal(revoked, FIXED);
    lt_change(&test, LEASE_REVOKED, FIXED, 0);
    assert_int_equal(serve(&test), 0);
    core_test_end(&test);
}

TEST(slow_clocks_leave_it_an_ordinary_ttl_until_they_are_outvoted)
{
    core_test_t test = start(30, -3600000);
    assert_int_equal(ask(&test, LEASE_OP_TIME_TO_LIVE, FIXED), TTL_S + 1);
    clock_error_ms = 0;
    pass(&test, 310);
    assert_int_equal(revoked, FIXED);
    core_test_end(&test);
}

TEST(a_gateway_hears_when_all_overdue_leases_are_gone)
{
    core_test_t test = start(-60, 0);
    grant(&test, OTHER, -1);
    assert_int_equal(ask(&test, LEASE_OP_TIME_TO_LIVE, LEASE_OVERDUE), INT64_MIN);
    assert_int_equal(revoked, FIXED); /* at once */
    lt_change(&test, LEASE_REVOKED, FIXED, 0);
    assert_int_equal(serve(&test), INT64_MIN);
    lt_change(&test, LEASE_REVOKED, OTHER, 0);
    assert_int_equal(serve(&test), -1);
    assert_int_equal(ask(&test, LEASE_OP_TIME_TO_LIVE, LEASE_OVERDUE), -1);
    core_test_end(&test);
}

/* An unapplied entry may have given its ID to another lease. */
TEST(it_does_not_expire_before_the_leader_has_caught_up)
{
    core_test_t test = start(-60, 0);
    msg_t *msg = msg_new(MSG_READ_AT);
    msg->u.read = (msg_read_t){.read_id = lt_expect_read(&test, 1), .index = 5, .time_ms = DAY_MS + test.now_us / 1000};
    core_test_send(&test, ACTOR_REPLICATOR, &msg);
    lt_expect_await(&test, 5);
    pass(&test, 20);
    assert_int_equal(revoked, 0);
    lt_applied(&test, 5);
    (void)serve(&test);
    assert_int_equal(revoked, FIXED);
    core_test_end(&test);
}
