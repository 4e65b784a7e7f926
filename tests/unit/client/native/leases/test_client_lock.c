/* client_lock: the reported state is conservative, and a waiter that loses its lease joins the queue again. */
#include "client/native/leases/client_lock.h"
#include "tests/support/test.h"

enum { TTL_S = 10, TOKEN = 57 };
#define S ((uint64_t)1000000)

/* Answers the lease's request immediately. */
static void answer_lease(client_lock_t *lock, uint64_t now_us, int64_t id, int64_t ttl_s)
{
    if (client_lease_want(&lock->lease, now_us) != CLIENT_LEASE_WANTS_NOTHING) {
        client_lease_answered(&lock->lease, now_us, id, ttl_s);
    }
    client_lock_step(lock, now_us);
}

static void claim(client_lock_t *lock, uint64_t now_us)
{
    client_lock_init(lock, TTL_S);
    answer_lease(lock, now_us, 7, TTL_S);
    assert_int_equal(client_lock_want(lock, now_us), CLIENT_LOCK_WANTS_CLAIM);
    assert_int_equal(client_lock_want(lock, now_us), CLIENT_LOCK_WANTS_NOTHING);
}

static void hold(client_lock_t *lock, uint64_t now_us)
{
    claim(lock, now_us);
    assert_int_equal(client_lock_state(lock, now_us), CLIENT_LOCK_WAITING);
    assert_int_equal(client_lock_token(lock, now_us), 0);
    client_lock_claimed(lock, now_us, slice_str("a/7"), TOKEN);
    assert_int_equal(client_lock_state(lock, now_us), CLIENT_LOCK_HELD);
    assert_int_equal(client_lock_token(lock, now_us), TOKEN);
}

TEST(a_holder_is_told_to_stop_before_its_lease_may_end)
{
    client_lock_t lock;
    hold(&lock, S);
    assert_true(client_lock_deadline(&lock, S) <= 9 * S);
    assert_int_equal(client_lock_state(&lock, 9 * S - 1), CLIENT_LOCK_HELD);
    assert_int_equal(client_lock_state(&lock, 9 * S), CLIENT_LOCK_UNSURE);
    assert_int_equal(client_lock_token(&lock, 11 * S - 1), TOKEN);
    assert_int_equal(client_lock_token(&lock, 11 * S), 0);
    answer_lease(&lock, 12 * S, 7, TTL_S); /* no member had expired it */
    assert_int_equal(client_lock_state(&lock, 12 * S), CLIENT_LOCK_HELD);
    assert_int_equal(client_lock_token(&lock, 12 * S), TOKEN);
    client_lock_deinit(&lock);
}

/* Steps a held lock at each of the times, which are in tenths of a second and end with 0. The lease is then lost.
 * Returns the stall that is blamed for that, in the same unit. */
static uint64_t blamed_stall(const unsigned *times)
{
    client_lock_t lock;
    hold(&lock, S);
    uint64_t now_us = 0;
    for (; *times; times++) {
        now_us = *times * S / 10;
        client_lock_step(&lock, now_us);
    }
    answer_lease(&lock, now_us, 7, 0);
    assert_int_equal(client_lock_state(&lock, now_us), CLIENT_LOCK_LOST);
    uint64_t stall_us = client_lease_take_stall_us(&lock.lease);
    assert_int_equal(client_lease_take_stall_us(&lock.lease), 0);
    client_lock_deinit(&lock);
    return stall_us * 10 / S;
}
#define BLAMED_STALL(...) blamed_stall((const unsigned[]){__VA_ARGS__, 0})

TEST(a_stall_that_has_cost_the_lease_is_reported_once)
{
    assert_int_equal(BLAMED_STALL(210), 200);
    assert_int_equal(BLAMED_STALL(20, 30, 40, 45, 245, 250, 260), 200);
    assert_int_equal(BLAMED_STALL(50, 90, 130), 120);
    assert_int_equal(BLAMED_STALL(105, 110), 95);
}

TEST(a_stall_is_not_blamed_if_the_cluster_had_time_to_respond)
{
    assert_int_equal(BLAMED_STALL(20, 30, 40, 50, 60, 70, 80, 90, 100, 110, 120, 400), 0);
    assert_int_equal(BLAMED_STALL(70, 80, 90, 100, 110), 0);
    assert_int_equal(BLAMED_STALL(20, 30, 40, 50, 60, 70, 80, 300), 0);
    assert_int_equal(BLAMED_STALL(109), 0); /* the lease was revoked */
}

