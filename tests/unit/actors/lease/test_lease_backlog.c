/* Keepalives while the applier is busy: they wait only for entries that can affect their lease. */
#include "base/xalloc.h"
#include "tests/support/lease_rig.h"
#include "tests/support/test.h"

enum { TERM = 3, TTL_S = 5, GRANTED_AT = 10, READ_INDEX = 100 };

static void apply(core_test_t *test, uint64_t index, lease_change_type_t type, int64_t id)
{
    msg_t *msg = msg_new(MSG_LEASE_APPLIED);
    lease_change_t change = {.type = type, .id = id, .ttl_s = TTL_S};
    msg->u.lease_applied =
        (msg_lease_applied_t){.index = index, .items = xmemdup(&change, sizeof change), .count = 1};
    core_test_send(test, ACTOR_APPLIER, &msg);
    core_test_flush(test);
}

static core_test_t start(void)
{
    core_test_t test = lt_start();
    lt_lead(&test, TERM);
    apply(&test, GRANTED_AT, LEASE_GRANTED, 7);
    return test;
}

/* Confirms the leadership at READ_INDEX. `revoke` is the only unapplied revocation, unless its index is 0. */
static void confirm(core_test_t *test, uint64_t unlisted_index, lease_revoke_t revoke)
{
    msg_t *msg = msg_new(MSG_READ_AT);
    lease_revokes_t *revokes = xcalloc(1, sizeof *revokes + sizeof revoke);
    revokes->unlisted_index = unlisted_index;
    revokes->count = revoke.index != 0;
    revokes->items[0] = revoke;
    msg->u.read = (msg_read_t){
        .read_id = lt_expect_read(test, TERM), .index = READ_INDEX, .revokes = revokes};
    core_test_send(test, ACTOR_REPLICATOR, &msg);
}

static void expect_waiting(core_test_t *test)
{
    lt_expect_await(test, READ_INDEX);
    core_test_expect_nothing(test);
}

TEST(a_keepalive_does_not_wait_for_unrelated_entries)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_TIME_TO_LIVE, 7, 0); /* waits, and is ahead in the queue */
    lt_ask(&test, LEASE_OP_KEEPALIVE, 7, 0);
    confirm(&test, GRANTED_AT, (lease_revoke_t){.index = 50, .id = 8});
    assert_int_equal(lt_expect_answer(&test).op, LEASE_OP_KEEPALIVE);
    expect_waiting(&test);
    core_test_end(&test);
}

TEST(a_forwarded_keepalive_does_not_wait_either)
{
    core_test_t test = start();
    lt_hear_forward(&test, 2, TERM,
                    &(peer_lease_ask_t){.id = 1, .op = LEASE_OP_KEEPALIVE, .lease = 7});
    confirm(&test, 0, (lease_revoke_t){0});
    assert_int_equal(lt_expect_reply(&test, 2).ttl_s, TTL_S);
    core_test_end(&test);
}

/* Another member may have applied the revocation and told a client. */
TEST(a_keepalive_waits_for_a_committed_revocation_of_its_lease)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_KEEPALIVE, 7, 0);
    confirm(&test, 0, (lease_revoke_t){.index = 50, .id = 7});
    expect_waiting(&test);
    apply(&test, 50, LEASE_REVOKED, 7);
    core_test_expect_nothing(&test); /* a later entry may grant the same ID */
    lt_applied(&test, READ_INDEX);
    assert_int_equal(lt_expect_answer(&test).ttl_s, 0);
    core_test_end(&test);
}

TEST(a_keepalive_is_answered_as_soon_as_the_revocation_has_failed)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_KEEPALIVE, 7, 0);
    confirm(&test, 0, (lease_revoke_t){.index = 50, .id = 7});
    expect_waiting(&test);
    apply(&test, 50, LEASE_REVOKE_FAILED, 7);
    assert_int_equal(lt_expect_answer(&test).ttl_s, TTL_S);
    core_test_end(&test);
}

TEST(a_keepalive_waits_for_entries_that_are_not_listed)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_KEEPALIVE, 7, 0);
    confirm(&test, 40, (lease_revoke_t){0});
    expect_waiting(&test);
    apply(&test, 40, LEASE_REVOKED, 8);
    assert_int_equal(lt_expect_answer(&test).ttl_s, TTL_S);
    core_test_end(&test);
}

TEST(a_keepalive_that_overtakes_its_grant_waits_for_it_and_for_later_revocations)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_KEEPALIVE, 8, 0);
    confirm(&test, 0, (lease_revoke_t){.index = 50, .id = 8});
    expect_waiting(&test);
    apply(&test, 20, LEASE_GRANTED, 8);
    core_test_expect_nothing(&test);
    apply(&test, 50, LEASE_REVOKE_FAILED, 8);
    assert_int_equal(lt_expect_answer(&test).ttl_s, TTL_S);
    core_test_end(&test);
}

TEST(a_lease_does_not_expire_while_its_keepalive_waits_for_the_applier)
{
    core_test_t test = start();
    lt_ask(&test, LEASE_OP_KEEPALIVE, 7, 0);
    confirm(&test, READ_INDEX, (lease_revoke_t){0});
    expect_waiting(&test);
    lt_pass(&test, 4 * TTL_S * SECOND);
    core_test_expect_nothing(&test);
    lt_applied(&test, READ_INDEX);
    assert_int_equal(lt_expect_answer(&test).ttl_s, TTL_S);
    lt_pass(&test, (TTL_S + 1) * SECOND);
    msg_t *expiry = core_test_expect(&test, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&expiry);
    core_test_end(&test);
}