TEST(a_stall_is_not_blamed_after_a_renewal_or_a_restore)
{
    for (int is_restored = 0; is_restored < 2; is_restored++) {
        client_lock_t lock;
        hold(&lock, S);
        client_lock_step(&lock, 21 * S);
        if (is_restored) {
            client_lease_abandon(&lock.lease);
        } else {
            answer_lease(&lock, 21 * S, 7, TTL_S);
        }
        assert_int_equal(client_lease_take_stall_us(&lock.lease), 0);
        client_lock_deinit(&lock);
    }
}

TEST(a_lock_whose_lease_has_ended_does_not_come_back)
{
    client_lock_t lock;
    hold(&lock, S);
    answer_lease(&lock, 12 * S, 7, 0);
    assert_int_equal(client_lock_state(&lock, 12 * S), CLIENT_LOCK_LOST);
    assert_int_equal(client_lock_token(&lock, 12 * S), 0);
    assert_int_equal(client_lock_want(&lock, 100 * S), CLIENT_LOCK_WANTS_NOTHING);
    client_lock_release(&lock, 100 * S);
    assert_int_equal(lock.lease.state, CLIENT_LEASE_RELEASED);
    client_lock_deinit(&lock);
}

TEST(a_key_that_somebody_has_deleted_is_found_missing_within_a_third_of_the_ttl)
{
    static const int64_t created[] = {0, TOKEN + 1};
    for (size_t i = 0; i < 2; i++) {
        client_lock_t lock;
        hold(&lock, S);
        assert_int_equal(client_lock_want(&lock, 2 * S), CLIENT_LOCK_WANTS_NOTHING);
        assert_int_equal(client_lock_want(&lock, S + 10 * S / 3), CLIENT_LOCK_WANTS_CHECK);
        client_lock_checked(&lock, 5 * S, TOKEN);
        assert_int_equal(client_lock_state(&lock, 5 * S), CLIENT_LOCK_HELD);
        assert_int_equal(client_lock_want(&lock, 9 * S), CLIENT_LOCK_WANTS_CHECK);
        client_lock_checked(&lock, 9 * S, created[i]);
        assert_int_equal(client_lock_state(&lock, 9 * S), CLIENT_LOCK_LOST);
        assert_int_equal(client_lease_want(&lock.lease, 9 * S), CLIENT_LEASE_WANTS_REVOKE);
        client_lock_deinit(&lock);
    }
}

TEST(a_waiter_that_loses_its_lease_queues_again)
{
    client_lock_t lock;
    claim(&lock, S);
    answer_lease(&lock, 20 * S, 7, 0);
    assert_int_equal(client_lock_state(&lock, 20 * S), CLIENT_LOCK_WAITING);
    assert_int_equal(client_lock_want(&lock, 20 * S), CLIENT_LOCK_WANTS_CANCEL);
    answer_lease(&lock, 20 * S, 8, TTL_S);
    assert_int_equal(client_lock_want(&lock, 20 * S), CLIENT_LOCK_WANTS_CLAIM);
    client_lock_claimed(&lock, 21 * S, slice_str("a/8"), TOKEN);
    assert_int_equal(client_lock_token(&lock, 21 * S), TOKEN);
    client_lock_deinit(&lock);
}

TEST(a_failed_claim_is_retried_and_the_lease_is_renewed)
{
    client_lock_t lock;
    claim(&lock, S);
    client_lock_failed(&lock, 2 * S);
    assert_int_equal(client_lock_want(&lock, 2 * S), CLIENT_LOCK_WANTS_NOTHING);
    assert_int_equal(client_lease_want(&lock.lease, 2 * S), CLIENT_LEASE_WANTS_KEEP_ALIVE);
    assert_int_equal(client_lock_want(&lock, 2 * S + S / 10), CLIENT_LOCK_WANTS_CLAIM);
    client_lock_deinit(&lock);
}

TEST(a_waiter_cancels_its_claim_before_revoking_its_lease)
{
    client_lock_t lock;
    claim(&lock, S);
    client_lock_release(&lock, 2 * S);
    assert_int_equal(client_lock_deadline(&lock, 2 * S), 0);
    assert_int_equal(client_lock_want(&lock, 2 * S), CLIENT_LOCK_WANTS_CANCEL);
    assert_int_equal(client_lock_want(&lock, 2 * S), CLIENT_LOCK_WANTS_NOTHING);
    assert_int_equal(client_lease_want(&lock.lease, 2 * S), CLIENT_LEASE_WANTS_REVOKE);
    client_lock_deinit(&lock);
}
